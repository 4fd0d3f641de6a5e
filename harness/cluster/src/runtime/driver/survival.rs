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

/// A file that a server has open for writing, or that it may have written.
#[derive(Clone, Debug)]
pub(crate) struct WrittenFile {
    pub path: PathBuf,
    pub is_open: bool,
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
        let place = |file: &WrittenFile| {
            let place = file.volatile_place.as_ref()?;
            Some(format!("{} of {host} is {place}", file.path.display()))
        };
        let data = Vec::from_iter(files.iter().filter(|file| file.is_open).filter(is_data));
        if let Some(evidence) = data.iter().copied().find_map(place) {
            return Self::Lost(evidence);
        }
        // A lasting file does not show that the records are in it.
        let may_be_data = |file: &&WrittenFile| {
            is_of_log_directory(&file.path) || (!is_diskless && may_hold_records(file))
        };
        if let Some(evidence) = files.iter().filter(may_be_data).find_map(place) {
            return Self::Unknown(evidence);
        }
        if data.is_empty() && !is_diskless {
            return Self::Unknown(format!("{host} has no data file open"));
        }
        Self::Survives
    }
}

/// Whether a file that is not plainly data may hold records all the same, as `wal.log` may.
fn may_hold_records(file: &WrittenFile) -> bool {
    let path = &file.path;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let has_extension = |all: &[&str]| name.split('.').skip(1).any(|part| all.contains(&part));
    let is_of_jvm = name.starts_with("gc.log") || path.to_string_lossy().contains("/hsperfdata_");
    let is_among_logs = path
        .iter()
        .any(|folder| folder == "log" || folder == "logs");
    let may_be_journal = has_extension(&["log"]) && !is_of_jvm && !is_among_logs;
    if file.is_open {
        return may_be_journal;
    }
    let is_temporary = ["/tmp", "/run", "/var/run"]
        .iter()
        .any(|top| path.starts_with(top));
    // A JVM unpacks the libraries of its codecs there.
    let is_scratch = is_of_jvm || is_diagnostic(path) || has_extension(&["so", "lock", "lck"]);
    may_be_journal || !(is_temporary && is_scratch)
}

/// Whether it is named like a log of messages, such as `gc.log.0`, or a JVM's counters.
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The answer for a file on a tmpfs, beside a lasting one.
    fn answer(path: &str, is_open: bool, is_diskless: bool) -> Survival {
        let lasting = WrittenFile {
            path: "/meta.db".into(),
            is_open: true,
            volatile_place: None,
        };
        let volatile = WrittenFile {
            path: path.into(),
            is_open,
            volatile_place: Some("on a tmpfs".to_owned()),
        };
        Survival::of_files("a", &[lasting, volatile], is_diskless)
    }

    #[test]
    fn a_lasting_file_does_not_vouch_for_what_is_on_a_tmpfs() {
        for (path, is_open) in [
            ("/data/wal.log", true),
            ("/tmp/wal.log.1", false),
            ("/tmp/records", false),
            ("/data/topic/0", false),
            ("/data/logs/wal.log", false),
        ] {
            let evidence = format!("{path} of a is on a tmpfs");
            assert_eq!(answer(path, is_open, false), Survival::Unknown(evidence));
            assert_eq!(answer(path, is_open, true), Survival::Survives);
        }
    }

    #[test]
    fn diagnostics_and_scratch_files_may_be_lost() {
        for (path, is_open) in [
            ("/opt/kafka/logs/server.log", true),
            ("/tmp/gc.log.0", true),
            ("/tmp/hsperfdata_kafka/1", false),
            ("/tmp/libzstd-jni-1.5.so", false),
            ("/run/broker.pid", false),
        ] {
            assert_eq!(answer(path, is_open, false), Survival::Survives, "{path}");
        }
    }
}
