//! The topic settings that `--change-settings` changes, and the values that each may get. They are
//! written as brokers report them.

/// A group of topic settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingKind {
    Batches,
    Segments,
    Retention,
    Compaction,
    MinInsyncReplicas,
}

impl SettingKind {
    pub const ALL: &[Self] = &[
        Self::Batches,
        Self::Segments,
        Self::Retention,
        Self::Compaction,
        Self::MinInsyncReplicas,
    ];

    /// Its name in `--change-settings`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Batches => "batches",
            Self::Segments => "segments",
            Self::Retention => "retention",
            Self::Compaction => "compaction",
            Self::MinInsyncReplicas => "min-insync-replicas",
        }
    }

    /// What a topic lacks if none of these settings has another value to get.
    pub(super) fn why_idle(self) -> &'static str {
        match self {
            Self::Batches | Self::Segments => "the topic has no such setting",
            Self::Retention => "it needs a limit, such as --topic-config retention.ms=5000",
            Self::Compaction => "it needs --compaction",
            Self::MinInsyncReplicas => "it needs several replicas",
        }
    }

    /// Kafka's names of its settings.
    pub fn settings(self) -> impl Iterator<Item = &'static str> {
        let own = SETTINGS.iter().filter(move |setting| setting.kind == self);
        own.map(|setting| setting.name)
    }
}

/// What the values of a setting depend on.
pub(super) struct Circumstances<'a> {
    /// The value before the first change.
    pub first: &'a str,
    /// Whether the topic was created with that value.
    pub is_given: bool,
    pub replicas: i16,
    pub compacts: bool,
    pub is_simulated: bool,
}

pub(super) struct Setting {
    pub name: &'static str,
    pub kind: SettingKind,
    /// Whether `--administer` changes it too.
    pub is_administered: bool,
    /// There are none if the setting has no meaning for the topic.
    pub values: fn(&Circumstances<'_>) -> Vec<String>,
}

const fn setting(
    name: &'static str,
    kind: SettingKind,
    values: fn(&Circumstances<'_>) -> Vec<String>,
) -> Setting {
    Setting {
        name,
        kind,
        is_administered: false,
        values,
    }
}

impl Setting {
    const fn administered(self) -> Self {
        Self {
            is_administered: true,
            ..self
        }
    }
}

fn texts<T: ToString>(values: impl IntoIterator<Item = T>) -> Vec<String> {
    values.into_iter().map(|value| value.to_string()).collect()
}

/// Multiples of the first value, if that is a limit.
fn higher(topic: &Circumstances<'_>) -> Vec<String> {
    let first = topic.first.parse::<i32>().ok().filter(|first| *first > 0);
    let multiples = [2, 4].map(|factor| first?.checked_mul(factor));
    texts(multiples.into_iter().flatten())
}

/// Longer retention, if the topic has a limit of its own.
fn longer_retention(topic: &Circumstances<'_>) -> Vec<String> {
    let mut values = higher(topic);
    values.push("-1".to_owned());
    values.retain(|_| topic.is_given && topic.first != "-1");
    values
}

fn if_compacted(topic: &Circumstances<'_>, mut values: Vec<String>) -> Vec<String> {
    values.retain(|_| topic.compacts);
    values
}

#[rustfmt::skip]
pub(super) static SETTINGS: [Setting; 14] = {
    use SettingKind::{Batches, Compaction, MinInsyncReplicas, Retention, Segments};
    [
        // Old versions of Fetch cannot carry zstd.
        setting("compression.type", Batches, |_| texts(["gzip", "snappy", "lz4", "uncompressed"]))
            .administered(),
        setting("max.message.bytes", Batches, higher).administered(),
        // Each roll syncs several files, which must not starve a real cluster.
        setting("segment.ms", Segments, |topic| match topic.is_simulated {
            true => texts([100, 700, 4_000]),
            false => texts([4_000, 8_000]),
        })
        .administered(),
        setting("segment.bytes", Segments, |_| texts([2 << 20, 8 << 20])),
        setting("segment.jitter.ms", Segments, |_| texts([20, 90])),
        setting("index.interval.bytes", Segments, |_| texts([64, 512, 65_536])),
        setting("retention.ms", Retention, longer_retention),
        setting("retention.bytes", Retention, longer_retention),
        setting("cleanup.policy", Compaction, |topic| match topic.first.contains(',') {
            true => if_compacted(topic, texts(["compact", "delete"])),
            false => Vec::new(),
        }),
        setting("delete.retention.ms", Compaction, |topic| if_compacted(topic, higher(topic))),
        setting("max.compaction.lag.ms", Compaction, |topic| if_compacted(topic, higher(topic))),
        // It must stay below every max.compaction.lag.ms.
        setting("min.compaction.lag.ms", Compaction, |topic| match topic.first {
            "0" => if_compacted(topic, texts([100, 800])),
            _ => Vec::new(),
        }),
        setting("min.cleanable.dirty.ratio", Compaction, |topic| {
            if_compacted(topic, texts(["0.1", "0.5"]))
        }),
        setting("min.insync.replicas", MinInsyncReplicas, |topic| match topic.replicas {
            ..=1 => Vec::new(),
            replicas => texts(1..=replicas),
        }),
    ]
};

#[cfg(test)]
mod tests {
    use super::*;

    fn values_of(name: &str, first: &str, is_given: bool) -> Vec<String> {
        let setting = SETTINGS.iter().find(|setting| setting.name == name);
        (setting.unwrap().values)(&Circumstances {
            first,
            is_given,
            replicas: 3,
            compacts: true,
            is_simulated: true,
        })
    }

    #[test]
    fn no_value_removes_more_than_the_first() {
        assert_eq!(
            values_of("retention.ms", "500", true),
            ["1000", "2000", "-1"]
        );
        assert!(values_of("retention.ms", "-1", true).is_empty());
        assert!(values_of("retention.ms", "604800000", false).is_empty());
        assert!(values_of("cleanup.policy", "compact", true).is_empty());
        assert_eq!(
            values_of("cleanup.policy", "compact,delete", true),
            ["compact", "delete"]
        );
        assert!(values_of("min.compaction.lag.ms", "5000", true).is_empty());
    }
}
