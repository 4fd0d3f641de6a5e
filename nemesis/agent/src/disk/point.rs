//! Points: the places in a program at which it uses its disk.
//!
//! A point is an operation, a path without its numbers, and the name of the calling thread, such as
//! `rename /log/batch-N/N.log.cleaned > N.log.swap [kafka-log-clean]`. For an object store it is a
//! method and a path, such as `PUT /bucket/N.batch`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::pattern::{matches, without_numbers};

/// An operation on a file, a directory or an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Operation {
    /// Creates a file.
    Create,
    /// Creates a directory.
    Mkdir,
    /// Renames a file or a directory.
    Rename,
    /// Deletes a file.
    Unlink,
    /// Deletes a directory.
    Rmdir,
    /// Writes to a file, other than through a mapping.
    Write,
    /// Changes the length of a file.
    Truncate,
    /// Syncs a file or a directory.
    Fsync,
    /// Opens a file.
    Open,
    /// Reads from a file.
    Read,
    /// HTTP's GET.
    Get,
    /// HTTP's HEAD.
    Head,
    /// HTTP's PUT.
    Put,
    /// HTTP's POST.
    Post,
    /// HTTP's DELETE.
    Delete,
}

impl Operation {
    const ALL: [Self; 15] = [
        Self::Create,
        Self::Mkdir,
        Self::Rename,
        Self::Unlink,
        Self::Rmdir,
        Self::Write,
        Self::Truncate,
        Self::Fsync,
        Self::Open,
        Self::Read,
        Self::Get,
        Self::Head,
        Self::Put,
        Self::Post,
        Self::Delete,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Mkdir => "mkdir",
            Self::Rename => "rename",
            Self::Unlink => "unlink",
            Self::Rmdir => "rmdir",
            Self::Write => "write",
            Self::Truncate => "truncate",
            Self::Fsync => "fsync",
            Self::Open => "open",
            Self::Read => "read",
            Self::Get => "GET",
            Self::Head => "HEAD",
            Self::Put => "PUT",
            Self::Post => "POST",
            Self::Delete => "DELETE",
        }
    }

    /// The operation with which a point begins.
    pub fn of_point(point: &str) -> Option<Self> {
        let (name, _) = point.split_once(' ')?;
        Self::named(name)
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|operation| operation.name() == name)
    }

    /// Whether it is a request to a service.
    pub fn is_of_http(self) -> bool {
        use Operation::{Delete, Get, Head, Post, Put};
        matches!(self, Get | Head | Put | Post | Delete)
    }

    /// Whether a crash just before it leaves another disk than a crash just after it.
    pub fn changes_disk(self) -> bool {
        !matches!(self, Self::Open | Self::Read | Self::Get | Self::Head)
    }

    /// Whether it takes a name or data away from under other threads.
    pub(super) fn takes_away(self) -> bool {
        matches!(
            self,
            Self::Rename | Self::Unlink | Self::Rmdir | Self::Truncate | Self::Put | Self::Delete
        )
    }
}

/// One call of an operation.
#[derive(Clone, Debug)]
pub(super) struct Access {
    pub operation: Operation,
    /// From the root of the disk.
    pub path: PathBuf,
    /// The new path of a rename.
    pub renamed_to: Option<PathBuf>,
    /// The id of the calling thread, or 0 if it is not visible from here. For HTTP, a number of the
    /// connection.
    pub thread: u32,
}

impl Access {
    pub fn point(&self, thread_name: Option<&str>) -> String {
        let mut point = format!("{} {}", self.operation.name(), general(&self.path));
        if let Some(to) = &self.renamed_to {
            let stays_in_directory = to.parent() == self.path.parent();
            let name = to.file_name().filter(|_| stays_in_directory);
            point += &format!(" > {}", general(name.map_or(to, Path::new)));
        }
        point.extend(thread_name.map(|name| format!(" [{}]", without_numbers(name))));
        point
    }

    /// Whether it concerns this file, or a directory above it.
    pub fn touches(&self, file: &Path) -> bool {
        file.starts_with(&self.path) || self.renamed_to.as_deref() == Some(file)
    }
}

fn general(path: &Path) -> String {
    let path = path.to_string_lossy();
    Vec::from_iter(path.split('/').map(without_numbers)).join("/")
}

/// Whether a pattern covers a point. One that names no thread covers every thread.
pub fn covers_point(pattern: &str, point: &str) -> bool {
    let without_thread = point.rsplit_once(" [").map_or(point, |(rest, _)| rest);
    matches(pattern, point) || matches(pattern, without_thread)
}

/// A request about the points of a disk. A `tag` identifies the fault that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "at-points", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum PointRequest {
    /// Lists the points that have occurred.
    List,
    /// Stops the disk just before an operation at one of the points. That operation waits, and so
    /// does every later change, so that a kill finds the disk as it was at the point.
    Stop {
        /// The fault.
        tag: String,
        /// Their patterns.
        points: Vec<String>,
        /// How many such operations pass first.
        skip: u32,
    },
    /// Parks a thread at each of the points, until another thread has taken its file away.
    Park {
        /// The fault.
        tag: String,
        /// Their patterns.
        points: Vec<String>,
        /// The longest time for which one thread is parked.
        limit: Duration,
    },
    /// Only reports what has happened to a fault.
    Status {
        /// The fault.
        tag: String,
    },
    /// Ends a fault. The operation at which the disk has stopped gets an I/O error.
    Fail {
        /// The fault.
        tag: String,
    },
    /// Ends a fault, and lets all its operations go on.
    Release {
        /// The fault.
        tag: String,
    },
}

/// The response to a [`PointRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct PointReport {
    /// How often each point has occurred. For a fault, how often it has stopped or parked there.
    pub points: BTreeMap<String, u64>,
    /// The file or directory at which the disk has stopped.
    pub path: Option<String>,
    /// How often another thread has taken the file of a parked thread away.
    pub overtaken: u64,
}

impl PointReport {
    /// Adds what has happened at another place.
    pub fn add(&mut self, other: Self) {
        for (point, count) in other.points {
            *self.points.entry(point).or_default() += count;
        }
        self.path = self.path.take().or(other.path);
        self.overtaken += other.overtaken;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rename(from: &str, to: &str) -> String {
        let access = Access {
            operation: Operation::Rename,
            path: from.into(),
            renamed_to: Some(to.into()),
            thread: 1,
        };
        access.point(Some("cleaner-3"))
    }

    #[test]
    fn a_point_has_no_numbers() {
        let point = rename("/t-1/07.log.cleaned", "/t-1/07.log.swap");
        assert_eq!(point, "rename /t-N/N.log.cleaned > N.log.swap [cleaner-N]");
        assert_eq!(Operation::of_point(&point), Some(Operation::Rename));
        assert_eq!(
            rename("/new/1", "/old/1"),
            "rename /new/N > /old/N [cleaner-N]"
        );
    }

    #[test]
    fn a_pattern_need_not_name_the_thread() {
        let point = "unlink /t-N/N.log [cleaner]";
        for pattern in [point, "unlink /t-N/N.log", "unlink *.log", "* [cleaner]"] {
            assert!(covers_point(pattern, point), "{pattern}");
        }
        for pattern in ["unlink /t-N", "unlink *.log [other]", "create *"] {
            assert!(!covers_point(pattern, point), "{pattern}");
        }
    }
}
