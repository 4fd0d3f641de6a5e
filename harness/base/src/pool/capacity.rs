//! Finds out how many clusters the machine carries, from what the running ones need.
//!
//! Nothing tells a container's processes from those of other programs, so their load counts as
//! that of the clusters. A machine that is busy with other work therefore gets fewer clusters.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use checker_base::text::plural;

use super::machine::Sample;

/// A further cluster begins if the cores would then be at most this busy.
const BUSY_AFTER_GROWTH: f64 = 0.88;
/// Above this, brokers wait for a CPU.
const MOST_BUSY: f64 = 0.95;
/// More than so many cores for each cluster are the load of other programs.
const MOST_CORES_OF_CLUSTER: f64 = 4.0;
const LEAST_BYTES_OF_CLUSTER: f64 = 128e6;
/// A plan's load comes in bursts, so a sample loses two thirds of its weight only after this time.
const RECENT_SECONDS: f64 = 30.0;
/// A cluster idles while it waits for a broker, which is no reason to add another.
const USUAL_SECONDS: f64 = 300.0;
/// A new cluster has shown its needs after this time.
const SETTLES_WITHIN: Duration = Duration::from_secs(5);
/// A cluster may have failed on a limit that is not measured, such as that of processes.
const FAILURE_LIMITS_FOR: Duration = Duration::from_secs(300);

/// Sums over the samples, in which older ones count less.
#[derive(Default)]
struct Load {
    seconds: f64,
    cpu_seconds: f64,
    job_seconds: f64,
}

impl Load {
    fn add(&mut self, latest: &Self, memory_seconds: f64) {
        let weight = (-latest.seconds / memory_seconds).exp();
        self.seconds = self.seconds * weight + latest.seconds;
        self.cpu_seconds = self.cpu_seconds * weight + latest.cpu_seconds;
        self.job_seconds = self.job_seconds * weight + latest.job_seconds;
    }

    fn running(&self) -> f64 {
        self.job_seconds / self.seconds
    }

    fn cores_each(&self) -> f64 {
        (self.cpu_seconds / self.job_seconds).clamp(f64::EPSILON, MOST_CORES_OF_CLUSTER)
    }

    /// The number of jobs with which so many cores would be busy.
    fn jobs_on(&self, cores: f64) -> usize {
        let idle = cores - self.cpu_seconds / self.seconds;
        (self.running() + idle / self.cores_each()) as usize
    }
}

pub(super) struct Capacity {
    jobs: usize,
    /// The user's `--jobs`.
    most: Option<usize>,
    first: Option<Sample>,
    last: Option<Sample>,
    recent: Load,
    usual: Load,
    adjusted_at: Option<Instant>,
    failed_at: Option<Instant>,
    announced: BTreeSet<usize>,
}

impl Capacity {
    pub fn new(most: Option<usize>) -> Self {
        Self {
            jobs: 1,
            most,
            first: None,
            last: None,
            recent: Load::default(),
            usual: Load::default(),
            adjusted_at: None,
            failed_at: None,
            announced: BTreeSet::new(),
        }
    }

    pub fn jobs(&self) -> usize {
        self.jobs
    }

    /// A cluster has failed beside so many others.
    pub fn note_failure(&mut self, others: usize) {
        self.jobs = self.jobs.min(others);
        self.failed_at = self.last.map(|sample| sample.at);
    }

    /// So many jobs have been `running` since the last sample.
    pub fn observe(&mut self, sample: Sample, running: usize) {
        self.first.get_or_insert(sample);
        let Some(last) = self.last.replace(sample).filter(|_| running > 0) else {
            return;
        };
        let seconds = (sample.at - last.at).as_secs_f64();
        let latest = Load {
            seconds,
            cpu_seconds: sample.cpu_seconds_since(&last),
            job_seconds: seconds * running as f64,
        };
        self.recent.add(&latest, RECENT_SECONDS);
        self.usual.add(&latest, USUAL_SECONDS);
    }

    /// Changes the number of jobs, at most to twice as many. Returns what the user has not been
    /// told yet.
    pub fn adjust(&mut self) -> Option<String> {
        let has_load = self.recent.seconds > 0.0;
        let (first, last) = self.first.zip(self.last).filter(|_| has_load)?;
        if (self.adjusted_at).is_some_and(|earlier| last.at < earlier + SETTLES_WITHIN) {
            return None;
        }
        self.adjusted_at = Some(last.at);
        let running = self.recent.running();
        let cores_each = self.recent.cores_each().max(self.usual.cores_each());
        let grown = |load: &Load| load.jobs_on(last.cores * BUSY_AFTER_GROWTH);
        let fewest = grown(&self.recent).min(grown(&self.usual));
        let most = self.recent.jobs_on(last.cores * MOST_BUSY);

        let bytes_each = (first.free_bytes - last.free_bytes) / running.ceil();
        let bytes_each = bytes_each.max(LEAST_BYTES_OF_CLUSTER);
        // A later plan may need twice as much, and one cluster's share stays free.
        let by_memory = (running + (last.free_bytes / bytes_each - 1.0) / 2.0) as usize;

        let carried = self.jobs.clamp(fewest, most);
        let carried = carried.min(by_memory).max(1);
        let wanted = self.most.unwrap_or(usize::MAX);
        let may_grow = (self.failed_at).is_none_or(|failed| failed + FAILURE_LIMITS_FOR <= last.at);
        let most_growth = if may_grow { self.jobs } else { 0 };
        self.jobs = carried.min(wanted).min(self.jobs + most_growth);

        let is_lowered = self.most.is_some() && carried < wanted && self.jobs == carried;
        let is_news = is_lowered || self.most.is_none() && self.jobs > 1;
        let need = format!(
            "each needs {cores_each:.2} of {} cores, and {:.1} GB with {:.1} GB free",
            last.cores,
            bytes_each / 1e9,
            last.free_bytes / 1e9
        );
        let clusters = plural(self.jobs as u64, "cluster", "clusters");
        (is_news && self.announced.insert(self.jobs)).then(|| match is_lowered {
            true => format!("--jobs {wanted} is lowered to {clusters}: {need}"),
            false => format!("{clusters} at once: {need}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine on which a job ends every five seconds.
    struct Machine {
        capacity: Capacity,
        sample: Sample,
        bytes: f64,
        news: Vec<String>,
    }

    impl Machine {
        fn new(cores: f64, gigabytes: f64, most: Option<usize>) -> Self {
            let sample = Sample {
                at: Instant::now(),
                cores,
                cpu_seconds: 0.0,
                cpu_seconds_of_cgroup: 0.0,
                free_bytes: gigabytes * 1e9,
            };
            let mut capacity = Capacity::new(most);
            capacity.observe(sample, 0);
            Self {
                capacity,
                sample,
                bytes: sample.free_bytes,
                news: Vec::new(),
            }
        }

        /// The jobs after five minutes, if each needs these cores and GB, beside `other` cores.
        fn settle(&mut self, needs: (f64, f64), other: f64) -> usize {
            self.run_for(5, needs, other)
        }

        fn run_for(&mut self, minutes: u32, (cores, gigabytes): (f64, f64), other: f64) -> usize {
            for _ in 0..minutes * 12 {
                let jobs = self.capacity.jobs();
                let busy = (jobs as f64 * cores + other).min(self.sample.cores);
                self.sample.at += Duration::from_secs(5);
                self.sample.cpu_seconds += busy * 5.0;
                self.sample.free_bytes = self.bytes - jobs as f64 * gigabytes * 1e9;
                assert!(self.sample.free_bytes > 0.0, "{jobs} jobs are too many");
                self.capacity.observe(self.sample, jobs);
                self.news.extend(self.capacity.adjust());
            }
            self.capacity.jobs()
        }
    }

    #[test]
    fn the_jobs_fill_the_cores_of_any_machine() {
        assert_eq!(Machine::new(2.0, 24.0, None).settle((1.6, 3.0), 0.0), 1);
        assert_eq!(Machine::new(2.0, 24.0, None).settle((0.3, 0.3), 0.0), 5);
        assert_eq!(Machine::new(32.0, 128.0, None).settle((0.3, 0.3), 0.0), 93);
        assert_eq!(
            Machine::new(64.0, 128.0, None).run_for(30, (1.0, 0.3), 32.0),
            22
        );
    }

    #[test]
    fn memory_limits_the_jobs_too() {
        assert_eq!(Machine::new(32.0, 16.0, None).settle((0.3, 3.0), 0.0), 3);
    }

    #[test]
    fn it_backs_off_while_other_programs_fill_the_cores() {
        let mut machine = Machine::new(2.0, 24.0, None);
        assert_eq!(machine.settle((0.3, 0.3), 0.0), 5);
        assert_eq!(machine.settle((0.3, 0.3), 4.0), 1);
        assert_eq!(machine.run_for(20, (0.3, 0.3), 0.0), 5);
    }

    #[test]
    fn a_heavy_cluster_gets_no_neighbour_while_it_waits_for_a_broker() {
        let mut machine = Machine::new(2.0, 24.0, None);
        assert_eq!(machine.settle((1.9, 1.0), 0.0), 1);
        assert_eq!(machine.run_for(2, (0.2, 1.0), 0.0), 1);
    }

    #[test]
    fn it_stays_below_a_cluster_that_has_failed_for_some_minutes() {
        let mut machine = Machine::new(2.0, 24.0, None);
        assert_eq!(machine.settle((0.3, 0.3), 0.0), 5);
        machine.capacity.note_failure(3);
        machine.sample.at += Duration::from_secs(240);
        machine.sample.cpu_seconds += 3.0 * 0.3 * 240.0;
        machine.capacity.observe(machine.sample, 3);
        machine.capacity.adjust();
        assert_eq!(machine.capacity.jobs(), 3);
        assert_eq!(machine.settle((0.3, 0.3), 0.0), 5);
    }

    #[test]
    fn the_users_number_is_lowered_with_the_reason_and_never_raised() {
        let mut machine = Machine::new(2.0, 24.0, Some(3));
        assert_eq!(machine.settle((0.3, 0.3), 0.0), 3);
        assert_eq!(machine.news, [""; 0]);

        let mut machine = Machine::new(2.0, 24.0, Some(16));
        assert_eq!(machine.settle((0.3, 0.3), 0.0), 5);
        let lowered = "--jobs 16 is lowered to 5 clusters: each needs 0.30 of 2 cores";
        assert!(machine.news[0].starts_with(lowered), "{:?}", machine.news);
    }
}
