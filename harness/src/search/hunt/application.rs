//! What differs in `harness hunt -- COMMAND`, whose subject is an application and not the brokers.

use checker_verdict::Conclusion;
use harness_search::draw::application::{Application, KINDS};
use nemesis_core::FaultKind;

use crate::options::{RunOptions, flags};
use crate::search::executor::Ran;

/// `None` without a command.
pub(super) fn of(args: &RunOptions) -> Option<Application> {
    args.protocols().command()?;
    let (topics, mut application) = (args.application_topics(), Application::default());
    let is_described = args.is_given(&flags::GUARANTEE);
    application.consumes = !is_described || topics.input.is_some();
    application.produces = !is_described || !topics.outputs.is_empty();
    application.topics = topics.all();
    application.outputs = if is_described {
        topics.outputs
    } else {
        topics.others
    };
    Some(application)
}

/// The kinds to draw, of those that the cluster must survive.
pub(super) fn kinds(args: &RunOptions, of_cluster: &[FaultKind]) -> Vec<FaultKind> {
    // A command that is expected to end, such as a test suite, would begin again and forget.
    let is_service = args.is_given(&flags::GUARANTEE) || args.get(&flags::EXIT_WITHIN).is_zero();
    let is_drawn = |it: &FaultKind| of_cluster.contains(it) || it.is_of_application() && is_service;
    KINDS.into_iter().filter(is_drawn).collect()
}

/// Whether the application could not be checked even before the first fault, so that further runs
/// would end the same way.
pub(super) fn is_hopeless(ran: &Ran) -> bool {
    let verdict = &ran.outcome.verdict;
    let mut criteria = verdict.criteria.iter();
    matches!(
        verdict.verdict,
        Conclusion::Unknown | Conclusion::Infrastructure
    ) && criteria.any(|it| it.name == "pipeline" && !it.met)
        && verdict.faults.is_empty()
}
