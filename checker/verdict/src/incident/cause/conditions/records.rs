//! The preconditions that concern the missing records.

use checker_analysis::Kind;
use checker_history::RunKind;

use super::{Circumstances, Condition};
use crate::incident::records::Fate;

pub const WRONG_OFFSET: Condition = Condition::new(
    "wrong-offset",
    "consumers agree with each other, but not with the acknowledged offsets",
    |circumstances| circumstances.draft.fate() == Some(Fate::WrongOffset),
);
pub const NOT_SERVED: Condition = Condition::new(
    "not-served",
    "the records are still in the log",
    |circumstances| circumstances.draft.fate() == Some(Fate::NotServed),
);
pub const SOME_NOT_SERVED: Condition = Condition::new(
    "some-not-served",
    "some of the records are still in the log",
    |circumstances| circumstances.rewrite(|records| records.fates.contains_key(&Fate::NotServed)),
);
pub const OFFSET_WAS_TAKEN: Condition = Condition::new(
    "offset-was-taken",
    "the offset held another record before the send began, and still does",
    |circumstances| circumstances.draft.fate() == Some(Fate::NeverStored),
);
pub const NO_OFFSET: Condition = Condition::new(
    "no-offset",
    "the client reported success without an offset",
    |circumstances| {
        *circumstances.setting("ignore-acked-offsets") != true
            && circumstances.rewrite(|records| records.displaced.is_empty())
    },
);
pub const NO_OFFSET_BEFORE_LATER_ONE: Condition = Condition::new(
    "no-offset-before-later-one",
    "the client reported success without an offset for the missing message, and with one for a \
     later message of that partition",
    |circumstances| {
        let Some(transaction) = circumstances.writer() else {
            return false;
        };
        let facts = circumstances.sources.facts;
        let runs = facts.history.runs_of(transaction, RunKind::Send);
        let runs = runs.filter(|run| Some(run.key) == circumstances.group.key);
        let sent = runs.flat_map(|run| facts.messages_of(run));
        let from_missing =
            sent.skip_while(|(_, number)| Some(*number) != circumstances.lead.message);
        let mut offsets = from_missing.map(|(record, _)| record.offset());
        offsets.next() == Some(None) && offsets.any(|offset| offset.is_some())
    },
);
pub const ACKNOWLEDGED: Condition = Condition::new(
    "acknowledged",
    "the records were acknowledged",
    |circumstances| {
        circumstances.rewrite(|records| records.displaced.iter().any(|one| one.1.acknowledged))
    },
);
pub const ONLY_POLLED: Condition = Condition::new(
    "only-polled",
    "records were polled, never acknowledged at those offsets, and then replaced",
    |circumstances| {
        circumstances.rewrite(|records| {
            !records.replacing.is_empty() && records.displaced.iter().all(|one| !one.1.acknowledged)
        })
    },
);
pub const WAS_POLLED: Condition = Condition::new(
    "was-polled",
    "a consumer has polled the first of them",
    |circumstances| !circumstances.polls.returned.is_empty(),
);
pub const NEVER_POLLED: Condition = Condition::new(
    "never-polled",
    "no consumer has polled the first of them",
    |circumstances| circumstances.polls.returned.is_empty(),
);
pub const TRUNCATED: Condition = Condition::new(
    "truncated",
    "the log went on from an earlier offset",
    is_truncated,
);
pub const HOLE: Condition = Condition::new("hole", "the log went on after them", |circumstances| {
    !is_truncated(circumstances)
});
pub const BELOW_LOG_START: Condition = Condition::new(
    "below-log-start",
    "the log start offset moved past them",
    |circumstances| {
        circumstances
            .group
            .key
            .zip(circumstances.draft.offsets)
            .is_some_and(|(key, (_, last))| {
                let log = circumstances.sources.timeline.watermarks.of(key);
                log.log_start > Some(last) && !log.was_requested(last, u32::MAX)
            })
    },
);
pub const LOG_WAS_EMPTIED: Condition = Condition::new(
    "log-was-emptied",
    "DeleteRecords had deleted all records, and the high watermark then fell below that offset",
    |circumstances| {
        let group = circumstances.group;
        group.of_kind(Kind::WatermarkRegression).any(|regression| {
            circumstances.history.deletions().any(|deletion| {
                Some(deletion.key) == group.key
                    && deletion.op.invoked.seq < regression.to.seq
                    && regression.finding.from == Some(deletion.before)
            })
        })
    },
);

pub const ONLY_RECREATED_LOST: Condition = Condition::new(
    "only-recreated-lost",
    "only a topic that had been deleted and created again lost partitions",
    |circumstances| {
        let lost = circumstances.sources.findings.get(Kind::LostPartition);
        let mut keys = lost
            .iter()
            .flat_map(|found| &found.listed)
            .filter_map(|one| one.key);
        keys.all(|key| {
            circumstances
                .history
                .keys()
                .name(key)
                .contains(".recreated-")
        })
    },
);

fn is_truncated(circumstances: &Circumstances) -> bool {
    let shorter = [
        Kind::LostTail,
        Kind::WatermarkRegression,
        Kind::StaleWatermark,
    ];
    circumstances.rewrite(|records| !records.replacing.is_empty())
        || shorter
            .into_iter()
            .any(|kind| circumstances.in_incident(kind))
}
