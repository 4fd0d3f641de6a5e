//! The preconditions that concern high watermarks, reads and other responses.

use checker_analysis::End;
use std::collections::BTreeMap;

use checker_analysis::Kind;
use checker_history::{Acks, KeyId, Outcome, RunKind};

use super::{Circumstances, Condition};

pub const POLLED_FIRST: Condition = Condition::new(
    "polled-first",
    "a consumer had polled that offset before",
    |circumstances| {
        circumstances
            .completed(circumstances.polls.returned.first())
            .is_some_and(|at| at < circumstances.lead.to.seq)
    },
);
pub const ONLY_LSO: Condition = Condition::new(
    "only-last-stable-offset",
    "the high watermark covered that offset",
    |circumstances| circumstances.lead.finding.field == Some(End::Lso),
);
pub const LAGS_LONG: Condition = Condition::new(
    "lags-long",
    "it stayed at that offset for over a second, with no fault in effect",
    |circumstances| {
        let mut same =
            circumstances.group.members.iter().filter(|one| {
                one.finding.high_watermark == circumstances.lead.finding.high_watermark
            });
        let later = same
            .find(|one| one.to.time.saturating_sub(circumstances.lead.from.time) > 1_000_000_000);
        later.is_some_and(|one| {
            circumstances
                .faults(circumstances.lead.from.seq, one.to.seq)
                .next()
                .is_none()
        })
    },
);
pub const CAUGHT_UP_SOON: Condition = Condition::new(
    "caught-up-soon",
    "it lagged for less than 3 s",
    |circumstances| {
        circumstances
            .group
            .members
            .iter()
            .all(|one| one.to.time.saturating_sub(circumstances.lead.to.time) < 3_000_000_000)
    },
);
pub const NOT_YET_POLLED: Condition = Condition::new(
    "not-yet-polled",
    "no consumer had polled that offset yet",
    |circumstances| !POLLED_FIRST.holds(circumstances),
);
pub const KEPT: Condition = Condition::new(
    "kept",
    "an excluded record had been acknowledged, and was polled afterwards",
    |circumstances| {
        // One that was still being sent may have been lost, and stored again by a retry.
        let was_acknowledged = circumstances.writer().is_some_and(|op| {
            op.outcome == Outcome::Ok && op.completed.seq < circumstances.lead.to.seq
        });
        (was_acknowledged || circumstances.in_incident(Kind::StaleWatermark))
            && circumstances.completed(circumstances.polls.returned.last())
                > Some(circumstances.lead.to.seq)
    },
);
pub const NOT_YET_ACKNOWLEDGED: Condition = Condition::new(
    "not-yet-acknowledged",
    "consumers had polled records that acks=all had not acknowledged",
    |circumstances| {
        circumstances.history.acks() == Some(Acks::All)
            && circumstances.in_incident(Kind::VisibleAboveWatermark)
            && !circumstances.in_incident(Kind::StaleWatermark)
            && *circumstances.setting("transactions") != true
    },
);
pub const CONSUMERS_SKIP: Condition = Condition::new(
    "consumers-skip",
    "consumers missed records of this partition that compaction must keep",
    |circumstances| {
        let skips = [Kind::PollSkip, Kind::IntPollSkip]
            .map(|kind| circumstances.sources.findings.get(kind));
        skips
            .iter()
            .flatten()
            .flat_map(|found| &found.listed)
            .any(|one| one.key == circumstances.group.key)
    },
);
pub const CLEANER_UNSUSPECTED: Condition = Condition::new(
    "cleaner-unsuspected",
    "no deleted key came back, and no replicas differed",
    |circumstances| {
        !circumstances.in_run(Kind::ResurrectedKey)
            && !circumstances.in_run(Kind::ReplicaDivergence)
    },
);
pub const FOUND_NOTHING: Condition = Condition::new(
    "found-nothing",
    "the search found no record at all",
    |circumstances| circumstances.lead.finding.returned.is_none(),
);
/// A search that passes only equal timestamps has another bug.
pub const LATER_TIMESTAMP: Condition = Condition::new(
    "later-timestamp",
    "the skipped record has a later timestamp than the one that was sought",
    |circumstances| {
        let finding = &circumstances.lead.finding;
        let both = finding.requested.zip(finding.timestamp);
        both.is_some_and(|(requested, timestamp)| requested < timestamp)
    },
);
pub const NO_BEGINNING_DELETED: Condition = Condition::new(
    "no-beginning-deleted",
    "the log start offset had not moved before the search",
    |circumstances| !BEGINNING_DELETED.holds(circumstances),
);
pub const BEGINNING_DELETED: Condition = Condition::new(
    "beginning-deleted",
    "the log start offset had moved before the search",
    |circumstances| {
        let (history, key, shown) = (
            circumstances.history,
            circumstances.group.key,
            circumstances.lead.to.seq,
        );
        let mut samples = history.samples.iter().filter(|one| Some(one.key) == key);
        let mut deletions = history.deletions().filter(|one| Some(one.key) == key);
        samples.any(|one| one.log_start > Some(0) && history.op(one.op).completed.seq < shown)
            || deletions.any(|one| one.op.outcome == Outcome::Ok && one.op.invoked.seq < shown)
    },
);
pub const POLLED_LATER: Condition = Condition::new(
    "polled-later",
    "a consumer polled that record afterwards",
    |circumstances| {
        circumstances.completed(circumstances.polls.returned.last())
            > Some(circumstances.lead.to.seq)
    },
);
pub const BACK_TO_START: Condition = Condition::new(
    "back-to-start",
    "the consumer went back to the first offset, and nothing was lost",
    |circumstances| {
        circumstances.sources.evidence.claims.is_empty()
            && circumstances.lead.ops.last().is_some_and(|op| {
                circumstances
                    .history
                    .runs_of(circumstances.history.op(*op), RunKind::Poll)
                    .filter(|run| Some(run.key) == circumstances.group.key)
                    .any(|run| {
                        circumstances
                            .history
                            .records(run)
                            .first()
                            .is_some_and(|first| first.offset == 0)
                    })
            })
    },
);
pub const RETRIED: Condition = Condition::new(
    "retried",
    "the batch had been sent before",
    |circumstances| circumstances.lead.finding.retry == Some(true),
);
pub const FIRST_ATTEMPT: Condition = Condition::new(
    "first-attempt",
    "the client did not report the batch as a retry",
    |circumstances| !RETRIED.holds(circumstances),
);
pub const BOTH_POLLED: Condition = Condition::new(
    "both-polled",
    "one consumer polled both copies",
    |circumstances| {
        circumstances
            .group
            .key
            .zip(circumstances.lead.message)
            .is_some_and(|message| polls_twice(circumstances, message))
    },
);
pub const UNDER_REPLICATED: Condition = Condition::new(
    "under-replicated",
    "a partition stayed under-replicated",
    |circumstances| {
        let finding = &circumstances.lead.finding;
        let both = finding.isr.as_ref().zip(finding.replicas.as_ref());
        both.is_some_and(|(isr, replicas)| isr.len() < replicas.len())
    },
);
pub const TOO_MANY_REPLICAS: Condition = Condition::new(
    "too-many-replicas",
    "Metadata lists more replicas than there are brokers",
    |circumstances| {
        let brokers = circumstances.setting("brokers").as_u64();
        let both = brokers.zip(circumstances.lead.finding.replicas.as_ref());
        both.is_some_and(|(brokers, replicas)| replicas.len() as u64 > brokers)
    },
);
pub const ADDED_AND_REMOVED: Condition = Condition::new(
    "added-and-removed",
    "every failed recovery is a reassignment that both adds and removes one broker",
    |circumstances| {
        let mut recoveries = circumstances.group.of_kind(Kind::NotWhole);
        recoveries.all(|recovery| recovery.finding.added_and_removed.is_some())
    },
);

fn polls_twice(circumstances: &Circumstances, (key, number): (KeyId, u32)) -> bool {
    let mut first = BTreeMap::new();
    circumstances
        .polls
        .returned
        .iter()
        .map(|id| circumstances.history.op(*id))
        .any(|op| {
            let runs = circumstances
                .history
                .runs_of(op, RunKind::Poll)
                .filter(|run| run.key == key);
            let records = runs.flat_map(|run| circumstances.sources.facts.messages_of(run));
            let mut offsets = records
                .filter(|one| one.1 == number)
                .map(|one| one.0.offset);
            offsets.any(|offset| *first.entry(op.process).or_insert(offset) != offset)
        })
}
