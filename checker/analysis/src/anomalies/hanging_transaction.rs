//! `hanging-transaction`: a transaction stayed open long after its timeout.
//!
//! Every record below a high watermark belongs to a transaction that had begun by then, and the
//! coordinator aborts a transaction when its timeout expires (KIP-98). So the last stable offset
//! must reach that high watermark within the timeout and the recovery limit. Only the time after
//! the last fault counts, and a restart of all brokers starts it again. In a topic that others
//! write to as well, timeouts are unknown. There is one finding per key.

use checker_history::{FaultStage, History, Op, Outcome, RunKind};

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::timeouts::{self, Timer};
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::samples;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};
use crate::timeline::watermarks::{KeyResponses, ListOffsetsResponse};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "hanging-transaction",
    title: "Hanging transactions",
    meaning: "A transaction held the last stable offset back long after its timeout, with no \
              fault in effect.",
    cause: "The partition accepted records of a transaction that the coordinator does not know, \
            or a transaction marker was never written.",
    sketch: "high watermark 9  ·  timeout  ·  last stable offset 7",
    rank: 626,
    describe: Describe::As(
        "the last stable offset of {key} was still {lso}, {waited:duration} after the high \
         watermark had been {high-watermark}, although transactions time out after \
         {timeout:duration} ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "the coordinator aborts a transaction whose timeout has expired",
        source::KIP_98,
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "the transaction's state or its marker may have been on the lost disk",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    guarantee: Some(Guarantee::TransactionsAndGroups),
    tags: &[Tag::Liveness],
    needs: &[
        Need::Transactions,
        Need::TransactionTimeout,
        Need::SteadyClocks,
        Need::LastStableOffset,
    ],
    counted: Counted::Each(
        "partition had a hanging transaction",
        "partitions had hanging transactions",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    let timeout = timeouts::transaction_timeout(history);
    let timeout = timeout.filter(|_| !history.config.contains_key("topic"));
    let Some((timeout, healed)) = timeout.zip(healed_at(history)) else {
        return;
    };
    let limit = timeout.saturating_add(timeouts::recovery_limit(history, context.options));
    let timer = Timer::new(history, limit);
    for (key, responses) in context.watermarks.iter() {
        let Some((first, last)) = stuck(history, responses, healed, &timer) else {
            continue;
        };
        // A transaction that began by a clock that was ahead times out that much later. One that
        // was committed does not wait for its timeout.
        let writes = |op: &&Op| {
            op.transactional && history.runs_of(op, RunKind::Send).any(|run| run.key == key)
        };
        let transactions = history.ops().iter().filter(writes);
        let transactions = transactions.filter(|op| op.outcome != Outcome::Ok);
        let mut open = transactions.filter(|op| op.invoked.seq < first.completed);
        let too_late = waited(history, first, last).saturating_sub(limit);
        let excuse = open.find_map(|op| {
            let ended = op.completed.seq.min(first.completed);
            (context.excuses).wrong_clock(op.invoked.seq, ended, too_late)
        });
        let claim = Claim::of_coordinator(key)
            .missed(last.completed)
            .dismissed(excuse);
        findings.add(Kind::HangingTransaction, claim, || {
            Details::new(history)
                .key(key)
                .lso(last.sample.last_stable)
                .high_watermark(first.sample.high_watermark)
                .json("waited", waited(history, first, last))
                .json("timeout", timeout)
                .asked(last.sample.asked)
                .ops(&[first.sample.op, last.sample.op])
        });
    }
}

/// The event of the nemesis's last step; `None` if a fault was never healed.
fn healed_at(history: &History) -> Option<u32> {
    let steps = || history.nemesis.iter();
    let ends = [
        FaultStage::Healed,
        FaultStage::Verified,
        FaultStage::Skipped,
    ];
    let has_ended = |id: &str| steps().any(|it| it.id == id && ends.contains(&it.step));
    let last = steps().map(|it| it.at.seq).max();
    steps()
        .all(|it| has_ended(&it.id) && !it.failed)
        .then(|| last.unwrap_or(0))
}

/// The time from one response to the request of another; negative if either is not dated.
fn waited(history: &History, first: &ListOffsetsResponse, last: &ListOffsetsResponse) -> i64 {
    let from = history.op(first.sample.op).completed.time;
    let to = history.op(last.sample.op).invoked.time;
    if from < 0 { -1 } else { to - from }
}

/// Two responses of leaders, at least the timer's limit apart, with one last stable offset that is
/// below the high watermark of the first.
fn stuck<'r>(
    history: &History,
    responses: &'r KeyResponses,
    healed: u32,
    timer: &Timer,
) -> Option<(&'r ListOffsetsResponse, &'r ListOffsetsResponse)> {
    let is_overdue = |first: &ListOffsetsResponse, last: &ListOffsetsResponse| {
        let began = history.op(first.sample.op).completed.time;
        began >= 0 && history.op(last.sample.op).invoked.time >= timer.deadline(began)
    };
    let restarts = Vec::from_iter(history.restarts());
    let (mut first, mut term) = (None::<&ListOffsetsResponse>, None);
    for response in &responses.answers {
        term = term.max(response.term);
        let sample = &response.sample;
        let is_of_leader = response.term == term && !response.is_of_follower();
        let ends = sample.last_stable.zip(sample.high_watermark);
        let Some((stable, end)) = ends.filter(|_| is_of_leader && response.invoked >= healed)
        else {
            continue;
        };
        first = first.filter(|first| {
            let is_between = |&(from, to): &(u32, Option<u32>)| {
                from < response.completed && to.is_none_or(|to| to > first.invoked)
            };
            first.sample.last_stable == Some(stable) && !restarts.iter().any(is_between)
        });
        match first {
            Some(first) if is_overdue(first, response) => {
                return Some((first, response));
            }
            None if stable < end => first = Some(response),
            _ => {}
        }
    }
    None
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let [first, last] = raw.pair(finding, "it names two ListOffsets requests")?;
    let (stable, end) = (integer(finding, "lso"), integer(finding, "high-watermark"));
    require(
        samples(raw, first, finding).any(|it| it.high_watermark == end),
        "the first returned that high watermark",
    )?;
    require(
        stable < end && samples(raw, last, finding).any(|it| it.last_stable == stable),
        "the second returned a last stable offset below it",
    )?;
    require(
        Some(last.invoked.time - first.completed.time) >= integer(finding, "timeout"),
        "the timeout lies between them",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::testing::own;

    /// Counts the findings if the last stable offset is 0 at the start, and `stable` a minute
    /// later.
    fn found(timeout_ms: u32, between: &[Json], stable: i64) -> u64 {
        let event = |seconds: i64, f: &str, value: Json| {
            let time = seconds * 1_000_000_000;
            json!({"time": time, "process": "sampler", "type": "ok", "f": f, "value": value})
        };
        let sample = |seconds, stable| {
            let offsets = json!({"x": {"lso": stable, "high-watermark": 9, "epoch": 0}});
            let mut invocation = event(seconds, "list-offsets", Json::Null);
            invocation["type"] = json!("invoke");
            [invocation, event(seconds, "list-offsets", offsets)]
        };
        let config = event(0, "config", json!({"transaction-timeout-ms": timeout_ms}));
        let events = [&[config][..], &sample(1, 0), between, &sample(61, stable)].concat();
        let lines = Vec::from_iter(events.iter().map(Json::to_string));
        own(&lines.join("\n")).total(Kind::HangingTransaction)
    }

    #[test]
    fn a_transaction_hangs_only_after_its_timeout_and_the_recovery_limit() {
        assert_eq!(found(10_000, &[], 0), 1);
        assert_eq!(found(40_000, &[], 0), 0);
        assert_eq!(found(10_000, &[], 9), 0);
    }

    #[test]
    fn starved_time_does_not_count() {
        let starved = |seconds: u32| {
            json!({
                "time": 30_000_000_000_i64, "process": "sampler", "type": "ok", "f": "observation",
                "value": {"kind": "starved", "seconds": seconds},
            })
        };
        assert_eq!(found(10_000, &[starved(20)], 0), 1);
        assert_eq!(found(10_000, &[starved(21)], 0), 0);
    }

    #[test]
    fn a_fault_or_a_restart_starts_the_time_again() {
        let time = 2_000_000_000_i64;
        let step = |step| {
            let value = json!({"fault": "kill", "id": 1, "step": step, "targets": [1]});
            json!({"time": time, "process": "nemesis", "type": "info", "f": "kill", "value": value})
        };
        assert_eq!(found(10_000, &[step("asked"), step("healed")], 0), 0);
        assert_eq!(found(10_000, &[step("asked")], 0), 0);
        let restart = json!({
            "time": time, "process": "sampler", "type": "ok", "f": "phase", "value": "restart",
        });
        assert_eq!(found(10_000, &[restart], 0), 0);
    }
}
