//! A target file as it is written, with the checks that one value allows.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use harness_base::source::{OneOrMany, Scalar, Within};
use serde::Deserialize;
use toml::Spanned;

use crate::target::DurabilityName;

pub type Port = Within<1, 65_535>;
pub type Texts = BTreeMap<Spanned<String>, Scalar>;

/// Declares the tables that describe a process. serde's `flatten` would lose the places of errors.
macro_rules! with_process_keys {
    ($(pub struct $name:ident { $($fields:tt)* })+) => {
        pub struct ProcessKeys {
            pub image: Option<Scalar>,
            pub entrypoint: Vec<Scalar>,
            pub command: Vec<Scalar>,
            pub init: Vec<Scalar>,
            pub ready: Vec<Scalar>,
            pub env: Texts,
            pub files: Texts,
            pub data: Option<Spanned<OneOrMany<String>>>,
            pub user: Option<String>,
        }
        $(
            #[derive(Deserialize)]
            #[serde(deny_unknown_fields, rename_all = "kebab-case")]
            pub struct $name {
                image: Option<Scalar>,
                entrypoint: Option<Vec<Scalar>>,
                command: Option<Vec<Scalar>>,
                init: Option<Vec<Scalar>>,
                ready: Option<Vec<Scalar>>,
                env: Option<Texts>,
                files: Option<Texts>,
                data: Option<Spanned<OneOrMany<String>>>,
                user: Option<String>,
                $($fields)*
            }

            impl $name {
                pub fn take_process(&mut self) -> ProcessKeys {
                    ProcessKeys {
                        image: self.image.take(),
                        entrypoint: self.entrypoint.take().unwrap_or_default(),
                        command: self.command.take().unwrap_or_default(),
                        init: self.init.take().unwrap_or_default(),
                        ready: self.ready.take().unwrap_or_default(),
                        env: self.env.take().unwrap_or_default(),
                        files: self.files.take().unwrap_or_default(),
                        data: self.data.take(),
                        user: self.user.take(),
                    }
                }
            }
        )+
    };
}

with_process_keys! {
    pub struct Document {
        pub name: Option<String>,
        pub ports: Option<Spanned<RolePorts>>,
        pub brokers: Option<Within<1, 9>>,
        pub standbys: Option<Spanned<Within<0, 8>>>,
        pub first_id: Option<Within<0, 8_000>>,
        pub durability: Option<DurabilityName>,
        pub keeps_data: Option<bool>,
        #[serde(default)]
        pub leaderless: bool,
        #[serde(default)]
        pub coordinators_on_disk: bool,
        #[serde(default)]
        pub differences: Differences,
        pub start_timeout_seconds: Option<Seconds>,
        pub restart_delay_seconds: Option<Spanned<Seconds>>,
        #[serde(default)]
        pub service: Vec<Spanned<Service>>,
        #[serde(default)]
        pub timers: BTreeMap<String, Timer>,
        #[serde(default)]
        pub aging: BTreeMap<String, Scalar>,
        #[serde(default)]
        pub suspicious: Vec<LogPattern>,
        #[serde(default)]
        pub upgrade: Upgrade,
        #[serde(default)]
        pub membership: Membership,
        #[serde(default)]
        pub expected_exit: Vec<Spanned<ExpectedExit>>,
    }

    pub struct Service {
        pub name: Spanned<String>,
        pub count: Option<Within<1, 9>>,
        pub port: Option<Port>,
        #[serde(default)]
        pub proxy: bool,
        #[serde(default)]
        pub durable: bool,
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RolePorts {
    pub client: Option<Port>,
    pub replication: Option<Port>,
    pub controller: Option<Port>,
    pub admin: Option<Port>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Differences {
    pub visibility_delay_ms: Option<Within<1, 60_000>>,
    pub search_tolerance_ms: Option<Within<1, 3_600_000>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Upgrade {
    pub image: Option<Scalar>,
    pub entrypoint: Option<Vec<Scalar>>,
    pub command: Option<Vec<Scalar>>,
    pub env: Option<Texts>,
    pub files: Option<Texts>,
    pub finish: Vec<Scalar>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Membership {
    pub add: Vec<Scalar>,
    pub decommission: Vec<Scalar>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExpectedExit {
    pub code: Option<Within<0, 255>>,
    pub log: Option<LogPattern>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "toml::Value")]
pub struct Seconds(pub Duration);

/// A number, which may stand in quotes.
fn number<T: std::str::FromStr>(value: &toml::Value) -> Option<T> {
    let written = value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned);
    written.parse().ok()
}

impl TryFrom<toml::Value> for Seconds {
    type Error = &'static str;

    fn try_from(value: toml::Value) -> Result<Self, Self::Error> {
        let seconds = number(&value).filter(|seconds| (0.0..=3600.0).contains(seconds));
        let seconds = seconds.ok_or("this must be a number from 0 to 3600")?;
        Ok(Self(Duration::from_secs_f64(seconds)))
    }
}

#[derive(Deserialize)]
#[serde(try_from = "toml::Value")]
pub struct Timer(pub RangeInclusive<u64>);

impl TryFrom<toml::Value> for Timer {
    type Error = &'static str;

    fn try_from(bounds: toml::Value) -> Result<Self, Self::Error> {
        let bounds = bounds.as_array().into_iter().flatten();
        let bounds: Option<Vec<u64>> = bounds.map(number).collect();
        match bounds.as_deref() {
            Some(&[least, most]) if (1..=most).contains(&least) => Ok(Self(least..=most)),
            _ => Err(
                "a timer needs a name in quotes, and two whole numbers from 1 up, the smaller \
                      one first, as in `\"a.b\" = [2000, 10000]`",
            ),
        }
    }
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
pub struct LogPattern(pub String);

impl TryFrom<String> for LogPattern {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let text = text.trim_start_matches('*');
        if text.trim().is_empty() {
            return Err("this pattern matches every line of a log; give some text of the line");
        }
        Ok(Self(text.to_owned()))
    }
}
