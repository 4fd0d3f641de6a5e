//! The six verdicts.

use serde::{Deserialize, Serialize};

/// The overall result of a run. If several apply, the first in this order is reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Conclusion {
    /// An anomaly that the profile forbids.
    Invalid,
    /// The cluster never came up, or a fault could not be healed.
    Infrastructure,
    /// No safety violation was proven, but the cluster did not recover.
    Stalled,
    /// The run did not exercise what it was meant to, so it proves nothing.
    Vacuous,
    /// A bound was hit, or there is too little data.
    #[default]
    Unknown,
    /// Nothing forbidden was found, and there was enough data.
    Valid,
}

impl Conclusion {
    /// The exit code documented in docs/glossary.md.
    pub fn exit_code(self) -> i32 {
        match self {
            Conclusion::Valid => 0,
            Conclusion::Invalid => 1,
            Conclusion::Unknown => 2,
            Conclusion::Vacuous => 3,
            Conclusion::Stalled => 4,
            Conclusion::Infrastructure => 5,
        }
    }

    /// The name used in `verdict.json`.
    pub fn word(self) -> &'static str {
        match self {
            Conclusion::Valid => "valid",
            Conclusion::Invalid => "invalid",
            Conclusion::Unknown => "unknown",
            Conclusion::Vacuous => "vacuous",
            Conclusion::Stalled => "stalled",
            Conclusion::Infrastructure => "infrastructure",
        }
    }
}
