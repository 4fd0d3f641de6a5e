//! `stale-committed-offset`: a group's offset came back after it was rewound or deleted.
//!
//! An ok commit set a lower offset, or none, and a later `fetch-offsets` returned one that had been
//! committed before it. No attempt to commit that offset can have taken effect in between, and the
//! run disables auto-commit.

use checker_history::{Function, Outcome};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, InLogs, Search};
use crate::evidence::group_offsets::{GroupOffsets, Source};
use crate::excuses::late_commits::LateCommits;
use crate::findings::{Details, Finding, Findings};
use crate::kind::Kind;
use crate::lookup::groups::offsets_of;
use crate::lookup::{Claim, Lookup, claim, integer};
use crate::promise::{Allowed, ProfileId, rule, source};
use crate::wording::{field, has, operations_of};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "stale-committed-offset",
    title: "Rewound offset came back",
    meaning: "A group's committed offset came back after it had been rewound, or the group \
              deleted. Its consumers skip what they were to read again.",
    cause: "The coordinator keeps the highest offset instead of the last, or does not replay a \
            deletion.",
    sketch: "committed 9, then 4  ·  fetched 9",
    rank: 235,
    describe: Some(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a committed offset stays until another one is committed",
        source::GROUPS,
    ),
    exceptions: &[rule(
        Allowed::Always,
        "the group's offsets may also have been on the lost disk",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    counted: Counted::Each(
        "time a rewound or deleted offset came back",
        "times a rewound or deleted offset came back",
    ),
    ..InLogs::found_by(Search::Groups(find), recheck)
};

fn find(context: &Context, offsets: &GroupOffsets, findings: &mut Findings) {
    let history = context.facts.history;
    for (group, key, entries) in offsets.iter().filter(|_| !offsets.auto_commit_possible()) {
        let mut late = LateCommits::new(key, entries);
        for (at, fetched) in entries
            .iter()
            .enumerate()
            .filter(|it| it.1.source == Source::Fetched)
        {
            let last = entries[..at].iter().rfind(|it| {
                it.source == Source::Attempt && it.proven && it.completed < fetched.invoked
            });
            let Some(rewind) = last.filter(|it| {
                it.offset < fetched.offset && history.op(it.op).function == Function::CommitOffsets
            }) else {
                continue;
            };
            let mut attempts = entries
                .iter()
                .filter(|it| it.source == Source::Attempt && it.offset == fetched.offset);
            let is_stale = attempts.any(|it| it.proven && it.completed < rewind.invoked)
                && !late.is_concurrent(rewind, fetched)
                && !offsets.unknown_between(rewind.invoked, fetched.completed);
            if is_stale {
                let about = late
                    .about(rewind, fetched)
                    .dismissed(late.explain(rewind, fetched));
                findings.add(Kind::StaleCommittedOffset, about, || {
                    Details::new(history)
                        .key(key)
                        .json("group", group)
                        .json("from", (rewind.offset >= 0).then_some(rewind.offset))
                        .json("to", fetched.offset)
                        .ops("ops", &[rewind.op, fetched.op])
                        .finish()
                });
            }
        }
    }
}

fn recheck(raw: &Lookup, finding: &Finding) -> Claim {
    let [rewind, fetch] = raw.ops(finding, "ops")[..] else {
        return Err("it names two operations");
    };
    claim(
        rewind.outcome == Outcome::Ok && rewind.precedes(fetch),
        "the commit completed before the fetch",
    )?;
    let to = integer(finding, "to");
    claim(
        offsets_of(raw, fetch, finding).contains(&to),
        "that offset was returned",
    )?;
    claim(
        offsets_of(raw, rewind, finding).iter().any(|it| *it < to),
        "a lower one was committed",
    )
}

fn describe(witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    let change = match has(witness, "from") {
        true => format!("rewound to {}", is("from")),
        false => "deleted".to_owned(),
    };
    format!(
        "the committed offset of group {} for {} was {change}, and then was {} again ({}).",
        is("group"),
        is("key"),
        is("to"),
        operations_of(witness)
    )
}
