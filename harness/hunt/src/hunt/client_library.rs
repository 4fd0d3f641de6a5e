//! What differs in a hunt with `--client-command` or verifiable clients.

use checker_verdict::Conclusion;
use harness_base::flag::{Definition, Settings};
use harness_options::flags::{self, library_features};
use harness_options::{RunOptions, unsupported_by};
use nemesis_core::FaultKind;

use crate::Ran;
use crate::draw::Exclusion;

/// Whether the library alone is under test. On any other broker than ours, both are.
pub(crate) fn is_sole_subject(args: &RunOptions) -> bool {
    library_features(args).is_some() && args.is_our_broker()
}

/// Whether a fault shows clients something of its own. To them, the others are a slow way to stop a
/// broker.
pub(crate) fn concerns_clients(kind: FaultKind) -> bool {
    !(kind.is_of_disks() || kind.needs_data() || kind.is_at_points() || kind.is_hold())
}

/// Adds the flags that every run with this library has, unless the user has given them.
pub fn add_defaults(settings: &mut Settings) {
    let args = RunOptions::new(settings.clone());
    if args.adapter_lacks_idempotence() {
        settings.set(&flags::NO_IDEMPOTENCE, true);
    }
    if !args.is_given(&flags::MEMBERS)
        && args.get(&flags::SUB_VIA) == flags::SubVia::Assign
        && let Some(members) = args.members_in_every_plan()
    {
        settings.set(&flags::MEMBERS, members);
    }
    // These steps examine only the brokers.
    if is_sole_subject(&args) && !args.is_given(&flags::COMPARE_REPLICAS) {
        settings.set(&flags::COMPARE_REPLICAS, "off".to_owned());
        settings.set(&flags::NO_RESTART, true);
    }
}

/// What is never drawn for this library.
pub(super) fn exclusions(args: &RunOptions) -> Vec<Exclusion> {
    let Some(features) = library_features(args) else {
        return Vec::new();
    };
    // These select the harness's own client.
    let mut whole_flags: Vec<&Definition> = vec![
        &flags::CLIENT_LIBRARY,
        &flags::RANDOM_VERSIONS,
        &flags::RANDOM_ARGUMENTS,
        &flags::TRANSACTION_VERSION,
    ];
    if is_sole_subject(args) {
        // The library has no part in these.
        whole_flags.extend([
            &*flags::RANDOM_READS,
            &*flags::IDLE_CLIENTS,
            &*flags::CHANGE_TOPICS,
        ]);
    }
    let mut excluded = Vec::new();
    if args.protocols().has_verifiable_clients() {
        whole_flags.extend([&*flags::DELETE_RECORDS, &*flags::PIPELINE, &*flags::SIZE]);
        // A verifiable consumer that is overtaken resets its offset without reporting that.
        excluded.push(Exclusion::of_values(&flags::TOPIC_CONFIG, "retention."));
    }
    excluded.extend(whole_flags.into_iter().map(Exclusion::of_flag));
    for unsupported in unsupported_by(&features) {
        excluded.push(Exclusion {
            flag: unsupported.flag.name,
            word: unsupported.word,
        });
    }
    excluded
}

/// Whether a run with a library failed before its first fault, as further runs would.
pub(super) fn is_hopeless(ran: &Ran) -> bool {
    let verdict = &ran.outcome.verdict;
    library_features(&ran.args).is_some()
        && verdict.verdict == Conclusion::Infrastructure
        && verdict.faults.is_empty()
}
