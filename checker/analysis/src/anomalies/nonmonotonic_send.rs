//! `nonmonotonic-send`: a producer's later send precedes its earlier one in the log.
//!
//! For each process and key, compares the last message of its last ok or info send with the first
//! message of its next one.

use checker_history::{RunKind, Value};

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::jumps::Jumps;
use crate::excuses::Claim;
use crate::excuses::Ruling;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::logs::jump_holds;
use crate::lookup::{Confirmed, Listed, Lookup};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "nonmonotonic-send",
    title: "Nonmonotonic sends",
    meaning: "A producer's message got a lower offset than its previous one.",
    cause: "The log was truncated, or messages were reordered in flight.",
    sketch: "sent at 9  ·  next at 4",
    rank: 300,
    describe: Describe::As(
        "On {key}, a producer's messages {values:and} got offsets in the wrong order \
         ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::RETRIED,
        "a producer's messages are stored in the order in which it sent them",
        source::IN_FLIGHT,
    ),
    exceptions: &[
        rule(
            Allowed::UNREPLICATED,
            "an indeterminate send may be stored late, and a lost message's offset is reused",
            source::ACKS,
        )
        .under(ProfileId::Acks1),
        rule(
            Allowed::ONLY_COPY,
            "an earlier message may be lost, and a later one may get a lower offset",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
        rule(
            Allowed::Never,
            "a producer's messages are stored in the order in which it sent them",
            source::JEPSEN_KAFKA,
        )
        .under(ProfileId::Jepsen),
    ],
    guarantee: Some(Guarantee::Order),
    tags: &[Tag::Jepsen, Tag::Grave],
    needs: &[Need::Acknowledgements],
    counted: Counted::Each(
        "time a producer's messages were stored out of order",
        "times a producer's messages were stored out of order",
    ),
    ..InLogs::found_by(Search::Jumps(find), recheck)
};

/// Reports backward jumps between consecutive sends.
fn find(context: &Context, jumps: &Jumps, findings: &mut Findings) {
    let facts = context.facts;
    for jump in jumps.across_sends.iter().filter(|jump| jump.delta() < 1) {
        let log = &facts.key(jump.key).log;
        let placed =
            [jump.from, jump.to].map(|(record, index)| (record.value, log.offsets.at(index)));
        let claim = context.excuses.of_reordered_sends(jump);
        let claim = allowing_for_a_loss(context, findings, Kind::NonmonotonicSend, claim, placed);
        findings.add(Kind::NonmonotonicSend, claim, || jump.across(facts));
    }
}

/// Completes `about` for two messages, each with its offset, that are out of order. With `acks=1`,
/// either may have been in a log that was truncated, so the loss with the best ruling counts.
pub(super) fn allowing_for_a_loss(
    context: &Context,
    findings: &Findings,
    kind: Kind,
    claim: Claim,
    placed: [(Value, i64); 2],
) -> Claim {
    let excuses = context.excuses;
    let [earlier, later] = placed;
    let values = placed.map(|(value, _)| value);
    // A replica that still has the earlier message may be elected afterwards (KIP-279).
    let later_lost_by = match excuses.has_election_between(claim, values) {
        true => u32::MAX,
        false => claim.missed,
    };
    let losses = [
        excuses.of_truncated(claim, earlier),
        excuses.of_truncated(claim.missed(later_lost_by), later),
    ];
    // A broker truncates nothing for as long as it leads.
    let is_of_one_log =
        excuses.are_of_one_epoch(claim.key, values) || excuses.are_of_one_leader(claim, values);
    let losses = losses.into_iter().flatten().filter(|_| !is_of_one_log);
    let without_loss = Claim {
        was_read: true,
        ..claim
    };
    let severity = |claim: &Claim| match findings.rule(kind, claim) {
        Ruling::Allowed | Ruling::Excused(_) => 0,
        Ruling::NotJudged(_) => 1,
        Ruling::Forbidden => 2,
    };
    let all = std::iter::once(without_loss).chain(losses);
    all.min_by_key(severity).unwrap_or(without_loss)
}

pub(super) fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    jump_holds(raw, finding, RunKind::Send, |delta| delta < 1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn the_second_send_has_the_lower_offset() {
        let findings = own("
            0 ok send x=1@7
            0 ok send x=2@3
        ");
        let found = &findings.get(Kind::NonmonotonicSend).expect("found").listed[0].details();
        assert_eq!(
            (&found["delta"], &found["values"]),
            (&json!(-1), &json!([1, 2]))
        );
        assert_eq!(found["ops"], json!([1, 3]));
    }

    #[test]
    fn reads_do_not_excuse_reordered_acknowledged_sends() {
        for reading in ["0 ok assign y", "0 ok subscribe y", "0 ok drain y=0..0"] {
            for (first, found) in [("ok", true), ("info", false)] {
                let script = format!(
                    "0 {first} send x=1@1\n{reading}\n0 ok send x=2@0\n1 ok poll x:2@0,1@1"
                );
                let is = own(&script).get(Kind::NonmonotonicSend).is_some();
                assert_eq!(is, found, "{script}");
            }
        }
    }

    #[test]
    fn other_producers_may_interleave() {
        let findings = own("
            1> send x=2
            0 ok send x=1@7
            1< ok send x=2@3
            0 ok send x=3@8
            2 ok poll x:2@3,1@7,3@8
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
