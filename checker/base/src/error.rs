//! The errors that prevent a history from being checked. Findings are not errors: they are part of
//! a verdict.

use std::path::PathBuf;

/// An error that stops the checker before it has a verdict.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The file cannot be opened or read.
    #[error("cannot read {path}: {reason}{}", instead(.reason))]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The cause. It is not the error's `source`, because the message already includes it.
        reason: std::io::Error,
    },
    /// A line does not follow the format in history-format.md.
    #[error(
        "{file}, line {line}, column {column}: field `{field}`: expected {expected}, found {found}"
    )]
    Malformed {
        /// File name, or `-`.
        file: String,
        /// Line, from 1.
        line: u64,
        /// Column in bytes, from 1.
        column: usize,
        /// Field, as a path: `value[3][2]`.
        field: String,
        /// The expected content.
        expected: String,
        /// The actual content.
        found: String,
    },
    /// A folder without a history.
    #[error("{path} is not a run's folder: it has no history.jsonl")]
    NoHistory {
        /// The folder.
        path: PathBuf,
    },
    /// The history exceeds the capacity of the checker's tables.
    #[error("{file}, line {line}: more than {limit} {what}: split the history")]
    TooLarge {
        /// File name, or `-`.
        file: String,
        /// Line, from 1.
        line: u64,
        /// The kind of item that exceeds the limit.
        what: &'static str,
        /// The limit.
        limit: u64,
    },
    /// A finding failed its recheck against the history, which is a bug in the checker.
    #[error(
        "internal error: a witness of {anomaly} does not hold ({claim}): {detail}; please report it \
         with the history"
    )]
    Witness {
        /// The finding's type.
        anomaly: &'static str,
        /// The claim that does not hold.
        claim: &'static str,
        /// The finding.
        detail: String,
    },
    /// An option names something that does not exist.
    #[error("{0}")]
    Usage(String),
}

/// A hint about valid inputs; empty if the input was a history with invalid data.
fn instead(reason: &std::io::Error) -> &'static str {
    match reason.kind() {
        std::io::ErrorKind::InvalidData => "",
        _ => "; give a history file, a run's folder, or - for stdin",
    }
}

impl CheckError {
    /// The process's exit code for this error: 64 usage, 65 bad input, 70 internal.
    pub fn exit_code(&self) -> i32 {
        match self {
            CheckError::Usage(_) => 64,
            CheckError::Witness { .. } => 70,
            CheckError::Unreadable { .. }
            | CheckError::Malformed { .. }
            | CheckError::NoHistory { .. }
            | CheckError::TooLarge { .. } => 65,
        }
    }
}
