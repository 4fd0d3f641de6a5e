//! Fault schedules, as a pure function of a seed and a [`ScheduleSpec`].
//!
//! The broker under test is not an input, so a broker with a seeded bug gets the same faults as a
//! correct one. The same seed and spec give the same bytes on every machine and in every build: the
//! generator is ChaCha8, and all times are whole milliseconds.
//!
//! Faults run one after another, with gaps in which the cluster recovers. The requested kinds take
//! turns, in an order that is shuffled for each round. So do the variants of a kind, and the first
//! variant targets a leader, so that even a short run has such a fault.
//!
//! With `overlap`, processes and machines fail during a network or disk fault, often on the same
//! partition. This exposes bugs that need two simultaneous failures.

mod timeline;

use std::fmt::Write;

use serde::{Deserialize, Serialize};

use crate::capability::Capability;
use crate::fault::{Fault, FaultKind, Target};
use crate::layout::Layout;
use timeline::{
    GAP_MS, HOLD_ELECTION_MS, HOLD_OUTER_MS, LEAD_IN_MS, MIN_HOLD_MS, MIN_HOLD_OUTER_MS, TAIL_MS,
    Timeline,
};

/// The inputs of a schedule, apart from the seed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct ScheduleSpec {
    /// The kinds to draw from, in turn. Empty means no faults (`none`).
    pub kinds: Vec<FaultKind>,
    /// Number of nodes.
    pub nodes: u32,
    /// Number of partitions that targets are drawn from.
    pub partitions: u32,
    /// Length of the main phase in milliseconds; all faults begin and end within it.
    pub main_ms: u64,
    /// Whether network partitions also cut off the clients.
    #[serde(default)]
    pub clients: bool,
    /// Whether processes and machines fail during network and disk faults.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overlap: bool,
    /// Whether each period gets a random, possibly empty, combination of the kinds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub random: bool,
    /// Further targets besides leaders and the controller: the coordinators that the workload uses,
    /// and the cluster's supporting services.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub coordinators: Vec<Target>,
    /// Whether a rolling upgrade is followed by a rolling return to the first release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub downgrade: bool,
}

impl ScheduleSpec {
    /// Asks for faults of these kinds, one after another. The other options are off.
    pub fn new(kinds: Vec<FaultKind>, nodes: u32, partitions: u32, main_ms: u64) -> Self {
        Self {
            kinds,
            nodes,
            partitions,
            main_ms,
            clients: false,
            overlap: false,
            random: false,
            coordinators: Vec::new(),
            downgrade: false,
        }
    }

    /// The number of `upgrade` faults.
    fn upgrade_steps(&self) -> u32 {
        let ways = u32::from(self.kinds.contains(&FaultKind::Upgrade));
        self.nodes * ways * (1 + u32::from(self.downgrade))
    }

    /// A length of the main phase that leaves room for the whole rolling upgrade, if it has one.
    pub fn time_for_upgrade_ms(&self) -> u64 {
        let kinds = KindsByNesting::of(&self.kinds);
        let per_step = match self.overlap {
            true => kinds.nested.len() as u64 * (HOLD_OUTER_MS.end() + GAP_MS.end()),
            false => self.kinds.len() as u64 * (HOLD_ELECTION_MS.end() + GAP_MS.end()),
        };
        match u64::from(self.upgrade_steps()) {
            0 => 0,
            steps => LEAD_IN_MS.end() + steps * per_step,
        }
    }

    /// A length of the main phase in which every seed has a fault of each kind, and the whole
    /// rolling upgrade.
    pub fn time_for_every_kind_ms(&self) -> u64 {
        let kinds = KindsByNesting::of(&self.kinds);
        let (periods, period_ms, last_ms) = if self.overlap {
            let periods = kinds.outer.len().max(kinds.nested.len());
            (periods, *HOLD_OUTER_MS.end(), *HOLD_OUTER_MS.start())
        } else {
            (self.kinds.len(), *HOLD_ELECTION_MS.end(), MIN_HOLD_MS)
        };
        let before_last_ms = periods.saturating_sub(1) as u64 * (period_ms + GAP_MS.end());
        let all_ms = LEAD_IN_MS.end() + before_last_ms + last_ms + TAIL_MS;
        all_ms.max(self.time_for_upgrade_ms())
    }

    /// What the spec says about the cluster.
    fn layout(&self) -> Layout {
        let mut layout = Layout::new(self.nodes);
        for target in &self.coordinators {
            if let Target::Service { name, instance } = target {
                let instances = instance.unwrap_or(1) as usize;
                layout.services.extend(vec![name.clone(); instances]);
            }
        }
        layout
    }
}

/// The reason why no schedule can be generated for a spec.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SpecError {
    /// There is no node or no partition to target.
    #[error("a schedule needs at least one broker and one partition (got {nodes}, {partitions})")]
    Nobody {
        /// The requested number of brokers.
        nodes: u32,
        /// The requested number of partitions.
        partitions: u32,
    },
    /// A kind needs at least two brokers.
    #[error("--nemesis {kind} needs at least two brokers; with --brokers 1 use kill or pause")]
    TooFewNodes {
        /// The kind that needs more.
        kind: FaultKind,
    },
    /// Overlapping needs both an outer and an inner kind.
    #[error(
        "--overlap needs an outer fault (a network fault, slow-disk or clock) and a second fault \
         to nest in it (such as kill or pause); --nemesis {kinds} does not have both"
    )]
    NothingToOverlap {
        /// The requested kinds.
        kinds: String,
    },
    /// The main phase is too short for any fault.
    #[error(
        "the main phase of {main_ms} ms is too short for a fault, which needs {least_ms} ms; raise \
         --time, or use --nemesis none"
    )]
    TooShort {
        /// The requested length.
        main_ms: u64,
        /// The minimum length that always fits a fault.
        least_ms: u64,
    },
    /// The main phase ends before the rolling upgrade does.
    #[error(
        "--time leaves room for only {drawn} of the {steps} steps of the upgrade; use --time {}",
        enough_ms.div_ceil(1_000)
    )]
    UnfinishedUpgrade {
        /// The steps that fit.
        drawn: u32,
        /// All steps.
        steps: u32,
        /// A length that fits them.
        enough_ms: u64,
    },
}

/// A list of faults in order of time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Schedule {
    /// The seed that it was drawn from.
    pub seed: u64,
    /// The spec that it was drawn for.
    pub spec: ScheduleSpec,
    /// The faults, ids counted from 1.
    pub faults: Vec<Fault>,
}

impl Schedule {
    /// Makes a schedule of given faults, which are in order of time and have ids from 1.
    pub fn new(seed: u64, spec: ScheduleSpec, faults: Vec<Fault>) -> Self {
        Self { seed, spec, faults }
    }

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
        let is_step = |it: &&Fault| it.action.kind() == FaultKind::Upgrade;
        let (drawn, steps) = (
            faults.iter().filter(is_step).count() as u32,
            spec.upgrade_steps(),
        );
        if drawn < steps {
            return Err(SpecError::UnfinishedUpgrade {
                drawn,
                steps,
                enough_ms: spec.time_for_upgrade_ms().max(spec.main_ms * 5 / 4),
            });
        }
        Ok(Self::new(seed, spec.clone(), faults))
    }

    /// Whether one of its faults needs fault-injecting disks.
    pub fn needs_disks(&self) -> bool {
        let mut kinds = self.faults.iter().map(|fault| fault.action.kind());
        kinds.any(FaultKind::is_of_disks)
    }

    /// Whether one of its faults needs clients that can be killed and frozen.
    pub fn needs_clients(&self) -> bool {
        let mut kinds = self.faults.iter().map(|fault| fault.action.kind());
        kinds.any(FaultKind::is_of_clients)
    }

    /// Whether one of its faults needs the Kafka proxy between clients and brokers.
    pub fn needs_wire(&self) -> bool {
        let mut actions = self.faults.iter().map(|fault| &fault.action);
        actions.any(|action| action.kind().is_of_the_wire() && !action.is_between_brokers())
    }

    /// Whether one of its faults needs the Kafka proxy between brokers.
    pub fn needs_peer_proxy(&self) -> bool {
        let mut actions = self.faults.iter().map(|fault| &fault.action);
        actions.any(crate::Action::is_between_brokers)
    }

    /// Whether one of its faults needs clocks that can be skewed.
    pub fn needs_clocks(&self) -> bool {
        let mut kinds = self.faults.iter().map(|fault| fault.action.kind());
        kinds.any(|kind| kind.needs(Capability::Clocks))
    }

    /// Formats the schedule as stored in `schedule.json`. The output is deterministic.
    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string_pretty(self).expect("a schedule is plain data");
        text.push('\n');
        text
    }

    /// Formats the schedule as `--dry-run` prints it. The output is deterministic.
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

/// The kinds, split into outer faults and those that can be nested in them.
struct KindsByNesting {
    outer: Vec<FaultKind>,
    nested: Vec<FaultKind>,
}

impl KindsByNesting {
    fn of(kinds: &[FaultKind]) -> Self {
        let mut kinds = kinds.to_vec();
        kinds.sort_unstable();
        kinds.dedup();
        let (outer, nested) = kinds.into_iter().partition(|kind| kind.holds());
        Self { outer, nested }
    }
}

fn seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1_000, ms % 1_000)
}

fn check(spec: &ScheduleSpec) -> Result<(), SpecError> {
    let overlaps = KindsByNesting::of(&spec.kinds);
    if spec.overlap && (overlaps.outer.is_empty() || overlaps.nested.is_empty()) {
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
    let layout = spec.layout();
    if let Some(kind) = spec
        .kinds
        .iter()
        .find(|it| layout.rules_out(**it).is_some())
    {
        return Err(SpecError::TooFewNodes { kind: *kind });
    }
    let hold_ms = if spec.overlap || spec.random {
        MIN_HOLD_OUTER_MS
    } else {
        MIN_HOLD_MS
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
