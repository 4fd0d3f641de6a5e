//! What the adapter of a client library can do.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use checker_base::text::{clip, visible};
use clap::ValueEnum;

/// `docs/client-libraries.md` says what each feature demands of an adapter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Feature {
    Produce,
    Assign,
    Groups,
    ConsumerProtocol,
    Idempotence,
    Acks,
    Headers,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
    Transactions,
    AbortInFlight,
    SendOffsets,
    ProducerId,
    UnansweredRequests,
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().ok_or(fmt::Error)?;
        f.write_str(value.get_name())
    }
}

/// A set of features, written with commas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Features(BTreeSet<Feature>);

impl Features {
    pub fn all() -> Self {
        Self::from_iter(Feature::value_variants().iter().copied())
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.0.contains(&feature)
    }

    pub fn iter(&self) -> impl Iterator<Item = Feature> {
        self.0.iter().copied()
    }
}

impl FromIterator<Feature> for Features {
    fn from_iter<I: IntoIterator<Item = Feature>>(features: I) -> Self {
        Self(features.into_iter().collect())
    }
}

impl fmt::Display for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.iter().map(|feature| feature.to_string()));
        f.write_str(&names.join(","))
    }
}

impl FromStr for Features {
    type Err = String;

    fn from_str(list: &str) -> Result<Self, String> {
        let named = |name: &str| {
            Feature::from_str(name.trim(), false).map_err(|_| {
                let name = visible(&clip(name, 40));
                format!("`{name}` is none of the features {}", Self::all())
            })
        };
        let features: Self = list
            .split_terminator(',')
            .map(named)
            .collect::<Result<_, _>>()?;
        let roles = [Feature::Produce, Feature::Assign, Feature::Groups];
        match roles.into_iter().any(|role| features.has(role)) {
            true => Ok(features),
            false => Err("the features must include produce, assign or groups".to_owned()),
        }
    }
}
