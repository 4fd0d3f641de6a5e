//! The result of a hunt, which is the object of `--json`, and how it has ended.

use std::collections::BTreeMap;
use std::path::PathBuf;

use checker_report::digest::Excused;
use checker_verdict::Conclusion;
use harness_base::flag::Speed;
use harness_options::flags;
use harness_run::results::stored::series::Ending;
use nemesis_core::FaultKind;
use serde::Serialize;

use super::clients::Clients;
use super::group::Group;
use super::interrupted::InterruptedRun;
use super::suspicions::Suspected;
use crate::comparison::Compared;
use crate::draw::Capabilities;
use crate::ledger::Coverage;
use crate::{Acceptance, Accepted, Exposure, Progress, Ran, situations};

#[derive(Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Summary {
    /// The seed of the first run.
    pub seed: u64,
    /// The runs, without those of shrinking.
    pub runs: u64,
    /// The drawn plans that ran to a verdict about the cluster.
    pub drawn_plans: u64,
    #[serde(skip)]
    has_drawn_plan_passed: bool,
    pub seconds: f64,
    /// The most simulations or clusters at once. A divided hunt does not count them.
    #[serde(skip_serializing_if = "is_zero")]
    pub jobs: usize,
    /// The total duration of the runs on their own clocks, simulated or real.
    pub run_seconds: f64,
    /// The runs by verdict, without those whose findings are all accepted.
    pub verdicts: BTreeMap<String, u64>,
    pub accepted_runs: u64,
    /// The runs that each accepted finding occurred in, by its reason.
    pub accepted: BTreeMap<String, u64>,
    pub exposure: Exposure,
    pub excused: Excused,
    pub groups: Vec<Group>,
    /// The standing of each symptom beside a baseline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comparison: Option<Vec<Compared>>,
    pub suspicions: Vec<Suspected>,
    /// The points of the brokers' disks, with those of the hunts whose ledger it has continued.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub points: Option<Coverage>,
    /// The file that lists them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ledger: Option<PathBuf>,
    /// The faults of each kind that took effect.
    pub faults: BTreeMap<String, u64>,
    /// The kinds that the user has named, each of which must take effect.
    #[serde(skip)]
    pub(super) required_kinds: Vec<FaultKind>,
    /// The changes of leader that the first workload of each run saw.
    pub leader_changes: u64,
    /// The runs that reached each situation.
    pub situations: BTreeMap<String, u64>,
    pub clients: Clients,
    /// The sentence of its conformance run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub conformance: Option<String>,
    /// Whether it ended before the conformance cases that it was to run.
    #[serde(skip)]
    pub has_missed_cases: bool,
    /// What was checked of an application.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub application: Option<String>,
    /// The verdict of a run which showed that the application cannot be checked.
    #[serde(skip)]
    pub hopeless: Option<Conclusion>,
    /// What was measured on a real cluster.
    pub speed: Option<Speed>,
    pub interrupted: bool,
    /// The runs that a signal or the end of the time has stopped, and that have no verdict.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub interrupted_runs: Vec<InterruptedRun>,
    /// Why the hunt ended early.
    pub error: Option<String>,
    /// The page that lists its runs, which the caller writes.
    pub index: PathBuf,
}

fn is_zero(number: &usize) -> bool {
    *number == 0
}

/// The runs so far that say something about the cluster.
#[derive(Clone, Copy)]
pub(super) struct Tally {
    judged: u64,
    /// Those that were valid, or had only accepted findings.
    passed: u64,
}

impl Summary {
    pub(super) fn new(seed: u64, accepted: &Accepted, cluster: &Capabilities) -> Self {
        let has_services = !cluster.services.is_empty();
        let has_reassignments = cluster.kinds.contains(&FaultKind::Reassign);
        let of_storage = situations::of_shared_storage().filter(|_| cluster.has_shared_storage);
        let situations = situations::all(has_services, has_reassignments).chain(of_storage);
        let application = cluster.application.as_ref();
        let held_to = match cluster.given.get(&flags::GUARANTEE) {
            Some(_) if application.is_some_and(|known| known.has_further_promises) => {
                "The application was held to what its file says of each output.".to_owned()
            }
            Some(guarantee) => format!("The application was held to {guarantee} delivery."),
            None => "Only the command's exit code counted: the application's records were not \
                     checked."
                .to_owned(),
        };
        Self {
            seed,
            accepted: (accepted.reasons().map(|reason| (reason.to_owned(), 0))).collect(),
            situations: situations.map(|name| (name.to_owned(), 0)).collect(),
            application: cluster.application.is_some().then_some(held_to),
            ..Self::default()
        }
    }

    pub(super) fn count(&mut self, ran: &Ran, known: &Acceptance, situations: &[&'static str]) {
        self.runs += 1;
        self.run_seconds += ran.outcome.summary.elapsed.as_secs_f64();
        self.exposure += known.exposure(&ran.outcome);
        if known.covers_all {
            self.accepted_runs += 1;
        } else {
            let verdict = ran.outcome.verdict.verdict.word();
            *self.verdicts.entry(verdict.to_owned()).or_default() += 1;
        }
        for reason in &known.reasons {
            *self.accepted.entry(reason.clone()).or_default() += 1;
        }
        for name in situations {
            *self.situations.entry((*name).to_owned()).or_default() += 1;
        }
    }

    /// Counts the faults of a run. The other workloads under them have none of their own.
    pub(super) fn count_faults(&mut self, primary: &Ran) {
        self.leader_changes += primary.outcome.verdict.counts.leader_changes;
        let executed = primary.outcome.summary.executed.iter().flatten();
        for executed in executed.filter(|executed| executed.effective_ms.is_some()) {
            let kind = executed.fault.action.kind().name();
            *self.faults.entry(kind.to_owned()).or_default() += 1;
        }
    }

    pub(super) fn tally(&self) -> Tally {
        Tally {
            judged: self.runs - self.of(Conclusion::Infrastructure),
            passed: self.of(Conclusion::Valid) + self.accepted_runs,
        }
    }

    /// Counts a drawn plan by what its workloads have added to the tally. One that was interrupted,
    /// or whose settings the cluster refused, has added nothing.
    pub(super) fn count_drawn_plan(&mut self, before: Tally) {
        let now = self.tally();
        self.drawn_plans += u64::from(now.judged > before.judged);
        self.has_drawn_plan_passed |= now.passed > before.passed;
    }

    /// The number of runs with a verdict.
    pub(super) fn of(&self, verdict: Conclusion) -> u64 {
        self.verdicts.get(verdict.word()).copied().unwrap_or(0)
    }

    pub(super) fn has_checked_anything(&self) -> bool {
        self.of(Conclusion::Valid) > 0 || !self.groups.is_empty()
    }

    pub(super) fn progress(&self) -> Progress {
        Progress {
            runs: self.runs,
            groups: self.groups.len(),
            situations_reached: self.situations.values().filter(|runs| **runs > 0).count(),
            situations: self.situations.len(),
        }
    }

    /// What counts besides its findings: a hunt passes only if it has hunted.
    pub fn ending(&self) -> Ending {
        use Conclusion::{Infrastructure, Unknown, Vacuous};
        let inconclusive = |verdict, sentence: &str| Ending::Inconclusive {
            verdict,
            sentence: sentence.to_owned(),
        };
        let has_testbed_mostly_failed = self.of(Infrastructure) * 2 > self.runs;
        let conclusive = self.tally().judged - self.of(Unknown) - self.of(Vacuous);
        if let Some(error) = &self.error {
            let verdict = self.hopeless.unwrap_or(Infrastructure);
            Ending::cut_short(verdict, &format!("The hunt ended early: {error}"))
        } else if self.interrupted {
            Ending::cut_short(Unknown, "The hunt did not finish: it was interrupted.")
        } else if !self.has_hunted() {
            let verdict = if has_testbed_mostly_failed {
                Infrastructure
            } else {
                Unknown
            };
            let why = "Inconclusive: no drawn plan ran to a verdict, so nothing was searched.";
            Ending::cut_short(verdict, why)
        } else if has_testbed_mostly_failed {
            let why = "Infrastructure: the test bed failed in most runs.";
            inconclusive(Infrastructure, why)
        } else if self.of(Unknown) > conclusive {
            inconclusive(Unknown, "Unknown: more runs were unknown than conclusive.")
        } else if !self.has_drawn_plan_passed && self.groups.is_empty() {
            let why = "Vacuous: no drawn plan exercised the cluster enough to be valid.";
            inconclusive(Vacuous, why)
        } else if let Some(kind) = self.missed_kind() {
            let why = format!(
                "Vacuous: no `{kind}` fault took effect; hunt for longer, or give --optional \
                 nemesis."
            );
            inconclusive(Vacuous, &why)
        } else {
            Ending::Finished
        }
    }

    fn missed_kind(&self) -> Option<&FaultKind> {
        let has_missed = |kind: &&FaultKind| self.faults.get(kind.name()).is_none_or(|n| *n == 0);
        self.required_kinds.iter().find(has_missed)
    }

    /// The conformance cases and the calibration are only preparations.
    pub(crate) fn has_hunted(&self) -> bool {
        self.drawn_plans > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict after a valid calibration, and plans with these verdicts. `None` stands for
    /// a plan whose settings the cluster refused.
    fn verdict_after(plans: &[Option<Conclusion>]) -> Conclusion {
        let mut summary = Summary {
            runs: 1,
            verdicts: [(Conclusion::Valid.word().to_owned(), 1)].into(),
            ..Summary::default()
        };
        for verdict in plans {
            let before = summary.tally();
            if let Some(verdict) = verdict {
                summary.runs += 1;
                *summary
                    .verdicts
                    .entry(verdict.word().to_owned())
                    .or_default() += 1;
            }
            summary.count_drawn_plan(before);
        }
        let gap = summary.ending().gap(None);
        gap.map_or(Conclusion::Valid, |gap| gap.verdict)
    }

    #[test]
    fn a_hunt_passes_beside_vacuous_plans_but_not_if_most_are_unknown() {
        let after = |other| verdict_after(&[Conclusion::Valid, other, other, other].map(Some));
        assert_eq!(after(Conclusion::Vacuous), Conclusion::Valid);
        assert_eq!(after(Conclusion::Unknown), Conclusion::Unknown);
        assert_eq!(
            after(Conclusion::Infrastructure),
            Conclusion::Infrastructure
        );
    }

    #[test]
    fn a_hunt_is_vacuous_until_each_named_kind_has_taken_effect() {
        let mut summary = Summary {
            drawn_plans: 1,
            has_drawn_plan_passed: true,
            required_kinds: vec![FaultKind::Kill, FaultKind::Pause],
            faults: [("kill".to_owned(), 3)].into(),
            ..Summary::default()
        };
        let gap = summary.ending().gap(None).unwrap();
        assert_eq!(gap.verdict, Conclusion::Vacuous);
        assert!(gap.sentence.contains("`pause`"), "{}", gap.sentence);
        summary.faults.insert("pause".to_owned(), 1);
        assert!(summary.ending().gap(None).is_none());
    }

    #[test]
    fn a_valid_calibration_alone_does_not_pass() {
        assert_eq!(verdict_after(&[]), Conclusion::Unknown);
        assert_eq!(verdict_after(&[None]), Conclusion::Unknown);
        assert_eq!(
            verdict_after(&[Some(Conclusion::Infrastructure)]),
            Conclusion::Unknown
        );
        assert_eq!(
            verdict_after(&[Some(Conclusion::Vacuous)]),
            Conclusion::Vacuous
        );
        assert_eq!(
            verdict_after(&[None, Some(Conclusion::Valid)]),
            Conclusion::Valid
        );
    }
}
