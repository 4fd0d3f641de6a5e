//! Resolves the effective value of a topic setting. Precedence is as in Kafka: topic override,
//! dynamic broker config, dynamic cluster default, static broker config, default.

use std::sync::LazyLock;
use std::time::Duration;

use crate::controller::image::{Configs, MIN_INSYNC_REPLICAS, MetadataImage, is_internal};
use broker_base::records::admission::Admission;
use broker_base::records::codec::Codec;
use broker_base::types::{Compaction, Retention};

use crate::config::cleaner::{self, CleanerConfig};
use crate::config::topic::{TOPIC_SETTINGS, TopicSetting};
use crate::config::{BrokerConfig, settings, topic};

/// The source of a value, numbered as in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A topic override.
    Topic = 1,
    /// A dynamic config of this broker.
    Broker = 2,
    /// A dynamic default for all brokers.
    Cluster = 3,
    /// The broker's static configuration.
    Static = 4,
    /// The built-in default.
    Default = 5,
    /// A group override.
    Group = 8,
}

/// A setting's value from one source (a config synonym, in Kafka's terms).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layer {
    /// The topic-level or broker-level name.
    pub name: String,
    /// The value.
    pub value: String,
    /// The source of the value.
    pub source: Source,
}

impl Layer {
    /// Creates a layer.
    pub fn new(name: &str, value: &str, source: Source) -> Self {
        Self {
            name: name.to_owned(),
            value: value.to_owned(),
            source,
        }
    }

    /// Returns the value of `name` in `configs`, if set.
    pub fn of(configs: Option<&Configs>, name: &str, source: Source) -> Option<Self> {
        Some(Self::new(name, configs?.get(name)?, source))
    }

    /// Returns the static value, if it differs from the default, followed by the default.
    pub fn at_start(name: &str, value: &str, default: &str) -> impl Iterator<Item = Self> + use<> {
        let given = (value != default).then(|| Self::new(name, value, Source::Static));
        given
            .into_iter()
            .chain([Self::new(name, default, Source::Default)])
    }
}

/// Returns the defaults that `config` is based on.
pub fn defaults_of(config: &BrokerConfig) -> &'static BrokerConfig {
    static BOTH: LazyLock<[BrokerConfig; 2]> =
        LazyLock::new(|| [false, true].map(settings::defaults));
    &BOTH[usize::from(config.kafka_defaults)]
}

/// The effective settings of one topic on this broker.
pub struct EffectiveConfig<'a> {
    config: &'a BrokerConfig,
    image: &'a MetadataImage,
    own: &'a Configs,
}

impl<'a> EffectiveConfig<'a> {
    /// `own` holds the topic's overrides.
    pub const fn new(config: &'a BrokerConfig, image: &'a MetadataImage, own: &'a Configs) -> Self {
        Self { config, image, own }
    }

    /// Returns the dynamic values of the broker setting `name`, highest precedence first.
    pub fn altered(&self, name: &str) -> impl Iterator<Item = Layer> + use<> {
        let here = Layer::of(
            self.image.broker_configs.get(&self.config.id),
            name,
            Source::Broker,
        );
        let everywhere = Layer::of(Some(&self.image.cluster_configs), name, Source::Cluster);
        here.into_iter().chain(everywhere)
    }

    /// Returns all values of a setting, highest precedence first. Never empty.
    pub fn layers(&self, setting: &TopicSetting) -> Vec<Layer> {
        let name = setting.broker_name.unwrap_or(setting.name);
        let agreed = self
            .image
            .static_min_isr()
            .filter(|_| name == MIN_INSYNC_REPLICAS);
        let started = agreed.map_or_else(|| setting.default(self.config), |min| min.to_string());
        let default = setting.default(defaults_of(self.config));
        Layer::of(Some(self.own), setting.name, Source::Topic)
            .into_iter()
            .chain(self.altered(name))
            .chain(Layer::at_start(name, &started, &default))
            .collect()
    }

    fn value(&self, name: &str) -> String {
        let setting = topic::find(TOPIC_SETTINGS, name).expect("a setting of the table");
        self.layers(setting).swap_remove(0).value
    }

    /// Values are validated before they are stored. A non-numeric one means no limit.
    fn limit(&self, name: &str) -> i64 {
        self.value(name).parse().unwrap_or(i64::MAX)
    }

    /// Whether `cleanup.policy` lists `policy`.
    pub fn has_policy(&self, policy: &str) -> bool {
        topic::items(&self.value("cleanup.policy")).any(|item| item == policy)
    }

    /// Returns the retention settings of the named topic.
    pub fn retention_of(&self, name: &str) -> Retention {
        let names = [
            "segment.bytes",
            "segment.ms",
            "retention.bytes",
            "retention.ms",
        ];
        let values = names.map(|name| (name.to_owned(), self.value(name)));
        let retention = topic::retention(self.config, &values.into());
        match self.has_policy("delete") && !is_internal(name) {
            true => retention,
            false => Retention {
                retention_bytes: -1,
                retention_ms: -1,
                ..retention
            },
        }
    }

    /// Returns the compaction settings of the named topic, if the log cleaner compacts it.
    /// Coordinators compact the internal topics themselves.
    pub fn compaction_of(&self, name: &str) -> Option<Compaction> {
        (self.has_policy("compact") && !is_internal(name)).then(|| self.compaction())
    }

    fn compaction(&self) -> Compaction {
        let mut compaction = Compaction::default();
        if let Ok(ratio) = self.value("min.cleanable.dirty.ratio").parse() {
            compaction.min_cleanable_dirty_ratio = ratio;
        }
        compaction.min_lag_ms = self.limit("min.compaction.lag.ms");
        compaction.max_lag_ms = self.limit("max.compaction.lag.ms");
        compaction.delete_retention_ms = self.limit("delete.retention.ms");
        compaction
    }

    /// Returns the log cleaner's settings on this broker. They do not depend on the topic.
    pub fn cleaner(&self) -> CleanerConfig {
        let altered = |name| self.altered(name).next().map(|layer| layer.value);
        let integer = |name| altered(name)?.parse::<u64>().ok();
        let started = self.config.cleaner;
        CleanerConfig {
            backoff: integer(cleaner::BACKOFF).map_or(started.backoff, Duration::from_millis),
            dedupe_buffer_bytes: integer(cleaner::DEDUPE_BUFFER)
                .unwrap_or(started.dedupe_buffer_bytes),
            io_max_bytes_per_second: altered(cleaner::IO_MAX)
                .and_then(|value| value.parse().ok())
                .unwrap_or(started.io_max_bytes_per_second),
            ..started
        }
    }

    /// Returns `producer.id.expiration.ms` on this broker.
    pub fn producer_id_expiration(&self) -> Duration {
        let altered = self.altered(cleaner::PRODUCER_EXPIRATION).next();
        let altered = altered.and_then(|layer| layer.value.parse().ok());
        altered.map_or(self.config.producer_id_expiration, Duration::from_millis)
    }

    /// Returns the topic's record validation settings.
    pub fn admission(&self) -> Admission {
        let codec = self.value("compression.type");
        let codec = Codec::NAMED.iter().find(|(name, _)| *name == codec);
        Admission {
            max_message_bytes: usize::try_from(self.limit("max.message.bytes")).unwrap_or(0),
            codec: codec.map(|(_, codec)| *codec),
            needs_keys: self.has_policy("compact"),
            append_time: self.value("message.timestamp.type") == "LogAppendTime",
            before_max_ms: self.limit("message.timestamp.before.max.ms"),
            after_max_ms: self.limit("message.timestamp.after.max.ms"),
        }
    }

    /// Validates the combination of values.
    ///
    /// # Errors
    /// A description of the conflict.
    pub fn check(&self) -> Result<(), String> {
        let Compaction {
            min_lag_ms,
            max_lag_ms,
            ..
        } = self.compaction();
        if min_lag_ms > max_lag_ms {
            return Err(format!(
                "min.compaction.lag.ms={min_lag_ms} is above max.compaction.lag.ms={max_lag_ms}: \
                 lower the one or raise the other"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::controller::image::{OFFSETS_TOPIC, Resource};

    use super::*;
    use crate::config::dynamic::{self, Change};

    #[test]
    fn compaction_settings_come_from_the_topic_the_cluster_and_the_flags() {
        let (mut config, mut image) = (settings::defaults(true), MetadataImage::default());
        let flag = settings::find("log.cleaner.delete.retention.ms").unwrap();
        (flag.set)(&mut config, "7").unwrap();
        let alter = |image: &MetadataImage, resource, changes: &[(&str, &str)]| {
            let changes = changes.iter().map(|(name, to)| (*name, Change::Set(to)));
            let changes: Vec<_> = changes.collect();
            dynamic::altered(&config, image, &resource, Configs::new(), &changes)
        };
        let defaults = [
            ("log.cleaner.max.compaction.lag.ms", "900"),
            ("log.cleaner.min.cleanable.ratio", "0.9"),
            ("log.cleaner.backoff.ms", "100"),
            ("log.cleaner.io.max.bytes.per.second", "1.5e6"),
        ];
        image.cluster_configs = alter(&image, Resource::Cluster, &defaults).unwrap();
        let own = [
            ("cleanup.policy", Some("compact,delete")),
            ("min.cleanable.dirty.ratio", Some("0.01")),
        ];
        let own = topic::check(&config, own).unwrap();
        let settings = EffectiveConfig::new(&config, &image, &own);
        let expected = Compaction {
            min_cleanable_dirty_ratio: 0.01,
            max_lag_ms: 900,
            delete_retention_ms: 7,
            ..Compaction::default()
        };
        assert_eq!(settings.compaction_of("t"), Some(expected));
        assert!(settings.retention_of("t").deletes());
        assert_eq!(settings.compaction_of(OFFSETS_TOPIC), None);
        let expected = CleanerConfig {
            backoff: Duration::from_millis(100),
            io_max_bytes_per_second: 1_500_000.0,
            ..config.cleaner
        };
        assert_eq!(settings.cleaner(), expected);
        let none = Configs::new();
        let plain = EffectiveConfig::new(&config, &image, &none);
        assert_eq!(plain.compaction_of("t"), None);
        for wrong in [
            ("log.cleaner.min.compaction.lag.ms", "901"),
            ("log.cleaner.io.max.bytes.per.second", "NaN"),
            ("log.cleaner.backoff.ms", "-1"),
            ("log.cleaner.enable", "false"),
        ] {
            let refused = alter(&image, Resource::Broker(config.id), &[wrong]);
            assert!(refused.is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn no_default_of_the_brokers_deletes_committed_offsets() {
        let (config, image, own) = (
            settings::defaults(true),
            MetadataImage::default(),
            Configs::new(),
        );
        let settings = EffectiveConfig::new(&config, &image, &own);
        assert!(settings.retention_of("t").deletes());
        assert!(!settings.retention_of(OFFSETS_TOPIC).deletes());
    }
}
