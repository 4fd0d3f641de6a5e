//! Whether the user's data survives a restart. A driver answers, and a run's `safety` decides.
//!
//! The answer rests on the files that a server writes. A volume alone proves nothing: the server
//! may be configured to write beside it, or keep everything in memory.

use std::path::{Path, PathBuf};

/// The answer, from the best to the worst. The texts give the evidence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Survival {
    Survives,
    Unknown(String),
    Lost(String),
}

/// Whose data is in question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder<'a> {
    /// All brokers, because a fault finds its target only when it begins.
    Brokers {
        /// Their records are in a shared store, so they need no files.
        are_diskless: bool,
    },
    /// All instances of the supporting service with this name.
    Service(&'a str),
}

impl<'a> Holder<'a> {
    pub(crate) fn service(self) -> Option<&'a str> {
        match self {
            Self::Brokers { .. } => None,
            Self::Service(name) => Some(name),
        }
    }

    pub(crate) fn is_diskless(self) -> bool {
        self == Self::Brokers { are_diskless: true }
    }
}

/// A file that a server has open for writing.
#[derive(Clone, Debug)]
pub(crate) struct WrittenFile {
    pub path: PathBuf,
    /// Where it is, if a restart erases that place: `on no volume`.
    pub volatile_place: Option<String>,
}

impl Survival {
    pub fn worst(all: impl IntoIterator<Item = Self>) -> Self {
        all.into_iter().max().unwrap_or(Self::Survives)
    }

    /// The answer for the server of `host`, which is a container or a pod.
    pub(crate) fn of_files(host: &str, files: &[WrittenFile], is_diskless: bool) -> Self {
        let is_data = |file: &&WrittenFile| {
            is_of_log_directory(&file.path) || !(is_diskless || is_diagnostic(&file.path))
        };
        let data = Vec::from_iter(files.iter().filter(is_data));
        for file in &data {
            if let Some(place) = &file.volatile_place {
                let path = file.path.display();
                return Self::Lost(format!("{path} of {host} is {place}"));
            }
        }
        if data.is_empty() && !is_diskless {
            return Self::Unknown(format!("{host} has no data file open"));
        }
        Self::Survives
    }
}

/// Whether it is plainly a log of messages, such as `gc.log.0`, or a JVM's counters.
fn is_diagnostic(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let mut extensions = name.split('.').skip(1);
    let is_named_so = extensions.any(|part| ["log", "out", "err", "jfr", "pid"].contains(&part));
    (is_named_so && name.starts_with(char::is_alphabetic))
        || file.to_string_lossy().contains("/hsperfdata_")
}

/// Whether it is a segment, or the lock that Apache Kafka holds even in an empty log directory.
fn is_of_log_directory(file: &Path) -> bool {
    let stem = file.file_stem().unwrap_or_default().as_encoded_bytes();
    stem == b".lock" || (stem.len() == 20 && stem.iter().all(u8::is_ascii_digit))
}
