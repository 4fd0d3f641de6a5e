//! `invalid-offset`: an acknowledgement or a record carries an impossible offset.
//!
//! The offset is negative, or absurd: more than 2^32 above every lower offset of its key (four
//! billion unseen records), in a log whose offsets count records. Some systems count other things,
//! such as nanoseconds. Their offsets are far apart everywhere, or start at or above 2^53, which no
//! record count reaches (one record per nanosecond for a hundred days). Negative offsets are in no
//! log, so no other analysis sees them. With `acks=0` the Java client reports -1 for every message.
//! (The spurious zero offsets of Bufstream 0.1.0 are `duplicate` and `inconsistent-offsets`.)

use checker_history::{Acks, KeyId, Op, Outcome, Run, RunKind};

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search};
use crate::facts::Offsets;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "invalid-offset",
    title: "Invalid offsets",
    meaning: "An acknowledged or polled message had a negative or implausibly large offset.",
    cause: "An error path returned a default value.",
    sketch: "ack at offset -1",
    rank: 250,
    describe: Describe::As(
        "message {value} of {key} has the invalid offset {offset} (operation {op}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "offsets start at 0 and increase with each message",
        source::DESIGN,
    ),
    guarantee: Some(Guarantee::Integrity),
    needs: &[Need::Acknowledgements],
    counted: Counted::Each("offset was invalid", "offsets were invalid"),
    picture: Picture::WrongMessage,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// The upper bound of a plausible record count.
const COUNT_MAX: i64 = 1 << 53;
const GAP_MAX: i64 = 1 << 32;

/// If most offsets are at least this far apart, they do not count records.
const SPARSE_GAP: i64 = 1000;

/// Finds impossible offsets.
fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    let limits: Vec<Option<i64>> = facts
        .keys
        .iter()
        .map(|key| limit(&key.log.offsets))
        .collect();
    let no_acks = facts.acks == Acks::Nobody;
    let absurd = |key: KeyId, offset: i64| {
        let no_ack_offset = no_acks && offset == -1;
        let absurd = limits[key.at()].is_some_and(|limit| offset >= limit);
        (offset < 0 && !no_ack_offset) || absurd
    };
    let any = facts.history.keys().iter().any(|key| {
        let records = facts.history.records.of_key(key).into_iter().flatten();
        let mut known = records.filter_map(|record| record.offset());
        known.any(|offset| absurd(key, offset))
    });
    if !any {
        return; // The common case, which needs no scan of the operations.
    }
    for (id, op) in facts.data_ops() {
        for run in facts.history.runs(op) {
            let sent = run.kind == RunKind::Send;
            if op.outcome == Outcome::Open || (!sent && run.kind != RunKind::Poll) {
                continue;
            }
            for record in facts.history.records(run) {
                let Some(offset) = record.offset().filter(|&offset| absurd(run.key, offset)) else {
                    continue;
                };
                findings.add(Kind::InvalidOffset, run.key, || {
                    Details::new(facts.history)
                        .key(run.key)
                        .value(record.value)
                        .offset(offset)
                        .op(Some(id))
                });
            }
        }
    }
}

/// The lowest absurd offset among those seen; `None` if the offsets do not count records.
fn limit(offsets: &Offsets) -> Option<i64> {
    offsets.iter().next().filter(|&first| first < COUNT_MAX)?;
    let pairs = || offsets.iter().zip(offsets.iter().skip(1));
    let (_, behind) = pairs().find(|(before, offset)| offset - before > GAP_MAX)?;
    let gaps = || pairs().map(|(before, offset)| offset - before);
    let close = gaps().filter(|&gap| gap < SPARSE_GAP).count();
    let apart = gaps()
        .filter(|gap| (SPARSE_GAP..=GAP_MAX).contains(gap))
        .count();
    (apart <= close).then_some(behind)
}

/// Confirms that the operation has the offset, and that it is negative, absurd, or follows an
/// impossible gap.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    const ABSURD: i64 = 1 << 53;
    const GAP: i64 = 1 << 32;
    let op = raw.op(finding, "op").ok_or("an operation has it")?;
    let offset = integer(finding, "offset").ok_or("it has an offset")?;
    require(
        offsets(raw, op, finding).any(|one| one == offset),
        "the operation has that offset",
    )?;
    if !(0..ABSURD).contains(&offset) {
        return Ok(());
    }
    // Try both with and without the offsets of operations that did not complete ok.
    let gap = |counts: fn(&&Op) -> bool| {
        let ops = raw.history.ops().iter().filter(counts);
        let returned = ops.flat_map(|op| offsets(raw, op, finding));
        let below = returned.filter(|one| (0..=offset).contains(one));
        let mut below: Vec<i64> = below.chain([offset]).collect();
        below.sort_unstable();
        below[0] == offset || below.windows(2).any(|pair| pair[1] - pair[0] > GAP)
    };
    let there = gap(|op| op.outcome == Outcome::Ok) || gap(|op| op.outcome != Outcome::Open);
    require(there, "there is a gap before it")
}

/// The offsets that an operation's sends and polls returned for the finding's key.
fn offsets<'r>(raw: &'r Lookup, op: &'r Op, finding: &Listed) -> impl Iterator<Item = i64> + 'r {
    let key = finding.key;
    let of_key =
        move |run: &&Run| Some(run.key) == key && matches!(run.kind, RunKind::Send | RunKind::Poll);
    let runs = raw.history.runs(op).iter().filter(of_key);
    let records = runs.flat_map(|run| raw.history.records(run));
    records.filter_map(|record| record.offset())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn negative_and_absurd_offsets() {
        let findings = own("
            0 ok send x=1@-1 x=2@0 x=3@9223372036854775807
            1 ok poll x:2@0,4@99999999999
        ");
        let offsets: Vec<_> = findings
            .get(Kind::InvalidOffset)
            .expect("found")
            .listed
            .iter()
            .map(|found| found.details()["offset"].as_i64().expect("an integer"))
            .collect();
        assert_eq!(offsets, [-1, i64::MAX, 99_999_999_999]);
    }

    #[test]
    fn a_log_may_count_something_else() {
        let second: i64 = 1_000_000_000;
        for begin in [1_798_000_000 * second, 5 * second] {
            // Nanosecond offsets: some records are microseconds apart, others a minute.
            let offsets = [0, 60 * second, 60 * second + 40_000, 70 * second].map(|at| begin + at);
            let sent = offsets.map(|at| format!("x={at}@{at}")).join(" ");
            let read = offsets.map(|at| format!("{at}@{at}")).join(",");
            let findings = own(&format!("0 ok send {sent}\n1 ok poll x:{read}"));
            assert!(names(&findings).is_empty(), "{:?}", names(&findings));
        }
    }

    #[test]
    fn a_log_may_begin_anywhere_and_have_gaps() {
        let findings = own("
            0 ok send x=1@99999999999 x=2@100000000100
            1 ok poll x:1@99999999999,2@100000000100
        ");
        assert!(names(&findings).is_empty());
    }
}
