//! Which findings follow from others. An incident leads with the one that explains the rest.

use checker_analysis::Role;
use std::collections::BTreeSet;

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_history::{KeyId, OpId, Outcome};

use super::Sources;
use super::groups::Member;

const SKIPS: [Kind; 2] = [Kind::PollSkip, Kind::IntPollSkip];
/// These show that a log was truncated, which no wrong read explains.
const TRUNCATION: [Kind; 3] = [
    Kind::InconsistentOffsets,
    Kind::LostTail,
    Kind::WatermarkRegression,
];

/// Marks the findings that a less severe one explains.
pub(super) fn mark(sources: &Sources, members: &mut [(Option<KeyId>, Member)]) {
    let (facts, findings) = (sources.facts, sources.findings);
    let found = BTreeSet::from_iter(members.iter().map(|(key, it)| (*key, it.kind)));
    let of_kind = |kind| members.iter().filter(move |(_, it)| it.kind == kind);
    let corrupt = BTreeSet::from_iter(of_kind(Kind::UnwrittenRead).map(|it| (it.0, it.1.offsets)));
    let more_corrupt = findings
        .get(Kind::UnwrittenRead)
        .is_some_and(|it| it.total > it.listed.len() as u64);
    let torn = BTreeSet::from_iter(
        of_kind(Kind::TornTransaction).flat_map(|it| it.1.finding.named(Role::Writer)),
    );
    let shows_aborted = [Kind::G1a, Kind::ReadPastLso]
        .iter()
        .any(|it| findings.get(*it).is_some());
    let is_torn = |op: &OpId| torn.contains(op);
    for (key, member) in members {
        let has = |kind| found.contains(&(*key, kind));
        let is_truncated = TRUNCATION.into_iter().any(has);
        let message = key
            .zip(member.message)
            .map(|(key, it)| &facts.key(key).messages[it as usize]);
        let writer = message
            .and_then(|it| it.writer())
            .map(|it| facts.history.op(it));
        // Such a transaction counts as committed only because a consumer saw one of its records.
        let is_in_doubt = writer.is_some_and(|it| it.transactional && it.outcome != Outcome::Ok);
        let is_corrupt = corrupt.contains(&(*key, member.offsets)) || more_corrupt && !is_truncated;
        member.is_effect = match member.kind {
            Kind::ResurrectedKey => {
                has(Kind::UnwrittenRead) || more_corrupt || member.ops.iter().any(is_torn)
            }
            // Some outputs of the torn transaction were committed, but not its offsets.
            Kind::DoubleConsume => member.ops.iter().any(is_torn),
            Kind::InconsistentOffsets | Kind::ReplicaDivergence => is_corrupt,
            kind if kind.is(Tag::Loss) && kind != Kind::LostPartition => {
                let is_torn = message.and_then(|it| it.writer()).iter().any(is_torn);
                is_corrupt || !is_truncated && (is_torn || is_in_doubt && shows_aborted)
            }
            _ => false,
        };
    }
}

/// Whether an incident that `lead` leads accounts for the findings like `other`. `shares_key` says
/// whether they concern one partition.
pub(super) fn explains(lead: Kind, other: &Member, shares_key: bool) -> bool {
    let is_skip = shares_key && SKIPS.contains(&other.kind);
    match lead {
        Kind::UnwrittenRead | Kind::G1a | Kind::ReadPastLso | Kind::TornTransaction => {
            other.is_effect || is_skip
        }
        Kind::HangingTransaction | Kind::ReaderStuck => other.kind == Kind::Unseen,
        Kind::ZombieWrite => shares_key && other.kind == Kind::SequenceRefused,
        _ => false,
    }
}

/// What a wrong offset in a Produce response looks like to the other analyses.
pub(super) const OF_WRONG_OFFSETS: [Kind; 6] = [
    Kind::InconsistentOffsets,
    Kind::Duplicate,
    Kind::NonmonotonicSend,
    Kind::IntNonmonotonicSend,
    Kind::ReorderedSend,
    Kind::StaleWatermark,
];
