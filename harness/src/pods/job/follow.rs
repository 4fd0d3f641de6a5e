//! Reads the journals of a Job's pods in rounds, until each index has ended.
//!
//! A message is stored only after the folders that it needs, and acknowledged only in the next
//! round. So the launcher or a pod may die at any moment, and no message is taken in twice.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use harness_base::exit::Exit;
use harness_base::interrupt;
use harness_base::pool::Pool;
use harness_hunt::Refusal;

use super::source::Reading;
use super::startup::Startup;
use super::status::{Phase, Pod};
use super::{Entry, Job};
use crate::pods::protocol::{Ending, Message, RESULTS};

/// Each call is a process of about 50 MB.
const CALLS_AT_ONCE: usize = 8;
/// The pods are listed again after this many, so that an evicted one is read within its grace.
const PODS_PER_ROUND: usize = 128;
const PAUSE: Duration = Duration::from_secs(5);
const SHORT_PAUSE: Duration = Duration::from_secs(1);
/// The launcher gives up if the API server cannot be reached for this long.
const LONGEST_OUTAGE: Duration = Duration::from_secs(600);
/// A pod that is missing or pending is waited for this long after the time is up.
const LATEST_START: Duration = Duration::from_secs(300);
/// A call may fail because its pod has just ended, so only this many in a row mean something.
const FAILED_READS: u32 = 4;

/// What a launcher does with the messages of its pods.
pub trait Follower: Send {
    /// The entries of the pod's results that must be here before the message is taken in.
    fn wanted_folders(&self, message: &Message) -> Vec<String>;

    /// It is not new if an earlier launcher has stored and shown it.
    fn take_in(&mut self, job: &Job, entry: Entry, is_new: bool) -> anyhow::Result<()>;

    /// Acts on the messages of a round. `working` are the pods whose commands go on.
    fn after_round(&mut self, job: &Job, working: &[&Pod]) -> anyhow::Result<()>;

    /// Whether this pod's work is no longer needed; with `None`, that of a pod yet to start.
    fn dismisses(&self, _pod: Option<&Pod>) -> bool {
        false
    }

    /// Why the Job cannot succeed, if a message has shown that.
    fn refusal(&self) -> Option<Refusal> {
        None
    }
}

pub struct Endings {
    /// How the last pod of each index has ended, if its last message has arrived.
    pub by_index: BTreeMap<u64, Ending>,
    pub was_interrupted: bool,
    /// Whether a pod that could not be read may still have results.
    pub has_unread_pod: bool,
}

/// What the launcher knows about one pod.
#[derive(Default)]
struct Known {
    position: u64,
    last_read: Option<Instant>,
    failed_reads: u32,
    has_exited: bool,
    was_told_to_stop: bool,
    /// Nothing more can be read from it.
    is_exhausted: bool,
}

/// One call on a pod.
struct Visit<'a> {
    pod: &'a Pod,
    position: u64,
    stops: bool,
}

struct Rounds<'a> {
    job: &'a Job,
    follower: &'a mut dyn Follower,
    startup: Startup,
    known: BTreeMap<String, Known>,
    endings: Endings,
}

impl Job {
    /// Follows the Job to its end. With `stops`, it ends it as an interrupt would. A Job that
    /// cannot start is removed.
    pub fn follow(&self, follower: &mut dyn Follower, stops: bool) -> Result<Endings, Refusal> {
        let mut rounds = Rounds {
            job: self,
            follower,
            startup: Startup::new(),
            known: BTreeMap::new(),
            endings: Endings {
                by_index: BTreeMap::new(),
                was_interrupted: stops,
                has_unread_pod: false,
            },
        };
        if let Some(refusal) = rounds.run().map_err(|error| self.left_after(&error))? {
            to_stderr!("removing the Job {}, which cannot run", self.name);
            self.remove();
            return Err(refusal);
        }
        Ok(rounds.endings)
    }

    /// Fetching a large run and drawing its report takes long, and its pod must not conclude that
    /// the launcher is gone.
    fn keep_in_touch<T>(&self, visit: &Visit, work: impl FnOnce() -> T) -> T {
        let period = self.assignment.longest_silence() / 3;
        std::thread::scope(|scope| {
            let (_while_working, is_done) = mpsc::channel::<()>();
            scope.spawn(move || {
                while is_done.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
                    // The next round reads the same lines, and reports any error.
                    let _ = self.read(visit.pod, visit.position);
                }
            });
            work()
        })
    }

    /// Removes the Job, unless it has the only copy of some results.
    pub fn finish(&self, endings: &Endings) {
        if !endings.has_unread_pod {
            return self.remove();
        }
        let command = self.collect_command();
        warning!(
            PodTrouble,
            "the Job is kept for the pods that could not be read; run: {command}"
        );
    }

    /// For an error of the launcher, after which the Job stays.
    pub(crate) fn left_after(&self, error: &anyhow::Error) -> Refusal {
        let why = format!("{error:#}; the Job is left for: {}", self.collect_command());
        (Exit::Infrastructure, why)
    }
}

impl Rounds<'_> {
    /// Returns why the Job is given up, if it is.
    fn run(&mut self) -> anyhow::Result<Option<Refusal>> {
        let job = self.job;
        job.folder.replay(|entry| self.take_in(entry, false))?;
        let mut is_over = job.is_over().unwrap_or(false);
        loop {
            self.endings.was_interrupted |= interrupt::is_interrupted();
            let pods = self.list_pods()?;
            self.visit(&pods)?;
            let obstacle = self.startup.check(job, &pods).err();
            let refusal = obstacle.map(|why| (Exit::Infrastructure, why));
            if let Some(refusal) = refusal.or_else(|| self.follower.refusal()) {
                return Ok(Some(refusal));
            }
            if self.is_complete(&pods, is_over) {
                self.endings.has_unread_pod = pods.iter().any(|pod| self.is_unread(pod));
                return Ok(None);
            }
            let working = Vec::from_iter(pods.iter().filter(|pod| self.is_working(pod)));
            if let Err(error) = self.follower.after_round(job, &working) {
                warning!(PodTrouble, "{error:#}; this is tried again");
            }
            if working.is_empty() {
                // The pods are listed once more after the Job is over.
                is_over = job.is_over().unwrap_or(is_over);
            }
            let is_hunting = job.assignment.hunt.is_some() && !working.is_empty();
            let is_in_a_hurry = !is_hunting || self.endings.was_interrupted;
            std::thread::sleep(if is_in_a_hurry { SHORT_PAUSE } else { PAUSE });
        }
    }

    fn list_pods(&mut self) -> anyhow::Result<Vec<Pod>> {
        let began = Instant::now();
        let mut listed = self.job.pods();
        if let Err(error) = &listed {
            warning!(PodTrouble, "{error:#}; this is tried again");
        }
        while listed.is_err() && began.elapsed() < LONGEST_OUTAGE && !interrupt::is_interrupted() {
            std::thread::sleep(PAUSE);
            listed = self.job.pods();
        }
        for pod in listed.iter().flatten() {
            let known = self.known.entry(pod.name.clone()).or_default();
            known.is_exhausted |= known.has_exited && pod.phase != Phase::Running;
        }
        listed
    }

    fn is_working(&self, pod: &Pod) -> bool {
        let known = &self.known[&pod.name];
        pod.phase == Phase::Running && !known.has_exited && known.failed_reads < FAILED_READS
    }

    fn is_readable(&self, pod: &Pod) -> bool {
        pod.phase != Phase::Pending && !self.known[&pod.name].is_exhausted
    }

    fn is_unread(&self, pod: &Pod) -> bool {
        let known = &self.known[&pod.name];
        let has_results = matches!(pod.phase, Phase::Running | Phase::Succeeded);
        has_results && !pod.is_terminating && !known.has_exited && known.failed_reads > 0
    }

    fn is_complete(&self, pods: &[Pod], is_job_over: bool) -> bool {
        let assignment = &self.job.assignment;
        let is_late = assignment.elapsed() > assignment.time + LATEST_START;
        let has_more = |pod: &Pod| {
            let known = &self.known[&pod.name];
            // A pod on a dead node terminates for ever.
            let is_given_up = pod.is_terminating || is_late || self.endings.was_interrupted;
            let is_lost = is_given_up && known.failed_reads >= FAILED_READS;
            self.is_readable(pod) && !known.has_exited && !is_lost
        };
        if pods.iter().any(has_more) {
            return false;
        }
        let succeeded = pods.iter().filter(|pod| pod.phase == Phase::Succeeded);
        let mut done = BTreeSet::from_iter(succeeded.map(|pod| pod.index));
        for (index, ending) in &self.endings.by_index {
            if !ending.needs_replacement {
                done.insert(*index);
            }
        }
        done.len() as u64 == assignment.pods()
            || is_job_over
            || is_late
            || self.endings.was_interrupted
            || self.follower.dismisses(None)
    }

    fn visit(&mut self, pods: &[Pod]) -> anyhow::Result<()> {
        let mut due = Vec::from_iter(pods.iter().filter(|pod| self.is_readable(pod)));
        due.sort_by_key(|pod| (!pod.is_terminating, self.known[&pod.name].last_read));
        let visits = Vec::from_iter(due.into_iter().take(PODS_PER_ROUND).map(|pod| {
            let known = &self.known[&pod.name];
            let must_stop = self.endings.was_interrupted || self.follower.dismisses(Some(pod));
            Visit {
                pod,
                position: known.position,
                stops: must_stop && !known.was_told_to_stop && self.is_working(pod),
            }
        }));
        let job = self.job;
        let read = |visit: &Visit| {
            if visit.stops {
                job.ask(&visit.pod.name, &["stop"])?;
            }
            job.read(visit.pod, visit.position)
        };
        let call = |_, visit| Ok(Some((visit, read(visit))));
        Pool::of(CALLS_AT_ONCE).run_in_order(visits.iter(), call, |(visit, reading)| {
            self.conclude_visit(visit, reading)?;
            Ok(ControlFlow::Continue(()))
        })
    }

    fn conclude_visit(
        &mut self,
        visit: &Visit,
        reading: anyhow::Result<Reading>,
    ) -> anyhow::Result<()> {
        let (job, pod) = (self.job, visit.pod);
        let had_exited = self.known[&pod.name].has_exited;
        let error = match reading {
            Ok(reading) => job.keep_in_touch(visit, || self.store(pod, reading))?,
            Err(error) => Some(error),
        };
        let known = self.known.entry(pod.name.clone()).or_default();
        known.last_read = Some(Instant::now());
        let Some(error) = error else {
            known.failed_reads = 0;
            known.was_told_to_stop |= visit.stops;
            known.is_exhausted = had_exited || pod.phase != Phase::Running;
            if pod.phase == Phase::Running {
                self.startup.note_start(pod.index);
            }
            return Ok(());
        };
        known.failed_reads += 1;
        if known.failed_reads == FAILED_READS {
            let why = format!("the pod {} cannot be read: {error:#}", pod.name);
            self.startup.note_unreadable(job, pod, why);
            known.is_exhausted = pod.phase != Phase::Running;
        }
        Ok(())
    }

    /// Returns the error of a download, which is tried again. It fails if `--out` is unwritable.
    fn store(&mut self, pod: &Pod, reading: Reading) -> anyhow::Result<Option<anyhow::Error>> {
        for line in reading.lines {
            for name in self.follower.wanted_folders(&line.message) {
                self.startup.note_results();
                match reading.source.archive(self.job, &name) {
                    Ok(packed) => self.unpack(&name, packed)?,
                    Err(error) => return Ok(Some(error)),
                }
            }
            let entry = Entry {
                pod: pod.name.clone(),
                index: pod.index,
                line,
            };
            self.job.folder.append(&entry)?;
            self.take_in(entry, true)?;
        }
        Ok(None)
    }

    fn unpack(&self, name: &str, packed: Option<Vec<u8>>) -> anyhow::Result<()> {
        let job = self.job;
        let place = PathBuf::from(job.relocation.of_path(&format!("{RESULTS}/{name}")));
        let unwritable = || format!("{} cannot be written", job.out.display());
        let Some(packed) = packed else {
            warning!(
                PodTrouble,
                "the files of {name} are not in the log of their pod; an earlier launcher \
                 may have them in its --out, and the run's seed ends its name"
            );
            return std::fs::create_dir_all(place).with_context(unwritable);
        };
        if job.assignment.hunt.is_some() {
            std::fs::write(job.folder.archive(name), &packed).with_context(unwritable)?;
        }
        job.relocation.unpack(&packed, name, &place)
    }

    fn take_in(&mut self, entry: Entry, is_new: bool) -> anyhow::Result<()> {
        self.startup.note_start(entry.index);
        let known = self.known.entry(entry.pod.clone()).or_default();
        known.position = entry.line.end;
        let endings = &mut self.endings.by_index;
        // An eviction is the ending of its index only until the replacement is heard of.
        if endings
            .get(&entry.index)
            .is_some_and(|ending| ending.needs_replacement)
        {
            endings.remove(&entry.index);
        }
        if let Message::Exited(ending) = &entry.line.message {
            known.has_exited = true;
            endings.entry(entry.index).or_insert_with(|| ending.clone());
        }
        self.follower.take_in(self.job, entry, is_new)
    }
}
