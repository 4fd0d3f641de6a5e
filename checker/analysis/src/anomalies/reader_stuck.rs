//! `reader-stuck`: a final read of a compacted log never reached its end.
//!
//! A consumer advances over removed offsets only when it gets a batch that ends beyond them. So the
//! cleaner keeps the last batch, even if it is empty. Here a `drain` gave up with an error below a
//! last stable offset that ListOffsets had returned before it began, and every message beyond its
//! position may have been removed. If one must be there, that is `incomplete-read` or `unseen`.
//! There is one finding per key.

use checker_history::observation::THROTTLED_CODE;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::full_reads::{FullRead, FullReads};
use crate::findings::losses::ProvenLosses;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::samples;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "reader-stuck",
    title: "Stuck consumers",
    meaning: "A final read of a compacted log got no further than its last record, and never \
              reached the last stable offset.",
    cause: "The cleaner removed the last batch of the log, so no Fetch response moves a consumer \
            past its offsets (KAFKA-17076).",
    sketch: "read 5 6 _ _  ·  log ends at 9",
    rank: 633,
    describe: Describe::As(
        "A final read of {key} gave up at offset {offset} (operation {reader}), although the last \
         stable offset was {lso} (operation {op}). Compaction may have removed every record in \
         between.",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a consumer reaches the end of a compacted log",
        source::COMPACTION,
    ),
    guarantee: Some(Guarantee::Recovery),
    tags: &[Tag::Liveness],
    needs: &[Need::RecordKeys, Need::FullRead, Need::LastStableOffset],
    counted: Counted::Each(
        "compacted log could not be read to its end",
        "compacted logs could not be read to their ends",
    ),
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(context: &Context, full_reads: &FullReads, _: &mut ProvenLosses, findings: &mut Findings) {
    let (facts, history) = (context.facts, context.facts.history);
    let compaction = facts.compaction();
    for key in facts.keys.iter().filter(|_| compaction.is_judged()) {
        let responses = context.watermarks.of(key.key);
        let stuck = |read: &FullRead| {
            let op = history.op(read.drain.op);
            let error = history.error(op)?;
            let mut before = responses
                .answers
                .iter()
                .filter(|it| it.completed < read.invoked);
            let response = before.rfind(|it| it.sample.last_stable.is_some())?;
            let mut beyond = key.log.entries();
            let is_empty = beyond.all(|(index, number)| {
                key.log.offsets.at(index) < read.drain.to
                    || compaction.may_have_removed(key.key, number, op.completed)
            });
            let is_short = response.sample.last_stable > Some(read.drain.to);
            (is_short && is_empty && error["code"] != THROTTLED_CODE)
                .then_some((read.drain, response.sample))
        };
        if let Some((drain, sample)) = full_reads.of(key.key).iter().find_map(stuck) {
            findings.add(Kind::ReaderStuck, key.key, || {
                Details::new(history)
                    .key(key.key)
                    .offset(drain.to)
                    .lso(sample.last_stable)
                    .reader(Some(drain.op))
                    .op(Some(sample.op))
            });
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let reader = raw.op(finding, "reader").ok_or("it names a final read")?;
    let (offset, lso) = (integer(finding, "offset"), integer(finding, "lso"));
    let ended_there = raw.history.drains.iter().any(|it| {
        (raw.history.op(it.op).index, Some(it.key), Some(it.to))
            == (reader.index, finding.key, offset)
    });
    require(ended_there && offset < lso, "the final read ended early")?;
    let op = raw.op(finding, "op").ok_or("ListOffsets was sent")?;
    let reported = samples(raw, op, finding).any(|it| it.last_stable == lso);
    require(reported && op.precedes(reader), "the end was known before")
}
