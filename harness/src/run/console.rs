//! Shows the events of a run on the terminal.

use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use checker::Verdict;
use harness_base::folder::Folder;
use harness_base::threads::block_on;
use harness_run::{Event, Observer, Shutdown};
use nemesis::Schedule;
use tokio::sync::watch;

use super::progress::Progress;
use super::store;
use crate::args::RunArgs;

/// Prints only alarms and interrupts, for runs of many seeds.
pub fn brief() -> Observer {
    Arc::new(print_brief)
}

fn print_brief(event: Event<'_>) {
    match event {
        Event::Notice(text) => to_stderr!("{text}"),
        Event::Interrupted(Shutdown::Graceful) => to_stderr!(
            "interrupted: healing, draining what can be drained, checking, cleaning up (once \
             more: clean up at once)"
        ),
        Event::Interrupted(_) => to_stderr!("interrupted again: cleaning up at once"),
        _ => {}
    }
}

/// Shows every event of one real run.
pub struct Console {
    args: RunArgs,
    schedule: Schedule,
    board: Progress,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    folder: Option<Folder>,
    drawing: Option<(watch::Sender<bool>, JoinHandle<()>)>,
}

impl Console {
    pub fn new(args: &RunArgs, schedule: &Schedule) -> Arc<Self> {
        Arc::new(Self {
            args: args.clone(),
            schedule: schedule.clone(),
            board: Progress::new(args.messages(), schedule),
            state: Mutex::default(),
        })
    }

    pub fn show(&self, event: Event<'_>) {
        match event {
            Event::Started {
                folder,
                runtime,
                reason,
                broker,
            } => {
                to_stderr!(
                    "seed {}; results in {}",
                    self.schedule.seed,
                    folder.shown("")
                );
                reason.inspect(|reason| to_stderr!("runtime {runtime}: {reason}"));
                broker.inspect(|broker| to_stderr!("broker: {broker}"));
                self.state().folder = Some(folder.clone());
                self.store_schedule(None);
                self.start_drawing(runtime);
            }
            Event::Phase(name) => self.board.phase(name),
            Event::Clients(clients, high_watermarks) => self.board.watch(clients, high_watermarks),
            Event::Fault(step) => self.board.fault(step),
            Event::FaultsEnded(executed) => self.store_schedule(Some(executed)),
            Event::LargeBatch(result) => {
                to_stderr!("{result}");
                if !self.args.json {
                    to_stdout!("{result}");
                }
            }
            Event::FailFast(violation) => to_stderr!(
                "--fail-fast: stopped by {violation}; healing, draining, checking, cleaning up"
            ),
            Event::BrokerFailed(text) | Event::Irregular(text) => to_stderr!("{text}"),
            Event::NotRecovered(missing) => to_stderr!("not recovered: {missing}"),
            Event::Checking(failures) => {
                self.finish();
                failures.iter().for_each(|it| to_stderr!("test bed: {it}"));
            }
            other => print_brief(other),
        }
    }

    /// Removes the progress display before the final output. Returns the run's folder, if any.
    pub fn finish(&self) -> Option<Folder> {
        let drawing = self.state().drawing.take();
        if let Some((stop, thread)) = drawing {
            stop.send_replace(true);
            // A panic in the display has already been printed, and the run continues without it.
            let _ = thread.join();
        }
        self.state().folder.clone()
    }

    /// Stores the schedule early, so that a killed run can be replayed. It is stored again at the
    /// end, where an error is reported.
    fn store_schedule(&self, executed: Option<&[nemesis::executor::ExecutedFault]>) {
        if let Some(folder) = &self.state().folder {
            let _ = store::schedule(folder, &self.args, &self.schedule, executed);
        }
    }

    fn start_drawing(&self, runtime: &str) {
        let (seed, nemesis) = (self.schedule.seed, self.args.nemesis());
        let title = format!("seed {seed}, {runtime}, nemesis {nemesis}");
        self.board.begin(title);
        let (board, tui, (stop, stopped)) =
            (self.board.clone(), self.args.tui, watch::channel(false));
        let thread = std::thread::spawn(move || _ = block_on(board.show(stopped, tui)));
        self.state().drawing = Some((stop, thread));
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Prints the checks that could not have failed, with the reasons.
pub fn print_not_checked(verdict: &Verdict) {
    if verdict.counts.acknowledged > 0 {
        for line in verdict.not_checked_lines() {
            to_stdout!("not checked: {line}");
        }
    }
}
