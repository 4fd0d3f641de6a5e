//! `int-nonmonotonic-send`: one operation's sends appear in the log out of order.
//!
//! Within one completion of any type, two consecutive sends to a key appear in reverse order (or at
//! the same offset).

use super::nonmonotonic_send::recheck;
use crate::definition::{Anomaly, Context, Counted, InLogs, Search, Tag};
use crate::evidence::jumps::Jumps;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "int-nonmonotonic-send",
    title: "Reordered writes within a batch",
    meaning: "Within one operation a later message got a lower offset.",
    cause: "Messages were reordered in flight.",
    sketch: "sent at 5 7 6",
    rank: 310,
    describe: super::nonmonotonic_send::ANOMALY.describe,
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::RETRIED,
        "the messages of a batch are stored in the order in which they were sent",
        source::IN_FLIGHT,
    ),
    exceptions: &[
        rule(
            Allowed::RETRIED,
            "without sequence numbers, a retry may be stored after later messages",
            source::IN_FLIGHT,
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
            "the messages of an operation are stored in the order in which they were sent",
            source::JEPSEN_KAFKA,
        )
        .under(ProfileId::Jepsen),
    ],
    guarantee: Some(Guarantee::Order),
    tags: &[Tag::Jepsen, Tag::Grave],
    needs: &[Need::Acknowledgements],
    counted: Counted::Each(
        "time a batch was stored out of order",
        "times a batch was stored out of order",
    ),
    ..InLogs::found_by(Search::Jumps(find), recheck)
};

/// Reports backward jumps within one operation's sends.
fn find(context: &Context, jumps: &Jumps, findings: &mut Findings) {
    let facts = context.facts;
    for jump in jumps.within_sends.iter().filter(|jump| jump.delta() < 1) {
        let claim = context.excuses.of_reordered_batch(jump);
        findings.add(Kind::IntNonmonotonicSend, claim, || jump.within(facts));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn the_second_message_has_the_lower_offset() {
        let findings = own("0 ok send x=1@1 x=2@0");
        let found = &findings
            .get(Kind::IntNonmonotonicSend)
            .expect("found")
            .listed[0]
            .details();
        assert_eq!(
            (&found["delta"], &found["values"]),
            (&json!(-1), &json!([1, 2]))
        );
        assert_eq!(found["op"], json!(1));
    }

    #[test]
    fn in_order_with_other_keys_between() {
        let findings = own("
            0 ok send x=1@0 y=1@0 x=2@1
            1 ok poll x:1@0,2@1 y:1@0
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
