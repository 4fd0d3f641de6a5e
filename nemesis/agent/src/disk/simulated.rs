//! The points of simulated disks. A simulation has one thread, so its points name none, and an
//! operation cannot wait at one: the caller fails it instead.

use std::collections::BTreeMap;
use std::path::Path;

use super::breakpoints::Breakpoints;
use super::point::{Access, Operation, PointReport, PointRequest};

/// The points of all disks of a simulation, by their numbers.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct SimulatedPoints {
    by_disk: BTreeMap<u32, Breakpoints>,
}

impl SimulatedPoints {
    /// Takes note of an operation, and returns whether the disk has stopped before it.
    pub fn stops(&mut self, disk: u32, operation: Operation, path: &Path) -> bool {
        let access = Access {
            operation,
            path: path.to_owned(),
            renamed_to: None,
            thread: 0,
        };
        let breakpoints = self.by_disk.entry(disk).or_default();
        let wait = breakpoints.reach_point(&access, access.point(None));
        if wait.is_none() {
            return false;
        }
        // A failed operation cannot be taken back, so a fault must stop no second disk.
        let tags = breakpoints.stopped_by();
        let others = self.by_disk.iter_mut().filter(|(other, _)| **other != disk);
        for (_, breakpoints) in others {
            for tag in tags.iter().cloned() {
                breakpoints.execute(PointRequest::Release { tag });
            }
        }
        true
    }

    /// Whether a fault keeps the disk stopped.
    pub fn is_stopped(&self, disk: u32) -> bool {
        let breakpoints = self.by_disk.get(&disk);
        breakpoints.is_some_and(|breakpoints| !breakpoints.stopped_by().is_empty())
    }

    /// Executes a request. Repeating it changes nothing.
    pub fn execute(&mut self, disk: u32, request: PointRequest) -> PointReport {
        self.by_disk.entry(disk).or_default().execute(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_stops_only_the_first_disk_that_reaches_its_point() {
        let mut points = SimulatedPoints::default();
        for disk in [1, 2] {
            let stop = PointRequest::Stop {
                tag: "f1".to_owned(),
                points: vec!["unlink /log/N.wal".to_owned()],
                skip: 0,
            };
            points.execute(disk, stop);
        }
        let file = Path::new("/log/7.wal");
        assert!(!points.stops(2, Operation::Write, file));
        assert!(points.stops(2, Operation::Unlink, file));
        assert!(points.stops(2, Operation::Write, file));
        assert!(!points.stops(1, Operation::Unlink, file));

        let tag = "f1".to_owned();
        points.execute(2, PointRequest::Fail { tag });
        assert!(!points.is_stopped(2));
    }
}
