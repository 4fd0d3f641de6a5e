//! Finds the exception that belongs into each incident's fingerprint.
//!
//! It must name the incident's partition, group or transactional id, or be the end of its broker.
//! A correct broker logs thousands of exceptions about faults, and those identify no bug.

use std::path::Path;

use checker_verdict::{Exception, Incident};

use super::MARGIN_NS;
use super::entries::{self, Entry, Level};
use crate::broker_log;

/// The search for one incident.
struct Search<'a> {
    incident: &'a mut Incident,
    from: i64,
    to: i64,
    best: Option<(Rank, Exception)>,
}

/// The lowest is taken. One exception sets off others, so the earliest says most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The error with which a broker ended comes before those that it had survived.
    was_survived: bool,
    is_before_incident: bool,
    distance_from_beginning: u64,
}

/// `start` is the beginning of the run, in ns since 1970.
pub(crate) fn add(incidents: &mut [Incident], dir: &Path, start: i128) {
    let mut searches = Vec::from_iter(incidents.iter_mut().filter_map(Search::new));
    if searches.is_empty() {
        return;
    }
    for (broker, path) in broker_log::files(dir) {
        entries::for_each(&path, start, |entry| {
            for search in &mut searches {
                search.consider(&broker, entry);
            }
        });
    }
    for Search { incident, best, .. } in searches {
        if let Some(fingerprint) = &mut incident.fingerprint {
            fingerprint.exception = best.map(|(_, exception)| exception);
        }
    }
}

impl<'a> Search<'a> {
    fn new(incident: &'a mut Incident) -> Option<Self> {
        let fingerprint = incident.fingerprint.as_ref()?;
        if fingerprint.exception.is_some() {
            return None;
        }
        let moments = [incident.from, incident.to, incident.stuck_since];
        let moments = moments.into_iter().flatten();
        Some(Self {
            from: moments.clone().min()?.saturating_sub(MARGIN_NS),
            to: moments.max()?.saturating_add(MARGIN_NS),
            incident,
            best: None,
        })
    }

    fn consider(&mut self, broker: &str, entry: &Entry) {
        let Some((exception, time)) = entry.thrown.exception().zip(entry.time) else {
            return;
        };
        let rank = Rank {
            was_survived: self.incident.ended_process.is_some() && !entry.is_fatal(),
            is_before_incident: time < self.from,
            distance_from_beginning: time.abs_diff(self.from),
        };
        // A follower may have failed long before anybody noticed a stall.
        let is_stall = !self.incident.stuck.is_empty();
        let earliest = if is_stall { 0 } else { self.from };
        let is_in_time = (earliest..=self.to).contains(&time);
        let is_better = self.best.as_ref().is_none_or(|(best, _)| rank < *best);
        if is_in_time && is_better && self.is_about_incident(broker, entry) {
            self.best = Some((rank, exception.clone()));
        }
    }

    fn is_about_incident(&self, broker: &str, entry: &Entry) -> bool {
        let incident = &*self.incident;
        if let Some(process) = &incident.ended_process {
            return process == broker && (entry.is_fatal() || is_bug(entry));
        }
        // Many clients share the partition of a coordinator.
        let mut subjects = incident.subjects.iter();
        let is_named = |name: &String| {
            !name.starts_with("__") && entry.lines().any(|line| broker_log::names(line, name))
        };
        is_bug(entry) && subjects.any(is_named)
    }
}

fn is_bug(entry: &Entry) -> bool {
    entry.level == Level::Error && !entry.thrown.is_effect_of_fault()
}
