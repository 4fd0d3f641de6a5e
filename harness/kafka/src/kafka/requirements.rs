//! The versions of APIs without which a part of the protocol does not exist.

use kafka_protocol::messages::ApiKey;

use super::Conn;

/// A part of the protocol that a workload needs. Without it, a correct broker would look wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// A group fences the offsets that a former member sends in a transaction, and makes the next
    /// owner of a partition wait for its pending offsets (KIP-447).
    FencedOffsets,
    /// KIP-345, in the classic protocol.
    StaticMembers,
    /// KIP-110.
    Zstd,
    /// The settings of a topic can be read.
    TopicSettings,
    /// An offset can be looked up by a timestamp (KIP-79).
    SearchByTime,
    /// KIP-890.
    TransactionVersion2,
}

impl Requirement {
    /// Each API that it needs, with the oldest version that will do.
    pub fn oldest_versions(self) -> &'static [(ApiKey, i16)] {
        match self {
            Self::FencedOffsets => &[(ApiKey::TxnOffsetCommit, 3), (ApiKey::OffsetFetch, 7)],
            Self::StaticMembers => &[
                (ApiKey::JoinGroup, 5),
                (ApiKey::SyncGroup, 3),
                (ApiKey::Heartbeat, 3),
                (ApiKey::OffsetCommit, 7),
            ],
            Self::Zstd => &[(ApiKey::Produce, 7), (ApiKey::Fetch, 10)],
            Self::TopicSettings => &[(ApiKey::DescribeConfigs, 1)],
            Self::SearchByTime => &[(ApiKey::ListOffsets, 1)],
            Self::TransactionVersion2 => &[
                (ApiKey::Produce, 12),
                (ApiKey::TxnOffsetCommit, 5),
                (ApiKey::EndTxn, 5),
            ],
        }
    }
}

impl Conn {
    /// Whether the broker advertises the necessary versions, and `--max-versions` allows them.
    pub fn meets(&self, requirement: Requirement) -> bool {
        self.missing_versions(requirement).is_empty()
    }

    /// Those that it does not, such as `OffsetFetch v7`.
    pub fn missing_versions(&self, requirement: Requirement) -> Vec<String> {
        let mut missing = Vec::new();
        for &(api, oldest) in requirement.oldest_versions() {
            let advertised = self.advertised(api as i16);
            if advertised.is_none_or(|versions| *versions.end() < oldest) {
                missing.push(format!("{api:?} v{oldest}"));
            }
        }
        missing
    }
}
