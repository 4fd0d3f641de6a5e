//! What happened to the cluster during a run: its faults, restarts, leaders and coordinators.
//!
//! The checks, the incidents and the report all read this one [`Timeline`]. Only the order of
//! events decides anything; times are for display and for the few rules that name a duration.

mod absences;
pub mod coordinators;
pub(crate) mod disturbances;
pub(crate) mod elections;
pub(crate) mod event;
mod fault;
mod leaders;
mod probes;
pub(crate) mod watermarks;
mod without_epochs;

use checker_history::fault_effects::FaultEffect;
use std::collections::BTreeMap;

use checker_history::observation::{BROKER_EXIT, EXPECTED_EXIT};
use checker_history::{History, KeyId, Moment};

use coordinators::InternalTopic;
use disturbances::Disturbances;
pub use fault::{Fault, fault_count, fault_label, fault_name};
pub use leaders::{Change, Leaders, Term, has_one_replica};
use watermarks::Watermarks;

/// The course of one run.
#[derive(Debug)]
pub struct Timeline {
    /// In the order in which they were requested, the skipped ones among them.
    pub faults: Vec<Fault>,
    /// The brokers that ended although no fault stopped them.
    pub exits: Vec<Exit>,
    /// When the test bed began to restart all brokers, after the faults.
    pub final_restart: Option<Moment>,
    /// The ListOffsets responses, from which the leaders are known.
    pub watermarks: Watermarks,
    /// The leaders and ISRs of the topics in which coordinators keep their state, by name.
    pub internal_topics: BTreeMap<String, InternalTopic>,
    /// The most that the faults, the exits and the planned restarts can have done.
    pub(crate) disturbances: Disturbances,
    /// By key.
    leaders: Vec<Leaders>,
}

/// The end of a broker's process.
#[derive(Clone, Copy, Debug)]
pub struct Exit {
    pub broker: i64,
    pub noticed: Moment,
}

impl Timeline {
    pub fn of(history: &History) -> Self {
        let watermarks = Watermarks::collect(history);
        let leaders_of = |key| Leaders::of(history, watermarks.of(key));
        let leaders = history.keys().iter().map(leaders_of).collect();
        let mut faults = fault::all(history);
        fault::leader_changes::count(history, &watermarks, &mut faults);
        let restart = history
            .phases
            .iter()
            .find(|phase| phase.name.contains("restart"));
        Self {
            disturbances: Disturbances::of(history, &faults),
            exits: exits(history),
            final_restart: restart.map(|phase| phase.at),
            internal_topics: coordinators::of(history),
            faults,
            watermarks,
            leaders,
        }
    }

    pub fn leaders(&self, key: KeyId) -> &Leaders {
        &self.leaders[key.at()]
    }

    /// When each new leader epoch of a partition was first seen. Those of the final restart are
    /// left out, because no fault has caused them.
    pub fn leader_changes(&self, key: KeyId) -> impl Iterator<Item = Moment> {
        let epochs = self.leaders(key).epochs_begun.iter().copied();
        epochs.take_while(|seen| {
            self.final_restart
                .is_none_or(|restart| seen.seq < restart.seq)
        })
    }

    /// Whether a broker's timestamps may disagree with the history's times.
    pub fn has_wrong_clock(&self) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|fault| fault.effects.has(FaultEffect::Clock))
    }

    /// The faults whose effect was observed.
    pub fn effective_faults(&self) -> impl DoubleEndedIterator<Item = &Fault> + Clone {
        self.faults.iter().filter(|fault| fault.took_effect())
    }
}

fn exits(history: &History) -> Vec<Exit> {
    let observations = history.observations();
    let exits = observations.filter(|seen| [BROKER_EXIT, EXPECTED_EXIT].contains(&seen.kind));
    exits
        .filter_map(|exit| {
            let broker = exit.value["broker"].as_i64()?;
            Some(Exit {
                broker,
                noticed: exit.op.completed,
            })
        })
        .collect()
}
