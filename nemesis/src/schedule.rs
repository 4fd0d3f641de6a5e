//! When which fault is due: a pure function of a seed and a [`ScheduleSpec`].
//!
//! Nothing of the broker under test goes in, so a broker with a seeded bug meets the very faults
//! that a correct one met. The same seed and spec give the same bytes on every machine and in
//! every build (the generator is ChaCha8, and all times are whole milliseconds).
//!
//! Faults follow each other with gaps in which the cluster recovers. Each kind asked for comes up
//! in turn, in an order drawn anew for each round; within a kind, so do its variants, and the
//! first of them is the one aimed at a leader, so that a short run has one too.
//!
//! With `overlap` a fault of links or disks holds, and inside it processes and machines fail, often
//! those of the same partition: what needs two things to go wrong at once shows only then.

mod timeline;

use std::fmt::Write;

use serde::{Deserialize, Serialize};

use crate::fault::{Fault, FaultKind, Target};
use crate::faults::Category;
use timeline::{HOLD_AROUND_LEAST_MS, HOLD_LEAST_MS, LEAD_IN_MS, TAIL_MS, Timeline};

/// What a schedule is made for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ScheduleSpec {
    /// Kinds to draw from; each comes up in turn. Empty: no faults (`none`).
    pub kinds: Vec<FaultKind>,
    /// Number of nodes.
    pub nodes: u32,
    /// Number of partitions that targets are drawn from.
    pub partitions: u32,
    /// Length of the main phase in milliseconds; all faults begin and end within it.
    pub main_ms: u64,
    /// Partitions cut the clients off as well.
    #[serde(default)]
    pub clients: bool,
    /// Processes and machines fail while links and disks do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overlap: bool,
    /// In each period some of the kinds, together, or none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub random: bool,
    /// Coordinators that the workload has, which are hit as leaders and controllers are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub coordinators: Vec<Target>,
}

/// A spec that no schedule can be made for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpecError {
    /// No node, or no partition, to aim at.
    #[error("a schedule needs at least one broker and one partition (got {nodes}, {partitions})")]
    Nobody {
        /// Brokers asked for.
        nodes: u32,
        /// Partitions asked for.
        partitions: u32,
    },
    /// A network between brokers needs two of them.
    #[error("--nemesis {kind} needs at least two brokers; with --brokers 1 use kill or pause")]
    TooFewNodes {
        /// The kind that needs more.
        kind: FaultKind,
    },
    /// Overlapping needs two sorts of faults.
    #[error(
        "--overlap needs a fault that holds (of links, slow-disk, clock) and one to come inside it \
         (kill, pause, or one of the others); --nemesis {kinds} has not both"
    )]
    NothingToOverlap {
        /// The kinds asked for.
        kinds: String,
    },
    /// Not one fault fits.
    #[error(
        "the main phase of {main_ms} ms is too short for a fault: {least_ms} ms are needed; \
         give --time more, or --nemesis none"
    )]
    TooShort {
        /// The length asked for.
        main_ms: u64,
        /// The least that always holds a fault.
        least_ms: u64,
    },
}

/// A list of faults in order of time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// What it was drawn from.
    pub seed: u64,
    /// What it was drawn for.
    pub spec: ScheduleSpec,
    /// The faults, ids counted from 1.
    pub faults: Vec<Fault>,
}

impl Schedule {
    /// Draws the schedule of a seed.
    pub fn generate(seed: u64, spec: &ScheduleSpec) -> Result<Self, SpecError> {
        check(spec)?;
        let mut timeline = Timeline::new(seed, spec);
        let faults = if spec.random {
            timeline.by_period()
        } else if spec.overlap {
            timeline.overlapping()
        } else {
            timeline.in_turn()
        };
        Ok(Self {
            seed,
            spec: spec.clone(),
            faults,
        })
    }

    /// Whether one of its faults needs disks that do as they are told.
    pub fn needs_disks(&self) -> bool {
        let mut kinds = self.faults.iter().map(|fault| fault.action.kind());
        kinds.any(FaultKind::is_of_disks)
    }

    /// Whether one of its faults needs clients that can be killed and frozen.
    pub fn needs_clients(&self) -> bool {
        let mut kinds = self.faults.iter().map(|fault| fault.action.kind());
        kinds.any(FaultKind::is_of_clients)
    }

    /// Whether one of its faults needs somebody between clients and brokers.
    pub fn needs_wire(&self) -> bool {
        let mut kinds = self.faults.iter().map(|fault| fault.action.kind());
        kinds.any(FaultKind::is_of_the_wire)
    }

    /// Whether one of its faults needs clocks that can be made wrong.
    pub fn needs_clocks(&self) -> bool {
        let mut kinds = self.faults.iter().map(|fault| fault.action.kind());
        kinds.any(|kind| kind.definition().category == Category::Clock)
    }

    /// The schedule as stored in `schedule.json`: the same bytes for the same schedule.
    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string_pretty(self).expect("a schedule is plain data");
        text.push('\n');
        text
    }

    /// The schedule for people, as `--dry-run` prints it: the same bytes for the same schedule.
    pub fn to_text(&self) -> String {
        let mut kinds = names(&self.spec.kinds);
        if self.spec.overlap {
            kinds.push_str(" (overlapping)");
        }
        if self.spec.random {
            kinds.push_str(" (random subsets)");
        }
        let mut text = format!(
            "schedule of seed {}: nemesis {kinds}, {} brokers, {} partitions, {} s\n",
            self.seed,
            self.spec.nodes,
            self.spec.partitions,
            seconds(self.spec.main_ms),
        );
        if self.faults.is_empty() {
            text.push_str("no faults\n");
            return text;
        }
        text.push_str("  #      at     for  fault            what\n");
        for fault in &self.faults {
            let line = writeln!(
                text,
                "{:>3} {:>7} {:>7}  {:<16} {}",
                fault.id,
                seconds(fault.at_ms),
                seconds(fault.for_ms),
                fault.action.kind().name(),
                fault.action.describe(),
            );
            line.expect("writing to a string cannot fail");
        }
        text
    }
}

fn names(kinds: &[FaultKind]) -> String {
    if kinds.is_empty() {
        return "none".to_owned();
    }
    let names: Vec<&str> = kinds.iter().map(|kind| kind.name()).collect();
    names.join(",")
}

/// Faults that hold, and faults that come inside them.
struct Sorts {
    around: Vec<FaultKind>,
    inside: Vec<FaultKind>,
}

impl Sorts {
    fn of(kinds: &[FaultKind]) -> Self {
        let mut kinds = kinds.to_vec();
        kinds.sort_unstable();
        kinds.dedup();
        let (around, inside) = kinds.into_iter().partition(|kind| kind.holds());
        Self { around, inside }
    }
}

fn seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1_000, ms % 1_000)
}

fn check(spec: &ScheduleSpec) -> Result<(), SpecError> {
    let overlaps = Sorts::of(&spec.kinds);
    if spec.overlap && (overlaps.around.is_empty() || overlaps.inside.is_empty()) {
        let kinds = names(&spec.kinds);
        return Err(SpecError::NothingToOverlap { kinds });
    }
    if spec.kinds.is_empty() {
        return Ok(());
    }
    if spec.nodes == 0 || spec.partitions == 0 {
        return Err(SpecError::Nobody {
            nodes: spec.nodes,
            partitions: spec.partitions,
        });
    }
    if let Some(kind) = spec.kinds.iter().find(|kind| kind.needs_two_brokers())
        && spec.nodes < 2
    {
        return Err(SpecError::TooFewNodes { kind: *kind });
    }
    let hold_ms = if spec.overlap || spec.random {
        HOLD_AROUND_LEAST_MS
    } else {
        HOLD_LEAST_MS
    };
    let least_ms = LEAD_IN_MS.end() + hold_ms + TAIL_MS;
    if spec.main_ms < least_ms {
        return Err(SpecError::TooShort {
            main_ms: spec.main_ms,
            least_ms,
        });
    }
    Ok(())
}

#[cfg(test)]
#[path = "schedule_test.rs"]
mod tests;
