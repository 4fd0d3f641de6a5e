//! How a fault names one of the workload's clients.

use std::fmt;
use std::str::FromStr;

use rand::Rng;
use serde::{Deserialize, Serialize};

/// A workload client. Numbers start at 0 and wrap around: of four producers, number 5 is the
/// second. So a schedule does not depend on the number of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(tag = "role", rename_all = "kebab-case")]
pub enum Client {
    /// A producer.
    Producer {
        /// Its number among the producers.
        number: u32,
    },
    /// A consumer.
    Consumer {
        /// Its number among the consumers.
        number: u32,
    },
}

/// Upper bounds for drawn numbers: the client counts of a default run.
const PRODUCERS: u32 = 10;
const CONSUMERS: u32 = 2;

impl Client {
    /// Draws a client. Producers are more likely, because their in-flight writes can be lost.
    pub fn draw(rng: &mut impl Rng) -> Self {
        if rng.random_ratio(3, 4) {
            Self::draw_producer(rng)
        } else {
            Self::Consumer {
                number: rng.random_range(0..CONSUMERS),
            }
        }
    }

    /// Like [`Client::draw`], for a workload with a consumer group.
    pub(crate) fn draw_in_group(rng: &mut impl Rng) -> Self {
        let mut client = Self::draw(rng);
        if let Self::Consumer { number } = &mut client {
            // Group members are numbered after the consumers with manual assignments.
            *number += CONSUMERS;
        }
        client
    }

    pub(crate) fn draw_producer(rng: &mut impl Rng) -> Self {
        Self::Producer {
            number: rng.random_range(0..PRODUCERS),
        }
    }

    fn parts(self) -> (&'static str, u32) {
        match self {
            Self::Producer { number } => ("producer", number),
            Self::Consumer { number } => ("consumer", number),
        }
    }

    /// Resolves this client to one of `all`. Returns `None` if none has its role.
    pub fn among(self, all: impl IntoIterator<Item = Self>) -> Option<Self> {
        let (role, number) = self.parts();
        let alike = all.into_iter().filter(|client| client.parts().0 == role);
        let mut alike: Vec<Self> = alike.collect();
        alike.sort_unstable();
        let at = number as usize % alike.len().max(1);
        alike.get(at).copied()
    }
}

/// `producer-3`: the name in histories, and the `client.id`.
impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (role, number) = self.parts();
        write!(f, "{role}-{number}")
    }
}

/// The error for a string that is not a client's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoClient;

impl FromStr for Client {
    type Err = NoClient;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let (role, number) = name.rsplit_once('-').ok_or(NoClient)?;
        let number = number.parse().map_err(|_| NoClient)?;
        match role {
            "producer" => Ok(Self::Producer { number }),
            "consumer" => Ok(Self::Consumer { number }),
            _ => Err(NoClient),
        }
    }
}
