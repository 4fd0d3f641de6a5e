//! The table of topic settings: all those of Apache Kafka 4, with their allowed values.
//!
//! A setting that only tunes files or codecs is accepted without effect: MirrorMaker copies such
//! settings, and one refusal would lose the topic's others. A setting that promises something
//! that this broker lacks accepts only Kafka's default, and any other value is rejected with the
//! reason.

use std::collections::BTreeMap;

use broker_base::types::{Durability, Retention};

use crate::config::settings::Kind;
use crate::config::{BrokerConfig, settings, values};

const RETENTION_BYTES: &str = "retention.bytes";
const RETENTION_MS: &str = "retention.ms";
const SEGMENT_BYTES: &str = "segment.bytes";
const SEGMENT_MS: &str = "segment.ms";

const INT_MAX: i64 = i32::MAX as i64;
const BOOLEAN: Allowed = Allowed::OneOf(&["true", "false"]);
const NEVER: &str = "9223372036854775807";

const ONE_LEVEL: &str = "Without effect: the broker has one level for each codec";
const NO_QUOTAS: &str = "Replication is not throttled";
const NO_FILES: &str = "Without effect: segments are not files, since partitions share one log";
const NO_TIERS: &str = "There is no tiered storage";
const ONLY_TIERED: &str = "Without effect: it applies only with tiered storage";
const ONLY_CLEAN: &str = "A replica that may lack records leads only by an operator's order";

/// One setting of a topic.
pub struct TopicSetting {
    /// Kafka's name.
    pub name: &'static str,
    /// The broker setting that applies when the topic has no override.
    pub broker_name: Option<&'static str>,
    /// The type of its values.
    pub kind: Kind,
    /// Kafka's default, which is also ours unless the broker has a flag for the setting.
    pub kafka_default: &'static str,
    /// The help text.
    pub help: &'static str,
    /// The allowed values.
    pub allowed: Allowed,
}

/// The values that a setting may have.
pub enum Allowed {
    /// An integer in this inclusive range. For [`Kind::Double`], any number from the first on.
    Whole(i64, i64),
    /// In fsync mode, an integer of at least this; otherwise only the default.
    WhenSynced(i64),
    /// A number from 0 to 1.
    Ratio,
    /// One of these.
    OneOf(&'static [&'static str]),
    /// A list of these.
    SomeOf(&'static [&'static str]),
    /// Only Kafka's default; the help text explains why.
    Default,
}

impl TopicSetting {
    /// Returns the value that applies without a topic override or dynamic broker config.
    pub fn default(&self, config: &BrokerConfig) -> String {
        let flag = self.broker_name.and_then(settings::find);
        flag.map_or_else(|| self.kafka_default.to_owned(), |flag| (flag.get)(config))
    }

    /// Validates `value` and returns its normalized form.
    ///
    /// # Errors
    /// A description of the allowed values.
    pub fn read(&self, config: &BrokerConfig, value: &str) -> Result<String, String> {
        let (value, default) = (value.trim(), self.kafka_default);
        let integer = |least: i64, most: i64| match value.parse::<i64>() {
            Ok(number) if (least..=most).contains(&number) => Ok(number.to_string()),
            _ if least == i64::MIN => Err("a whole number is needed".to_owned()),
            _ if most == i64::MAX => Err(format!("a whole number from {least} on is needed")),
            _ => Err(format!("a whole number from {least} to {most} is needed")),
        };
        match self.allowed {
            Allowed::Whole(least, _) if self.kind == Kind::Double => {
                let least = f64::from(i32::try_from(least).unwrap_or(i32::MIN));
                values::double(value, least, f64::MAX).map(|number| values::show_double(&number))
            }
            Allowed::Whole(least, most) => integer(least, most),
            Allowed::WhenSynced(least) if config.durability == Durability::Fsync => {
                integer(least, i64::MAX)
            }
            Allowed::WhenSynced(_) | Allowed::Default if value.eq_ignore_ascii_case(default) => {
                Ok(default.to_owned())
            }
            Allowed::WhenSynced(_) => {
                Err("all topics share one log: --durability fsync syncs it".to_owned())
            }
            Allowed::Default => Err(format!("only {default:?} is supported. {}", self.help)),
            Allowed::Ratio => match value.parse::<f64>() {
                Ok(ratio) if (0.0..=1.0).contains(&ratio) => Ok(format!("{ratio:?}")),
                _ => Err("a number from 0 to 1 is needed".to_owned()),
            },
            Allowed::OneOf(_) if self.kind == Kind::Boolean => {
                values::boolean(&value.to_ascii_lowercase()).map(|value| value.to_string())
            }
            Allowed::OneOf(known) if known.contains(&value) => Ok(value.to_owned()),
            Allowed::OneOf(known) => Err(format!("one of {} is needed", known.join(", "))),
            Allowed::SomeOf(known) => {
                let mut list = Vec::new();
                for item in items(value) {
                    if !known.contains(&item) {
                        return Err(format!("a list of {} is needed", known.join(", ")));
                    }
                    if !list.contains(&item) {
                        list.push(item);
                    }
                }
                Ok(list.join(","))
            }
        }
    }
}

/// Splits a value of [`Kind::List`] into its items.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

/// Truncates a client's text for quoting in an error message.
pub fn shown(text: &str) -> String {
    text.chars().take(100).collect()
}

/// Looks up a setting in `table`.
///
/// # Errors
/// The name is unknown. The message suggests the closest one.
pub fn find(table: &'static [TopicSetting], name: &str) -> Result<&'static TopicSetting, String> {
    table
        .iter()
        .find(|setting| setting.name == name)
        .ok_or_else(|| {
            let name = shown(name);
            let names = table.iter().map(|setting| setting.name);
            let near = names.min_by_key(|known| strsim::levenshtein(known, &name));
            format!(
                "{name:?} is no setting (did you mean {}?)",
                near.unwrap_or_default()
            )
        })
}

/// Every setting that a topic can have.
pub static TOPIC_SETTINGS: &[TopicSetting] = &[
    TopicSetting {
        name: "cleanup.policy",
        broker_name: Some("log.cleanup.policy"),
        kind: Kind::List,
        kafka_default: "delete",
        help: "delete: retention applies. compact: the latest record of each key is kept",
        allowed: Allowed::SomeOf(&["compact", "delete"]),
    },
    TopicSetting {
        name: "compression.gzip.level",
        broker_name: Some("compression.gzip.level"),
        kind: Kind::Int,
        kafka_default: "-1",
        help: ONE_LEVEL,
        allowed: Allowed::OneOf(&["-1", "1", "2", "3", "4", "5", "6", "7", "8", "9"]),
    },
    TopicSetting {
        name: "compression.lz4.level",
        broker_name: Some("compression.lz4.level"),
        kind: Kind::Int,
        kafka_default: "9",
        help: ONE_LEVEL,
        allowed: Allowed::Whole(1, 17),
    },
    TopicSetting {
        name: "compression.type",
        broker_name: Some("compression.type"),
        kind: Kind::Text,
        kafka_default: "producer",
        help: "The codec in which batches are stored; producer: as they came",
        allowed: Allowed::OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
    },
    TopicSetting {
        name: "compression.zstd.level",
        broker_name: Some("compression.zstd.level"),
        kind: Kind::Int,
        kafka_default: "3",
        help: ONE_LEVEL,
        allowed: Allowed::Whole(-131_072, 22),
    },
    TopicSetting {
        name: "delete.retention.ms",
        broker_name: Some("log.cleaner.delete.retention.ms"),
        kind: Kind::Long,
        kafka_default: "86400000",
        help: "Compaction keeps tombstones and transaction markers at least this long",
        allowed: Allowed::Whole(0, i64::MAX),
    },
    TopicSetting {
        name: "file.delete.delay.ms",
        broker_name: Some("log.segment.delete.delay.ms"),
        kind: Kind::Long,
        kafka_default: "60000",
        help: "Without effect: no reader needs a file to stay after its records were deleted",
        allowed: Allowed::Whole(0, i64::MAX),
    },
    TopicSetting {
        name: "flush.messages",
        broker_name: Some("log.flush.interval.messages"),
        kind: Kind::Long,
        kafka_default: NEVER,
        help: "Every record is synced before it is acknowledged, so any limit holds",
        allowed: Allowed::WhenSynced(1),
    },
    TopicSetting {
        name: "flush.ms",
        broker_name: Some("log.flush.interval.ms"),
        kind: Kind::Long,
        kafka_default: NEVER,
        help: "Every record is synced before it is acknowledged, so any limit holds",
        allowed: Allowed::WhenSynced(0),
    },
    TopicSetting {
        name: "follower.replication.throttled.replicas",
        broker_name: None,
        kind: Kind::List,
        kafka_default: "",
        help: NO_QUOTAS,
        allowed: Allowed::Default,
    },
    TopicSetting {
        name: "index.interval.bytes",
        broker_name: Some("log.index.interval.bytes"),
        kind: Kind::Int,
        kafka_default: "4096",
        help: NO_FILES,
        allowed: Allowed::Whole(0, INT_MAX),
    },
    TopicSetting {
        name: "leader.replication.throttled.replicas",
        broker_name: None,
        kind: Kind::List,
        kafka_default: "",
        help: NO_QUOTAS,
        allowed: Allowed::Default,
    },
    TopicSetting {
        name: "local.retention.bytes",
        broker_name: Some("log.local.retention.bytes"),
        kind: Kind::Long,
        kafka_default: "-2",
        help: ONLY_TIERED,
        allowed: Allowed::Whole(-2, i64::MAX),
    },
    TopicSetting {
        name: "local.retention.ms",
        broker_name: Some("log.local.retention.ms"),
        kind: Kind::Long,
        kafka_default: "-2",
        help: ONLY_TIERED,
        allowed: Allowed::Whole(-2, i64::MAX),
    },
    TopicSetting {
        name: "max.compaction.lag.ms",
        broker_name: Some("log.cleaner.max.compaction.lag.ms"),
        kind: Kind::Long,
        kafka_default: NEVER,
        help: "A log with an older dirty record is compacted whatever its dirty ratio",
        allowed: Allowed::Whole(1, i64::MAX),
    },
    TopicSetting {
        name: "max.message.bytes",
        broker_name: Some("message.max.bytes"),
        kind: Kind::Int,
        kafka_default: "1048588",
        help: "Largest record batch",
        allowed: Allowed::Whole(0, INT_MAX),
    },
    TopicSetting {
        name: "message.timestamp.after.max.ms",
        broker_name: Some("log.message.timestamp.after.max.ms"),
        kind: Kind::Long,
        kafka_default: "3600000",
        help: "A record further ahead of the leader's clock is refused",
        allowed: Allowed::Whole(0, i64::MAX),
    },
    TopicSetting {
        name: "message.timestamp.before.max.ms",
        broker_name: Some("log.message.timestamp.before.max.ms"),
        kind: Kind::Long,
        kafka_default: NEVER,
        help: "A record further behind the leader's clock is refused",
        allowed: Allowed::Whole(0, i64::MAX),
    },
    TopicSetting {
        name: "message.timestamp.type",
        broker_name: Some("log.message.timestamp.type"),
        kind: Kind::Text,
        kafka_default: "CreateTime",
        help: "Whether a record has its producer's time or its leader's",
        allowed: Allowed::OneOf(&["CreateTime", "LogAppendTime"]),
    },
    TopicSetting {
        name: "min.cleanable.dirty.ratio",
        broker_name: Some("log.cleaner.min.cleanable.ratio"),
        kind: Kind::Double,
        kafka_default: "0.5",
        help: "A log is compacted when this share of it is dirty",
        allowed: Allowed::Ratio,
    },
    TopicSetting {
        name: "min.compaction.lag.ms",
        broker_name: Some("log.cleaner.min.compaction.lag.ms"),
        kind: Kind::Long,
        kafka_default: "0",
        help: "Records stay uncompacted at least this long",
        allowed: Allowed::Whole(0, i64::MAX),
    },
    TopicSetting {
        name: "min.insync.replicas",
        broker_name: Some("min.insync.replicas"),
        kind: Kind::Int,
        kafka_default: "1",
        help: "Replicas that must hold a record before acks=all is answered",
        allowed: Allowed::Whole(1, INT_MAX),
    },
    TopicSetting {
        name: "preallocate",
        broker_name: Some("log.preallocate"),
        kind: Kind::Boolean,
        kafka_default: "false",
        help: NO_FILES,
        allowed: BOOLEAN,
    },
    TopicSetting {
        name: "remote.log.copy.disable",
        broker_name: None,
        kind: Kind::Boolean,
        kafka_default: "false",
        help: ONLY_TIERED,
        allowed: BOOLEAN,
    },
    TopicSetting {
        name: "remote.log.delete.on.disable",
        broker_name: None,
        kind: Kind::Boolean,
        kafka_default: "false",
        help: ONLY_TIERED,
        allowed: BOOLEAN,
    },
    TopicSetting {
        name: "remote.storage.enable",
        broker_name: None,
        kind: Kind::Boolean,
        kafka_default: "false",
        help: NO_TIERS,
        allowed: Allowed::Default,
    },
    TopicSetting {
        name: "retention.bytes",
        broker_name: Some("log.retention.bytes"),
        kind: Kind::Long,
        kafka_default: "-1",
        help: "The oldest segments are deleted while this much of a partition is left; -1: none is",
        allowed: Allowed::Whole(i64::MIN, i64::MAX),
    },
    TopicSetting {
        name: "retention.ms",
        broker_name: Some("log.retention.ms"),
        kind: Kind::Long,
        kafka_default: "604800000",
        help: "Segments are deleted when their youngest record is older; -1: none is",
        allowed: Allowed::Whole(-1, i64::MAX),
    },
    TopicSetting {
        name: "segment.bytes",
        broker_name: Some("log.segment.bytes"),
        kind: Kind::Long,
        kafka_default: "1073741824",
        help: "Records are deleted in segments of at most this size",
        allowed: Allowed::Whole(14, i64::MAX),
    },
    TopicSetting {
        name: "segment.index.bytes",
        broker_name: Some("log.index.size.max.bytes"),
        kind: Kind::Int,
        kafka_default: "10485760",
        help: NO_FILES,
        allowed: Allowed::Whole(4, INT_MAX),
    },
    TopicSetting {
        name: "segment.jitter.ms",
        broker_name: Some("log.roll.jitter.ms"),
        kind: Kind::Long,
        kafka_default: "0",
        help: NO_FILES,
        allowed: Allowed::Whole(0, i64::MAX),
    },
    TopicSetting {
        name: "segment.ms",
        broker_name: Some("log.roll.ms"),
        kind: Kind::Long,
        kafka_default: "604800000",
        help: "Records of one segment are at most this far apart",
        allowed: Allowed::Whole(1, i64::MAX),
    },
    TopicSetting {
        name: "unclean.leader.election.enable",
        broker_name: Some("unclean.leader.election.enable"),
        kind: Kind::Boolean,
        kafka_default: "false",
        help: ONLY_CLEAN,
        allowed: Allowed::Default,
    },
];

/// Whether a broker of metadata format 1 would honor these topic settings.
pub fn is_of_format_1(config: &BrokerConfig, given: &BTreeMap<String, String>) -> bool {
    const SERVED: [&str; 5] = [
        "min.insync.replicas",
        RETENTION_BYTES,
        RETENTION_MS,
        SEGMENT_BYTES,
        SEGMENT_MS,
    ];
    let mut others = TOPIC_SETTINGS
        .iter()
        .filter(|setting| !SERVED.contains(&setting.name));
    others.all(|setting| {
        given
            .get(setting.name)
            .is_none_or(|value| *value == setting.default(config))
    })
}

/// Returns the retention settings of a topic with these overrides.
pub fn retention(config: &BrokerConfig, given: &BTreeMap<String, String>) -> Retention {
    let of = |name, default| {
        let given = given.get(name).and_then(|value| value.parse().ok());
        given.unwrap_or(default)
    };
    Retention {
        segment_bytes: of(SEGMENT_BYTES, config.log_segment_bytes),
        segment_ms: of(SEGMENT_MS, config.log_segment_ms),
        retention_bytes: of(RETENTION_BYTES, config.log_retention_bytes),
        retention_ms: of(RETENTION_MS, config.log_retention_ms),
    }
}

/// Validates the settings that a client requests.
///
/// # Errors
/// The message for INVALID_CONFIG: the setting, and its allowed values.
pub fn check<'a>(
    config: &BrokerConfig,
    wanted: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<BTreeMap<String, String>, String> {
    let mut checked = BTreeMap::new();
    for (name, value) in wanted {
        let setting = find(TOPIC_SETTINGS, name)?;
        let value = value.ok_or_else(|| format!("{name}: a value is needed"))?;
        let read = setting.read(config, value);
        let read = read.map_err(|allowed| format!("{name}={}: {allowed}", shown(value)))?;
        if checked.insert(name.to_owned(), read).is_some() {
            return Err(format!("{name} is given twice"));
        }
    }
    Ok(checked)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(name: &str, value: Option<&str>) -> Result<BTreeMap<String, String>, String> {
        check(&BrokerConfig::default(), [(name, value)])
    }

    #[test]
    fn the_manual_has_every_setting_and_every_default_that_differs() {
        let manual = include_str!("../../../../docs/broker/running.md");
        for TopicSetting { name, .. } in TOPIC_SETTINGS {
            assert!(manual.contains(&format!("`{name}`")), "{name}");
        }
        for (name, kafkas) in settings::KAFKA_DEFAULTS {
            let ours = (settings::find(name).unwrap().get)(&BrokerConfig::default());
            let row = format!("| `--{name}` | {ours} | {kafkas} |");
            assert!(manual.contains(&row), "{row}");
        }
    }

    #[test]
    fn every_default_of_kafka_is_taken_in_both_modes_and_is_what_the_switch_gives() {
        for durability in [Durability::Fsync, Durability::Replicated] {
            let config = BrokerConfig {
                durability,
                ..settings::defaults(true)
            };
            for setting in TOPIC_SETTINGS
                .iter()
                .chain(crate::config::cleaner::CLEANER_SETTINGS)
            {
                let read = setting.read(&config, setting.kafka_default);
                assert_eq!(read, Ok(setting.default(&config)), "{}", setting.name);
            }
            let flushed = check(&config, [("flush.ms", Some("10"))]);
            assert_eq!(flushed.is_ok(), durability == Durability::Fsync);
        }
    }

    #[test]
    fn supported_values_pass_and_everything_else_is_refused_by_name() {
        assert_eq!(
            checked("min.insync.replicas", Some("3")).unwrap()["min.insync.replicas"],
            "3"
        );
        for (name, value) in [
            ("retention.ms", "-1"),
            ("retention.ms", "1000"),
            ("retention.bytes", "0"),
            ("segment.bytes", "1048576"),
            ("segment.ms", "1"),
            ("retention.bytes", "-2"),
            ("max.compaction.lag.ms", "86400000"),
            ("segment.index.bytes", "52428800"),
            ("segment.jitter.ms", "1000"),
            ("index.interval.bytes", "0"),
            ("preallocate", "true"),
            ("compression.gzip.level", "9"),
            ("compression.lz4.level", "17"),
            ("compression.zstd.level", "-5"),
            ("local.retention.ms", "1000"),
            ("remote.log.copy.disable", "true"),
        ] {
            assert_eq!(checked(name, Some(value)).unwrap()[name], value);
        }
        assert!(checked("max.message.bytes", Some("1048588")).is_ok());
        for (name, value) in [
            ("min.insync.replicas", Some("0")),
            ("min.insync.replicas", Some("two")),
            ("min.insync.replicas", None),
            ("retention.ms", Some("-2")),
            ("retention.bytes", Some("much")),
            ("segment.bytes", Some("0")),
            ("segment.ms", Some("0")),
            ("max.message.bytes", Some("-1")),
            ("cleanup.policy", Some("shred")),
            ("preallocate", Some("yes")),
            ("compression.gzip.level", Some("0")),
            ("segment.index.bytes", Some("3")),
            ("remote.storage.enable", Some("true")),
            ("min.cleanable.dirty.ratio", Some("NaN")),
            ("no.such.setting", Some("1")),
        ] {
            let message = checked(name, value).unwrap_err();
            assert!(message.contains(name), "{message}");
        }
        let twice = [("retention.ms", Some("-1")), ("retention.ms", Some("-1"))];
        assert!(check(&BrokerConfig::default(), twice).is_err());
    }
}
