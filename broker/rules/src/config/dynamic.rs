//! Dynamic configs: which settings can be altered at runtime, and how changes are applied.

use std::collections::BTreeSet;

use crate::controller::image::{Configs, MIN_INSYNC_REPLICAS, MetadataImage, Resource};

use crate::config::cleaner::CLEANER_SETTINGS;
use crate::config::in_force::EffectiveConfig;
use crate::config::settings::Kind;
use crate::config::topic::{Allowed, TOPIC_SETTINGS, TopicSetting, items, shown};
use crate::config::{BrokerConfig, settings, topic};

/// Consumer group settings (KIP-848), with Kafka's default bounds.
pub static GROUP_SETTINGS: &[TopicSetting] = &[
    TopicSetting {
        name: "consumer.heartbeat.interval.ms",
        broker_name: Some("group.consumer.heartbeat.interval.ms"),
        kind: Kind::Int,
        kafka_default: "5000",
        help: "Time between two heartbeats of a member",
        allowed: Allowed::Whole(5_000, 15_000),
    },
    TopicSetting {
        name: "consumer.session.timeout.ms",
        broker_name: Some("group.consumer.session.timeout.ms"),
        kind: Kind::Int,
        kafka_default: "45000",
        help: "A member whose heartbeats stop for this long is removed",
        allowed: Allowed::Whole(45_000, 60_000),
    },
];

/// Settings that tune parts of Kafka that do not exist here and guarantee nothing to clients. Tools
/// set them routinely, so they are stored and described.
const TUNING_NAMES: &[&str] = &[
    "background.threads",
    "log.cleaner.io.buffer.size",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "sasl.kerberos.min.time.before.relogin",
    "sasl.login.refresh.buffer.seconds",
    "sasl.login.refresh.min.period.seconds",
];

static TUNING: TopicSetting = TopicSetting {
    name: "",
    broker_name: None,
    kind: Kind::Long,
    kafka_default: "",
    help: "Without effect: it tunes a part of Apache Kafka that this broker does not have",
    allowed: Allowed::Whole(0, i64::MAX),
};

/// Prefixes of Kafka's own broker settings. A user who alters one expects an effect.
const KAFKA_PREFIXES: &str = "advertised authorizer auto broker compression connection connections \
    controller default delegation delete fetch follower group inter leader listener listeners log \
    max message metadata metric min node num offset offsets principal producer queued quota remote \
    replica sasl security socket ssl transaction unclean";

/// Whether Kafka would keep this broker setting for its plug-ins and hide its value. There are no
/// plug-ins here and the value may be a secret, so only the name is stored.
pub(crate) fn is_for_plugins(name: &str) -> bool {
    let prefix = name.split('.').next().unwrap_or_default();
    (1..=255).contains(&name.len())
        && of_brokers(name).is_none()
        && settings::find(name).is_none()
        && !KAFKA_PREFIXES.split(' ').any(|known| known == prefix)
}

/// An operation on one setting, as in IncrementalAlterConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Sets the value.
    Set(&'a str),
    /// Removes the override.
    Delete,
    /// Adds these items to a list.
    Append(&'a str),
    /// Removes these items from a list.
    Subtract(&'a str),
}

/// The reason a config change is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterConfigError {
    /// INVALID_REQUEST.
    Request(String),
    /// INVALID_CONFIG.
    Config(String),
}

/// Looks up a broker setting that can be altered dynamically.
pub fn of_brokers(name: &str) -> Option<&'static TopicSetting> {
    let default = TOPIC_SETTINGS
        .iter()
        .chain(CLEANER_SETTINGS)
        .find(|setting| setting.broker_name == Some(name));
    default.or(TUNING_NAMES.contains(&name).then_some(&TUNING))
}

fn find(resource: &Resource, name: &str) -> Result<&'static TopicSetting, AlterConfigError> {
    match resource {
        Resource::Topic(_) => topic::find(TOPIC_SETTINGS, name).map_err(AlterConfigError::Config),
        Resource::Group(_) => topic::find(GROUP_SETTINGS, name).map_err(AlterConfigError::Config),
        Resource::Broker(_) if name == MIN_INSYNC_REPLICAS => Err(AlterConfigError::Config(
            format!("{name} has to be the same on all brokers: alter their default instead"),
        )),
        Resource::Broker(_) | Resource::Cluster => {
            of_brokers(name).ok_or_else(|| match settings::find(name) {
                Some(flag) => AlterConfigError::Request(format!(
                    "{name} cannot be altered while a broker runs: restart it with --{}",
                    flag.name
                )),
                None => AlterConfigError::Config(format!(
                    "{:?} is no setting of this broker",
                    shown(name)
                )),
            })
        }
    }
}

/// Applies `changes` to `own`, the current overrides of `resource`.
///
/// # Errors
/// [`AlterConfigError`].
pub fn altered(
    config: &BrokerConfig,
    image: &MetadataImage,
    resource: &Resource,
    mut own: Configs,
    changes: &[(&str, Change<'_>)],
) -> Result<Configs, AlterConfigError> {
    let of_broker = matches!(resource, Resource::Broker(_) | Resource::Cluster);
    let mut named = BTreeSet::new();
    for (name, change) in changes {
        if !named.insert(name) {
            return Err(AlterConfigError::Request(format!(
                "{} is given twice",
                shown(name)
            )));
        }
        let value = match change {
            Change::Delete => {
                own.remove(*name);
                continue;
            }
            Change::Set(_) if of_broker && is_for_plugins(name) => {
                tracing::warn!(name, "this is no setting of a broker: it has no effect");
                own.insert((*name).to_owned(), String::new());
                continue;
            }
            Change::Set(value) => (*value).to_owned(),
            Change::Append(more) => {
                format!("{},{more}", list(config, image, resource, &own, name)?)
            }
            Change::Subtract(less) => {
                let list = list(config, image, resource, &own, name)?;
                let left = items(&list).filter(|item| items(less).all(|gone| gone != *item));
                left.collect::<Vec<_>>().join(",")
            }
        };
        let read = find(resource, name)?.read(config, &value);
        let wrong =
            |allowed| AlterConfigError::Config(format!("{name}={}: {allowed}", shown(&value)));
        own.insert((*name).to_owned(), read.map_err(wrong)?);
    }
    // A broker's overrides are checked as those of a topic that has the same values.
    let as_topic = |setting: &TopicSetting| {
        let name = setting.broker_name.filter(|_| of_broker);
        let value = own.get(name.unwrap_or(setting.name))?;
        Some((setting.name.to_owned(), value.clone()))
    };
    if !matches!(resource, Resource::Group(_)) {
        let values = TOPIC_SETTINGS.iter().filter_map(as_topic).collect();
        EffectiveConfig::new(config, image, &values)
            .check()
            .map_err(AlterConfigError::Config)?;
    }
    Ok(own)
}

/// Returns the effective value of a list setting.
fn list(
    config: &BrokerConfig,
    image: &MetadataImage,
    resource: &Resource,
    own: &Configs,
    name: &str,
) -> Result<String, AlterConfigError> {
    let setting = find(resource, name)?;
    if setting.kind != Kind::List {
        return Err(AlterConfigError::Config(format!(
            "{name} is no list: set it instead"
        )));
    }
    let inherited = || {
        EffectiveConfig::new(config, image, own)
            .layers(setting)
            .swap_remove(0)
            .value
    };
    Ok(own.get(name).cloned().unwrap_or_else(inherited))
}
