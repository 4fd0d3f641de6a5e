//! Upgrades the history of an earlier release as it is read, so that no check knows older forms.
//!
//! Releases up to 0.1.1 have some facts only in the messages of their observations. Those messages
//! are a stored format, and can no longer be reworded.

use serde_json::{Map, Value as Json, json};

use crate::{History, NemesisStep};

impl History {
    pub(crate) fn upgrade(&mut self) {
        self.nemesis.iter_mut().for_each(add_injected_code);
        for at in 0..self.details.len() {
            let implied = self.implied_fields(at).unwrap_or_default();
            for (name, field) in implied {
                let value = self.details[at].other.get_mut("value");
                if let Some(value) = value.and_then(Json::as_object_mut) {
                    value.entry(name).or_insert(field);
                }
            }
        }
    }

    /// The fields that today's harness would record in the observation with these details.
    fn implied_fields(&self, details: usize) -> Option<Map<String, Json>> {
        let detail = &self.details[details];
        detail.function_name.as_ref()?;
        let value = detail.other.get("value")?;
        let message = value["message"].as_str().or(value["missing"].as_str())?;
        let mut implied = fields(message);
        if let Some(unknown) = self.unknown_partitions(message, value) {
            implied.insert("unknown-partitions".to_owned(), unknown.into());
        }
        Some(implied)
    }

    /// A failed recovery named the partitions that the cluster still knew.
    fn unknown_partitions(&self, message: &str, recovery: &Json) -> Option<Vec<&str>> {
        let rest = message.strip_prefix("only partitions [")?;
        let known: Vec<&str> = rest.strip_suffix("] are known")?.split(", ").collect();
        let limit = self.config.get("recovery-limit-seconds");
        if recovery["seconds"].as_f64() < limit.and_then(Json::as_f64) {
            return None;
        }
        let topic = recovery["topic"].as_str()?;
        let is_unknown = |name: &&str| {
            name.rsplit_once('-')
                .is_some_and(|(of, number)| of == topic && !known.contains(&number))
        };
        let names = self.keys().iter().map(|key| self.keys().name(key));
        Some(names.filter(is_unknown).collect())
    }
}

/// Releases up to 0.1.2 lack `injected-code`. These were their only codes that Kafka never sends.
fn add_injected_code(step: &mut NemesisStep) {
    let wire = &step.value["wire"];
    let name = match (wire["request"].as_str(), wire["lie"].as_str()) {
        (Some("fetch" | "replica-fetch"), Some("timed-out")) => "REQUEST_TIMED_OUT",
        (Some("fetch"), Some("too-few-replicas")) => "NOT_ENOUGH_REPLICAS_AFTER_APPEND",
        _ => return,
    };
    if step.value["injected-code"].is_null() {
        step.value["injected-code"] = json!({"name": name, "sent-by-kafka": false});
    }
}

fn fields(message: &str) -> Map<String, Json> {
    let mut fields = Map::new();
    let partition = message
        .strip_prefix("partition ")
        .and_then(|rest| rest.split_once(": "))
        .and_then(|(number, _)| number.parse::<i64>().ok());
    if let Some(partition) = partition {
        fields.insert("partition".to_owned(), partition.into());
    }
    if message.ends_with(" in a retry") {
        fields.insert("retry".to_owned(), true.into());
    }
    if let Some(replicas) = brokers_after(message, ": replicas [") {
        fields.insert("replicas".to_owned(), replicas.into());
    }
    if message.contains(" is under-replicated: ")
        && let Some(isr) = brokers_after(message, ", ISR [")
    {
        fields.insert("isr".to_owned(), isr.into());
    }
    fields
}

fn brokers_after(message: &str, label: &str) -> Option<Vec<i64>> {
    let (_, rest) = message.split_once(label)?;
    let (list, _) = rest.split_once(']')?;
    let ids = list.split(", ").filter(|id| !id.is_empty());
    ids.map(|id| id.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_message_gives_the_fields_that_it_names() {
        let refused =
            "partition 2: the broker rejected a valid producer sequence number in a retry";
        assert_eq!(
            json!(fields(refused)),
            json!({"partition": 2, "retry": true})
        );
        let lagging = "partition 0 is under-replicated: replicas [1, 2, 3], ISR []";
        assert_eq!(
            json!(fields(lagging)),
            json!({"replicas": [1, 2, 3], "isr": []})
        );
        let moving = "the reassignment of partition 0 has not finished: replicas [1, 4], ISR [1]";
        assert_eq!(json!(fields(moving)), json!({"replicas": [1, 4]}));
        assert_eq!(json!(fields("brokers [2] do not respond")), json!({}));
    }
}
