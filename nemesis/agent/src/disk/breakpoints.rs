//! Counts the points at which a disk is used, and makes operations wait at those of a fault.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::point::{Access, Operation, PointReport, PointRequest, covers_point};
use super::threads::{ThreadNames, Wait};

/// Names with a random part that is not recognised as a number must not fill the memory.
const POINTS_MAX: usize = 2_000;
/// A stopped disk goes on by itself after this time, should nobody end the fault.
const STOPPED_FOR_AT_MOST: Duration = Duration::from_secs(30);
/// The time for an overtaking thread to finish its operation, if it begins no other.
const OVERTAKING: Duration = Duration::from_millis(100);
/// How long that thread then waits, so that the parked one finds its work half done.
const HEAD_START: Duration = Duration::from_millis(300);

/// The points of one disk.
#[derive(Debug, Default)]
pub(super) struct Breakpoints {
    seen: BTreeMap<String, u64>,
    /// By the tags of their faults.
    active: BTreeMap<String, Breakpoint>,
    thread_names: ThreadNames,
}

#[derive(Debug)]
struct Breakpoint {
    patterns: Vec<String>,
    mode: Mode,
    report: PointReport,
}

#[derive(Debug)]
enum Mode {
    /// The disk will stop after this many operations have passed.
    WillStop { skip: u32 },
    Stopped {
        at_point: Arc<Wait>,
        later_changes: Arc<Wait>,
    },
    Parks {
        limit: Duration,
        /// The last thread that was parked at each place.
        parked: BTreeMap<Place, Parked>,
    },
}

/// A point in one directory. A busy partition must not keep threads from being parked in another.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    point: String,
    directory: Option<PathBuf>,
}

#[derive(Debug)]
struct Parked {
    thread: u32,
    path: PathBuf,
    since: Instant,
    wait: Arc<Wait>,
    /// The thread that has taken the file away.
    overtaker: Option<u32>,
}

impl Breakpoints {
    /// Takes note of an operation, and returns what it must wait for.
    pub fn reach(&mut self, access: &Access) -> Option<Arc<Wait>> {
        let has_thread = !access.operation.is_of_http();
        let point = access.point(has_thread.then(|| self.thread_names.of(access.thread)));
        self.reach_point(access, point)
    }

    /// The same, for an operation whose point is known.
    pub fn reach_point(&mut self, access: &Access, point: String) -> Option<Arc<Wait>> {
        let mut active = Vec::from_iter(self.active.values_mut());
        // A parked operation would otherwise pass the point of a crash unseen.
        active.sort_by_key(|breakpoint| matches!(breakpoint.mode, Mode::Parks { .. }));
        let mut active = active.into_iter();
        let wait = active.find_map(|breakpoint| breakpoint.reach(access, &point));
        if self.seen.len() < POINTS_MAX || self.seen.contains_key(&point) {
            *self.seen.entry(point).or_default() += 1;
        }
        wait
    }

    /// What a parked operation must still wait for, if the disk has stopped meanwhile.
    pub fn resume(&self, operation: Operation) -> Option<Arc<Wait>> {
        let mut active = self.active.values();
        active.find_map(|breakpoint| breakpoint.while_stopped(operation))
    }

    /// The tags of the faults that have stopped the disk.
    pub fn stopped_by(&self) -> Vec<String> {
        let faults = self.active.iter();
        let stopped = faults.filter(|(_, fault)| matches!(fault.mode, Mode::Stopped { .. }));
        stopped.map(|(tag, _)| tag.clone()).collect()
    }

    /// Executes a request. Repeating it changes nothing.
    pub fn execute(&mut self, request: PointRequest) -> PointReport {
        match request {
            PointRequest::List => PointReport {
                points: self.seen.clone(),
                path: self
                    .active
                    .values()
                    .find_map(|fault| fault.report.path.clone()),
                ..PointReport::default()
            },
            PointRequest::Stop { tag, points, skip } => {
                self.begin(tag, points, Mode::WillStop { skip })
            }
            PointRequest::Park { tag, points, limit } => {
                let parked = BTreeMap::new();
                self.begin(tag, points, Mode::Parks { limit, parked })
            }
            PointRequest::Status { tag } => {
                let report = self.active.get(&tag).map(|fault| fault.report.clone());
                report.unwrap_or_default()
            }
            PointRequest::Fail { tag } => {
                let mode = self.active.get(&tag).map(|fault| &fault.mode);
                if let Some(Mode::Stopped { at_point, .. }) = mode {
                    at_point.fail();
                }
                self.end(&tag)
            }
            PointRequest::Release { tag } => self.end(&tag),
        }
    }

    /// Ends every fault.
    pub fn release_all(&mut self) {
        for tag in Vec::from_iter(self.active.keys().cloned()) {
            self.end(&tag);
        }
    }

    fn begin(&mut self, tag: String, patterns: Vec<String>, mode: Mode) -> PointReport {
        let breakpoint = self.active.entry(tag).or_insert(Breakpoint {
            patterns,
            mode,
            report: PointReport::default(),
        });
        breakpoint.report.clone()
    }

    fn end(&mut self, tag: &str) -> PointReport {
        let Some(breakpoint) = self.active.remove(tag) else {
            return PointReport::default();
        };
        match &breakpoint.mode {
            Mode::WillStop { .. } => {}
            Mode::Stopped {
                at_point,
                later_changes,
            } => {
                at_point.end();
                later_changes.end();
            }
            Mode::Parks { parked, .. } => parked.values().for_each(|parked| parked.wait.end()),
        }
        breakpoint.report
    }
}

impl Breakpoint {
    fn while_stopped(&self, operation: Operation) -> Option<Arc<Wait>> {
        let Mode::Stopped { later_changes, .. } = &self.mode else {
            return None;
        };
        let waits = operation.changes_disk() && !later_changes.is_over();
        waits.then(|| later_changes.clone())
    }

    fn reach(&mut self, access: &Access, point: &str) -> Option<Arc<Wait>> {
        let mut patterns = self.patterns.iter();
        let is_wanted = patterns.any(|pattern| covers_point(pattern, point));
        let wait = match &mut self.mode {
            Mode::Stopped { .. } => return self.while_stopped(access.operation),
            Mode::WillStop { .. } if !is_wanted => return None,
            Mode::WillStop { skip: skip @ 1.. } => {
                *skip -= 1;
                return None;
            }
            Mode::WillStop { .. } => {
                let at_point = Wait::of(STOPPED_FOR_AT_MOST);
                self.mode = Mode::Stopped {
                    at_point: at_point.clone(),
                    later_changes: Wait::of(STOPPED_FOR_AT_MOST),
                };
                self.report.path = Some(access.path.to_string_lossy().into_owned());
                at_point
            }
            Mode::Parks { limit, parked } => {
                if let Some(head_start) = overtake(parked, access, &mut self.report) {
                    return Some(head_start);
                }
                if !is_wanted {
                    return None;
                }
                let place = Place {
                    point: point.to_owned(),
                    directory: access.path.parent().map(Path::to_owned),
                };
                if !parked.get(&place).is_none_or(Parked::has_rested) {
                    return None;
                }
                let wait = Wait::of(*limit);
                parked.insert(place, Parked::at(access, wait.clone()));
                wait
            }
        };
        *self.report.points.entry(point.to_owned()).or_default() += 1;
        Some(wait)
    }
}

/// Releases the parked threads whose files another thread takes away. Returns the wait of that
/// thread, at its next operation.
fn overtake(
    parked: &mut BTreeMap<Place, Parked>,
    access: &Access,
    report: &mut PointReport,
) -> Option<Arc<Wait>> {
    let mut head_start = None;
    for parked in parked.values_mut() {
        if parked.wait.is_over() || parked.thread == access.thread {
            continue;
        }
        let takes_its_file = access.operation.takes_away() && access.touches(&parked.path);
        if parked.overtaker == Some(access.thread) {
            parked.wait.end();
            head_start = Some(Wait::of(HEAD_START));
        } else if parked.overtaker.is_none() && takes_its_file {
            parked.overtaker = Some(access.thread);
            parked.wait.end_within(OVERTAKING);
            report.overtaken += 1;
        }
    }
    head_start
}

impl Parked {
    fn at(access: &Access, wait: Arc<Wait>) -> Self {
        Self {
            thread: access.thread,
            path: access.path.clone(),
            since: Instant::now(),
            wait,
            overtaker: None,
        }
    }

    /// A place is left alone for as long as it has held a thread, so that the program still makes
    /// progress.
    fn has_rested(&self) -> bool {
        let released = self.wait.ends_at();
        Instant::now() >= released + released.saturating_duration_since(self.since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(600);

    fn access(thread: u32, operation: Operation, path: &str) -> Access {
        Access {
            operation,
            path: path.into(),
            renamed_to: None,
            // No thread has such an id, so all have the same name.
            thread: u32::MAX - thread,
        }
    }

    fn tag() -> String {
        "f1".to_owned()
    }

    #[test]
    fn a_disk_stops_at_its_point_and_then_lets_only_reads_pass() {
        let mut disk = Breakpoints::default();
        disk.execute(PointRequest::Stop {
            tag: tag(),
            points: vec!["unlink /t-N/N.log".to_owned()],
            skip: 1,
        });
        let write = access(1, Operation::Write, "/t-0/5.log");
        let unlink = access(2, Operation::Unlink, "/t-0/5.log");
        assert!(disk.reach(&write).is_none());
        assert!(disk.reach(&unlink).is_none(), "the first is skipped");
        let at_point = disk.reach(&unlink).unwrap();
        let later = disk.reach(&write).unwrap();
        assert!(disk.reach(&access(3, Operation::Read, "/x")).is_none());
        assert!(!at_point.is_over() && !later.is_over());

        let report = disk.execute(PointRequest::Fail { tag: tag() });
        assert_eq!(report.path.as_deref(), Some("/t-0/5.log"));
        assert!(at_point.block(0).is_err());
        assert!(later.block(0).is_ok());
        assert!(disk.reach(&unlink).is_none());
        let seen = disk.execute(PointRequest::List).points;
        assert_eq!(seen["unlink /t-N/N.log [?]"], 3);
    }

    #[test]
    fn a_parked_thread_goes_on_in_the_middle_of_the_work_that_takes_its_file_away() {
        let mut disk = Breakpoints::default();
        disk.execute(PointRequest::Park {
            tag: tag(),
            points: vec!["fsync *.log".to_owned()],
            limit: LONG,
        });
        let parked = disk.reach(&access(1, Operation::Fsync, "/t-0/5.log"));
        let parked = parked.unwrap();
        let second = access(2, Operation::Fsync, "/t-0/9.log");
        assert!(disk.reach(&second).is_none(), "one thread at a time");
        let elsewhere = access(3, Operation::Fsync, "/t-2/5.log");
        assert!(disk.reach(&elsewhere).is_some(), "in each directory");
        disk.reach(&access(2, Operation::Write, "/t-0/5.log"));
        disk.reach(&access(2, Operation::Rename, "/t-1"));
        assert!(parked.ends_at() > Instant::now() + LONG / 2);

        assert!(disk.reach(&access(2, Operation::Rename, "/t-0")).is_none());
        assert!(parked.ends_at() <= Instant::now() + OVERTAKING);
        disk.reach(&access(2, Operation::Fsync, "/"));
        assert!(parked.is_over());
        assert_eq!(
            disk.execute(PointRequest::Status { tag: tag() }).overtaken,
            1
        );
    }

    #[test]
    fn a_park_neither_hides_the_point_of_a_crash_nor_changes_a_stopped_disk() {
        let mut disk = Breakpoints::default();
        disk.execute(PointRequest::Park {
            tag: tag(),
            points: vec!["write *".to_owned(), "unlink *".to_owned()],
            limit: LONG,
        });
        let crash = || "f2".to_owned();
        disk.execute(PointRequest::Stop {
            tag: crash(),
            points: vec!["unlink *".to_owned()],
            skip: 0,
        });
        assert!(disk.reach(&access(1, Operation::Write, "/a")).is_some());
        assert!(disk.resume(Operation::Write).is_none());

        disk.reach(&access(2, Operation::Unlink, "/b"));
        let report = disk.execute(PointRequest::Status { tag: crash() });
        assert_eq!(report.path.as_deref(), Some("/b"));
        assert!(disk.resume(Operation::Write).is_some());
        assert!(disk.resume(Operation::Read).is_none());
    }

    #[test]
    fn the_end_of_a_fault_releases_its_threads() {
        let mut disk = Breakpoints::default();
        disk.execute(PointRequest::Park {
            tag: tag(),
            points: vec!["read *".to_owned()],
            limit: LONG,
        });
        let parked = disk.reach(&access(1, Operation::Read, "/a")).unwrap();
        disk.execute(PointRequest::Release { tag: tag() });
        assert!(parked.block(0).is_ok());
    }
}
