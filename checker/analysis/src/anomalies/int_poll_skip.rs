//! `int-poll-skip`: one operation's polls skipped messages.
//!
//! Within one operation of any type, across all its polls, two consecutive messages of a key are
//! more than one index apart. An assignment during the operation may explain one such jump
//! ([`crate::excuses::rebalances`]).

use super::poll_skip::{claim_of_skip, recheck, skipped};
use crate::definition::{Anomaly, Context, Counted, InLogs, Search, Tag};
use crate::evidence::jumps::Jumps;
use crate::excuses::Ruling;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "int-poll-skip",
    title: "Skipped messages within a poll",
    meaning: "One poll skipped messages that exist between the messages that it returned.",
    cause: "A record batch was left out of the Fetch response.",
    sketch: "poll 5 6 9",
    rank: 290,
    describe: super::poll_skip::ANOMALY.describe,
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a poll returns a contiguous range of the log",
        source::DESIGN,
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "a consumer's position may be beyond the messages that replaced the lost ones",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    guarantee: Some(Guarantee::Order),
    tags: &[Tag::Jepsen, Tag::Compaction],
    needs: &[Need::Deliveries],
    counted: Counted::Each(
        "time messages were skipped within a poll",
        "times messages were skipped within a poll",
    ),
    ..InLogs::found_by(Search::Jumps(find), recheck)
};

/// Reports forward jumps within one operation's polls.
fn find(context: &Context, _: &Jumps, findings: &mut Findings) {
    let facts = context.facts;
    let jumps = context.jumps_within_polls();
    for (jump, rebalance) in jumps.filter(|(jump, _)| jump.delta() > 1) {
        let claim = context.excuses.of_jump(jump);
        let claim = match rebalance {
            Some(reason) => Some(claim.dismissed(Some(Ruling::Excused(reason)))),
            None => claim_of_skip(context, jump, claim),
        };
        if let Some(claim) = claim {
            findings.add(Kind::IntPollSkip, claim, || {
                Details::new(facts.history)
                    .key(jump.key)
                    .values("values", [jump.from.0.value, jump.to.0.value])
                    .json("delta", jump.delta())
                    .skipped(skipped(context, &context.excuses.skip_in(jump)))
                    .op(Some(jump.to_op))
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn one_poll_skips_a_message() {
        let findings = own("
            0 ok send x=1@0 x=2@1 x=3@2
            1 ok poll x:1@0,3@2
        ");
        let found = &findings.get(Kind::IntPollSkip).expect("found").listed[0].details();
        assert_eq!(
            (&found["delta"], &found["skipped"]),
            (&json!(2), &json!([2]))
        );
        assert_eq!(
            (&found["values"], &found["op"]),
            (&json!([1, 3]), &json!(3))
        );
    }

    #[test]
    fn a_rebalance_explains_it() {
        let findings = own(r#"
            0 ok send x=1@0 x=2@1 x=3@2
            {"process":1,"type":"ok","f":"poll","value":[["poll",{"x":[[0,1],[2,3]]}]],"rebalance-log":[{"keys":["x"]}]}
            2 ok poll x:1@0,2@1 | x:3@2
        "#);
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
