//! Progress on standard error: a bar on a terminal, otherwise a line after a long silence, or a
//! full-screen view ([`super::tui`]).

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use harness_base::output;
use harness_workload::sampler::Ends;
use harness_workload::traffic::{Clients, Stats};
use nemesis_core::{Fault, Schedule, Step, StepKind};
use tokio::sync::watch;

use super::tui::{self, FaultLine, PartitionLine, View};
use super::wording::{self, MAIN, SETUP, Status};

/// Without a terminal, a line after this much silence shows that the run is alive.
const SILENCE_MAX: Duration = Duration::from_secs(15);
const TICK: Duration = Duration::from_millis(200);
/// Columns that stay free for the `^C` that the terminal echoes. A line that wraps would stay.
const MARGIN: usize = 3;

/// The progress display's shared state.
#[derive(Clone)]
pub struct Progress {
    inner: Arc<Mutex<Shown>>,
}

struct Shown {
    title: String,
    began: Instant,
    last_line: Instant,
    /// The phase's name in the history.
    phase: String,
    phase_began: Instant,
    /// Active faults: id and description.
    faults: Vec<(u32, String)>,
    /// All scheduled faults: id, start in milliseconds into the main phase, and description.
    scheduled: Vec<(u32, u64, String)>,
    /// Ids of the faults that have ended.
    over: BTreeSet<u32>,
    /// The lines that were printed for alarms.
    alarms: Vec<String>,
    clients: Option<Clients>,
    high_watermarks: Ends,
    wanted: u64,
    main: Duration,
}

const UPCOMING: usize = 2;

impl Progress {
    /// The main phase lasts for `main`, and then until `wanted` messages are acknowledged.
    pub fn new(wanted: u64, main: Duration, schedule: &Schedule) -> Self {
        let words = |fault: &Fault| {
            let (name, what) = (wording::fault_name(fault), fault.describe());
            (fault.id, fault.at_ms, format!("{name}: {what}"))
        };
        let now = Instant::now();
        let shown = Shown {
            title: String::new(),
            began: now,
            last_line: now,
            phase: SETUP.to_owned(),
            phase_began: now,
            faults: Vec::new(),
            scheduled: schedule.faults.iter().map(words).collect(),
            over: BTreeSet::new(),
            alarms: Vec::new(),
            clients: None,
            high_watermarks: Ends::default(),
            wanted,
            main,
        };
        Self {
            inner: Arc::new(Mutex::new(shown)),
        }
    }

    /// Starts the clock.
    pub fn begin(&self, title: String) {
        let (mut shown, now) = (self.lock(), Instant::now());
        (shown.title, shown.began, shown.last_line) = (title, now, now);
    }

    /// Prints a lasting line, with the time since the run began.
    pub fn say(&self, text: &str) {
        let line = self.stamped(text);
        to_stderr!("{line}");
    }

    pub(crate) fn raise_alarm(&self, anomaly: &str) {
        let line = harness_base::output::for_the_log(self.stamped(&format!("ALARM {anomaly}")));
        self.lock().alarms.push(line.clone());
        to_stderr!("{line}");
    }

    fn stamped(&self, text: &str) -> String {
        let mut shown = self.lock();
        shown.last_line = Instant::now();
        wording::stamped(shown.began.elapsed().as_secs_f64(), text)
    }

    /// Returns whether the phase is a new one.
    pub fn phase(&self, name: &str) -> bool {
        let mut shown = self.lock();
        let is_new = shown.phase != name;
        if is_new {
            (shown.phase, shown.phase_began) = (name.to_owned(), Instant::now());
        }
        is_new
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
                let name = wording::fault_name(&step.fault);
                let words = match wording::targets(step) {
                    Some(targets) => format!("{name} on {targets}"),
                    None => name,
                };
                shown.faults.push((id, words));
            }
            StepKind::Healed | StepKind::Verified | StepKind::Skipped => {
                shown.over.insert(id);
            }
        }
    }

    pub fn view(&self) -> View {
        let shown = self.lock();
        let ends = harness_base::threads::lock(&shown.high_watermarks).clone();
        let status = shown.status(Instant::now());
        let mut view = View {
            title: shown.title.clone(),
            seconds: status.seconds,
            phase: wording::phase(&shown.phase).title.to_owned(),
            done: status.done,
            counts: status.counts,
            alarms: shown.alarms.clone(),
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
        harness_base::threads::lock(&self.inner)
    }

    /// Shows progress until `stop` is true; full screen if `whole` is set and there is a terminal.
    pub async fn show(self, mut stop: watch::Receiver<bool>, whole: bool) {
        let is_terminal = std::io::stderr().is_terminal();
        match (whole, is_terminal) {
            (false, _) => {}
            (true, true) => match tui::show(|| self.view(), &stop) {
                Ok(()) => return,
                Err(error) => to_stderr!("--tui does not work here ({error}); printing lines"),
            },
            (true, false) => to_stderr!("--tui needs a terminal on standard error; printing lines"),
        }
        let has_bar = is_terminal && std::env::var_os("TERM").is_none_or(|term| term != "dumb");
        loop {
            let (status, silence) = {
                let shown = self.lock();
                (shown.status(Instant::now()), shown.last_line.elapsed())
            };
            if has_bar {
                let width = crate::terminal::width().unwrap_or(80);
                output::set_status(&status.fitted(width.saturating_sub(MARGIN)));
            } else if silence >= SILENCE_MAX {
                self.say(&status.plain());
            }
            let waited = tokio::time::timeout(TICK, stop.wait_for(|stop| *stop));
            if waited.await.is_ok() {
                break;
            }
        }
        if has_bar {
            output::set_status("");
        }
    }
}

impl Shown {
    fn stats(&self) -> Option<&Stats> {
        self.clients.as_ref().map(|clients| &*clients.stats)
    }

    fn status(&self, now: Instant) -> Status {
        let of_main = (now - self.phase_began).div_duration_f64(self.main);
        let faults = Vec::from_iter(self.faults.iter().map(|(_, words)| words.as_str()));
        let is_short = |stats: &Stats| get(&stats.acknowledged) < self.wanted;
        let doing = if !faults.is_empty() {
            faults.join(", ")
        } else if self.phase == MAIN && of_main > 1.0 && self.stats().is_some_and(is_short) {
            format!("waiting for {} acknowledgements", self.wanted)
        } else {
            wording::phase(&self.phase).title.to_owned()
        };
        let counts = |stats| counts(stats, &self.phase);
        Status {
            seconds: (now - self.began).as_secs_f64(),
            done: wording::share_done(&self.phase, of_main),
            doing,
            counts: self.stats().map(counts).unwrap_or_default(),
        }
    }
}

fn get(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

/// Returns the counters that mean something in this phase, the most important first.
fn counts(stats: &Stats, phase: &str) -> Vec<(&'static str, u64)> {
    let mut counts = vec![("acknowledged", get(&stats.acknowledged))];
    match phase {
        // Later these consumers have stopped, and what they left is for the final read.
        MAIN => counts.push(("unseen", stats.unseen())),
        "drain" | "drain-again" => counts.push(("read", get(&stats.drained))),
        _ => {}
    }
    let rare = [
        ("indeterminate", get(&stats.unknown)),
        ("failed", get(&stats.failed)),
        ("corrupt", get(&stats.corrupt)),
    ];
    counts.extend(rare.into_iter().filter(|(_, count)| *count > 0));
    counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use harness_options::{RunOptions, flags, schedule_of};

    #[test]
    fn the_bar_follows_the_time_and_not_the_messages() {
        let args = RunOptions::parsed(["--time=30".to_owned()])
            .unwrap()
            .sized();
        let board = Progress::new(0, args.get(&flags::TIME), &schedule_of(&args, 1).unwrap());
        assert!(board.phase(MAIN) && !board.phase(MAIN));
        let shown = board.lock();
        let done = |seconds| {
            shown
                .status(shown.phase_began + Duration::from_secs(seconds))
                .done
        };
        assert!(done(1) < 0.1 && (0.4..0.5).contains(&done(15)) && done(90) < 0.9);
    }

    #[test]
    fn messages_are_unseen_only_while_consumers_could_see_them() {
        let stats = Stats::default();
        stats.acknowledged.store(100, Ordering::Relaxed);
        stats.polled.store(94, Ordering::Relaxed);
        stats.drained.store(30, Ordering::Relaxed);
        let acknowledged = ("acknowledged", 100);
        assert_eq!(counts(&stats, MAIN), [acknowledged, ("unseen", 6)]);
        let again = counts(&stats, "drain-again");
        assert_eq!(again, [acknowledged, ("read", 30)]);
        for phase in ["healed", "restart", "audit"] {
            assert_eq!(counts(&stats, phase), [acknowledged]);
        }
    }
}
