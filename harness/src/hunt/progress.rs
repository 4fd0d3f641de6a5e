//! Shows the events of a hunt or an investigation on the terminal.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use checker_base::text::plural;
use checker_verdict::{Conclusion, Verdict};
use harness_base::program::quoted;
use harness_base::threads::lock;
use harness_hunt::draw::Capabilities;
use harness_hunt::{Estimate, Event, Observer, Progress};
use harness_kafka::secure::concealed;
use harness_options::flags::COORDINATORS_ON_DISK;

use crate::runs::console;

/// Simulations are too many for a line each, so at least this long passes between two lines.
const SHORTEST_PERIOD: Duration = Duration::from_secs(5);
const LONGEST_PERIOD: Duration = Duration::from_secs(60);
const LINES_PER_SIMULATED_HUNT: u32 = 20;
/// Continues a line under its text, past the time in front of it.
const NEXT_LINE: &str = "\n         ";

/// Shows only alarms, notices and interrupts.
pub(super) fn quiet() -> Observer {
    let notices = Notices::default();
    Arc::new(move |event| {
        if let Event::Run(event) = event {
            notices.show(event);
        }
    })
}

/// The notices that have been shown. Most runs on one cluster have the same ones.
#[derive(Default)]
struct Notices(Mutex<BTreeSet<String>>);

impl Notices {
    fn show(&self, event: harness_run::Event<'_>) {
        if !self.is_repetition(&event) {
            console::print_brief(event);
        }
    }

    fn is_repetition(&self, event: &harness_run::Event<'_>) -> bool {
        match event {
            harness_run::Event::Notice(text) => !lock(&self.0).insert((*text).to_owned()),
            _ => false,
        }
    }
}

/// Shows a hunt that may take this long.
pub(super) fn of_hunt(time: Duration) -> Observer {
    let period = (time / LINES_PER_SIMULATED_HUNT).clamp(SHORTEST_PERIOD, LONGEST_PERIOD);
    Terminal::new(Some(time), period).into_observer()
}

/// Shows `harness shrink` or `harness cause`.
pub(super) fn of_investigation() -> Observer {
    Terminal::new(None, SHORTEST_PERIOD).into_observer()
}

struct Terminal {
    /// `None` outside of a hunt.
    hunt_time: Option<Duration>,
    began: Instant,
    period: Duration,
    next_periodic_line: Instant,
    is_simulated: bool,
    has_application: bool,
}

impl Terminal {
    fn new(hunt_time: Option<Duration>, period: Duration) -> Self {
        Self {
            hunt_time,
            began: Instant::now(),
            period,
            next_periodic_line: Instant::now(),
            is_simulated: false,
            has_application: false,
        }
    }

    fn into_observer(self) -> Observer {
        let terminal = Mutex::new(self);
        let notices = Notices::default();
        Arc::new(move |event| match event {
            // A signal is reported at once, even while another thread holds the lock.
            Event::Run(event) => notices.show(event),
            event => lock(&terminal).show(event),
        })
    }

    fn show(&mut self, event: Event<'_>) {
        match event {
            Event::HuntBegan {
                first_seed,
                capabilities,
            } => self.show_beginning(first_seed, capabilities),
            Event::CasesBegan => {
                self.say("running the conformance cases (--no-conform skips them)")
            }
            Event::CasesEnded(verdict) => self.say(&verdict.sentence),
            Event::Calibrated(speed) => self.say(&format!(
                "the faults' timing allows {} ms for a failover, and {} ms for any ISR to shrink",
                speed.failover_ms, speed.isr_shrink_ms
            )),
            Event::Excluded { what, why } => self.say(&format!("{what} is not drawn again: {why}")),
            Event::Imposed { setting, why } => self.say(&format!("every run has {setting}: {why}")),
            Event::Explained { anomalies, why } => {
                self.say(&format!(
                    "{} are no new findings: {why}",
                    anomalies.join(", ")
                ));
            }
            Event::Found { verdict, command } => {
                let incidents = &verdict.incidents;
                let mut reasons = incidents.iter().map(|incident| &incident.accepted);
                let is_accepted = !incidents.is_empty() && reasons.all(Option::is_some);
                let label = if is_accepted {
                    "accepted, and kept: "
                } else {
                    ""
                };
                let headline = verdict.headline();
                self.say(&format!("{label}{headline}{NEXT_LINE}repeat: {command}"));
            }
            Event::Stored(folder) => self.say(&format!("stored: {}", folder.shown("report.html"))),
            Event::Suspected(suspicion) => self.say(&format!("suspicion: {}", suspicion.signature)),
            Event::RunEnded {
                verdict,
                is_accepted,
                seed,
                nemesis,
                progress,
            } => match self.is_simulated {
                true => self.show_simulations(progress),
                false => {
                    let run = format!("run {} (seed {seed}; {nemesis})", progress.runs);
                    self.show_real_run(&run, verdict, is_accepted);
                }
            },
            Event::Shrunk { result, headline } => match headline {
                Some(headline) => self.say(&format!("{result}{NEXT_LINE}{headline}")),
                None => self.say(result),
            },
            Event::Compared {
                symptom,
                standing,
                trials,
                failures,
                baseline_failures,
            } => {
                if !self.is_simulated || self.is_periodic_line_due() {
                    self.restart_period();
                    self.say(&format!(
                        "comparing {symptom}: in {} of {} here, and {} on the baseline; {}",
                        failures,
                        plural(trials, "trial", "trials"),
                        baseline_failures,
                        standing.word()
                    ));
                }
            }
            Event::Regressed(symptom) => self.say(&format!("{symptom} is a regression")),
            Event::Estimated(estimate) => show_estimate(estimate),
            Event::Tried {
                runs,
                elapsed,
                faults,
                reproduced,
                first_incident,
                is_simulated,
            } => {
                let is_in_hunt = self.hunt_time.is_some();
                if !is_simulated || (!is_in_hunt && self.is_periodic_line_due()) {
                    self.restart_period();
                    let result = match (reproduced, first_incident) {
                        (Some(anomaly), _) => anomaly.to_owned(),
                        (None, Some(other)) => format!("not reproduced, but it shows `{other}`"),
                        (None, None) => "not reproduced".to_owned(),
                    };
                    let run = format!("run {runs}, faults: {faults}, {result}");
                    match is_in_hunt {
                        true => self.say(&format!("shrinking: {run}")),
                        false => to_stderr!("[{:>6}] {run}", shown_time(elapsed)),
                    }
                }
            }
            Event::NoLongerFails => to_stderr!(
                "the stored seed no longer fails with this build, so there is no moment to find"
            ),
            Event::Run(event) => console::print_brief(event),
        }
    }

    fn show_beginning(&mut self, first_seed: u64, capabilities: &Capabilities) {
        self.is_simulated = capabilities.is_simulated;
        self.has_application = capabilities.application.is_some();
        let kinds = Vec::from_iter(capabilities.kinds.iter().map(|kind| kind.name()));
        let faults = match kinds.is_empty() {
            true => "without faults".to_owned(),
            false => format!("with: {}", kinds.join(", ")),
        };
        self.say(&format!(
            "hunting for up to {} from seed {first_seed}, {faults}",
            shown_time(self.hunt_time.unwrap_or_default()),
        ));
        if capabilities.has_shared_storage && capabilities.given.get(&COORDINATORS_ON_DISK) {
            self.say(
                "no broker loses its disk or its power in runs with groups or transactions \
                 (--coordinators-on-disk)",
            );
        }
        if self.is_simulated && !self.has_application && cfg!(debug_assertions) {
            let words = concealed::arguments().into_iter().skip(1);
            let words: Vec<_> = words.map(|word| quoted(&word)).collect();
            warning!(
                Advice,
                "this build is not optimised, and simulates several times slower; use: cargo run \
                 --release -p harness -- {}",
                words.join(" ")
            );
        }
    }

    fn show_real_run(&self, run: &str, verdict: &Verdict, is_accepted: bool) {
        let word = verdict.verdict.word();
        let acceptance = if is_accepted { ", but accepted" } else { "" };
        self.say(&format!("{run}: {word}{acceptance}"));
        // Such a run is not stored, and only its verdict says what was compared.
        let has_no_finding = matches!(
            verdict.verdict,
            Conclusion::Valid | Conclusion::Unknown | Conclusion::Vacuous
        );
        if self.has_application && has_no_finding {
            self.say(&verdict.sentence);
        }
    }

    fn show_simulations(&mut self, progress: Progress) {
        if self.is_periodic_line_due() {
            self.restart_period();
            self.say(&format!(
                "{}, {}, {} of {} situations reached",
                plural(progress.runs, "run", "runs"),
                plural(progress.groups as u64, "finding", "findings"),
                progress.situations_reached,
                progress.situations,
            ));
        }
    }

    fn is_periodic_line_due(&self) -> bool {
        Instant::now() >= self.next_periodic_line
    }

    fn restart_period(&mut self) {
        self.next_periodic_line = Instant::now() + self.period;
    }

    fn say(&self, line: &str) {
        to_stderr!("[{:>6}] {line}", shown_time(self.began.elapsed()));
    }
}

fn show_estimate(estimate: Estimate) {
    match estimate {
        Estimate::Shrinking { limit } => to_stderr!(
            "shrinking for up to {} (--for); Ctrl-C keeps the best plan so far",
            shown_time(limit)
        ),
        Estimate::Cause {
            plans,
            runs_per_plan,
            time_per_run,
            limit,
            is_too_short,
        } => {
            to_stderr!(
                "{runs_per_plan} runs of each of {plans} plans take about {}; it stops after {} \
                 (--for)",
                shown_time(time_per_run * plans * runs_per_plan as u32),
                shown_time(limit)
            );
            if is_too_short {
                warning!(
                    Advice,
                    "the time limit is too short to decide anything; give a longer --for"
                );
            }
        }
    }
}

/// `90 s`, `12 min` or `2.5 h`.
pub(crate) fn shown_time(time: Duration) -> String {
    match time.as_secs_f64() {
        seconds @ ..10.0 => format!("{seconds:.1} s"),
        seconds @ ..120.0 => format!("{seconds:.0} s"),
        seconds @ ..7_200.0 => format!("{:.0} min", seconds / 60.0),
        seconds => format!("{:.1} h", seconds / 3_600.0),
    }
}

#[cfg(test)]
mod tests {
    use harness_run::Event::{Alarm, Notice};

    use super::*;

    #[test]
    fn a_notice_is_shown_once_and_an_alarm_each_time() {
        let notices = Notices::default();
        let events = [
            Notice("a"),
            Notice("b"),
            Notice("a"),
            Alarm("c"),
            Alarm("c"),
        ];
        let repetitions = events.map(|event| notices.is_repetition(&event));
        assert_eq!(repetitions, [false, false, true, false, false]);
    }
}
