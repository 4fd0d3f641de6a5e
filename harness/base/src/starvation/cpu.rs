//! Finds out from the scheduler's statistics whether watched processes get almost no CPU.
//!
//! A process that is frozen or deadlocked does not wait for a CPU, and one that spins gets one. So
//! neither is starved. Nor is a container that uses up a quota of more than a tenth of a CPU.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use nemesis_core::agent::counters::{Threads, threads_of, times_between};

use crate::supervisor::descendant_ids;
use crate::threads::lock;

/// Processes that run for more than this share of the time are not starved.
const MOST_RUN: f64 = 0.1;
/// A process of ours is starved if one of its threads waits for this share of the time.
const LEAST_OWN_WAIT: f64 = 0.9;
/// The same for a node, which also sleeps between the few requests that it has.
const LEAST_NODE_WAIT: f64 = 0.5;
/// A reading that has no successor after this time says nothing about the present.
const STALE_AFTER: Duration = Duration::from_secs(10);

static WATCHED: Mutex<BTreeMap<u64, Watch>> = Mutex::new(BTreeMap::new());
static NEXT_KEY: AtomicU64 = AtomicU64::new(0);

/// Processes whose waits for a CPU stop the limits.
#[derive(Clone, Debug)]
pub enum Subject {
    /// A process of ours: the harness, a client or an agent.
    Own(u32),
    /// A node's first process, with its descendants.
    Node(u32),
    /// A node in the container with this id. Only a container of this machine is seen.
    Container(String),
    /// A node whose threads are given to [`Watched::report`].
    Remote,
}

/// The counters of a subject at one moment.
#[derive(Default)]
struct Reading {
    threads: Threads,
    /// How often its container has used up its quota.
    throttles: Option<u64>,
}

impl Subject {
    fn read(&self) -> Option<Reading> {
        let pids = match self {
            Self::Own(pid) => vec![*pid],
            Self::Node(pid) => [vec![*pid], descendant_ids(*pid)].concat(),
            Self::Container(id) => processes_in(id),
            Self::Remote => return None,
        };
        let in_container = pids.first().filter(|_| matches!(self, Self::Container(_)));
        Some(Reading {
            throttles: in_container.and_then(|pid| throttles_of(*pid)),
            threads: pids.into_iter().flat_map(threads_of).collect(),
        })
    }
}

/// Reads `nr_throttled` of a process's cgroup, in either version of cgroups.
fn throttles_of(pid: u32) -> Option<u64> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    groups.lines().find_map(|line| {
        let (_, group) = line.split_once(':')?;
        let (controllers, path) = group.split_once(':')?;
        let file = format!("/sys/fs/cgroup/{controllers}{path}/cpu.stat");
        let counters = fs::read_to_string(file).ok()?;
        let mut lines = counters.lines();
        let count = lines.find_map(|line| line.strip_prefix("nr_throttled "))?;
        count.parse().ok()
    })
}

/// Every engine names a container's cgroup after its id.
fn processes_in(container: &str) -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let is_inside = |pid: &u32| {
        let groups = fs::read_to_string(format!("/proc/{pid}/cgroup"));
        groups.is_ok_and(|groups| groups.contains(container))
    };
    pids.filter(is_inside).collect()
}

/// Counts the time in which `subject` waits for a CPU. Time in which it is frozen does not count.
pub fn watch(subject: Subject) -> Watched {
    let key = NEXT_KEY.fetch_add(1, Ordering::Relaxed);
    let watch = Watch {
        subject,
        reading: Reading::default(),
        read_at: Instant::now(),
        usage: None,
    };
    lock(&WATCHED).insert(key, watch);
    Watched { key }
}

/// A subject is watched until this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Watched {
    key: u64,
}

impl Watched {
    /// Takes a new reading of a [`Subject::Remote`].
    pub fn report(&self, threads: Threads) {
        let throttles = None;
        update(self.key, Reading { threads, throttles });
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        lock(&WATCHED).remove(&self.key);
    }
}

struct Watch {
    subject: Subject,
    reading: Reading,
    read_at: Instant,
    /// Between its last two readings.
    usage: Option<Usage>,
}

fn update(key: u64, reading: Reading) {
    if let Some(watch) = lock(&WATCHED).get_mut(&key) {
        let is_node = !matches!(watch.subject, Subject::Own(_));
        let length = watch.read_at.elapsed();
        let usage = Usage::between(&watch.reading.threads, &reading.threads, length, is_node);
        let was_throttled = reading.throttles != watch.reading.throttles;
        // It has waited for its own quota, so it has taken nothing from its peers.
        watch.usage = (!was_throttled || usage.ran <= MOST_RUN).then_some(usage);
        watch.reading = reading;
        watch.read_at = Instant::now();
    }
}

/// What a subject has done between two readings, in shares of that time.
#[derive(Clone, Copy)]
struct Usage {
    is_node: bool,
    /// Of all its threads together.
    ran: f64,
    /// Of the thread that has waited longest.
    waited: f64,
}

impl Usage {
    fn between(before: &Threads, after: &Threads, length: Duration, is_node: bool) -> Self {
        let mut ran = Duration::ZERO;
        let mut waited = Duration::ZERO;
        for times in times_between(before, after) {
            ran += times.ran;
            waited = waited.max(times.waited);
            // Our own watcher is runnable at every reading, because it takes them.
            if times.is_runnable && is_node {
                waited = waited.max(length.saturating_sub(times.ran));
            }
        }
        Self {
            is_node,
            ran: ran.div_duration_f64(length),
            waited: waited.div_duration_f64(length).min(1.0),
        }
    }

    fn has_waited(&self) -> bool {
        match self.is_node {
            true => self.waited >= LEAST_NODE_WAIT,
            false => self.waited >= LEAST_OWN_WAIT,
        }
    }
}

/// Reads every subject, and returns the starved share of the time since the last call.
pub(super) fn starved_share() -> f64 {
    let subject = |(key, watch): (&u64, &Watch)| (*key, watch.subject.clone());
    let subjects: Vec<_> = lock(&WATCHED).iter().map(subject).collect();
    for (key, subject) in subjects {
        if let Some(reading) = subject.read() {
            update(key, reading);
        }
    }
    let watched = lock(&WATCHED);
    let current = watched
        .values()
        .filter(|watch| watch.read_at.elapsed() < STALE_AFTER);
    starved_share_of(current.filter_map(|watch| watch.usage))
}

fn starved_share_of(all: impl Iterator<Item = Usage>) -> f64 {
    let (busy, starved): (Vec<_>, Vec<_>) = all
        .filter(Usage::has_waited)
        .partition(|usage| usage.ran > MOST_RUN);
    // A node with more busy threads than CPUs starves the other nodes. That is the cluster's fault.
    let has_greedy_node = busy.iter().any(|usage| usage.is_node);
    let excused = starved
        .iter()
        .filter(|usage| !usage.is_node || !has_greedy_node);
    excused.map(|usage| usage.waited).fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use nemesis_core::agent::counters::ThreadTimes;

    use super::*;

    /// A second in which each thread has run and waited for so many ms.
    fn usage(threads: i32, ran: u64, waited: u64, is_runnable: bool, is_node: bool) -> Usage {
        let process = |ran: u64, waited: u64| -> Threads {
            let mut times =
                ThreadTimes::new(Duration::from_millis(ran), Duration::from_millis(waited));
            times.is_runnable = is_runnable;
            (0..threads).map(|id| (id, times)).collect()
        };
        let before = process(5_000, 5_000);
        let after = process(5_000 + ran, 5_000 + waited);
        Usage::between(&before, &after, Duration::from_secs(1), is_node)
    }

    fn own(threads: i32, ran: u64, waited: u64) -> Usage {
        usage(threads, ran, waited, true, false)
    }

    fn node(threads: i32, ran: u64, waited: u64) -> Usage {
        usage(threads, ran, waited, false, true)
    }

    fn starved_millis(all: &[Usage]) -> u32 {
        (starved_share_of(all.iter().copied()) * 1_000.0).round() as u32
    }

    #[test]
    fn a_process_of_ours_starves_if_it_waits_for_nearly_all_of_a_sample() {
        assert_eq!(starved_millis(&[own(1, 100, 900)]), 900);
        assert_eq!(starved_millis(&[own(1, 100, 899)]), 0);
        assert_eq!(starved_millis(&[own(3, 1, 4_000)]), 1_000);
    }

    #[test]
    fn a_node_starves_if_it_waits_for_half_of_a_sample() {
        assert_eq!(starved_millis(&[node(4, 5, 500)]), 500);
        assert_eq!(starved_millis(&[node(4, 5, 499)]), 0);
        assert_eq!(starved_millis(&[node(4, 5, 700), node(4, 200, 10)]), 700);
    }

    #[test]
    fn a_wait_counts_before_it_has_ended() {
        assert_eq!(starved_millis(&[usage(1, 0, 0, true, true)]), 1_000);
    }

    #[test]
    fn what_is_frozen_idle_or_spinning_does_not_starve() {
        for is_node in [false, true] {
            assert_eq!(starved_millis(&[usage(4, 0, 0, false, is_node)]), 0);
            assert_eq!(starved_millis(&[usage(50, 1, 100, false, is_node)]), 0);
            assert_eq!(starved_millis(&[usage(1, 300, 700, true, is_node)]), 0);
            assert_eq!(starved_millis(&[usage(40, 50, 950, true, is_node)]), 0);
        }
    }

    #[test]
    fn a_node_that_starves_its_peers_gains_no_time() {
        let greedy = node(40, 50, 950);
        assert_eq!(starved_millis(&[greedy, node(4, 5, 950)]), 0);
        assert_eq!(starved_millis(&[greedy, own(4, 5, 950)]), 950);
    }
}
