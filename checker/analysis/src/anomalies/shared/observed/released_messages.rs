//! Histories of releases up to 0.1.1 have some facts only in the messages of their observations.
//! Those messages are a stored format, and can no longer be reworded.

use serde_json::{Map, Value as Json};

/// The fields that today's harness would record beside this message.
pub(super) fn fields(message: &str) -> Map<String, Json> {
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

/// The only partitions that a cluster knew after a failed recovery, separated by commas.
pub(super) fn known_partitions(message: &str) -> Option<&str> {
    let rest = message.strip_prefix("only partitions [")?;
    rest.strip_suffix("] are known")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
