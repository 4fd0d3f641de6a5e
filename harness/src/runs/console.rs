//! Shows the events of a run on the terminal.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use checker::command_line::print;
use checker_base::text::{capitalised, plural, visible};
use checker_history::conformance::Status;
use checker_verdict::{Conclusion, Verdict};
use harness_base::folder::Folder;
use harness_base::invocation::program_name;
use harness_base::program::quoted;
use harness_base::threads::block_on;
use harness_run::results::stored::BROKER_DATA;
use harness_run::{Event, Observer, Shutdown};
use nemesis_core::Schedule;
use tokio::sync::watch;

use super::progress::Progress;
use super::wording;
use harness_options::store;
use harness_options::{RunOptions, RuntimeName, flags};

/// Prints only alarms and interrupts, for runs of many seeds.
pub fn brief() -> Observer {
    Arc::new(print_brief)
}

pub fn print_brief(event: Event<'_>) {
    if let Event::Alarm(anomaly) = event {
        to_stderr!("ALARM {anomaly}");
    } else if let Some(line) = brief_line(event) {
        to_stderr!("{line}");
    }
}

fn brief_line(event: Event<'_>) -> Option<&str> {
    match event {
        Event::Notice(text) => Some(text),
        Event::Interrupted(Shutdown::Graceful) => Some(
            "interrupted: healing faults, then a final read, the check and clean-up (interrupt \
             again to end within ten seconds)",
        ),
        Event::Interrupted(_) => Some("interrupted again: cleaning up for a few seconds at most"),
        _ => None,
    }
}

/// Shows one real run: a lasting line for each phase, fault and alarm, above the progress bar.
pub struct Console {
    args: RunOptions,
    schedule: Schedule,
    board: Progress,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    folder: Option<Folder>,
    stays_up: bool,
    drawing: Option<(watch::Sender<bool>, JoinHandle<()>)>,
}

impl Console {
    pub fn new(args: &RunOptions, schedule: &Schedule) -> Arc<Self> {
        Arc::new(Self {
            args: args.clone(),
            schedule: schedule.clone(),
            board: Progress::new(args.messages(), args.get(&flags::TIME), schedule),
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
                self.board.say(&match self.args.runtime() {
                    RuntimeName::External => "connecting to the external cluster".to_owned(),
                    _ => {
                        let brokers =
                            plural(self.args.get(&flags::BROKERS).into(), "broker", "brokers");
                        format!("starting {brokers}")
                    }
                });
            }
            Event::Ready(bootstrap) => {
                self.board.say(&format!("brokers at {bootstrap}"));
                // Print the addresses before the faults begin.
                if self.args.protocols().stays_up() && !self.schedule.faults.is_empty() {
                    self.print_addresses(bootstrap);
                }
            }
            Event::StaysUp(bootstrap) => {
                self.finish();
                self.state().stays_up = true;
                to_stderr!(
                    "the cluster stays up until Ctrl-C; the verdict covers only the run so far"
                );
                if self.schedule.faults.is_empty() || !self.args.protocols().stays_up() {
                    self.print_addresses(bootstrap);
                }
            }
            Event::Interrupted(_) if self.state().stays_up => {}
            Event::Phase(name) => {
                if self.board.phase(name) {
                    self.board.say(&self.phase_line(name));
                }
            }
            Event::Clients(clients, high_watermarks) => self.board.watch(clients, high_watermarks),
            Event::Fault(step) => {
                self.board.fault(step);
                wording::fault_line(step).inspect(|line| self.board.say(line));
            }
            Event::FaultsEnded(executed) => self.store_schedule(Some(executed)),
            Event::LargeBatch(result) => {
                if self.args.get(&flags::JSON)
                    || self.args.get(&flags::TUI)
                    || !std::io::stdout().is_terminal()
                {
                    self.board.say(&result.to_string());
                }
                if !self.args.get(&flags::JSON) {
                    to_stdout!("{result}");
                }
            }
            Event::FailFast(violation) => self.board.say(&format!(
                "--fail-fast: stopping at {violation}; healing faults, then a final read and the \
                 check"
            )),
            Event::BrokerFailed(text) | Event::Irregular(text) => self.board.say(text),
            Event::Alarm(anomaly) => self.board.raise_alarm(anomaly),
            // An aborted run has not looked at the cluster.
            Event::NotRecovered("") => {}
            Event::NotRecovered(missing) => self.board.say(&format!("not recovered: {missing}")),
            Event::Checking(failures) => {
                self.finish();
                for failure in failures {
                    self.board.say(&format!("test bed: {failure}"));
                }
                self.board.say("checking the history and cleaning up");
            }
            other => _ = brief_line(other).inspect(|line| self.board.say(line)),
        }
    }

    fn print_addresses(&self, bootstrap: &str) {
        let line = format!("KAFKA_BOOTSTRAP_SERVERS={bootstrap}");
        match self.args.get(&flags::JSON) {
            true => to_stderr!("{line}"),
            false => to_stdout!("{line}"),
        }
    }

    fn phase_line(&self, name: &str) -> String {
        let phase = wording::phase(name);
        if name != wording::MAIN {
            return phase.line.to_owned();
        }
        let faults = plural(self.schedule.faults.len() as u64, "fault", "faults");
        format!("{}, with {faults} scheduled", phase.line)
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
    fn store_schedule(&self, executed: Option<&[nemesis_core::executor::ExecutedFault]>) {
        if let Some(folder) = &self.state().folder {
            let _ = store::schedule(folder, &self.args, &self.schedule, executed);
        }
    }

    fn start_drawing(&self, runtime: &str) {
        let (seed, nemesis) = (self.schedule.seed, self.args.nemesis());
        let title = format!("seed {seed}, {runtime}, nemesis {nemesis}");
        self.board.begin(title);
        let board = self.board.clone();
        let tui = self.args.get(&flags::TUI);
        let (stop, stopped) = watch::channel(false);
        let thread = std::thread::spawn(move || _ = block_on(board.show(stopped, tui)));
        self.state().drawing = Some((stop, thread));
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        harness_base::threads::lock(&self.state)
    }
}

/// Prints the headline after `prefix`, and the incidents with quotes from the logs in `folder`.
pub fn print_verdict(verdict: &Verdict, prefix: &str, folder: &Path) {
    if !verdict.cases.is_empty() {
        return print_cases(verdict, prefix, folder);
    }
    let mut verdict = verdict.clone();
    checker_report::add_quotes(&mut verdict, folder);
    let text = print::incidents(&verdict, print::INCIDENTS_SHOWN);
    to_stdout_raw!(
        "{prefix}{}",
        checker_base::text::without_runner_commands(&text)
    );
}

/// Prints each conformance case that fails, and why others were not tried.
fn print_cases(verdict: &Verdict, prefix: &str, folder: &Path) {
    for incident in &verdict.incidents {
        to_stdout!("{}", visible(&capitalised(&incident.headline)));
        incident
            .story
            .iter()
            .for_each(|it| to_stdout!("  {}", visible(&it.says)));
    }
    let mut counts = BTreeMap::<_, u64>::new();
    for case in &verdict.cases {
        let accepted = case.accepted.as_ref().map(|it| ("accepted", it));
        if let Some(why) =
            accepted.or((case.status == Status::Skipped).then_some(("skipped", &case.message)))
        {
            *counts.entry(why).or_default() += 1;
        }
    }
    for ((word, why), count) in counts {
        let each = if count > 1 {
            ", each for this reason"
        } else {
            ""
        };
        to_stdout!(
            "{} {word}{each}: {}",
            plural(count, "case", "cases"),
            visible(why)
        );
    }
    for note in &verdict.notes {
        to_stdout!("note: {}", visible(note));
    }
    print_what_helps(verdict, folder);
    to_stdout!("{prefix}{}", verdict.sentence);
}

/// Says where the scripts of the failures are, and how to accept them.
fn print_what_helps(verdict: &Verdict, folder: &Path) {
    let failures = Vec::from_iter(verdict.cases.iter().filter(|case| case.is_failure()));
    if failures.is_empty() {
        return;
    }
    if failures.iter().any(|case| !case.reproduction.is_null()) {
        let scripts = folder.join("scripts");
        to_stdout!(
            "scripts that show failed cases without the harness: {}",
            scripts.display()
        );
    }
    to_stdout!("to accept them, add this to the file of --accepted:");
    to_stdout!("  [[bug]]\n  cases = [");
    for case in failures {
        to_stdout!("    {:?},", visible(&case.name));
    }
    to_stdout!("  ]\n  reason = \"\"");
}

/// Prints the commands that lead from a failed run to a bug report.
pub fn print_next_steps(verdict: &Verdict, folder: &Folder) {
    if verdict.incidents.is_empty() {
        return;
    }
    if folder.file(BROKER_DATA).is_dir() {
        to_stdout!("data: {}", folder.shown(BROKER_DATA));
    }
    let report = folder.shown("report.html");
    let folder = quoted(report.trim_end_matches("/report.html"));
    to_stdout!("next:");
    for (command, purpose) in [
        ("explain", "the first incident, step by step"),
        ("shrink", "a quick test that shows it"),
        ("bundle", "an archive for a bug report"),
    ] {
        if command == "bundle"
            || verdict.cases.is_empty() && (command != "shrink" || !verdict.faults.is_empty())
        {
            to_stdout!("  {} {command:7} {folder}  # {purpose}", program_name());
        }
    }
}

/// Prints the checks that could not have failed, with the reasons. They take nothing from a proof
/// of a violation, and would push that off the screen.
pub fn print_not_checked(verdict: &Verdict) {
    let is_qualified = verdict.verdict != Conclusion::Invalid && verdict.counts.acknowledged > 0;
    if is_qualified && !verdict.not_checked.is_empty() {
        let count = plural(verdict.not_checked.len() as u64, "anomaly", "anomalies");
        let reasons = BTreeSet::from_iter(verdict.not_checked.values().map(String::as_str));
        to_stdout!(
            "not checked: {count}, because {}",
            Vec::from_iter(reasons).join("; ")
        );
    }
}
