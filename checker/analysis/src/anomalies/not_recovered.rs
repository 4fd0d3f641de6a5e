//! `not-recovered`: the cluster made no progress after the last fault was healed.
//!
//! A send to each key must be acknowledged within the recovery limit, which comes from the options
//! or else from the run's configuration. The clock starts when the last fault is verified as
//! healed, or at the first send to the key that had not completed by then, whichever is later. A
//! key is checked only if a producer was still trying at the deadline, or tried again later without
//! success: a run that ended earlier, or an idle key, may have been about to recover. A deliberate
//! abort is not an attempt.

use checker_history::{FaultStage, Function, History, KeyId, Op, Outcome, RunKind};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::evidence::timeouts::{self, Timer};
use crate::facts::{Facts, acknowledged};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule};
use crate::wording::{fill, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "not-recovered",
    title: "No recovery",
    meaning: "After the last fault was healed, the cluster made no progress within the limit.",
    cause: "An election, a replica or a client is stuck.",
    sketch: "healed  ·  no ack",
    rank: 640,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "the cluster makes progress once the last fault is healed",
        "this checker: stalled, not invalid",
    ),
    guarantee: Some(Guarantee::Recovery),
    tags: &[Tag::Liveness],
    needs: &[Need::HealedFault],
    counted: Counted::Each(
        "partition did not recover after the last fault",
        "partitions did not recover after the last fault",
    ),
    picture: Picture::Recovery,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// A send to a key that had not completed when the last fault was healed.
struct Attempt {
    key: KeyId,
    /// Its start and end, in nanoseconds since the run began.
    began: i64,
    ended: i64,
    /// Whether any of its messages was acknowledged.
    acknowledged: bool,
}

/// A key's progress after the last fault was healed.
#[derive(Clone, Copy, Default)]
struct Key {
    /// The start of the first attempt.
    first: Option<i64>,
    /// The time of the first acknowledgement, of any attempt.
    recovered: Option<i64>,
    /// The end of the last attempt that missed the deadline.
    failing_until: Option<i64>,
}

impl Key {
    fn deadline(&self, timer: &Timer) -> Option<i64> {
        let deadline = timer.deadline(self.first?);
        let in_time = self.recovered.is_some_and(|time| time <= deadline);
        (!in_time).then_some(deadline)
    }
}

/// Finds keys that did not recover.
fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    let Some(healed) = last_verified(facts.history) else {
        return;
    };
    let limit = timeouts::recovery_limit(facts.history, context.options);
    let timer = Timer::new(facts.history, limit);
    let mut keys = vec![Key::default(); facts.keys.len()];
    let earlier = |known: Option<i64>, time: i64| Some(known.map_or(time, |known| known.min(time)));
    each_attempt(facts, healed, |attempt| {
        let key = &mut keys[attempt.key.at()];
        key.first = earlier(key.first, attempt.began.max(healed));
        if attempt.acknowledged {
            key.recovered = earlier(key.recovered, attempt.ended);
        }
    });
    if keys.iter().all(|key| key.deadline(&timer).is_none()) {
        return;
    }
    each_attempt(facts, healed, |attempt| {
        let key = &mut keys[attempt.key.at()];
        // An acknowledged send that began after the deadline proves nothing about the time before.
        let failing_until = key.deadline(&timer).is_some_and(|deadline| {
            attempt.ended > deadline && !(attempt.acknowledged && attempt.began > deadline)
        });
        if failing_until {
            key.failing_until = key.failing_until.max(Some(attempt.ended));
        }
    });
    for (about, key) in facts.keys.iter().zip(keys) {
        let (Some(first), Some(until)) = (key.first, key.failing_until) else {
            continue;
        };
        findings.add(Kind::NotRecovered, about.key, || {
            Details::new(facts.history)
                .key(about.key)
                .healed(healed)
                .json("first-attempt", first)
                .recovered(key.recovered)
                .json(
                    "waited",
                    key.recovered.unwrap_or(until).saturating_sub(first),
                )
                .json("limit", limit)
        });
    }
}

fn each_attempt(facts: &Facts, healed: i64, mut visit: impl FnMut(&Attempt)) {
    let ops = facts.history.ops().iter();
    let end = ops.map(|op| op.completed.time).max().unwrap_or(-1);
    for (_, op) in facts.data_ops() {
        let ended = match op.outcome {
            Outcome::Open => end,
            Outcome::Ok | Outcome::Fail | Outcome::Info => op.completed.time,
        };
        if ended < healed || facts.history.aborted_on_purpose(op) {
            continue;
        }
        for run in facts.history.runs_of(op, RunKind::Send) {
            let mut records = facts.history.records(run).iter();
            visit(&Attempt {
                key: run.key,
                began: op.invoked.time,
                ended,
                acknowledged: op.outcome != Outcome::Open
                    && records.any(|&record| acknowledged(op, record)),
            });
        }
    }
}

/// When the last fault was verified as healed; `None` if one was not, or if there were no faults.
pub(super) fn last_verified(history: &History) -> Option<i64> {
    let skipped: Vec<_> = history
        .nemesis
        .iter()
        .filter(|step| step.step == FaultStage::Skipped)
        .map(|step| (&step.fault, &step.id))
        .collect();
    let asked = history.nemesis.iter().filter(|step| {
        step.step == FaultStage::Asked && !skipped.contains(&(&step.fault, &step.id))
    });
    let verified: Vec<_> = history
        .nemesis
        .iter()
        .filter(|step| step.step == FaultStage::Verified && !step.failed)
        .collect();
    let mut open = asked.filter(|asked| {
        verified
            .iter()
            .all(|step| (&step.fault, &step.id) != (&asked.fault, &asked.id))
    });
    if open.next().is_some() {
        return None;
    }
    verified
        .iter()
        .map(|step| step.at.time)
        .filter(|&time| time >= 0)
        .max()
}

/// Confirms that nothing was acknowledged within the limit after the first attempt.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let field = |name: &str| integer(finding, name);
    let first = field("first-attempt").ok_or("somebody tried")?;
    let deadline = first.saturating_add(field("limit").ok_or("there is a limit")?);
    let healed = field("healed").ok_or("the last fault was healed")?;
    require(healed <= first, "it was tried after the healing")?;
    let sends = |op: &&Op| raw.touches(op, RunKind::Send, finding.key);
    let ops = || raw.history.ops().iter().filter(sends);
    require(
        ops().any(|op| {
            let in_flight = first == healed && op.invoked.time < first;
            op.invoked.time == first
                || (in_flight && (op.outcome == Outcome::Open || op.completed.time >= first))
        }),
        "the first attempt is in the history",
    )?;
    let early = ops().any(|op| {
        op.outcome == Outcome::Ok
            && op.function == Function::Send
            && (healed..=deadline).contains(&{ op.completed.time })
    });
    require(!early, "no send to the key ended ok in time")
}

fn describe(witness: &Json) -> String {
    let sentence = if has(witness, "recovered") {
        "after the last fault was healed, {key} had {limit:duration} to recover, but the first \
         message was acknowledged after {waited:duration}."
    } else {
        "after the last fault was healed, {key} had {limit:duration} to recover, but no message \
         was acknowledged for {waited:duration}."
    };
    fill(witness, sentence)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{names, own};

    fn history(acknowledged_at: i64, end: i64) -> Findings<'static> {
        own(&format!(
            r#"
            {{"process":"nemesis","time":1000000000,"type":"info","f":"kill","value":{{"fault":"kill","id":"1","step":"asked"}}}}
            {{"process":"nemesis","time":2000000000,"type":"info","f":"kill","value":{{"fault":"kill","id":"1","step":"verified"}}}}
            {{"process":0,"time":3000000000,"type":"invoke","f":"send","value":[["send","x",1]]}}
            {{"process":0,"time":{acknowledged_at},"type":"ok","f":"send","value":[["send","x",[0,1]]]}}
            {{"process":1,"time":{end},"type":"ok","f":"poll","value":[["poll",{{"x":[[0,1]]}}]]}}
        "#
        ))
    }

    #[test]
    fn no_acknowledgement_in_time() {
        let findings = history(90_000_000_000, 90_000_000_001);
        assert_eq!(findings.total(Kind::NotRecovered), 1);
    }

    #[test]
    fn a_send_from_before_the_healing_counts() {
        let findings = own(r#"
            {"process":"nemesis","time":1000000000,"type":"info","f":"kill","value":{"fault":"kill","id":"1","step":"asked"}}
            {"process":0,"time":1500000000,"type":"invoke","f":"send","value":[["send","x",1]]}
            {"process":"nemesis","time":2000000000,"type":"info","f":"kill","value":{"fault":"kill","id":"1","step":"verified"}}
            {"process":2,"time":2500000000,"type":"invoke","f":"send","value":[["send","x",2]]}
            {"process":0,"time":3000000000,"type":"ok","f":"send","value":[["send","x",[0,1]]]}
            {"process":2,"time":80000000000,"type":"info","f":"send","value":[["send","x",[null,2]]]}
            {"process":1,"time":90000000000,"type":"ok","f":"poll","value":[["poll",{"x":[[0,1]]}]]}
        "#);
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }

    #[test]
    fn in_time() {
        let findings = history(4_000_000_000, 90_000_000_000);
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
