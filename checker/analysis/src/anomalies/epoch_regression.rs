//! `epoch-regression`: one broker's leader epoch for a partition went back.
//!
//! Checked per broker, within one incarnation. Responses are not compared across a fault that may
//! restart that broker (any broker, unless the fault kills brokers by id). Responses during a
//! `restart` phase are ignored too, because the phase begins before the first broker stops.

use checker_history::{FaultStage, History, NemesisStep};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, InLogs, Picture, Search};
use crate::evidence::watermarks::ListOffsetsResponse;
use crate::findings::{Details, Finding, Findings};
use crate::kind::Kind;
use crate::lookup::logs::regression_holds;
use crate::lookup::{Claim, Lookup};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule, source};
use crate::wording::{field, operations_of};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "epoch-regression",
    title: "Leader epoch decreased",
    meaning: "A broker reported a lower leader epoch than it had reported before.",
    cause: "Metadata was applied out of order, or lost in a restart.",
    sketch: "epoch 5  ·  later epoch 4",
    rank: 140,
    describe: Some(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "leader epochs never decrease",
        source::KIP_320,
    ),
    guarantee: Some(Guarantee::Watermarks),
    needs: &[Need::ListOffsets, Need::LeaderEpochs],
    counted: Counted::Each(
        "time a broker's leader epoch decreased",
        "times a broker's leader epoch decreased",
    ),
    picture: Picture::Answers,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Finds epochs that went back.
fn find(context: &Context, findings: &mut Findings) {
    let (facts, watermarks) = (context.facts, context.watermarks);
    let restarts = Restarts::of(facts.history);
    for (key, responses) in watermarks.iter() {
        let (mut seen, mut highest) = (0, None);
        responses.after_settled(|response, settled| {
            let arrived = settled[seen..].iter();
            highest = arrived
                .map(|earlier| earlier.sample.epoch)
                .max()
                .max(highest);
            seen = settled.len();
            if highest.is_none_or(|highest| response.sample.epoch >= highest) {
                return; // No earlier response had a higher epoch.
            }
            let own = settled.iter().rev().take(REACH).filter(|earlier| {
                earlier.sample.asked.is_some() && earlier.sample.asked == response.sample.asked
            });
            let earlier = own.take(OWN_REACH).find(|earlier| {
                earlier.sample.epoch > response.sample.epoch
                    && response.sample.epoch.is_some()
                    && !restarts.any_between(earlier, response)
            });
            if let Some(earlier) = earlier {
                findings.add(Kind::EpochRegression, key, || {
                    Details::new(facts.history)
                        .key(key)
                        .json("asked", response.sample.asked)
                        .json("from", earlier.sample.epoch)
                        .json("to", response.sample.epoch)
                        .ops("ops", &[earlier.sample.op, response.sample.op])
                        .finish()
                });
            }
        });
    }
}

/// How many earlier responses are scanned, and how many from the same broker are compared: a
/// regression shows between neighbours.
const REACH: usize = 4096;
const OWN_REACH: usize = 64;

/// Whether a fault leaves every broker process running.
fn leaves_brokers_up(fault: &str) -> bool {
    const SLOW: [&str; 12] = [
        "delay-watermark",
        "one-way",
        "latency",
        "reorder",
        "loss",
        "bandwidth",
        "trickle",
        "reset",
        "half-open",
        "cpu",
        "memory",
        "slow-disk",
    ];
    let words = [
        "partition",
        "pause",
        "clock",
        "client",
        "response",
        "request",
    ];
    SLOW.contains(&fault) || words.iter().any(|word| fault.contains(word))
}

/// The times at which a broker may have restarted.
struct Restarts {
    /// Fault steps, in ascending order.
    moments: Vec<(u32, Targets)>,
    /// Restart phases, and faults until they are known to have taken effect. Several brokers may
    /// restart in such an interval.
    intervals: Vec<(u32, u32, Targets)>,
}

/// The brokers that a fault targets; all of them if unspecified.
#[derive(Clone)]
struct Targets(Option<Vec<i64>>);

impl Targets {
    fn of(step: &NemesisStep) -> Targets {
        // Other faults may hit more than their targets: a leader chase moves on to the next
        // leaders.
        let precise = ["kill", "pause"].contains(&step.fault.as_str());
        let targets = step.targets.as_array();
        let targets = targets.filter(|all| precise && !all.is_empty());
        Targets(targets.and_then(|all| all.iter().map(Json::as_i64).collect()))
    }

    fn may_be(&self, broker: Option<i64>) -> bool {
        let targeted = self.0.as_ref().zip(broker);
        targeted.is_none_or(|(all, broker)| all.contains(&broker))
    }
}

impl Restarts {
    fn of(history: &History) -> Self {
        let steps = history.nemesis.iter();
        let steps = steps.filter(|step| !leaves_brokers_up(&step.fault));
        let moments = steps.clone().map(|step| (step.at.seq, Targets::of(step)));
        let mut moments: Vec<_> = moments.collect();
        moments.sort_by_key(|&(at, _)| at);
        let mut begun = FxHashMap::default();
        let mut intervals: Vec<_> = history
            .restarts()
            .map(|(from, to)| (from, to.unwrap_or(u32::MAX), Targets(None)))
            .collect();
        for step in steps {
            let fault = (&step.fault, &step.id);
            if step.step == FaultStage::Asked {
                begun.insert(fault, step.at.seq);
            } else if let Some(asked) = begun.remove(&fault) {
                intervals.push((asked, step.at.seq, Targets::of(step)));
            }
        }
        Self { moments, intervals }
    }

    fn any_between(&self, earlier: &ListOffsetsResponse, later: &ListOffsetsResponse) -> bool {
        let (from, to) = (earlier.invoked, later.completed);
        let broker = later.sample.asked;
        let next = self.moments.partition_point(|&(moment, _)| moment < from);
        let between = self.moments[next..].iter();
        let mut between = between.take_while(|&&(moment, _)| moment <= to);
        let mut intervals = self.intervals.iter();
        between.any(|(_, targets)| targets.may_be(broker))
            || intervals
                .any(|(begin, end, targets)| *begin <= to && *end >= from && targets.may_be(broker))
    }
}

fn recheck(raw: &Lookup, finding: &Finding) -> Claim {
    regression_holds(raw, finding, [|sample| sample.epoch; 2])
}

fn describe(witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    let key = is("key");
    format!(
        "broker {} reported leader epoch {} for {key}, and later epoch {} ({}).",
        is("asked"),
        is("from"),
        is("to"),
        operations_of(witness)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn one_broker_goes_back() {
        let findings = own("
            sample x hw=1 epoch=4 asked=1
            sample x hw=1 epoch=3 asked=1
        ");
        let found = &findings.get(Kind::EpochRegression).expect("found").listed[0].details;
        assert_eq!(
            (&found["from"], &found["to"], &found["asked"]),
            (&json!(4), &json!(3), &json!(1))
        );
    }

    #[test]
    fn another_broker_or_another_incarnation_may() {
        let findings = own(r#"
            sample x hw=1 epoch=4 asked=1
            sample x hw=1 epoch=2 asked=2
            {"process":"nemesis","type":"info","f":"kill","value":{"fault":"kill","id":"1","step":"effective","targets":[1]}}
            sample x hw=1 epoch=3 asked=1
        "#);
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
