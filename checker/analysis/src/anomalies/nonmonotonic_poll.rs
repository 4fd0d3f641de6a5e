//! `nonmonotonic-poll`: a consumer went back, or read a message again.
//!
//! Like `poll-skip`, but the later message is at or before the earlier one in the log. Polls that
//! did not complete ok are checked but do not advance the position: the consumer of an aborted
//! transaction rewinds.

use checker_history::RunKind;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::jumps::Jumps;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::logs::jump_holds;
use crate::lookup::{Confirmed, Listed, Lookup};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "nonmonotonic-poll",
    title: "Nonmonotonic polls",
    meaning: "From one poll to the next, a consumer moved back to offsets that it had already \
              read.",
    cause: "The log was truncated below the consumer's position, or the position was reset.",
    sketch: "poll 7 8 9  ·  next poll 6 7",
    rank: 260,
    describe: Describe::As(
        "On {key}, a consumer moved back from message {values:to} ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::REBALANCED,
        "a consumer's position never decreases, except in a rebalance",
        source::JEPSEN_KAFKA,
    ),
    exceptions: &[
        rule(
            Allowed::ONLY_COPY,
            "a consumer resets its position if that offset no longer exists",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
        rule(
            Allowed::Subscribed,
            "a consumer's position never decreases, except in a rebalance",
            source::JEPSEN_KAFKA,
        )
        .under(ProfileId::Jepsen),
    ],
    guarantee: Some(Guarantee::Order),
    tags: &[Tag::Jepsen],
    needs: &[Need::Deliveries],
    counted: Counted::Each(
        "time a consumer's position moved backwards",
        "times a consumer's position moved backwards",
    ),
    ..InLogs::found_by(Search::Jumps(find), recheck)
};

/// Reports backward jumps between consecutive polls.
fn find(context: &Context, _: &Jumps, findings: &mut Findings) {
    let facts = context.facts;
    let jumps = context.jumps_across_polls();
    for (jump, rebalance) in jumps.filter(|(jump, _)| jump.delta() < 1) {
        let claim = context.excuses.of_jump_between_polls(jump, rebalance);
        findings.add(Kind::NonmonotonicPoll, claim, || jump.across(facts));
    }
}

pub(super) fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    jump_holds(raw, finding, RunKind::Poll, |delta| delta < 1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn the_second_poll_goes_back() {
        let findings = own("
            0 ok send x=1@0 x=2@1
            1 ok poll x:1@0,2@1
            1 ok poll x:2@1
        ");
        let found = &findings.get(Kind::NonmonotonicPoll).expect("found").listed[0].details();
        assert_eq!(
            (&found["delta"], &found["values"]),
            (&json!(0), &json!([2, 2]))
        );
        assert_eq!(found["ops"], json!([3, 5]));
    }

    #[test]
    fn an_aborted_poll_rewinds_and_so_does_a_seek() {
        let findings = own(r#"
            0 ok send x=1@0 x=2@1
            1 ok poll x:1@0
            1 fail poll x:2@1
            1 ok poll x:2@1
            {"process":1,"type":"ok","f":"assign","value":["x"],"seek-to-beginning?":true}
            1 ok poll x:1@0
        "#);
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
