//! `int-send-skip`: other messages appear between one operation's sends.
//!
//! Within one completion of any type, two consecutive sends to a key are more than one index apart.
//! Kafka does not isolate writes, so every profile allows this. It is reported because it shows how
//! much the producers interleaved.

use checker_history::RunKind;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::jumps::Jumps;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::logs::jump_holds;
use crate::lookup::{Confirmed, Listed, Lookup};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "int-send-skip",
    title: "Interleaved writes",
    meaning: "Other producers' messages lie between two messages of one operation. Kafka allows \
              this.",
    cause: "Several producers write to one partition.",
    sketch: "sent at 5 and 9",
    rank: 320,
    describe: Describe::As(
        "On {key}, messages {values:and} of one operation are separated by {skipped|another \
         message} ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Always,
        "writes are not isolated, so other producers' messages may come in between",
        source::REDPANDA,
    ),
    tags: &[Tag::Jepsen],
    counted: Counted::Each(
        "time a batch was interleaved with other messages",
        "times a batch was interleaved with other messages",
    ),
    needs: &[Need::Acknowledgements],
    ..InLogs::found_by(Search::Jumps(find), recheck)
};

/// Reports forward jumps within one operation's sends.
fn find(context: &Context, jumps: &Jumps, findings: &mut Findings) {
    let facts = context.facts;
    for jump in jumps.within_sends.iter().filter(|jump| jump.delta() > 1) {
        findings.add(Kind::IntSendSkip, jump.key, || jump.within(facts));
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    jump_holds(raw, finding, RunKind::Send, |delta| delta > 1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn another_producer_came_between() {
        let findings = own("
            0 ok send x=1@0 x=2@2
            1 ok send x=3@1
            2 ok poll x:1@0,3@1,2@2
        ");
        let found = &findings.get(Kind::IntSendSkip).expect("found").listed[0].details();
        assert_eq!(
            (&found["delta"], &found["skipped"]),
            (&json!(2), &json!([3]))
        );
        assert_eq!(
            (&found["values"], &found["op"]),
            (&json!([1, 2]), &json!(1))
        );
    }

    #[test]
    fn a_gap_without_messages_is_none() {
        let findings = own("
            0 ok send x=1@0 x=2@2
            1 ok poll x:1@0,2@2
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
