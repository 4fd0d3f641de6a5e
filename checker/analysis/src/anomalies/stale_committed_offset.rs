//! `stale-committed-offset`: a group's offset came back after a lower one had replaced it.
//!
//! An ok commit set a lower offset, or none, and a later `fetch-offsets` returned one that had been
//! committed before it. Or two commits raced, a `fetch-offsets` showed that the lower one had won,
//! and a later one returned the higher. No attempt to commit that offset can have taken effect in
//! between, and the run disables auto-commit. A lower offset that comes back is a
//! `committed-offset-regression`.

use checker_history::{Function, History, Outcome};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::evidence::group_offsets::{Entry, GroupOffsets, Source};
use crate::excuses::late_commits::LateCommits;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::groups::offsets_of;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, ProfileId, rule, source};
use crate::wording::{fill, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "stale-committed-offset",
    title: "Rewound offset came back",
    meaning: "A group's committed offset came back after it had been rewound, had lost a race with \
              another commit, or the group had been deleted. Its consumers skip what they were to \
              read again.",
    cause: "The coordinator keeps the highest offset instead of the last, or does not replay a \
            deletion.",
    sketch: "committed 9, then 4  ·  fetched 9",
    rank: 235,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a committed offset stays until another one is committed",
        source::GROUPS,
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "the group's offsets may also have been on the lost disk",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    counted: Counted::Each(
        "time a rewound or deleted offset came back",
        "times a rewound or deleted offset came back",
    ),
    needs: &[Need::Commits],
    ..InLogs::found_by(Search::Groups(find), recheck)
};

fn find(context: &Context, offsets: &GroupOffsets, findings: &mut Findings) {
    let history = context.facts.history;
    for (group, key, entries) in offsets.iter().filter(|_| !offsets.auto_commit_possible()) {
        let mut late = LateCommits::new(key, entries);
        for (position, fetched) in entries.iter().enumerate() {
            if fetched.source != Source::Fetched {
                continue;
            }
            let is_stale = |proof: &&Entry| {
                !late.is_concurrent(proof, fetched)
                    && !offsets.unknown_between(proof.invoked, fetched.completed)
            };
            let rewind = last_rewind(history, entries, position).filter(is_stale);
            let Some(proof) = rewind.or_else(|| winner_of_race(entries, position).filter(is_stale))
            else {
                continue;
            };
            let claim = late.claim(proof, fetched);
            let claim = claim.dismissed(late.explain(proof, fetched));
            findings.add(Kind::StaleCommittedOffset, claim, || {
                let details = Details::new(history)
                    .key(key)
                    .group(group.to_owned())
                    .from((proof.offset >= 0).then_some(proof.offset))
                    .to(fetched.offset)
                    .ops(&[proof.op, fetched.op]);
                match proof.source {
                    Source::Fetched => details.json("raced", true).finish(),
                    _ => details.finish(),
                }
            });
        }
    }
}

fn commits_of(entries: &[Entry], offset: i64) -> impl Iterator<Item = &Entry> + Clone {
    let attempts = entries
        .iter()
        .filter(|entry| entry.source == Source::Attempt);
    attempts.filter(move |entry| entry.offset == offset)
}

/// The last commit before the response at `position`, if it replaced that offset by a lower one.
fn last_rewind<'e>(history: &History, entries: &'e [Entry], position: usize) -> Option<&'e Entry> {
    let fetched = &entries[position];
    let last = entries[..position].iter().rfind(|entry| {
        entry.source == Source::Attempt && entry.proven && entry.completed < fetched.invoked
    })?;
    let replaces = |commit: &Entry| commit.proven && commit.completed < last.invoked;
    let is_rewind = last.offset < fetched.offset
        && history.op(last.op).function == Function::CommitOffsets
        && commits_of(entries, fetched.offset).any(replaces);
    is_rewind.then_some(last)
}

/// The last response before the one at `position`, if it showed that a lower offset had won
/// against a completed commit of the later response's offset.
fn winner_of_race(entries: &[Entry], position: usize) -> Option<&Entry> {
    let fetched = &entries[position];
    let previous = (entries[..position].iter())
        .rposition(|entry| entry.source == Source::Fetched && entry.completed < fetched.invoked)?;
    let shown = &entries[previous];
    // Nearly every higher offset has simply been committed since.
    let mut since = commits_of(&entries[previous..position], fetched.offset);
    if shown.offset >= fetched.offset || since.any(|commit| commit.proven) {
        return None;
    }
    let mut losers = commits_of(entries, fetched.offset);
    // A client that does not wait for stable offsets may see a transaction's only after it ended.
    let may_be_pending = |commit: &Entry| !commit.proven && commit.requests_in_transit == 0;
    if losers.clone().any(may_be_pending) {
        return None;
    }
    let has_lost = |loser: &Entry| {
        // If only a late request explains the response, a deposed coordinator may have given it.
        let winners = commits_of(entries, shown.offset);
        let mut winners = winners.filter(|winner| winner.requests_in_transit == 0);
        loser.proven
            && loser.completed < shown.invoked
            && winners.any(|winner| winner.may_commit(loser.invoked, shown.completed))
    };
    losers.any(has_lost).then_some(shown)
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let [rewind, fetch] = raw.pair(finding, "it names two operations")?;
    require(
        rewind.outcome == Outcome::Ok && rewind.precedes(fetch),
        "the first completed before the fetch",
    )?;
    let to = integer(finding, "to");
    require(
        offsets_of(raw, fetch, finding).contains(&to),
        "that offset was returned",
    )?;
    require(
        offsets_of(raw, rewind, finding).iter().any(|it| *it < to),
        "a lower one was committed",
    )
}

fn describe(witness: &Json) -> String {
    let start = "the committed offset of group {group} for {key} was";
    let change = match (has(witness, "from"), has(witness, "raced")) {
        (true, true) => "{from} after two commits had raced, and then was {to}",
        (true, false) => "rewound to {from}, and then was {to} again",
        (false, true) => "deleted, and then was {to}",
        (false, false) => "deleted, and then was {to} again",
    };
    fill(witness, &[start, change, "({operations})."].join(" "))
}
