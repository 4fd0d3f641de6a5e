//! `epoch-regression`: one broker's leader epoch for a partition went back.
//!
//! Checked per broker, against its last response with a higher epoch. Consecutive responses with
//! the same epoch are one finding.

use rustc_hash::FxHashMap;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::regression_holds;
use crate::lookup::{Confirmed, Listed, Lookup};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule, source};
use crate::timeline::watermarks::ListOffsetsResponse;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "epoch-regression",
    title: "Leader epoch decreased",
    meaning: "A broker reported a lower leader epoch than it had reported before.",
    cause: "Metadata was applied out of order, or lost in a restart.",
    sketch: "epoch 5  ·  later epoch 4",
    rank: 140,
    describe: Describe::As(
        "broker {asked} reported leader epoch {from} for {key}, and later epoch {to} \
         ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "leader epochs never decrease",
        source::KIP_320,
    ),
    guarantee: Some(Guarantee::Watermarks),
    needs: &[Need::Leaders, Need::ListOffsets, Need::LeaderEpochs],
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
    for (key, responses) in watermarks.iter() {
        // By broker, its last response of each epoch that it has not exceeded since.
        let mut highest: FxHashMap<i64, Vec<&ListOffsetsResponse>> = FxHashMap::default();
        let mut seen = 0;
        let mut reported = FxHashMap::default();
        responses.after_settled(|response, settled| {
            for &earlier in &settled[seen..] {
                if let Some((broker, epoch)) = earlier.sample.asked.zip(earlier.sample.epoch) {
                    let own = highest.entry(broker).or_default();
                    own.truncate(own.partition_point(|it| it.sample.epoch > Some(epoch)));
                    own.push(earlier);
                }
            }
            seen = settled.len();
            let Some((broker, epoch)) = response.sample.asked.zip(response.sample.epoch) else {
                return;
            };
            let mut own = highest.get(&broker).into_iter().flatten();
            let Some(earlier) = own.rfind(|it| it.sample.epoch > Some(epoch)) else {
                return;
            };
            let claim = context.excuses.of_older_epoch(earlier, response);
            let step = (earlier.completed, epoch);
            if claim.dismissal().is_none() && reported.insert(broker, step) == Some(step) {
                return;
            }
            findings.add(Kind::EpochRegression, claim, || {
                Details::new(facts.history)
                    .key(key)
                    .asked(response.sample.asked)
                    .from(earlier.sample.epoch)
                    .to(response.sample.epoch)
                    .ops(&[earlier.sample.op, response.sample.op])
            });
        });
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    regression_holds(raw, finding, [|sample| sample.epoch; 2])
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
        let found = &findings.get(Kind::EpochRegression).expect("found").listed[0].details();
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
