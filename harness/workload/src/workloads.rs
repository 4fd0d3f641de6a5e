//! Workloads by name. But for `large-batch`, which has phases of its own, a workload is `batch`
//! with other defaults: flags that hold where nobody says otherwise.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// What is sent and read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// Producers and consumers at a rate, in batches, for a while.
    Batch,
    /// One batch of 5,000 messages into a fresh topic, read at once: the test that found the bug
    /// this project began with.
    LargeBatch,
    /// Most messages go to one partition.
    HotPartition,
    /// Half of the consumers read slowly, and far behind the end.
    SlowConsumers,
    /// Few messages of up to 900 kB.
    LargeMessages,
    /// Two hundred partitions.
    ManyPartitions,
    /// Consumers are members of a group.
    Group,
    /// Batches are transactions (of a broker that has them).
    Transactions,
    /// Each producer sends its next batch when the last one is acknowledged, as fast as it can.
    ClosedLoop,
}

impl Workload {
    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Batch => "batch",
            Self::LargeBatch => "large-batch",
            Self::HotPartition => "hot-partition",
            Self::SlowConsumers => "slow-consumers",
            Self::LargeMessages => "large-messages",
            Self::ManyPartitions => "many-partitions",
            Self::Group => "group",
            Self::Transactions => "transactions",
            Self::ClosedLoop => "closed-loop",
        }
    }

    /// What it does, in a line.
    #[must_use]
    pub fn about(self) -> &'static str {
        match self {
            Self::Batch => {
                "producers and consumers at a rate, in batches of 5,000, with a trickle of small \
                 ones"
            }
            Self::LargeBatch => "one batch of 5,000 into a fresh topic, read at once",
            Self::HotPartition => "nine of ten messages of large batches go to one partition",
            Self::SlowConsumers => {
                "half of the consumers pause after each poll, and read far behind the end"
            }
            Self::LargeMessages => "payloads of 100 kB to 900 kB, in batches of 10",
            Self::ManyPartitions => "200 partitions, of which most batches meet all",
            Self::Group => "consumers are members of a group and commit what they have read",
            Self::Transactions => {
                "batches are transactions, of which one in ten is aborted on purpose; needs \
                 --target kafka, or somebody else's cluster"
            }
            Self::ClosedLoop => {
                "the next batch follows the last one's acknowledgements: as fast as it goes"
            }
        }
    }

    /// Flags and values that hold where nothing else is said.
    #[must_use]
    pub fn defaults(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Batch | Self::LargeBatch => &[],
            Self::HotPartition => &[("hot", "0.9")],
            Self::SlowConsumers => &[("consumers", "4"), ("slow-consumers", "2")],
            Self::LargeMessages => &[
                ("size", "100000..900000"),
                ("batch", "10"),
                ("messages", "600"),
                ("trickles", "0"),
            ],
            Self::ManyPartitions => &[("partitions", "200")],
            Self::Group => &[("sub-via", "subscribe"), ("consumers", "3")],
            Self::Transactions => &[("transactions", "true"), ("batch", "500")],
            Self::ClosedLoop => &[("rate", "0"), ("batch", "500")],
        }
    }

    /// All of them.
    pub fn every() -> impl Iterator<Item = Self> {
        Self::value_variants().iter().copied()
    }
}

/// How consumers come to their partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SubVia {
    /// Each consumer has its share.
    Assign,
    /// The group decides.
    Subscribe,
}

impl SubVia {
    /// The name on the command line and in histories.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Assign => "assign",
            Self::Subscribe => "subscribe",
        }
    }
}
