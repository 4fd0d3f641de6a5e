//! `dual-leader`: two brokers claim to lead one partition in one leader epoch.
//!
//! An epoch has one leader forever, so the responses need not be close in time. A broker that
//! responds as the leader claims the epoch for itself. A response that names another broker claims
//! it for that broker, and one that names no leader (-1) claims nothing.

use std::collections::BTreeMap;

use checker_history::OpId;
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::samples;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "dual-leader",
    title: "Two leaders in one epoch",
    meaning: "Two brokers claimed to lead one partition in the same leader epoch.",
    cause: "A leader epoch was granted twice, or a broker became leader without the controller.",
    sketch: "epoch 4: broker 1  ·  epoch 4: broker 2",
    rank: 60,
    describe: Describe::As(
        "brokers {leaders} each claimed to lead {key} in leader epoch {epoch} ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a leader epoch has one leader",
        source::KIP_320,
    ),
    guarantee: Some(Guarantee::Watermarks),
    needs: &[
        Need::Leaders,
        Need::SeveralReplicas,
        Need::ListOffsets,
        Need::LeaderEpochs,
    ],
    counted: Counted::Each(
        "leader epoch had two leaders",
        "leader epochs had two leaders",
    ),
    picture: Picture::Answers,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Finds epochs with two leaders.
fn find(context: &Context, findings: &mut Findings) {
    let (facts, watermarks) = (context.facts, context.watermarks);
    for (key, responses) in watermarks.iter() {
        let mut leaders: BTreeMap<i64, Vec<(i64, OpId)>> = BTreeMap::new();
        for response in &responses.answers {
            let sample = &response.sample;
            let leader = sample.leader.or(sample.asked).filter(|&leader| leader >= 0);
            let (Some(epoch), Some(leader)) = (sample.epoch, leader) else {
                continue;
            };
            let claims = leaders.entry(epoch).or_default();
            if claims.iter().all(|&(known, _)| known != leader) {
                claims.push((leader, sample.op));
            }
        }
        for (epoch, claims) in leaders.into_iter().filter(|(_, claims)| claims.len() > 1) {
            findings.add(Kind::DualLeader, key, || {
                let ops: Vec<_> = claims.iter().map(|&(_, op)| op).collect();
                let leaders: Vec<_> = claims.iter().map(|&(leader, _)| leader).collect();
                Details::new(facts.history)
                    .key(key)
                    .json("epoch", epoch)
                    .json("leaders", leaders)
                    .ops(&ops)
            });
        }
    }
}

/// Confirms that two responses name different leaders for one epoch.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let epoch = integer(finding, "epoch").ok_or("it has an epoch")?;
    let leaders = finding.details.get("leaders").and_then(Json::as_array);
    let leaders = leaders.ok_or("it has leaders")?;
    let ops = raw.ops(finding, "ops");
    require(
        leaders.len() > 1 && ops.len() == leaders.len(),
        "it names a response for each of several leaders",
    )?;
    let distinct = (1..leaders.len()).all(|at| !leaders[..at].contains(&leaders[at]));
    require(distinct, "they are different brokers")?;
    let reported = leaders.iter().zip(ops).all(|(leader, op)| {
        samples(raw, op, finding).any(|sample| {
            let leads = sample.leader.or(sample.asked);
            sample.epoch == Some(epoch) && leads == leader.as_i64()
        })
    });
    require(reported, "the response says so")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn two_brokers_in_one_epoch() {
        let findings = own("
            sample x hw=0 epoch=3 leader=1 asked=1
            sample x hw=0 epoch=3 leader=2 asked=2
        ");
        let found = &findings.get(Kind::DualLeader).expect("found").listed[0].details();
        assert_eq!(
            (&found["epoch"], &found["leaders"]),
            (&json!(3), &json!([1, 2]))
        );
    }

    #[test]
    fn only_a_declaration_lets_every_broker_serve_a_partition() {
        let with = |leaderless: &str| {
            let config = format!(
                r#"{{"process":"sampler","type":"ok","f":"config","value":{{"leaderless":{leaderless},"replication-factor":1}}}}"#
            );
            let samples =
                "sample x hw=0 epoch=0 leader=1 asked=1\nsample x hw=0 epoch=0 leader=2 asked=2";
            own(&format!("{config}\n{samples}")).total(Kind::DualLeader)
        };
        assert_eq!([with("true"), with("false"), with("\"yes\"")], [0, 1, 1]);
    }

    #[test]
    fn a_response_without_a_leader_claims_nothing() {
        let response = |leader: i64, asked: i64| {
            format!(
                r#"{{"process":"sampler","type":"ok","f":"list-offsets","value":{{"x":{{"epoch":4,"leader":{leader},"asked":{asked}}}}}}}"#
            )
        };
        let findings = own(&[response(1, 1), response(-1, 2)].join("\n"));
        assert_eq!(findings.total(Kind::DualLeader), 0);
        let findings = own(&[response(1, 1), response(2, 2)].join("\n"));
        assert_eq!(findings.total(Kind::DualLeader), 1);
    }

    #[test]
    fn a_deposed_leader_claims_an_older_epoch() {
        let findings = own("
            sample x hw=0 epoch=4 leader=2 asked=2
            sample x hw=0 epoch=3 leader=1 asked=1
            sample y hw=0 epoch=3 leader=2 asked=2
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
