//! The user settings that may reach librdkafka: sizes, timeouts and codecs. A client's guarantees
//! (acks, retries, isolation, commits) are stated in the history, and the verdict relies on them.

use crate::security::{Property, SettingError};
use checker_base::suggest::nearest;
use rdkafka::ClientConfig;

/// The name passed to librdkafka, then its synonyms in librdkafka or Java.
const FREE: &[&[&str]] = &[
    &["api.version.request.timeout.ms"],
    &["batch.num.messages"],
    &["batch.size"],
    &["compression.level"],
    &["compression.type", "compression.codec"],
    &["connections.max.idle.ms"],
    &["fetch.max.bytes"],
    &["fetch.message.max.bytes", "max.partition.fetch.bytes"],
    &["fetch.min.bytes"],
    &["fetch.wait.max.ms", "fetch.max.wait.ms"],
    &["linger.ms", "queue.buffering.max.ms"],
    &["message.max.bytes", "max.request.size"],
    &["receive.message.max.bytes"],
    &["reconnect.backoff.max.ms"],
    &["reconnect.backoff.ms"],
    &["request.timeout.ms"],
    &["retry.backoff.max.ms"],
    &["retry.backoff.ms"],
    &["socket.connection.setup.timeout.ms"],
    &["socket.timeout.ms"],
];

/// Settings for which the harness has a flag.
const FLAGS: [(&str, &str); 7] = [
    ("acks", "--acks"),
    ("bootstrap.servers", "--bootstrap"),
    ("delivery.timeout.ms", "--delivery-timeout"),
    ("enable.idempotence", "--no-idempotence"),
    ("group.id", "--prefix"),
    ("message.timeout.ms", "--delivery-timeout"),
    ("transactional.id", "--transactions"),
];

pub enum Use {
    /// Passed to librdkafka under this name, with this value.
    As(&'static str, String),
    /// Unused, for this reason.
    None(String),
}

/// Fails if librdkafka rejects the value.
pub fn use_of(set: &Property) -> Result<Use, SettingError> {
    let key = set.key.as_str();
    if let Some(names) = FREE.iter().find(|names| names.contains(&key)) {
        // Java's values for "never" and "no batching" are outside librdkafka's ranges.
        let value = match (names[0], set.value.as_str()) {
            ("connections.max.idle.ms", "-1") => "0",
            ("batch.size", "0") => "1",
            (_, value) => value,
        };
        return match ClientConfig::new()
            .set(names[0], value)
            .create_native_config()
        {
            Ok(_) => Ok(Use::As(names[0], value.to_owned())),
            Err(_) => Err(set.wrong("librdkafka rejects this value")),
        };
    }
    let why = if let Some((_, flag)) = FLAGS.iter().find(|(name, _)| *name == key) {
        format!("the harness sets it; see {flag}")
    } else if key.contains("ssl.") || key.contains("sasl.") {
        "unknown, or without effect with this security.protocol and sasl.mechanism".to_owned()
    } else if let Some(near) = nearest(key, FREE.concat().into_iter().chain(["security.protocol"]))
    {
        format!("it cannot be set; did you mean `{near}`?")
    } else {
        "it is unknown, or the verdict depends on it; docs/secured-clusters.md lists what can be \
         set"
        .to_owned()
    };
    Ok(Use::None(why))
}
