//! `int-nonmonotonic-poll`: one operation's polls went back.
//!
//! Like `int-poll-skip`, but the later message is at or before the earlier one in the log. Reading
//! a message twice is a step of zero.

use super::nonmonotonic_poll::recheck;
use crate::definition::{Anomaly, Context, Counted, InLogs, Search, Tag};
use crate::evidence::jumps::Jumps;
use crate::excuses::Ruling;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "int-nonmonotonic-poll",
    title: "Out-of-order messages within a poll",
    meaning: "One poll returned messages out of order, or twice.",
    cause: "Record batches are returned out of order.",
    sketch: "poll 7 9 8",
    rank: 270,
    describe: super::nonmonotonic_poll::ANOMALY.describe,
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a poll returns messages in offset order",
        source::DESIGN,
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "a consumer resets its position if that offset no longer exists",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    guarantee: Some(Guarantee::Order),
    tags: &[Tag::Jepsen],
    needs: &[Need::Deliveries],
    counted: Counted::Each(
        "time a poll returned messages out of order",
        "times a poll returned messages out of order",
    ),
    ..InLogs::found_by(Search::Jumps(find), recheck)
};

/// Reports backward jumps within one operation's polls.
fn find(context: &Context, _: &Jumps, findings: &mut Findings) {
    let facts = context.facts;
    let jumps = context.jumps_within_polls();
    for (jump, rebalance) in jumps.filter(|(jump, _)| jump.delta() < 1) {
        let claim = context.excuses.of_jump(jump);
        let claim = claim.dismissed(rebalance.map(Ruling::Excused));
        findings.add(Kind::IntNonmonotonicPoll, claim, || jump.within(facts));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn one_poll_goes_back() {
        let findings = own("
            0 ok send x=1@0 x=2@1
            1 ok poll x:2@1,1@0
        ");
        let found = &findings
            .get(Kind::IntNonmonotonicPoll)
            .expect("found")
            .listed[0]
            .details();
        assert_eq!(
            (&found["delta"], &found["values"]),
            (&json!(-1), &json!([2, 1]))
        );
    }

    #[test]
    fn other_keys_do_not_matter() {
        let findings = own("
            0 ok send x=1@0 x=2@1 y=1@0
            1 ok poll x:1@0,2@1 y:1@0
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
