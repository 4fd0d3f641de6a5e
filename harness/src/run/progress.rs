//! Progress on standard error: a bar on a terminal, otherwise a line every few seconds, or a
//! full-screen view ([`super::tui`]).

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use nemesis::{Fault, Schedule, Step, StepKind};
use tokio::sync::watch;

use super::tui::{self, FaultLine, PartitionLine, View};
use harness_workload::sampler::Ends;
use harness_workload::workload::{Clients, Stats};

const LINE_EVERY: Duration = Duration::from_secs(5);
const BAR_EVERY: Duration = Duration::from_millis(200);

/// The progress display's shared state.
#[derive(Clone)]
pub struct Progress {
    inner: Arc<Mutex<Shown>>,
    changed: Arc<watch::Sender<u64>>,
}

struct Shown {
    title: String,
    began: Instant,
    phase: String,
    /// Active faults: id and description.
    faults: Vec<(u32, String)>,
    /// All scheduled faults: id, start in milliseconds into the main phase, and description.
    scheduled: Vec<(u32, u64, String)>,
    /// Ids of the faults that have ended.
    over: BTreeSet<u32>,
    clients: Option<Clients>,
    high_watermarks: Ends,
    wanted: u64,
}

const UPCOMING: usize = 2;

impl Progress {
    /// The bar is full at `wanted` acknowledged messages.
    #[must_use]
    pub fn new(wanted: u64, schedule: &Schedule) -> Self {
        let words = |fault: &Fault| {
            let (kind, what) = (fault.action.kind(), fault.action.describe());
            (fault.id, fault.at_ms, format!("{kind}: {what}"))
        };
        let shown = Shown {
            title: String::new(),
            began: Instant::now(),
            phase: "setup".to_owned(),
            faults: Vec::new(),
            scheduled: schedule.faults.iter().map(words).collect(),
            over: BTreeSet::new(),
            clients: None,
            high_watermarks: Ends::default(),
            wanted,
        };
        Self {
            inner: Arc::new(Mutex::new(shown)),
            changed: Arc::new(watch::channel(0).0),
        }
    }

    /// Starts the clock.
    pub fn begin(&self, title: String) {
        let mut shown = self.lock();
        (shown.title, shown.began) = (title, Instant::now());
    }

    pub fn phase(&self, name: &str) {
        let before = std::mem::replace(&mut self.lock().phase, name.to_owned());
        if before != name {
            self.changed.send_modify(|n| *n += 1);
        }
    }

    pub fn watch(&self, clients: &Clients, high_watermarks: &Ends) {
        let mut shown = self.lock();
        (shown.clients, shown.high_watermarks) = (Some(clients.clone()), high_watermarks.clone());
    }

    pub fn fault(&self, step: &Step) {
        let id = step.fault.id;
        let mut shown = self.lock();
        shown.faults.retain(|(other, _)| *other != id);
        match step.kind {
            StepKind::Asked | StepKind::Effective => {
                let name = |(at, node): (usize, _)| match step.value["targets"][at].as_str() {
                    Some(service) => service.to_owned(),
                    None => format!("{node}"),
                };
                let targets: Vec<String> = step.targets.iter().enumerate().map(name).collect();
                let kind = step.fault.action.kind();
                let words = match targets.is_empty() {
                    // A target that is not a node appears in the fault's description.
                    true => format!("{kind}: {}", step.fault.action.describe()),
                    false => format!("{kind} of {}", targets.join(" ")),
                };
                shown.faults.push((id, words));
            }
            StepKind::Healed | StepKind::Verified | StepKind::Skipped => {
                shown.over.insert(id);
            }
        }
        drop(shown);
        self.changed.send_modify(|n| *n += 1);
    }

    #[must_use]
    pub fn view(&self) -> View {
        let shown = self.lock();
        let ends = shown
            .high_watermarks
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let mut view = View {
            title: shown.title.clone(),
            seconds: shown.began.elapsed().as_secs_f64(),
            phase: shown.phase.clone(),
            acknowledged: (0, shown.wanted),
            over: (shown.over.len(), shown.scheduled.len()),
            ..View::default()
        };
        let now = shown.faults.iter().map(|(_, words)| FaultLine {
            now: true,
            words: words.clone(),
        });
        let begun = |id: &u32| shown.over.contains(id) || shown.faults.iter().any(|f| f.0 == *id);
        let next = shown.scheduled.iter().filter(|(id, _, _)| !begun(id));
        let next = next.take(UPCOMING).map(|(_, at_ms, words)| FaultLine {
            now: false,
            words: format!(
                "{words} (at {:.1} s of the main phase)",
                *at_ms as f64 / 1000.0
            ),
        });
        view.faults = now.chain(next).collect();
        let Some(clients) = &shown.clients else {
            return view;
        };
        let stats = &clients.stats;
        view.acknowledged.0 = stats.acknowledged.load(Ordering::Relaxed);
        view.counts = counts(stats);
        let (acknowledged, read) = (clients.acknowledged_to(), clients.seen_to());
        let partitions = (0_i32..).zip(acknowledged.iter().zip(&read));
        view.partitions = partitions
            .map(|(partition, (acknowledged, read))| {
                let end = ends.get(&partition);
                PartitionLine {
                    partition,
                    leader: end.map(|end| end.leader),
                    epoch: end.map(|end| end.epoch),
                    acknowledged: *acknowledged,
                    watermark: end.map(|end| end.high_watermark),
                    read: *read,
                }
            })
            .collect();
        view
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Shown> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn line(&self) -> (u64, u64, String) {
        let shown = self.lock();
        let seconds = shown.began.elapsed().as_secs_f64();
        let Some(clients) = &shown.clients else {
            return (0, shown.wanted, format!("{seconds:5.1} s  {}", shown.phase));
        };
        let faults: Vec<&str> = shown
            .faults
            .iter()
            .map(|(_, words)| words.as_str())
            .collect();
        let faults = if faults.is_empty() {
            "none".to_owned()
        } else {
            faults.join(", ")
        };
        let stats = &clients.stats;
        let acknowledged = stats.acknowledged.load(Ordering::Relaxed);
        let mut line = format!(
            "{seconds:5.1} s  {:<11} acknowledged {acknowledged}",
            shown.phase
        );
        for (name, n) in counts(stats) {
            line.push_str(&format!(", {name} {n}"));
        }
        line.push_str(&format!("; fault: {faults}"));
        (acknowledged, shown.wanted, line)
    }

    /// Shows progress until `stop` is true; full screen if `whole` is set and there is a terminal.
    pub async fn show(self, stop: watch::Receiver<bool>, whole: bool) {
        let terminal = std::io::stderr().is_terminal();
        match (whole, terminal) {
            (false, true) => return self.show_bar(stop).await,
            (false, false) => {}
            (true, true) => match tui::show(|| self.view(), &stop) {
                Ok(()) => return,
                Err(error) => {
                    to_stderr!("--tui is not possible here ({error}); progress is told in lines");
                }
            },
            (true, false) => {
                to_stderr!("--tui needs a terminal on standard error; progress is told in lines");
            }
        }
        self.show_lines(stop).await;
    }

    async fn show_bar(self, mut stop: watch::Receiver<bool>) {
        let bar = ProgressBar::new(1);
        let style = ProgressStyle::with_template("[{bar:24}] {wide_msg}");
        bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
        while !*stop.borrow() {
            let (done, wanted, line) = self.line();
            bar.set_length(wanted.max(done).max(1));
            bar.set_position(done);
            bar.set_message(line);
            let waited = tokio::time::timeout(BAR_EVERY, stop.wait_for(|stop| *stop));
            if waited.await.is_ok() {
                break;
            }
        }
        bar.finish_and_clear();
    }

    async fn show_lines(self, mut stop: watch::Receiver<bool>) {
        let mut changed = self.changed.subscribe();
        while !*stop.borrow() {
            to_stderr!("{}", self.line().2);
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                _ = changed.changed() => {}
                () = tokio::time::sleep(LINE_EVERY) => {}
            }
        }
    }
}

/// Returns the named counters. All but `polled` and `unseen` are omitted while zero.
fn counts(stats: &Stats) -> Vec<(&'static str, u64)> {
    let get = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
    let always = [("polled", get(&stats.polled)), ("unseen", stats.unseen())];
    let some = [
        ("unknown", get(&stats.unknown)),
        ("failed", get(&stats.failed)),
        ("corrupt", get(&stats.corrupt)),
        ("drained", get(&stats.drained)),
    ];
    let some = some.into_iter().filter(|(_, count)| *count > 0);
    always.into_iter().chain(some).collect()
}
