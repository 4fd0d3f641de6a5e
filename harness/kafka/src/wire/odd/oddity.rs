//! The oddities by name, and the findings that each justifies.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// Unusual broker behaviour that does not lose, duplicate or wrongly expose any message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Oddity {
    /// The end that ListOffsets tells is one that was passed before: by some time, or by a batch.
    LaggingEnds,
    /// The beginning that ListOffsets tells is too high now and then; everything can still be read.
    MovingStart,
    /// A batch that is sent again is acknowledged as a duplicate, and its offset is not told.
    DuplicateWithoutOffset,
    /// Some answers come late, now and then after the client has given up.
    Late,
    /// Some answers end too early, and their connection with them.
    Cut,
    /// Some answers come twice.
    Twice,
    /// Every other answer about who leads is as old as a minute.
    OldMetadata,
    /// Offsets have gaps, as transactions and compaction leave them.
    Gaps,
    /// Some requests are done and answered with an error that does not say so.
    OtherCodes,
}

impl Oddity {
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

    /// Its name on the command line.
    #[must_use]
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
        }
    }

    /// Its description in `--help`.
    #[must_use]
    pub fn about(self) -> String {
        let value = self.to_possible_value().expect("none is hidden");
        value
            .get_help()
            .map(ToString::to_string)
            .unwrap_or_default()
    }

    /// The findings that correctly describe this oddity. Any other is a false positive.
    #[must_use]
    pub fn truths(self) -> &'static [&'static str] {
        match self {
            Self::LaggingEnds => &["stale-watermark"],
            Self::MovingStart => &["wrong-log-start"],
            // The second copy does not match the request that is in flight by then.
            Self::Twice => &["answers-mixed-up"],
            _ => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_the_command_line() {
        assert_eq!(Oddity::value_variants(), Oddity::ALL);
        for oddity in Oddity::ALL {
            let value = oddity.to_possible_value().expect("none is hidden");
            assert_eq!(value.get_name(), oddity.name());
            assert!(oddity.about().len() > 20, "{oddity:?}");
        }
    }
}
