//! The broker settings that are known to hold no secret.
//!
//! No rule can tell a secret from its name, so every other setting of a user's file counts as one.
//! The checker reads only settings that are listed here.

const NUMBERS_AND_SWITCHES: &str = include_str!("harmless_settings.txt");

const CODECS: &[&str] = &["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"];
const CLEANUP_POLICIES: &[&str] = &["delete", "compact"];
const TIMESTAMP_TYPES: &[&str] = &["CreateTime", "LogAppendTime"];

/// Settings whose value is one of a few words, or a list of them.
const CHOICES: [(&str, &[&str]); 13] = [
    ("compression.type", CODECS),
    ("cleanup.policy", CLEANUP_POLICIES),
    ("log.cleanup.policy", CLEANUP_POLICIES),
    ("message.timestamp.type", TIMESTAMP_TYPES),
    ("log.message.timestamp.type", TIMESTAMP_TYPES),
    ("durability", &["fsync", "replicated"]),
    ("group.consumer.assignors", &["uniform", "range"]),
    ("group.share.assignors", &["simple"]),
    (
        "group.consumer.migration.policy",
        &["disabled", "downgrade", "upgrade", "bidirectional"],
    ),
    (
        "group.coordinator.rebalance.protocols",
        &["classic", "consumer", "share", "streams"],
    ),
    ("metrics.recording.level", &["INFO", "DEBUG", "TRACE"]),
    ("remote.log.metadata.manager.impl.prefix", &["rlmm.config."]),
    ("remote.log.storage.manager.impl.prefix", &["rsm.config."]),
];

/// Settings that name a release of Kafka.
const VERSIONS: [&str; 2] = [
    "inter.broker.protocol.version",
    "log.message.format.version",
];

/// Settings that name a Java class, which stack traces need to stay readable.
const CLASSES: [&str; 8] = [
    "alter.config.policy.class.name",
    "client.quota.callback.class",
    "create.topic.policy.class.name",
    "group.share.persister.class.name",
    "remote.log.metadata.manager.class.name",
    "remote.log.storage.manager.class.name",
    "replica.selector.class",
    "rsm.config.storage.backend.class",
];

/// Whether the setting is a known one, and its value is of the kind that the setting takes.
pub fn is_harmless(name: &str, value: &str) -> bool {
    let name = name.replace(['-', '_'], ".");
    let value = value.trim();
    if let Some((_, choices)) = CHOICES.iter().find(|(known, _)| *known == name) {
        let is_choice = |word: &str| {
            let mut choices = choices.iter();
            choices.any(|choice| choice.eq_ignore_ascii_case(word.trim()))
        };
        return value.split(',').all(is_choice);
    }
    if VERSIONS.contains(&name.as_str()) {
        // Such as 3.8.1 or 3.7-IV4.
        let parts = value.replace("-IV", ".");
        return parts.split('.').all(|part| part.parse::<u8>().is_ok());
    }
    if CLASSES.contains(&name.as_str()) {
        return is_class_name(value);
    }
    is_number_or_switch(value) && NUMBERS_AND_SWITCHES.lines().any(|known| known == name)
}

/// Whether a value is a number, `true` or `false`.
pub fn is_number_or_switch(value: &str) -> bool {
    let is_switch = value.eq_ignore_ascii_case("true") || value.eq_ignore_ascii_case("false");
    is_switch || value.parse::<f64>().is_ok()
}

fn is_class_name(value: &str) -> bool {
    let Some((package, class)) = value.rsplit_once('.') else {
        return false;
    };
    let is_of_package = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '.';
    package.contains('.')
        && package.chars().all(is_of_package)
        && class.starts_with(|c: char| c.is_ascii_uppercase())
        && class.chars().all(|c| c.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_that_the_checker_reads_are_harmless() {
        for (name, value) in [
            ("unclean.leader.election.enable", "true"),
            ("log.cleanup.policy", "compact, delete"),
            ("log.cleaner.delete.retention.ms", "500"),
            ("log.retention.ms", "-1"),
            ("log.retention.minutes", "1"),
            ("log.retention.hours", "168 "),
            ("log.retention.bytes", "1000000"),
            ("retention.ms", "1"),
            ("retention.minutes", "1"),
            ("retention.hours", "1"),
            ("message.max.bytes", "1000"),
            ("max.message.bytes", "1000"),
            ("min-insync-replicas", "2"),
        ] {
            assert!(is_harmless(name, value), "{name}");
        }
    }

    #[test]
    fn both_the_name_and_the_kind_of_value_must_be_known() {
        for (name, value) in [
            ("vendor.pin", "4711"),
            ("vendor.log.retention.ms", "1"),
            ("log.retention.ms", "1 # the password is sesame"),
            ("compression.type", "sesame"),
            ("replica.selector.class", "open.sesame"),
        ] {
            assert!(!is_harmless(name, value), "{name}");
        }
    }
}
