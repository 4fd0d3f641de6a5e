//! `deleted-topic-returned`: a topic exists although its deletion was acknowledged.
//!
//! [`crate::evidence::topics`] defines when a change is final, and how long a broker must
//! contradict it.

use super::shared::topics::contradiction_details;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::evidence::topics;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::logs::contradiction_holds;
use crate::lookup::{Confirmed, Listed, Lookup};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "deleted-topic-returned",
    title: "Deleted topic reappeared",
    meaning: "A broker keeps listing a topic whose deletion was acknowledged.",
    cause: "The deletion did not survive a restart, or never reached that broker.",
    sketch: "deleted  ·  restart  ·  listed",
    rank: 200,
    describe: Describe::As(
        "topic {topic} was deleted, but broker {asked} keeps listing it ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a deleted topic stays deleted until it is created again",
        "Kafka protocol, DeleteTopics",
    ),
    tags: &[Tag::Keyless],
    counted: Counted::Each("deleted topic reappeared", "deleted topics reappeared"),
    picture: Picture::Topic,
    needs: &[Need::TopicChanges],
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Reports one finding per change, for the first broker that contradicts it.
fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    for (name, topic) in topics::collect(history).unwrap_or_default() {
        if let Some((change, state)) = topic.last(history, |state| state.exists.is_some())
            && state.exists == Some(false)
            && let Some(contradiction) =
                topic.contradiction(history, change, |reported| reported.exists == Some(true))
        {
            findings.add_whole(Kind::DeletedTopicReturned, 1, || {
                contradiction_details(history, name, contradiction)
            });
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    contradiction_holds(raw, finding, |wanted, reported| {
        (wanted.exists, reported.exists) == (Some(false), Some(true))
    })
}
