//! Reads a pod's results: from its files while it runs, and from its log when it has ended.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::status::{Phase, Pod};
use super::{CONTAINER, Job, TRANSFER_TIMEOUT, call};
use crate::pods::archive;
use crate::pods::protocol::{JOURNAL, LOG_MARK, Line, parse_journal};

/// A read of a forwarded command's output waits this long for a line.
const WAIT_SECONDS: &str = "3";

/// The new lines of a pod's journal.
pub struct Reading {
    pub lines: Vec<Line>,
    pub source: Source,
}

pub enum Source {
    RunningPod(String),
    /// The archives in a log, by name.
    Log(BTreeMap<String, Vec<u8>>),
}

impl Job {
    pub(super) fn read(&self, pod: &Pod, position: u64) -> anyhow::Result<Reading> {
        if pod.phase == Phase::Running {
            let wait = if self.assignment.hunt.is_some() {
                "0"
            } else {
                WAIT_SECONDS
            };
            let part = self.ask(&pod.name, &["read", &position.to_string(), wait])?;
            return Ok(Reading {
                lines: parse_journal(&part, position)?,
                source: Source::RunningPod(pod.name.clone()),
            });
        }
        let kubectl = self.kubectl.with_timeout(TRANSFER_TIMEOUT);
        let log = call(
            &kubectl,
            &["logs", &pod.name, "--container", CONTAINER],
            &[],
        )?;
        let archives =
            BTreeMap::from_iter(String::from_utf8_lossy(&log).lines().filter_map(archive_in));
        let journal = archives
            .get(JOURNAL)
            .map(|packed| archive::decompress(packed));
        let journal = journal.transpose()?.unwrap_or_default();
        let part = journal.get(position as usize..).unwrap_or_default();
        Ok(Reading {
            lines: parse_journal(part, position)?,
            source: Source::Log(archives),
        })
    }
}

fn archive_in(line: &str) -> Option<(String, Vec<u8>)> {
    let (name, encoded) = line.strip_prefix(LOG_MARK)?.trim().split_once(' ')?;
    let packed = BASE64_STANDARD.decode(encoded).ok()?;
    archive::verify(&packed).ok()?;
    Some((name.to_owned(), packed))
}

impl Source {
    /// `None` if it is lost for good.
    pub fn archive(&self, job: &Job, name: &str) -> anyhow::Result<Option<Vec<u8>>> {
        archive::check_name(name)?;
        // The rest of `--out` is not for the pod of a hunt to write.
        let is_allowed = archive::is_name_of_run(name) || job.assignment.hunt.is_none();
        anyhow::ensure!(is_allowed, "`{name}` is not the name of a run");
        match self {
            Self::Log(archives) => Ok(archives.get(name).cloned()),
            Self::RunningPod(pod) => {
                let packed = job.download(pod, name)?;
                archive::verify(&packed)?;
                Ok(Some(packed))
            }
        }
    }
}
