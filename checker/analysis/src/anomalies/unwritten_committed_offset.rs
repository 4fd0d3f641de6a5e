//! `unwritten-committed-offset`: OffsetFetch returned an offset that no client tried to commit.
//!
//! The run disables auto-commit, and the group is known to have had another offset, or none. An
//! offset that the group has had before is left to `committed-offset-regression` and
//! `stale-committed-offset`, and one whose commit failed to `committed-offset-overrun`.

use checker_history::{Function, Outcome};
use rustc_hash::FxHashMap;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::evidence::group_offsets::{Entry, GroupOffsets, Source};
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::groups::offsets_of;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "unwritten-committed-offset",
    title: "Offsets that nobody committed",
    meaning: "OffsetFetch returned an offset that no client had tried to commit for that group and \
              partition.",
    cause: "The coordinator mixes up groups or partitions, or misreads its log.",
    sketch: "committed 4  ·  fetched 7",
    rank: 242,
    describe: Describe::As(
        "OffsetFetch returned offset {offset} of {key} for group {group}, which no client had \
         tried to commit ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a group's offset is one that a client has committed",
        source::GROUPS,
    ),
    counted: Counted::Each(
        "offset was fetched that nobody had committed",
        "offsets were fetched that nobody had committed",
    ),
    needs: &[Need::Commits],
    ..InLogs::found_by(Search::Groups(find), recheck)
};

fn find(context: &Context, offsets: &GroupOffsets, findings: &mut Findings) {
    if offsets.auto_commit_possible() {
        return;
    }
    // A transaction that its client never completed may have had offsets, of any group.
    let operations = context.facts.history.ops().iter();
    let open = operations.filter(|op| op.function == Function::Txn && op.outcome == Outcome::Open);
    let first_open = open.map(|op| op.invoked.seq).min().unwrap_or(u32::MAX);
    for (group, key, entries) in offsets.iter() {
        let Some(known) = entries.iter().find(|entry| entry.proven) else {
            continue;
        };
        let origins = origins(entries);
        let mut unknown_transactions = offsets.unknown_transactions(group);
        for fetched in entries {
            let origin = origins.get(&fetched.offset);
            let is_new = fetched.source == Source::Fetched
                && fetched.offset >= 0
                && known.completed < fetched.invoked
                && origin == Some(&fetched.completed);
            let is_all_recorded =
                fetched.completed < first_open && !offsets.unknown_between(0, fetched.completed);
            if !is_new || !is_all_recorded || unknown_transactions.use_one_before(fetched.completed)
            {
                continue;
            }
            findings.add(Kind::UnwrittenCommittedOffset, Claim::from(key), || {
                Details::new(context.facts.history)
                    .key(key)
                    .group(group.to_owned())
                    .offset(fetched.offset)
                    .ops(&[known.op, fetched.op])
            });
        }
    }
}

/// For each offset, the first event at which a client tried to commit it, or was told of it.
fn origins(entries: &[Entry]) -> FxHashMap<i64, u32> {
    let mut origins = FxHashMap::default();
    for entry in entries {
        let event = match entry.source {
            Source::Attempt | Source::Failed => entry.invoked,
            Source::Fetched => entry.completed,
            Source::Resumed | Source::Continued | Source::Rewound => continue,
        };
        let first = origins.entry(entry.offset).or_insert(event);
        *first = event.min(*first);
    }
    origins
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let [known, fetch] = raw.pair(finding, "it names two operations")?;
    let offset = integer(finding, "offset");
    require(
        known.outcome == Outcome::Ok && known.precedes(fetch),
        "the group's offset was known before",
    )?;
    require(
        fetch.function == Function::FetchOffsets
            && offsets_of(raw, fetch, finding).contains(&offset),
        "that offset was returned",
    )?;
    require(
        !offsets_of(raw, known, finding).contains(&offset),
        "the group had another offset",
    )
}
