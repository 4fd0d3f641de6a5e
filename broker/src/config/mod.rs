//! The broker's settings, and the command line that parses them.

pub mod cli;

// The released items, each by its name.
pub use broker_config::{BrokerConfig, Voter};

pub mod check {
    pub use broker_config::check::{exposure, problems};
}

pub mod cleaner {
    pub use broker_config::cleaner::{CLEANER_SETTINGS, CleanerConfig};
}

pub mod dynamic {
    pub use broker_config::dynamic::{
        AlterConfigError, Change, GROUP_SETTINGS, Unalterable, altered, is_for_plugins, of_brokers,
    };
}

pub mod group {
    pub use broker_config::group::GroupConfig;
}

#[allow(deprecated)]
pub mod in_force {
    pub use broker_config::in_force::{EffectiveConfig, InForce, Layer, Source, defaults_of};
}

pub mod security {
    pub use broker_config::security::{InterBrokerTlsConfig, Mechanism, SecurityConfig, TlsMode};
}

pub mod settings {
    pub use broker_config::settings::{
        KAFKA_DEFAULTS, Kind, SETTINGS, Setting, defaults, find, nearest,
    };
}

pub mod topic {
    pub use broker_config::topic::{
        Allowed, TOPIC_SETTINGS, TopicSetting, check, find, is_of_format_1, items, retention, shown,
    };
}

pub mod transaction {
    pub use broker_config::transaction::TransactionConfig;
}
