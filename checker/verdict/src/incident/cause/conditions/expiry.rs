//! The preconditions of causes that need a broker to have forgotten a producer or a tombstone.

use std::time::Duration;

use checker_analysis::facts::acknowledged;
use checker_history::fault_effects::FaultEffect;
use checker_history::{KeyId, Moment, Op, Outcome, RunKind};

use super::transactions::broker_that_served;
use super::{Circumstances, Condition};

/// Kafka's default for both `producer.id.expiration.ms` and `delete.retention.ms`.
const DEFAULT_EXPIRY: Duration = Duration::from_secs(24 * 60 * 60);

pub const UNKNOWN_PRODUCER: Condition = Condition::new(
    "unknown-producer",
    "the partition had no recent record of that producer",
    |circumstances| {
        let Some((key, send)) = circumstances.group.key.zip(circumstances.writer()) else {
            return false;
        };
        last_record_of_producer(circumstances, key, send).is_none_or(|(offset, earlier)| {
            may_be_deleted(circumstances, key, offset, send)
                || may_have_expired(circumstances, earlier, send)
        })
    },
);

pub const AWAY_UNTIL_EXPIRY: Condition = Condition::new(
    "away-until-expiry",
    "it stayed away for at least half of delete.retention.ms",
    |circumstances| {
        let lead = circumstances.lead;
        let Some(broker) = lead.finding.broker.or(lead.finding.served_by) else {
            return false;
        };
        let deleted = circumstances.draft.scope.from;
        let ops = lead.ops.iter().map(|op| circumstances.history.op(*op));
        let completions = ops.map(|op| op.completed);
        let read = completions.max_by_key(|moment| moment.seq);
        let read = read.unwrap_or(deleted);
        let absences = circumstances.absences(broker, deleted.seq, read.seq);
        let away = absences.map(|absence| {
            let returned = absence
                .verified
                .or(absence.healed)
                .and_then(Moment::ns)
                .unwrap_or(read.time);
            returned.saturating_sub(absence.began.time.max(deleted.time))
        });
        let retention = circumstances.history.delete_retention();
        // The other half allows for the time that the broker needs to catch up.
        is_half_of(away.fold(0, i64::saturating_add), retention)
            || had_wrong_clock(circumstances, deleted.seq, read.seq)
    },
);

pub const AWAY_SINCE_TRANSACTION: Condition = Condition::new(
    "away-since-transaction",
    "the broker that served it went away during the transaction, for at least half of \
     delete.retention.ms",
    |circumstances| {
        let both = circumstances
            .writer()
            .zip(broker_that_served(circumstances));
        let Some((transaction, broker)) = both else {
            return false;
        };
        let (begun, ended) = (transaction.invoked.seq, transaction.completed.seq);
        let retention = circumstances.history.delete_retention();
        circumstances.absences(broker, begun, ended).any(|absence| {
            let returned = absence.verified.or(absence.healed).and_then(Moment::ns);
            let away = returned.map_or(0, |time| time.saturating_sub(absence.began.time));
            absence.effective.is_some_and(|effect| effect.seq > begun)
                && is_half_of(away, retention)
        })
    },
);

/// The offset and the send of the producer's last acknowledged record before the missing one.
fn last_record_of_producer<'h>(
    circumstances: &Circumstances<'h>,
    key: KeyId,
    send: &Op,
) -> Option<(i64, &'h Op)> {
    let history = circumstances.history;
    let facts = circumstances.sources.facts;
    let producer = |op: &Op| history.detail(op)?.producer;
    let own = history
        .ops()
        .iter()
        .filter(|op| op.process == send.process && op.completed.seq <= send.completed.seq);
    let mut last = None;
    for op in own {
        // After a failure, a client may go on with another producer id.
        if op.outcome != Outcome::Ok || history.renewed(op) {
            last = None;
            continue;
        }
        if producer(op) != producer(send) {
            continue;
        }
        let runs = history.runs_of(op, RunKind::Send);
        let runs = runs.filter(|run| run.key == key);
        for (record, number) in runs.flat_map(|run| facts.messages_of(run)) {
            if Some(number) == circumstances.lead.message {
                return last;
            }
            if let Some(offset) = record.offset().filter(|_| acknowledged(op, record)) {
                last = Some((offset, op));
            }
        }
    }
    last
}

/// Whether the log started above an offset by the first response after a send.
fn may_be_deleted(circumstances: &Circumstances, key: KeyId, offset: i64, send: &Op) -> bool {
    let responses = circumstances.sources.timeline.watermarks.of(key);
    let answers = &responses.answers;
    let next = answers.partition_point(|response| response.completed <= send.completed.seq);
    let mut until_next = answers.iter().take(next + 1);
    responses.was_requested(offset, send.completed.seq)
        || until_next.any(|response| response.sample.log_start > Some(offset))
}

/// Whether a broker may have forgotten a producer that was idle between two sends.
fn may_have_expired(circumstances: &Circumstances, earlier: &Op, send: &Op) -> bool {
    let setting = &circumstances.setting("broker-config")["producer.id.expiration.ms"];
    let as_text = || setting.as_str()?.trim().parse().ok();
    let expiry = setting.as_u64().or_else(as_text).map(Duration::from_millis);
    let idle = send.completed.time.saturating_sub(earlier.invoked.time);
    is_half_of(idle, expiry)
        || had_wrong_clock(circumstances, earlier.invoked.seq, send.completed.seq)
}

fn is_half_of(nanoseconds: i64, expiry: Option<Duration>) -> bool {
    let time = Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(0));
    time >= expiry.unwrap_or(DEFAULT_EXPIRY) / 2
}

fn had_wrong_clock(circumstances: &Circumstances, from: u32, to: u32) -> bool {
    let mut faults = circumstances.faults(from, to);
    faults.any(|fault| fault.has_any(&[FaultEffect::Clock]))
}
