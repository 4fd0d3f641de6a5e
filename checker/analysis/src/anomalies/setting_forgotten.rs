//! `setting-forgotten`: a topic config differs from the last acknowledged value.
//!
//! [`crate::evidence::topics`] defines when a change is final, and how long a broker must
//! contradict it.

use std::collections::BTreeSet;

use checker_history::TopicState;

use super::shared::topics::contradiction_details;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::evidence::topics;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::logs::contradiction_holds;
use crate::lookup::{Confirmed, Listed, Lookup, text};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "setting-forgotten",
    title: "Topic setting reverted",
    meaning: "A broker keeps reporting a topic setting that differs from the last acknowledged \
              value.",
    cause: "The change did not survive a restart, or never reached that broker.",
    sketch: "set to 2  ·  restart  ·  reported as 1",
    rank: 210,
    describe: Describe::As(
        "setting {setting} of topic {topic} was set to {set}, but broker {asked} keeps reporting \
         {told} ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a setting keeps its value until it is changed",
        "Kafka protocol, IncrementalAlterConfigs",
    ),
    tags: &[Tag::Keyless],
    counted: Counted::Each("topic setting was reverted", "topic settings were reverted"),
    picture: Picture::Topic,
    needs: &[Need::TopicChanges],
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Reports one finding per change, for the first broker that contradicts it.
fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    for (name, topic) in topics::collect(history).unwrap_or_default() {
        let settings = topic
            .changes
            .iter()
            .flat_map(|(_, state)| state.settings.keys());
        for setting in settings.collect::<BTreeSet<_>>() {
            let concerns =
                |state: &TopicState| state.exists.is_some() || state.settings.contains_key(setting);
            if let Some((change, state)) = topic.last(history, concerns)
                && let Some(set) = state.settings.get(setting)
                && let Some(contradiction) = topic.contradiction(history, change, |reported| {
                    reported.settings.get(setting).is_some_and(|is| is != set)
                })
            {
                let last = history.topic_state(history.op(contradiction.1[2]));
                let reported = last.and_then(|last| last.settings.get(setting).cloned());
                findings.add_whole(Kind::SettingForgotten, 1, || {
                    contradiction_details(history, name, contradiction)
                        .json("setting", setting.as_str())
                        .json("set", set.as_str())
                        .json("told", reported)
                });
            }
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let name = text(finding, "setting");
    contradiction_holds(raw, finding, |wanted, reported| {
        let both = wanted.settings.get(name).zip(reported.settings.get(name));
        both.is_some_and(|(set, is)| set != is)
    })
}
