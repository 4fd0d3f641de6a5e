//! The oddities by name, and the findings that each justifies.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// Unusual broker behaviour that does not lose, duplicate or wrongly expose any message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Oddity {
    /// ListOffsets returns an earlier high watermark, which lags by some time or by a batch.
    LaggingEnds,
    /// ListOffsets sometimes returns a log start offset that is too high; all records can still be
    /// fetched.
    MovingStart,
    /// A retried batch is acknowledged as a duplicate, without its offset.
    DuplicateWithoutOffset,
    /// Some responses are late, sometimes until after the client has timed out.
    Late,
    /// Some responses are truncated, and their connection is closed.
    Cut,
    /// Some responses are sent twice.
    Twice,
    /// Every second Metadata response is up to a minute old.
    OldMetadata,
    /// Offsets have gaps, like those that transactions and compaction leave.
    Gaps,
    /// Some requests take effect, but get an error response that does not say so.
    OtherCodes,
    /// Every broker serves every partition, and names itself as its leader. Declare --leaderless.
    Leaderless,
    /// Every broker serves every partition, and lists no other broker. Declare --leaderless.
    OneZone,
    /// Every broker serves every partition, and lists six virtual brokers at its own address.
    /// Declare --leaderless.
    VirtualBrokers,
    /// A search by time finds the start of a batch. Declare --search-tolerance.
    BatchSearch,
    /// Records become visible 300 ms after their acknowledgement. Declare --visibility-delay.
    LateVisibility,
    /// A topic gets one replica, however many it asks for.
    OneReplica,
    /// Metadata lists every replica as in sync.
    FullIsr,
    /// ListOffsets takes 700 ms, like a query of a distant database.
    SlowOffsets,
}

impl Oddity {
    /// Those that `--odd all` stands for. Any run can have them, without a declaration. They test
    /// the checker, so only `cargo xtask scenarios` lists them; a stored run needs them to replay.
    pub const ALL: [Self; 9] = [
        Self::LaggingEnds,
        Self::MovingStart,
        Self::DuplicateWithoutOffset,
        Self::Late,
        Self::Cut,
        Self::Twice,
        Self::OldMetadata,
        Self::Gaps,
        Self::OtherCodes,
    ];

    /// The shapes of diskless brokers, and of other products that differ from Apache Kafka.
    pub const DISKLESS: [Self; 8] = [
        Self::Leaderless,
        Self::OneZone,
        Self::VirtualBrokers,
        Self::BatchSearch,
        Self::LateVisibility,
        Self::OneReplica,
        Self::FullIsr,
        Self::SlowOffsets,
    ];

    /// Every oddity that can be named.
    pub fn known() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().chain(Self::DISKLESS)
    }

    /// Whether every broker serves every partition with it.
    pub fn is_leaderless(self) -> bool {
        matches!(
            self,
            Self::Leaderless | Self::OneZone | Self::VirtualBrokers
        )
    }

    /// The flags with which a run meets it, and declares it.
    pub fn flags(self) -> &'static [&'static str] {
        match self {
            Self::Leaderless | Self::OneZone | Self::VirtualBrokers => &["--leaderless"],
            Self::BatchSearch => &["--random-reads", "--search-tolerance=1h"],
            Self::LateVisibility => &["--visibility-delay=350ms"],
            _ => &[],
        }
    }

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::LaggingEnds => "lagging-ends",
            Self::MovingStart => "moving-start",
            Self::DuplicateWithoutOffset => "duplicate-without-offset",
            Self::Late => "late",
            Self::Cut => "cut",
            Self::Twice => "twice",
            Self::OldMetadata => "old-metadata",
            Self::Gaps => "gaps",
            Self::OtherCodes => "other-codes",
            Self::Leaderless => "leaderless",
            Self::OneZone => "one-zone",
            Self::VirtualBrokers => "virtual-brokers",
            Self::BatchSearch => "batch-search",
            Self::LateVisibility => "late-visibility",
            Self::OneReplica => "one-replica",
            Self::FullIsr => "full-isr",
            Self::SlowOffsets => "slow-offsets",
        }
    }

    /// Its description in `--help`.
    pub fn about(self) -> String {
        let value = self.to_possible_value().expect("none is hidden");
        value
            .get_help()
            .map(ToString::to_string)
            .unwrap_or_default()
    }

    /// The findings that correctly describe this oddity. Any other is a false positive.
    pub fn truths(self) -> &'static [&'static str] {
        match self {
            // A consumer may have a record before its producer has the acknowledgement. The last
            // stable offset is as stale as the high watermark, and may be requested just before it.
            Self::LaggingEnds => &[
                "stale-watermark",
                "visible-above-watermark",
                "read-past-lso",
            ],
            Self::MovingStart => &[
                "wrong-log-start",
                "read-below-log-start",
                "log-start-regression",
            ],
            // The second copy does not match the request that is in flight by then.
            Self::Twice => &["answers-mixed-up"],
            // Standard clients do not survive all of these codes.
            Self::OtherCodes => &["fatal-error"],
            _ => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_the_command_line() {
        assert_eq!(Oddity::value_variants(), Vec::from_iter(Oddity::known()));
        for oddity in Oddity::known() {
            let value = oddity.to_possible_value().expect("none is hidden");
            assert_eq!(value.get_name(), oddity.name());
            assert!(oddity.about().len() > 20, "{oddity:?}");
        }
    }
}
