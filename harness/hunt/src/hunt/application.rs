//! What differs in `harness hunt -- COMMAND`, whose subject is an application and not the brokers.

use checker_verdict::Conclusion;
use harness_options::{RunOptions, flags};
use nemesis_core::FaultKind;

use crate::draw::application::{Application, KINDS, KINDS_FOR_SERVICES};
use crate::{Ran, Service};

/// `None` without a command.
pub fn of(args: &RunOptions) -> Option<Application> {
    args.protocols().command()?;
    let topics = args.application_topics();
    // Of an application without a guarantee, nothing is known but its topics.
    let is_described = args.is_given(&flags::GUARANTEE);
    let file = args.read_application().unwrap_or_default();
    let names = args.application_services().unwrap_or_default();
    let service = |name: &String| Service::new(name.clone(), false, args.is_durable(name));
    Some(Application {
        services: names.iter().map(service).collect(),
        is_described,
        aggregates: file.aggregates(),
        has_several_instances: file.instances() > 1,
        has_further_promises: file.declared_destinations().is_some(),
        consumes: !is_described || topics.input.is_some(),
        produces: !is_described || !topics.outputs.is_empty(),
        topics: topics.all(),
        outputs: match is_described {
            true => topics.outputs,
            false => topics.others,
        },
    })
}

/// The kinds to draw, of those that the cluster must survive.
pub fn kinds(args: &RunOptions, of_cluster: &[FaultKind]) -> Vec<FaultKind> {
    // A command that is expected to end, such as a test suite, would begin again and forget.
    let is_service = args.is_given(&flags::GUARANTEE) || args.get(&flags::EXIT_WITHIN).is_zero();
    let is_drawn =
        |kind: &FaultKind| of_cluster.contains(kind) || (kind.is_of_application() && is_service);
    let has_services = args.application_services().is_ok_and(|all| !all.is_empty());
    let for_services = KINDS_FOR_SERVICES.into_iter().filter(|_| has_services);
    KINDS
        .into_iter()
        .chain(for_services)
        .filter(is_drawn)
        .collect()
}

/// Whether the application could not be checked even before the first fault, so that further runs
/// would end the same way.
pub(super) fn is_hopeless(ran: &Ran) -> bool {
    let verdict = &ran.outcome.verdict;
    let has_no_verdict = matches!(
        verdict.verdict,
        Conclusion::Unknown | Conclusion::Infrastructure
    );
    let mut unmet = verdict.criteria.iter().filter(|criterion| !criterion.met);
    let is_unchecked = unmet.any(|criterion| criterion.name == "pipeline");
    has_no_verdict && is_unchecked && verdict.faults.is_empty()
}
