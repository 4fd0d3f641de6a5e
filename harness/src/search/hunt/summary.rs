//! The result of a hunt, as text and as the object of `--json`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use checker_base::text::plural;
use checker_report::digest::Excused;
use checker_verdict::Conclusion;
use harness_base::flag::Speed;
use harness_base::invocation::called;
use harness_base::program::quoted;
use harness_search::draw::Capabilities;
use harness_search::situations;
use serde::Serialize;

use super::clients::{Clients, write_counts};
use crate::options::flags;
use crate::search::accepted::{self, Accepted};
use crate::search::args::shown_time;
use crate::search::executor::Ran;
use crate::search::files::SHRUNK;
use crate::search::findings::Group;

#[derive(Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Summary {
    /// The seed of the first run.
    pub seed: u64,
    /// The drawn runs, without those of shrinking.
    pub runs: u64,
    pub seconds: f64,
    /// Their duration on their own clocks, simulated or real.
    pub run_seconds: f64,
    /// The runs by verdict, without those whose findings are all accepted.
    pub verdicts: BTreeMap<&'static str, u64>,
    pub accepted_runs: u64,
    /// The runs that each accepted finding occurred in, by its reason.
    pub accepted: BTreeMap<String, u64>,
    pub excused: Excused,
    pub groups: Vec<Group>,
    /// The runs that reached each situation.
    pub situations: BTreeMap<&'static str, u64>,
    pub clients: Clients,
    /// The sentence of its conformance run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub conformance: Option<String>,
    /// What was checked of an application.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub application: Option<String>,
    /// The verdict of a run which showed that the application cannot be checked.
    #[serde(skip)]
    pub hopeless: Option<Conclusion>,
    /// What was measured on a real cluster.
    pub speed: Option<Speed>,
    pub interrupted: bool,
    /// Why the hunt ended early.
    pub error: Option<String>,
    pub index: PathBuf,
}

impl Summary {
    pub(super) fn new(seed: u64, accepted: &Accepted, cluster: &Capabilities) -> Self {
        let has_reassignments = cluster.kinds.contains(&nemesis_core::FaultKind::Reassign);
        let held_to = |_| match cluster.given.get(&flags::GUARANTEE) {
            Some(guarantee) => format!("The application was held to {guarantee} delivery."),
            None => "Only the command's exit code counted: the application's records were not \
                     checked."
                .to_owned(),
        };
        Self {
            seed,
            accepted: accepted.reasons().map(|it| (it.to_owned(), 0)).collect(),
            situations: situations::all(!cluster.services.is_empty(), has_reassignments)
                .map(|name| (name, 0))
                .collect(),
            application: cluster.application.as_ref().map(held_to),
            ..Self::default()
        }
    }

    pub(super) fn count(
        &mut self,
        ran: &Ran,
        is_excused: bool,
        reasons: &[String],
        reached: &[&'static str],
    ) {
        self.runs += 1;
        self.run_seconds += ran.outcome.summary.elapsed.as_secs_f64();
        match is_excused {
            true => self.accepted_runs += 1,
            false => {
                *self
                    .verdicts
                    .entry(ran.outcome.verdict.verdict.word())
                    .or_default() += 1
            }
        }
        for reason in reasons {
            *self.accepted.entry(reason.clone()).or_default() += 1;
        }
        for name in reached {
            *self.situations.entry(name).or_default() += 1;
        }
    }

    pub(super) fn of(&self, verdict: Conclusion) -> u64 {
        self.verdicts.get(verdict.word()).copied().unwrap_or(0)
    }

    pub(super) fn progress(&self) -> String {
        let reached = self.situations.values().filter(|runs| **runs > 0).count();
        format!(
            "{}, {}, {reached} of {} situations reached",
            plural(self.runs, "run", "runs"),
            plural(self.groups.len() as u64, "finding", "findings"),
            self.situations.len(),
        )
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(sentence) = &self.application {
            writeln!(f, "{sentence}")?;
        } else {
            writeln!(f, "Situations, and the runs that reached them:")?;
            let all = situations::all(true, true);
            write_counts(
                f,
                all.filter_map(|name| Some((name, *self.situations.get(name)?))),
            )?;
            write!(f, "{}", self.clients)?;
        }
        if let Some(sentence) = &self.conformance {
            writeln!(f, "Conformance was checked. {sentence}")?;
        }
        if let Some(sentence) = self.excused.sentence() {
            writeln!(f, "{sentence}")?;
        }
        for (reason, runs) in &self.accepted {
            writeln!(f, "Accepted, in {}: {reason}", plural(*runs, "run", "runs"))?;
        }
        for (number, group) in (1..).zip(&self.groups) {
            let after = shown_time(Duration::from_secs_f64(group.found_after_seconds));
            let (name, runs) = (&group.anomalies[0], plural(group.runs, "run", "runs"));
            writeln!(
                f,
                "\nFinding {number}: {name}, in {runs}, first after {after}"
            )?;
            writeln!(f, "  {}", group.sentence)?;
            let mut next = "shrink";
            if let Some(shrunk) = &group.shrunk {
                shrunk
                    .lines()
                    .iter()
                    .try_for_each(|line| writeln!(f, "  {line}"))?;
                next = if shrunk.finished { "cause" } else { next };
            }
            let folder = group.report.trim_end_matches("/report.html");
            let smallest = match group.folder.join(SHRUNK).is_dir() {
                true => &format!("{folder}/{SHRUNK}"),
                false => folder,
            };
            writeln!(f, "  report: {smallest}/report.html")?;
            for (command, run) in [("explain", smallest), (next, folder), ("bundle", folder)] {
                if group.cases.is_empty() || command == "bundle" {
                    writeln!(f, "  next: {} {command} {}", called(), quoted(run))?;
                }
            }
            let entry = match &group.cases[..] {
                [] => accepted::entry(&group.anomalies, group.known_kinds()),
                cases if group.anomalies.len() > 1 => format!(
                    "[[accepted]]\nanomalies = {:?}\ncases = {cases:?}\nreason = \"\"",
                    Vec::from_iter(&group.anomalies)
                ),
                cases => format!("[[accepted]]\ncases = {cases:?}\nreason = \"\""),
            };
            let entry = entry.replace('\n', "\n    ");
            writeln!(
                f,
                "  to accept it, add this to the file of --accepted:\n    {entry}"
            )?;
        }
        let verdicts = self
            .verdicts
            .iter()
            .map(|(word, runs)| format!("{runs} {word}"));
        let accepted = (self.accepted_runs > 0).then(|| format!("{} accepted", self.accepted_runs));
        let found = match self.groups.len() {
            0 if self.accepted_runs > 0 => "No new finding".to_owned(),
            0 => "No finding".to_owned(),
            count => plural(count as u64, "finding", "findings"),
        };
        writeln!(
            f,
            "\n{found} in {} and {}{}: {}.",
            plural(self.runs, "run", "runs"),
            shown_time(Duration::from_secs_f64(self.seconds)),
            if self.interrupted {
                ", interrupted"
            } else {
                ""
            },
            Vec::from_iter(verdicts.chain(accepted)).join(", "),
        )?;
        if let Some(error) = &self.error {
            writeln!(f, "The hunt ended early: {error}")?;
        }
        writeln!(f, "index: {}", self.index.display())
    }
}
