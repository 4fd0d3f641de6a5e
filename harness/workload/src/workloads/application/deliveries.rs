//! Which inputs have arrived in one output of the application.

use std::collections::{BTreeMap, BTreeSet};

/// The inputs of one partition, by their numbers. Those of a source all count as one partition.
#[derive(Default)]
pub(super) struct Partition {
    /// Those that need an output, and have none yet.
    pub pending: BTreeSet<i64>,
    /// Those that have an output.
    pub done: BTreeSet<i64>,
    /// The last acknowledged one that needs an output.
    pub last: Option<i64>,
}

#[derive(Default)]
pub(super) struct Deliveries {
    pub partitions: BTreeMap<i32, Partition>,
    /// The inputs that must have no output.
    pub filtered: BTreeSet<i64>,
    /// The outputs that were read from topics.
    pub records: usize,
}

impl Deliveries {
    pub fn partition(&mut self, partition: i32) -> &mut Partition {
        self.partitions.entry(partition).or_default()
    }

    pub fn pending(&self) -> impl Iterator<Item = i64> {
        self.partitions
            .values()
            .flat_map(|partition| &partition.pending)
            .copied()
    }

    /// The number of inputs that have an output.
    pub fn done(&self) -> usize {
        self.partitions
            .values()
            .map(|partition| partition.done.len())
            .sum()
    }

    pub fn has(&self, number: i64) -> bool {
        self.partitions
            .values()
            .any(|partition| partition.done.contains(&number))
    }

    /// Whether each partition that needs an output has had one.
    pub(crate) fn is_everywhere(&self) -> bool {
        let mut partitions = self.partitions.values();
        partitions.all(|partition| partition.last.is_none() || !partition.done.is_empty())
    }

    /// Whether the last input of each partition has an output.
    pub(crate) fn has_reached_the_end(&self) -> bool {
        let mut partitions = self.partitions.values();
        partitions.all(|partition| {
            partition
                .last
                .is_none_or(|last| !partition.pending.contains(&last))
        })
    }

    /// The number of inputs behind the last one of their partition that has an output.
    pub fn backlog(&self) -> usize {
        let behind = |partition: &Partition| {
            let reached = partition.done.last().unwrap_or(&0);
            partition.pending.range(reached..).count()
        };
        self.partitions.values().map(behind).sum()
    }

    /// The inputs without an output, although a later one of their partition has one.
    pub fn passed_over(&self) -> impl Iterator<Item = i64> {
        self.partitions.values().flat_map(|partition| {
            let reached = partition.done.last().unwrap_or(&0);
            partition.pending.range(..reached).copied()
        })
    }
}
