//! `epoch-regression`: one broker's leader epoch for a partition went back.
//!
//! Checked per broker, within one incarnation. Responses are not compared across a fault that may
//! restart that broker (any broker, unless the fault names its brokers). Responses during a
//! `restart` phase are ignored too, because the phase begins before the first broker stops.

use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, InLogs, Picture, Search};
use crate::evidence::restarts::Restarts;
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
                    && !restarts.any_of(response.sample.asked, earlier.invoked, response.completed)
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
