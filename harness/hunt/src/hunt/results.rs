//! What a hunt does with a run that has ended: it learns from it, counts it, groups its failure,
//! and stores it if it shows something new, or shows why the hunt cannot go on.
//!
//! The further workloads of a plan are not independent samples, so they count as runs only if they
//! fail or have excused findings. Such a run is replayed with the other workloads, but shrunk
//! alone.

use std::path::Path;

use anyhow::Context as _;
use checker_analysis::Kind;
use checker_report::digest::{Digest, Excused};
use checker_verdict::{Conclusion, Verdict, needs_whole_run};
use harness_base::folder::Folder;
use harness_options::flags;
use harness_options::store::Stored;
use harness_run::Summary;
use harness_run::results::stored::{ACCEPTED_RUNS, Suspicion};
use nemesis_core::FaultKind;

use super::{Group, Hunt, Suspected, application, client_library, suspicions, unsupported};
use crate::draw::Exclusion;
use crate::groups::{self, Symptoms};
use crate::investigation::Finding;
use crate::{Acceptance, Event, Ran, is_failure, situations};

/// This many of the runs whose test bed failed are stored.
pub(super) const TESTBED_FAILURES_STORED: u64 = 3;

/// Whose faults a workload ran under.
#[derive(Clone, Copy)]
enum Role {
    Primary,
    /// It shares the cluster and the faults of the primary, which may have broken down under them.
    Secondary {
        has_primary_broken_down: bool,
    },
}

impl Hunt {
    /// Takes in a run, and the secondary workloads that shared its faults.
    pub(super) fn take_in_trial(&mut self, primary: Ran) -> anyhow::Result<()> {
        self.exclude_unsupported_faults(&primary.outcome.summary);
        let ledger_was_written = self.update_ledger(&primary.outcome.summary);
        self.take_in_verdicts(primary)?;
        ledger_was_written
    }

    fn take_in_verdicts(&mut self, mut primary: Ran) -> anyhow::Result<()> {
        self.summary.count_faults(&primary);

        let secondaries = std::mem::take(&mut primary.secondaries);
        let has_primary_broken_down = primary.outcome.summary.executed.is_none()
            || matches!(
                primary.outcome.verdict.verdict,
                Conclusion::Stalled | Conclusion::Infrastructure
            );
        self.learn_from_workload(primary, Role::Primary)?;
        for secondary in secondaries {
            let role = Role::Secondary {
                has_primary_broken_down,
            };
            self.learn_from_workload(secondary, role)?;
        }
        Ok(())
    }

    fn update_ledger(&mut self, run: &Summary) -> anyhow::Result<()> {
        let draws_points = self
            .capabilities
            .kinds
            .iter()
            .any(|kind| kind.is_at_points());
        if !draws_points || run.points.is_empty() {
            return Ok(());
        }
        let ledger = &mut self.capabilities.ledger;
        ledger.record(&run.points, run.executed.as_deref().unwrap_or_default());
        let file = &self.setup.ledger_file;
        let written = ledger.write(file);
        written.with_context(|| format!("the ledger {} cannot be written", file.display()))
    }

    fn exclude_unsupported_faults(&mut self, run: &Summary) {
        // A service that has spoken HTTP before has merely closed one connection.
        self.has_seen_http |= unsupported::had_effect(run, FaultKind::is_of_http);
        if !self.has_seen_http
            && let Some(why) = unsupported::faults(run, FaultKind::is_of_http)
        {
            self.capabilities.kinds.retain(|kind| !kind.is_of_http());
            self.exclude(Exclusion::of_values(&flags::NEMESIS, "http-*"), why);
        }
        if let Some((kinds, why)) = unsupported::admin_faults(run) {
            self.exclude_kinds(kinds, why);
        }
        self.has_held |= unsupported::had_effect(run, FaultKind::is_hold);
        if let Some(why) = unsupported::holds(run).filter(|_| !self.has_held) {
            self.exclude_kinds(FaultKind::is_hold, why);
        }
    }

    fn exclude_kinds(&mut self, is_meant: fn(FaultKind) -> bool, why: &str) {
        let kinds = self
            .capabilities
            .kinds
            .extract_if(.., |kind| is_meant(*kind));
        for kind in Vec::from_iter(kinds) {
            self.exclude(Exclusion::of_values(&flags::NEMESIS, kind.name()), why);
        }
    }

    fn learn_from_workload(&mut self, ran: Ran, role: Role) -> anyhow::Result<()> {
        self.summary.clients.count(&ran);

        let refusal = unsupported::settings(&ran);
        let was_refused = refusal.is_some();
        if let Some(refusal) = refusal {
            for setting in refusal.settings {
                self.exclude(setting, &refusal.why);
            }
        }

        if counts_as_run(&ran, role, was_refused) {
            self.record_run(ran)?;
        }
        Ok(())
    }

    /// Counts, groups and stores a run. Fails if the hunt must give up.
    pub(super) fn record_run(&mut self, mut ran: Ran) -> anyhow::Result<()> {
        let conclusion = ran.outcome.verdict.verdict;
        let known = self.judge(&mut ran);
        if ran.outcome.summary.interrupted && !proves_new_failure(&ran.outcome.verdict, &known) {
            return self.keep_interrupted_run(ran, &known.open_suspicions);
        }
        let mut entry = self.record.entry(&ran, &known);
        let command_of_seed = entry.digest.command.clone();
        let new_suspicions =
            suspicions::count(&mut self.summary.suspicions, &known.open_suspicions);
        let finding_to_keep = self.first_accepted_finding(&ran);
        self.summary.count(&ran, &known, &self.situations_of(&ran));

        let symptoms = Symptoms::of(&entry.digest);
        let is_new = |symptoms: &Symptoms| groups::is_news(&self.summary.groups, symptoms);
        let is_news = symptoms.as_ref().is_some_and(is_new) || !new_suspicions.is_empty();
        let is_hopeless = (application::is_hopeless(&ran) || client_library::is_hopeless(&ran))
            && !self.summary.has_checked_anything();
        let is_early_testbed_failure = conclusion == Conclusion::Infrastructure
            && self.summary.of(conclusion) <= TESTBED_FAILURES_STORED;
        let mut stored = Ok(None);
        if is_news || is_hopeless || is_early_testbed_failure {
            stored = (self.store_in(&self.setup.out, &mut ran, &command_of_seed)).map(Some);
        } else if let Some(finding) = finding_to_keep {
            let parent = self.setup.out.join(ACCEPTED_RUNS);
            let kept = self.store_in(&parent, &mut ran, &command_of_seed);
            stored = kept.and_then(|kept| finding.store(&kept.folder).map(|()| None));
        }
        // A run that cannot be stored ends the hunt, but it counts first.
        let folder = stored.as_ref().ok().and_then(Option::as_ref);
        if let Some(stored) = folder {
            entry.set_folder(stored);
            self.add_suspicions(new_suspicions, ran.trial.seed, stored);
        }
        if let Some(comparison) = &mut self.comparison {
            let path = folder.map(|stored| stored.folder.path().to_owned());
            comparison.ask(&ran, &self.setup.subject.given, &known, path);
        }
        let mut marked = Ok(());
        if let Some(symptoms) = symptoms {
            let folder = folder.map(|stored| &stored.folder);
            let group = Group::new(&entry.digest, symptoms, folder, self.began.elapsed());
            marked = self.add_failure(group, &ran, folder);
        }
        let recorded = self.record.add(entry);
        self.note_newest_run(command_of_seed);
        (self.on_record)(&self.summary, is_news);

        self.report(Event::RunEnded {
            verdict: &ran.outcome.verdict,
            is_accepted: known.covers_all,
            seed: ran.trial.seed,
            nemesis: &ran.args.nemesis().to_string(),
            progress: self.summary.progress(),
        });
        stored.and(marked).and(recorded)?;

        let sentence = &ran.outcome.verdict.sentence;
        if is_hopeless {
            self.summary.hopeless = Some(conclusion);
            anyhow::bail!("{sentence}");
        }
        self.testbed.note(&ran)
    }

    /// What is no news about a run: the hunt has explained it, or the user has accepted it.
    fn judge(&self, ran: &mut Ran) -> Acceptance {
        let is_explained = |name: &&String| {
            self.explained_anomalies.contains(&name.as_str())
                || is_explained_by_interrupt(ran, name)
        };
        let anomalies = ran.outcome.verdict.anomalies.keys();
        let explained = Vec::from_iter(anomalies.filter(is_explained).cloned());
        let accepted = &self.setup.accepted;
        let acceptance = accepted.judge(&mut ran.outcome, &ran.args, &explained);
        groups::lead_with_news(&self.summary.groups, &mut ran.outcome.verdict.incidents);
        acceptance
    }

    /// Adds those that no earlier run had, with the run in which they are stored.
    pub(super) fn add_suspicions(&mut self, new: Vec<Suspicion>, seed: u64, stored: &Stored) {
        for suspicion in new {
            self.report(Event::Suspected(&suspicion));
            let first = Suspected::new(suspicion, seed, stored, self.began.elapsed());
            self.summary.suspicions.push(first);
        }
    }

    fn situations_of(&self, ran: &Ran) -> Vec<&'static str> {
        let executed = ran.outcome.summary.executed.as_deref().unwrap_or_default();
        let facts = self.setup.subject.facts_of(&ran.args);
        situations::reached(executed, &facts, self.capabilities.speed.failover_ms)
    }

    /// An accepted finding that no earlier run had, if the user wants the runs of those.
    fn first_accepted_finding(&self, ran: &Ran) -> Option<Finding> {
        if !self.setup.keeps_accepted_runs {
            return None;
        }
        let is_first = |reason: &String| self.summary.accepted.get(reason) == Some(&0);
        let mut incidents = ran.outcome.verdict.incidents.iter();
        let incident = incidents.find(|incident| incident.accepted.iter().any(is_first))?;
        Some(Finding::new(incident.anomalies().next()?, incident))
    }

    /// Announces a run, and then stores it. `command` repeats it.
    pub(super) fn store_in(
        &self,
        parent: &Path,
        ran: &mut Ran,
        command: &str,
    ) -> anyhow::Result<Stored> {
        let verdict = &ran.outcome.verdict;
        self.report(Event::Found { verdict, command });
        let folder = Folder::create(parent, ran.trial.seed);
        let folder = folder.with_context(|| format!("{} cannot be written", parent.display()))?;
        let stored = ran.store(folder.path()).inspect_err(|_| {
            // Its seed repeats a simulation, and on a full disk the index needs the room.
            if self.capabilities.is_simulated {
                let _ = std::fs::remove_dir_all(folder.path());
            }
        })?;
        self.report(Event::Stored(&folder));
        Ok(Stored { folder, ..stored })
    }

    fn add_failure(
        &mut self,
        mut group: Group,
        ran: &Ran,
        folder: Option<&Folder>,
    ) -> anyhow::Result<()> {
        let finding = Finding::new(group.worst_anomaly(), group.symptoms.lead());
        // `shrink` and `explain` have more to say about a plan than about a conformance case.
        let may_be_latest = self.summary.groups.is_empty() || group.cases.is_empty();
        group.keep_trial(ran);
        let position = groups::join(&mut self.summary.groups, group);
        let Some(folder) = folder else {
            return Ok(());
        };
        if may_be_latest && self.summary.groups[position].runs == 1 {
            folder.make_latest()?;
        }
        finding.store(folder)
    }
}

/// The cluster of an interrupted run had less time to recover, which explains some anomalies.
fn is_explained_by_interrupt(ran: &Ran, anomaly: &str) -> bool {
    was_cut_short(&ran.outcome.summary, &ran.outcome.verdict) && needs_time(anomaly)
}

fn needs_time(anomaly: &str) -> bool {
    Kind::named(anomaly).is_some_and(needs_whole_run)
}

/// An interrupt that comes after the history has ended shortens nothing. The checker then gives
/// `stalled` for anomalies that it would otherwise have excused.
fn was_cut_short(summary: &Summary, verdict: &Verdict) -> bool {
    let mut anomalies = verdict.anomalies.keys();
    let has_had_whole_limit =
        verdict.verdict == Conclusion::Stalled && anomalies.all(|name| needs_time(name));
    summary.interrupted && !has_had_whole_limit
}

/// An interrupted run can add nothing else to a hunt.
fn proves_new_failure(verdict: &Verdict, known: &Acceptance) -> bool {
    let is_new = |name: &String| !known.anomalies.contains(name);
    is_failure(verdict.verdict) && verdict.anomalies.keys().any(is_new)
}

/// A secondary workload is no independent sample, so it counts only if it has something to report.
fn counts_as_run(ran: &Ran, role: Role, was_refused: bool) -> bool {
    let verdict = &ran.outcome.verdict;
    match (verdict.verdict, role) {
        (Conclusion::Invalid, _) => true,
        // The cluster lacks a drawn setting, and that is no failure.
        (Conclusion::Stalled | Conclusion::Infrastructure, _) if was_refused => false,
        (_, Role::Primary) => true,
        (
            Conclusion::Stalled | Conclusion::Infrastructure,
            Role::Secondary {
                has_primary_broken_down,
            },
        ) => !has_primary_broken_down,
        (_, Role::Secondary { .. }) => {
            let digest = Digest::of("", &serde_json::json!({}), Some(verdict), None);
            let excused_harm = Excused::of([&digest]);
            excused_harm.sentence().is_some() || !ran.outcome.summary.suspicions.is_empty()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupt_explains_a_late_recovery_unless_the_checker_has_blamed_the_cluster_for_it() {
        let was_cut_short = |conclusion, anomalies: &[&str]| {
            let mut verdict = Verdict::default();
            verdict.verdict = conclusion;
            for anomaly in anomalies {
                verdict.anomalies.insert((*anomaly).to_owned(), 1.into());
            }
            let summary = Summary {
                interrupted: true,
                ..Summary::default()
            };
            was_cut_short(&summary, &verdict)
        };
        assert!(was_cut_short(
            Conclusion::Invalid,
            &["vanished", "not-whole"]
        ));
        assert!(was_cut_short(
            Conclusion::Stalled,
            &["broker-exit", "not-whole"]
        ));
        assert!(!was_cut_short(Conclusion::Stalled, &["not-whole"]));
        assert!(needs_time("not-whole"));
        assert!(!needs_time("broker-exit") && !needs_time("vanished"));
    }
}
