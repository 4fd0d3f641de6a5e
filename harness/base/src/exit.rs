//! Exit codes of every command of the harness and of the checker.
//!
//! They are part of the interface: scripts and nightly jobs decide by them. Usage errors are 64,
//! never clap's own 2, because 2 means that a verdict could not be reached.

use checker_base::Conclusion;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// The history shows nothing that its profile forbids, and the run exercised what it claims.
    Valid = 0,
    /// A forbidden anomaly was found.
    Invalid = 1,
    /// A bound was hit, or there was too little data to tell.
    Unknown = 2,
    /// The run did not exercise what it was meant to.
    Vacuous = 3,
    /// Nothing was lost, but progress stopped, or a broker exited unexpectedly.
    Stalled = 4,
    /// The cluster never came up, or a fault could not be healed.
    Infrastructure = 5,
    /// The command line is wrong.
    Usage = 64,
    /// A history or another input file is malformed.
    BadInput = 65,
    /// A defect of the harness itself.
    Internal = 70,
    /// Tells `git bisect run` that this build cannot be judged. Only `replay --bisect` has it.
    Untestable = 125,
    /// Makes `git bisect run` stop, because no build can be judged.
    BisectionImpossible = 128,
}

impl Exit {
    /// Those of all commands, in the order of their codes.
    pub const ALL: &'static [Exit] = &[
        Exit::Valid,
        Exit::Invalid,
        Exit::Unknown,
        Exit::Vacuous,
        Exit::Stalled,
        Exit::Infrastructure,
        Exit::Usage,
        Exit::BadInput,
        Exit::Internal,
    ];

    pub const fn code(self) -> u8 {
        self as u8
    }

    /// The one that takes precedence: an error of the harness, or else the worse verdict.
    pub fn or_worse(self, other: Exit) -> Exit {
        std::cmp::min_by_key(self, other, |exit| exit.verdict())
    }

    /// `None` for an error of the harness.
    pub const fn verdict(self) -> Option<Conclusion> {
        match self {
            Exit::Valid => Some(Conclusion::Valid),
            Exit::Invalid => Some(Conclusion::Invalid),
            Exit::Unknown => Some(Conclusion::Unknown),
            Exit::Vacuous => Some(Conclusion::Vacuous),
            Exit::Stalled => Some(Conclusion::Stalled),
            Exit::Infrastructure => Some(Conclusion::Infrastructure),
            Exit::Usage
            | Exit::BadInput
            | Exit::Internal
            | Exit::Untestable
            | Exit::BisectionImpossible => None,
        }
    }

    /// The meaning in a few words, for `--help`.
    pub const fn meaning(self) -> &'static str {
        match self {
            Exit::Valid => "valid: nothing forbidden was seen, and the run proves something",
            Exit::Invalid => "invalid: a forbidden anomaly was found",
            Exit::Unknown => {
                "unknown: a limit was hit, there was too little data, or the run was cut short"
            }
            Exit::Vacuous => "vacuous: what the run was meant to exercise did not happen",
            Exit::Stalled => {
                "stalled: nothing is proven lost, but progress stopped, or a broker exited \
                 unexpectedly"
            }
            Exit::Infrastructure => {
                "infrastructure: there was no cluster, or a fault could not be applied or healed"
            }
            Exit::Usage => "usage: the command line is wrong",
            Exit::BadInput => "bad input: a file is malformed",
            Exit::Internal => "internal error: a bug in the harness",
            Exit::Untestable => "untestable: a bisection must skip this build",
            Exit::BisectionImpossible => "a bisection can judge no build",
        }
    }
}

pub fn exit_of(conclusion: Conclusion) -> Exit {
    match conclusion {
        Conclusion::Valid => Exit::Valid,
        Conclusion::Invalid => Exit::Invalid,
        Conclusion::Unknown => Exit::Unknown,
        Conclusion::Vacuous => Exit::Vacuous,
        Conclusion::Stalled => Exit::Stalled,
        Conclusion::Infrastructure => Exit::Infrastructure,
    }
}

/// The table of exit codes as `--help` prints it.
pub fn table() -> String {
    let mut text = String::from("Exit codes:\n");
    for exit in Exit::ALL {
        text.push_str(&format!("  {:>2}  {}\n", exit.code(), exit.meaning()));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_those_that_scripts_rely_on() {
        let codes: Vec<u8> = Exit::ALL.iter().map(|exit| exit.code()).collect();
        assert_eq!(codes, [0, 1, 2, 3, 4, 5, 64, 65, 70]);
    }
}
