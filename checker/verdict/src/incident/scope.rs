//! The part of a run that an incident concerns.

use checker_analysis::timeline::{Change, Fault};
use checker_history::Moment;

/// The part of a run in which faults are looked for.
#[derive(Clone)]
pub(super) struct Scope {
    pub from: Moment,
    pub to: Moment,
    pub change: Option<Change>,
    pub brokers: Vec<i64>,
    /// Whether the incident may show any time after its fault.
    pub lingers: bool,
    /// Whether it showed only after the run's final restart of all brokers.
    pub spans_restart: bool,
    /// Whether all was well between the last fault and that restart.
    pub follows_restart: bool,
}

impl Scope {
    pub fn overlaps(&self, fault: &Fault) -> bool {
        // Whatever deposed the old leader was at work after its last response.
        let from = self
            .change
            .map_or(self.from.seq, |change| change.old.last.seq);
        fault.acts_between(from.min(self.from.seq), u32::MAX)
    }

    pub fn follows_within(&self, ns: i64, fault: &Fault) -> bool {
        let over = fault.over().and_then(Moment::ns);
        over.is_some_and(|over| self.from.time.saturating_sub(over) <= ns)
    }

    pub fn is_hit_by(&self, fault: &Fault) -> bool {
        fault
            .brokers()
            .iter()
            .any(|broker| self.brokers.contains(broker))
    }
}
