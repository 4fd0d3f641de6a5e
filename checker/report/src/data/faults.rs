//! The timeline's faults on the report's time axis.

use checker_analysis::timeline::{Fault, Timeline};
use checker_draw::ink::FaultInk;
use checker_history::Moment;
use checker_history::fault_effects::FaultEffect::{
    Network, PartialPartition, Partition, Pause, Requests, Slowness,
};
use checker_verdict::{FaultWindow, Verdict};

/// The maximum number of faults drawn and listed. A remark mentions any others.
pub const DRAWN: usize = 600;

/// All times are in ns, and `end` is that of the run.
pub trait OnAxis {
    /// How its kind is drawn.
    fn ink(&self) -> FaultInk;
    /// When it was requested, or else when it took effect.
    fn injected(&self) -> Option<i64>;
    /// When it took effect, or else when it was requested.
    fn start(&self) -> Option<i64>;
    /// When it was healed.
    fn until(&self, end: i64) -> i64;
    /// When it ceased to act, which may be later.
    fn ceased(&self, end: i64) -> i64;
}

pub fn ns(moment: Option<Moment>) -> Option<i64> {
    moment?.ns()
}

impl OnAxis for Fault {
    fn ink(&self) -> FaultInk {
        let inks = [
            (self.is_restart(), FaultInk::Kill),
            (
                self.has_any(&[Partition, PartialPartition]),
                FaultInk::Partition,
            ),
            (self.has_any(&[Pause]), FaultInk::Pause),
            (
                self.has_any(&[Network, Requests, Slowness]),
                FaultInk::Delay,
            ),
        ];
        let own = inks.into_iter().find(|(applies, _)| *applies);
        own.map_or(FaultInk::Other, |(_, ink)| ink)
    }

    fn injected(&self) -> Option<i64> {
        ns(self.asked.or(self.effective))
    }

    fn start(&self) -> Option<i64> {
        ns(self.effective.or(self.asked))
    }

    fn until(&self, end: i64) -> i64 {
        ns(self.healed.or(self.verified)).unwrap_or(end)
    }

    fn ceased(&self, end: i64) -> i64 {
        ns(self.over()).unwrap_or(end)
    }
}

/// The faults of a run, each with an id. A folder without a history has only those of its verdict.
pub fn faults(timeline: &Timeline, verdict: Option<&Verdict>) -> Vec<Fault> {
    let mut faults = timeline.faults.clone();
    if faults.is_empty() {
        let windows = verdict.iter().flat_map(|verdict| &verdict.faults);
        faults.extend(windows.map(FaultWindow::to_fault));
    }
    for (number, fault) in (1..).zip(&mut faults) {
        fault.position = number;
        if fault.id.is_empty() {
            fault.id = number.to_string();
        }
    }
    faults
}
