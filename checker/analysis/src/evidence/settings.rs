//! The settings of a run's topics and brokers on which excuses depend.

use std::collections::BTreeMap;

use checker_history::{Function, History, KeyId, Op, Outcome, TopicState};
use serde_json::Value as Json;

const UNCLEAN_ELECTIONS: &str = "unclean.leader.election.enable";

/// A setting by its names for topics and for brokers. The topic's value overrides the brokers'.
pub(crate) fn setting<'h>(history: &'h History, topic: &str, broker: &str) -> Option<&'h Json> {
    let of = |field: &str, name: &str| history.config.get(field)?.get(name);
    let value = of("topic-config", topic).filter(|it| !it.is_null());
    value.or_else(|| of("broker-config", broker))
}

/// The topic in a key such as `orders-0`.
pub(crate) fn topic_of(history: &History, key: KeyId) -> &str {
    let name = history.keys().name(key);
    name.rsplit_once('-').map_or(name, |(topic, _)| topic)
}

/// Whether members use the classic protocol, which is the default, and not that of KIP-848.
pub(crate) fn has_classic_groups(history: &History) -> bool {
    let of_clients = || history.config.get("client-config")?.get("group.protocol");
    let protocol = history.config.get("group-protocol").or_else(of_clients);
    protocol.is_none_or(|protocol| protocol == "classic")
}

/// The `change-topic` operations that may have taken effect, on any topic.
fn all_changes(history: &History) -> impl Iterator<Item = (&Op, &TopicState)> {
    let ops = history.ops().iter();
    let ops = ops.filter(|op| op.function == Function::ChangeTopic && op.outcome != Outcome::Fail);
    ops.filter_map(|op| Some((op, history.topic_state(op)?)))
}

/// The `change-topic` operations that may have changed settings of a partition's topic.
pub(crate) fn changes(
    history: &History,
    key: KeyId,
) -> impl Iterator<Item = (&Op, &BTreeMap<String, String>)> {
    let topic = topic_of(history, key);
    let changes = all_changes(history).filter(move |(_, change)| change.topic == topic);
    changes.map(|(op, change)| (op, &change.settings))
}

/// Whether `min.insync.replicas` was 1, from the start or after a change.
pub fn acknowledges_one_copy(history: &History) -> bool {
    let mut changes = history.keys().iter().flat_map(|key| changes(history, key));
    let is_one = |minimum: &String| minimum.trim() == "1";
    history.min_isr().is_some_and(|minimum| minimum < 2)
        || changes.any(|(_, settings)| settings.get("min.insync.replicas").is_some_and(is_one))
}

/// A setting's value as a number. Kafka's protocol has them as text.
pub(crate) fn number(value: &Json) -> Option<i64> {
    let parsed = || value.as_str()?.trim().parse().ok();
    value.as_i64().or_else(parsed)
}

/// Kafka reads a boolean in any case, and ignores spaces around it.
fn boolean(text: &str) -> Option<bool> {
    text.trim().to_ascii_lowercase().parse().ok()
}

fn is_true(value: &Json) -> bool {
    *value == true || value.as_str().and_then(boolean) == Some(true)
}

/// Whether the settings let a replica outside the ISR become the leader, from the start or after a
/// change. It looks at every operation.
pub fn elects_uncleanly(history: &History) -> bool {
    begins_with_unclean_elections(history)
        || switches_of_unclean_elections(history).any(|switch| switch.is_on)
}

pub(crate) fn begins_with_unclean_elections(history: &History) -> bool {
    setting(history, UNCLEAN_ELECTIONS, UNCLEAN_ELECTIONS).is_some_and(is_true)
}

/// The same for the coordinators' topics, which have the brokers' setting. A history that lacks it
/// may show it as the setting of its own topic.
pub(crate) fn elects_coordinators_uncleanly(history: &History) -> bool {
    let of_brokers = history.config.get("broker-config");
    let value = of_brokers.and_then(|settings| settings.get(UNCLEAN_ELECTIONS));
    let value = value.filter(|value| !value.is_null());
    value.map_or_else(|| begins_with_unclean_elections(history), is_true)
}

/// A `change-topic` operation that may have enabled or disabled unclean elections.
pub(crate) struct Switch<'h> {
    pub op: &'h Op,
    pub topic: &'h str,
    pub is_on: bool,
}

pub(crate) fn switches_of_unclean_elections(history: &History) -> impl Iterator<Item = Switch<'_>> {
    all_changes(history).filter_map(|(op, change)| {
        Some(Switch {
            op,
            topic: &change.topic,
            is_on: boolean(change.settings.get(UNCLEAN_ELECTIONS)?)?,
        })
    })
}

/// Whether brokers sync each write to any topic before they acknowledge it.
pub(crate) fn syncs_all_topics(history: &History) -> bool {
    let durability = history.config.get("durability");
    let of_brokers = history.config.get("broker-config");
    let interval = of_brokers.and_then(|it| it.get("log.flush.interval.messages"));
    durability.is_some_and(|it| it == "fsync") || interval.and_then(number) == Some(1)
}

/// The same for the run's own topics.
pub(crate) fn syncs_records(history: &History) -> bool {
    match setting(history, "flush.messages", "log.flush.interval.messages").and_then(number) {
        Some(interval) => interval == 1,
        None => syncs_all_topics(history),
    }
}

/// Whether records get their timestamps from the leader's clock.
pub(crate) fn uses_append_time(history: &History) -> bool {
    let kind = setting(
        history,
        "message.timestamp.type",
        "log.message.timestamp.type",
    );
    kind.is_some_and(|it| it == "LogAppendTime")
}

/// The rates of the slowest and the fastest clock, of which the history's own has 1.
pub(crate) fn clock_rates(history: &History) -> (f64, f64) {
    let rates = history.config.get("clock-rates").and_then(Json::as_array);
    let rates = rates.into_iter().flatten().filter_map(Json::as_f64);
    (rates.clone().fold(1.0, f64::min), rates.fold(1.0, f64::max))
}
