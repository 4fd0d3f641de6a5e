//! `wrong-epoch-end`: OffsetForLeaderEpoch contradicts the leader epochs of committed batches.
//!
//! Records of the requested epoch or an earlier one are below the end offset, and those of later
//! epochs are not. A witness is a record that the responding leader must have had: a leader of no
//! higher epoch had served it, or had committed it, before the request. A fetch or an audit shows
//! its epoch. Nor can an epoch end beyond everything that had been sent.

use checker_history::{Audit, AuditRecord, KeyId, OpId, RunKind};
use serde_json::Value as Json;

use super::shared::read_witnesses::EXCEPTIONS;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::evidence::retention::LogEnds;
use crate::excuses::Lost;
use crate::facts::idempotent;
use crate::facts::random_reads::{Fetched, Read};
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::reads::{raw_read, raw_record, was_stored};
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};
use crate::wording::{fill, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "wrong-epoch-end",
    title: "Wrong end of a leader epoch",
    meaning: "The end offset of a leader epoch contradicts the epochs of committed batches. \
              Consumers report a truncation that did not happen, or miss a real truncation.",
    cause: "The leader epoch cache is not rebuilt after a restart, a truncation or a deletion.",
    sketch: "epoch 1 at 7  ·  epoch 1 ends at 5",
    rank: 142,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a leader epoch ends where the next one begins",
        source::KIP_320,
    ),
    exceptions: EXCEPTIONS,
    needs: &[Need::Leaders, Need::EpochEnds],
    counted: Counted::Each(
        "leader epoch had a wrong end offset",
        "leader epochs had a wrong end offset",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Epochs never decrease along a log, so the records next to the end offset decide.
const NEIGHBOURS: usize = 256;

/// A response that gives the end of an epoch.
struct Response<'a, 'h> {
    context: &'a Context<'h>,
    read: &'a Read,
    end: i64,
    /// The epoch of the responding leader.
    current_epoch: i64,
}

/// A record on the wrong side of the end offset.
struct Witness {
    offset: i64,
    epoch: i64,
    /// The fetch or the audit that shows its epoch.
    shown_by: OpId,
}

fn find(context: &Context, findings: &mut Findings) {
    if context.facts.history.is_leaderless() {
        return;
    }
    let reads = context.facts.random_reads();
    for read in reads.epoch_ends.iter().filter(|read| read.is_ok) {
        let Some((end, current_epoch)) = read.value.offset.zip(context.serving_epoch(read)) else {
            continue;
        };
        let response = Response {
            context,
            read,
            end,
            current_epoch,
        };
        let witness = response.fetched_witness();
        if let Some(witness) = witness.or_else(|| response.audited_witness()) {
            let claim = context.claim_of_read(read, witness.offset);
            findings.add(Kind::WrongEpochEnd, claim, || {
                context
                    .read_details(read, witness.offset)
                    .ops(&[witness.shown_by])
                    .json("epoch", witness.epoch)
                    .isolation(None)
            });
        } else if let Some(log_end) = response.exceeded_log_end() {
            let claim = context.claim_of_read(read, end).losing(Lost::Middle);
            findings.add(Kind::WrongEpochEnd, claim, || {
                context
                    .read_details(read, end)
                    .json("log-end", log_end)
                    .isolation(None)
            });
        }
    }
}

impl Response<'_, '_> {
    fn contradicts(&self, offset: i64, epoch: i64) -> bool {
        let is_of_later_epoch = epoch > self.read.value.at;
        epoch >= 0 && is_of_later_epoch == (offset < self.end)
    }

    fn fetched_witness(&self) -> Option<Witness> {
        let context = self.context;
        let read = self.read;
        let history = context.facts.history;
        let reads = context.facts.random_reads();
        let is_witness = |record: &&Fetched| {
            let served_in = || context.highest_serving_epoch(&reads.fetches[record.fetch]);
            self.contradicts(record.offset, record.epoch)
                && served_in().is_some_and(|epoch| epoch <= self.current_epoch)
                && history.op(record.op).precedes(history.op(read.op))
                && context.is_retained(read, record.offset, record.value)
        };
        let (below, above) = reads.split(read.key, self.end);
        let record = neighbours(below, above).find(is_witness)?;
        Some(Witness {
            offset: record.offset,
            epoch: record.epoch,
            shown_by: record.op,
        })
    }

    fn audited_witness(&self) -> Option<Witness> {
        let audits = self.context.facts.history.audits.iter();
        let mut of_partition = audits.filter(|audit| audit.key == self.read.key);
        of_partition.find_map(|audit| self.witness_in(audit))
    }

    fn witness_in(&self, audit: &Audit) -> Option<Witness> {
        let is_witness = |record: &&AuditRecord| {
            self.contradicts(record.offset, record.epoch)
                && record.epoch <= self.current_epoch
                && Some(record.offset) < audit.high_watermark
                && self.was_committed_before(record.offset)
                && (self.context).is_retained(self.read, record.offset, record.value)
        };
        let boundary = (audit.records).partition_point(|record| record.offset < self.end);
        let (below, above) = audit.records.split_at(boundary);
        let record = neighbours(below, above).find(is_witness)?;
        Some(Witness {
            offset: record.offset,
            epoch: record.epoch,
            shown_by: audit.op,
        })
    }

    /// Whether this leader, or an earlier one, had reported a high watermark above the offset.
    fn was_committed_before(&self, offset: i64) -> bool {
        let requested = self.context.facts.history.op(self.read.op).invoked.seq;
        let responses = self.context.watermarks.of(self.read.key).answers.iter();
        responses
            .take_while(|response| response.completed < requested)
            .map(|response| response.sample)
            .filter(|sample| sample.high_watermark > Some(offset))
            .any(|sample| {
                sample
                    .epoch
                    .is_some_and(|epoch| epoch <= self.current_epoch)
            })
    }

    /// The highest possible log end offset, if the epoch was said to end beyond it.
    fn exceeded_log_end(&self) -> Option<i64> {
        let facts = self.context.facts;
        let key = self.read.key;
        let responses = self.context.watermarks.of(key).answers.iter();
        let high_watermarks = responses.filter_map(|response| response.sample.high_watermark);
        let high_watermark = high_watermarks
            .max()
            .filter(|highest| *highest < self.end)?;
        if !are_all_records_known(self.context, key) {
            return None;
        }
        let responded = facts.history.op(self.read.op).completed.seq;
        let log_end = LogEnds::of(facts, facts.key(key)).highest((0, responded), high_watermark);
        (log_end < self.end).then_some(log_end)
    }
}

/// The records on either side of an offset, beginning with the nearest.
fn neighbours<'r, T>(below: &'r [T], above: &'r [T]) -> impl Iterator<Item = &'r T> {
    let above = above.iter().take(NEIGHBOURS);
    above.chain(below.iter().rev().take(NEIGHBOURS))
}

/// Whether the history counts everything that takes up an offset. It does not count transaction
/// markers, the copies of a retried batch, or the records of other applications.
fn are_all_records_known(context: &Context, key: KeyId) -> bool {
    let facts = context.facts;
    let history = context.facts.history;
    let has_other_writers = history.config.contains_key("topic");
    idempotent(history, facts.acks)
        && !has_other_writers
        && !history.partial
        && !history.cut_off()
        && !facts.in_transactions(key)
        && !facts.has_unknown_offsets(key)
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let read = raw_read(raw, raw.op(finding, "op"))?;
    if let Some(log_end) = integer(finding, "log-end") {
        require(read.offset > Some(log_end), "the end offset is beyond that")?;
        return recheck_log_end(raw, finding, log_end);
    }
    let (offset, epoch) = match audited_record(raw, finding) {
        Some(record) => (record.offset, record.epoch),
        None => raw_record(raw, finding).map(|(offset, _, epoch)| (offset, epoch))?,
    };
    require(
        (Some(offset) < read.offset) == (epoch > read.at),
        "it is on the wrong side of the end offset",
    )?;
    was_stored(raw, finding)
}

fn recheck_log_end(raw: &Lookup, finding: &Listed, log_end: i64) -> Confirmed {
    let history = raw.history;
    let request = raw.op(finding, "op").ok_or("it names a request")?;
    let earlier = history.ops().iter().filter(|op| op.precedes(request));
    let sends = earlier.flat_map(|op| history.runs_of(op, RunKind::Send));
    let mut records = sends
        .filter(|run| Some(run.key) == finding.key)
        .flat_map(|run| history.records(run));
    require(
        records.all(|record| record.offset() < Some(log_end)),
        "nothing had been acknowledged from there on",
    )
}

fn audited_record<'h>(raw: &Lookup<'h>, finding: &Listed) -> Option<&'h AuditRecord> {
    let op = raw.ops(finding, "ops").pop()?;
    let is_named = |audit: &&Audit| {
        raw.history.op(audit.op).index == op.index && Some(audit.key) == finding.key
    };
    let audits = raw.history.audits.iter().filter(is_named);
    let named = (integer(finding, "offset"), integer(finding, "epoch"));
    audits
        .flat_map(|audit| &audit.records)
        .find(|record| (Some(record.offset), Some(record.epoch)) == named)
}

fn describe(witness: &Json) -> String {
    let start = "leader epoch {requested} was said to end at offset {returned}, although";
    let contradiction = match has(witness, "log-end") {
        true => "the log of {key} ended at {log-end} or earlier",
        false => "{message} is of epoch {epoch}",
    };
    let end = "(OffsetForLeaderEpoch{request}).";
    fill(witness, &[start, contradiction, end].join(" "))
}
