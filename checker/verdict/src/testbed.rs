//! Failures of the test bed, after which a run proves nothing about the broker.

use checker_analysis::timeline::Fault;
use checker_history::History;
use checker_history::client_library::{CLIENT_FAILED, CLIENT_STALLED};
use checker_history::note::Consequence;
use checker_history::observation::{BROKER_EXIT, BROKER_UNAVAILABLE, TESTBED_FAILURE};

/// The error code of an operation whose client could not be created.
const INVALID_CLIENT: &str = "_INVALID_CLIENT";

/// Describes the failures, the most specific first. A fault that could not be healed is none if a
/// broker had exited or was unavailable.
pub(super) fn failures(history: &History, faults: &[Fault]) -> Vec<String> {
    let observed = history.observed(TESTBED_FAILURE);
    let mut failures: Vec<String> = observed.map(|one| one.message().to_owned()).collect();
    failures.extend(history.notes_that_mean(Consequence::Infrastructure));
    // A failure of the nemesis itself is a step of a fault with this name.
    let steps = history.nemesis.iter();
    let failed = steps.filter(|step| step.fault == "nemesis" && step.failed);
    let why = failed.filter_map(|step| step.error.as_ref()?.get("message")?.as_str());
    failures.extend(why.map(str::to_owned));
    let mut errors = history.details.iter().filter_map(|one| one.error.as_ref());
    if let Some(error) = errors.find(|error| error["code"] == INVALID_CLIENT) {
        let why = error["message"].as_str().unwrap_or(INVALID_CLIENT);
        failures.push(format!("a client could not be created: {why}"));
    }
    let mut observations = history.observations();
    // No fault can be verified as healed while a broker is down, and that is the broker's failure.
    // Nor can a fault of a client whose replacement does not work.
    let explanations = [
        BROKER_UNAVAILABLE,
        BROKER_EXIT,
        CLIENT_FAILED,
        CLIENT_STALLED,
    ];
    if !observations.any(|one| explanations.contains(&one.kind)) {
        failures.extend(unhealed(history, faults));
    }
    let entered = |name: &str| history.phases.iter().any(|phase| phase.name == name);
    let has_begun = entered("main") || entered(checker_history::conformance::PHASE);
    let attempted = || history.ops().iter().any(|op| op.function.is_data());
    let stopped = history.truncated || history.is_unfinished();
    if failures.is_empty() && entered("setup") && !has_begun && !stopped && !attempted() {
        failures
            .push("the cluster did not become ready, so the main phase did not begin".to_owned());
    }
    failures
}

fn unhealed(history: &History, faults: &[Fault]) -> Vec<String> {
    // Healing must have been verified only if the run continued after its faults.
    let went_on = history.phases.iter().any(|phase| {
        ["healed", "drain", "restart"]
            .iter()
            .any(|name| phase.name.starts_with(name))
    });
    let applied = faults.iter().filter(|fault| !fault.skipped);
    let unhealed = applied.filter_map(|fault| {
        let name = fault.label();
        let unverified = fault.took_effect() && fault.verified.is_none() && went_on;
        match &fault.unhealed {
            Some(why) => Some(format!("{name} could not be healed: {why}")),
            None => unverified.then(|| format!("the healing of {name} was never verified")),
        }
    });
    unhealed.collect()
}
