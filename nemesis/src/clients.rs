//! The clients of the workload, as the nemesis sees them: by what they do and by number. Each has a
//! place, which another client takes when something has happened to it.
//!
//! Whoever drives the workload carries out what is ordered ([`Clientele`]).

use std::fmt;
use std::str::FromStr;

use async_trait::async_trait;
use rand::Rng;
use serde::{Deserialize, Serialize};

use crate::node::NodeState;

/// A client. Numbers are counted from 0, and round: of four producers, number 5 is the second. So a
/// schedule does not depend on how many there will be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(tag = "role", rename_all = "kebab-case")]
pub enum Client {
    /// One that sends.
    Producer {
        /// Which.
        number: u32,
    },
    /// One that reads.
    Consumer {
        /// Which.
        number: u32,
    },
}

/// Numbers are drawn below these: what an ordinary run has.
const PRODUCERS: u32 = 10;
const CONSUMERS: u32 = 2;

impl Client {
    /// Draws one: what producers have under way can be lost, so they come up more often.
    #[must_use]
    pub fn draw(rng: &mut impl Rng) -> Self {
        match rng.random_ratio(3, 4) {
            true => Self::draw_producer(rng),
            false => Self::Consumer {
                number: rng.random_range(0..CONSUMERS),
            },
        }
    }

    /// The same where consumers are in a group.
    pub(crate) fn draw_in_group(rng: &mut impl Rng) -> Self {
        let mut client = Self::draw(rng);
        if let Self::Consumer { number } = &mut client {
            // Members come after the consumers that are assigned their partitions.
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

    /// Which of `all` it is; `None` where there is none of its role.
    #[must_use]
    pub fn among(self, all: impl IntoIterator<Item = Self>) -> Option<Self> {
        let (role, number) = self.parts();
        let alike = all.into_iter().filter(|client| client.parts().0 == role);
        let mut alike: Vec<Self> = alike.collect();
        alike.sort_unstable();
        let at = number as usize % alike.len().max(1);
        alike.get(at).copied()
    }
}

/// `producer-3`: its name in histories, and what it calls itself to brokers (`client.id`).
impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (role, number) = self.parts();
        write!(f, "{role}-{number}")
    }
}

/// A name that is no client's.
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

/// What is done to a client in the middle of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blow {
    /// It is killed, and closes nothing.
    Crash,
    /// It stands still, until it is let go.
    Freeze,
}

/// A client that was struck, as it is now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Struck {
    /// Who.
    pub client: Client,
    /// Its process.
    pub state: NodeState,
    /// Whether the operation that it was in has come to its end since.
    pub answered: bool,
    /// Operations of those who came after it that went well.
    pub successes: u64,
}

/// The clients of the workload, where something can be done to them.
#[async_trait]
pub trait Clientele: Send + Sync {
    /// Strikes a client that long after it began an operation, and sooner where none lasts so long.
    /// Another one takes its place at once. False: it was in no operation for seconds, or there is
    /// none of that role.
    ///
    /// # Errors
    /// Where its process cannot be killed or frozen; why.
    async fn strike(
        &self,
        tag: &str,
        client: Client,
        blow: Blow,
        after_ms: u32,
    ) -> Result<bool, String>;

    /// Lets the one that was frozen under this tag go on with what it was doing; nothing where none
    /// was.
    ///
    /// # Errors
    /// Where the kernel refuses; why.
    async fn release(&self, tag: &str) -> Result<(), String>;

    /// The one that was struck under this tag.
    async fn struck(&self, tag: &str) -> Option<Struck>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_known_by_their_names_and_counted_round() {
        let all = [
            Client::Producer { number: 0 },
            Client::Consumer { number: 1 },
            Client::Producer { number: 10 },
            Client::Producer { number: 2 },
        ];
        for client in all {
            assert_eq!(client.to_string().parse(), Ok(client));
        }
        for foreign in ["harness", "producer", "producer-x", "sampler-1", ""] {
            assert_eq!(foreign.parse::<Client>(), Err(NoClient), "{foreign}");
        }
        let producer = |number| Client::Producer { number }.among(all);
        assert_eq!(producer(2), Some(Client::Producer { number: 10 }));
        assert_eq!(producer(4), Some(Client::Producer { number: 2 }));
        let consumer = Client::Consumer { number: 7 };
        assert_eq!(consumer.among(all), Some(Client::Consumer { number: 1 }));
        assert_eq!(consumer.among(all.into_iter().take(1)), None);
    }
}
