//! `harness hunt`: runs drawn plans until its time is up, and stores and shrinks what fails.

mod application;
mod clients;
mod conformance;
mod dry_run;
mod machine;
mod refusals;
mod setup;
mod summary;

use std::time::{Duration, Instant};

use checker_report::digest::{Digest, Excused};
use checker_verdict::Conclusion;
use harness_base::exit::{Exit, exit_of};
use harness_base::flag::Settings;
use harness_base::folder::Folder;
use harness_results::ci::Shard;
use harness_results::index;
use harness_results::stored::ACCEPTED;
use harness_search::draw::{Capabilities, draw_trial};
use harness_search::{Trial, situations};
use nemesis_core::FaultKind;

use super::accepted::Accepted;
use super::args::{HuntArgs, shown_time};
use super::executor::{Executor, Ran, Subject};
use super::findings::{self, Group};
use super::record::Record;
use super::{Refusal, infrastructure, shrink, survey};
use crate::options::flags;
use crate::options::settings::Origins;
use setup::Setup;
pub(crate) use summary::Summary;

/// A hunt gives up after this many runs in a row whose test bed failed.
const BROKEN_IN_A_ROW: u32 = 5;
/// This many of such runs are stored.
const BROKEN_STORED: u64 = 3;
/// Shrinking one failure takes at most this share of the time that is left.
const SHRINK_SHARE: u32 = 3;
/// A simulated hunt runs the conformance cases after this many plans. Those take no longer, and
/// their failures can be shrunk and explained.
const PLANS_BEFORE_CASES: u64 = 10;

pub fn main(args: &HuntArgs, job: &Settings, origins: &Origins) -> Result<Exit, Refusal> {
    let began = Instant::now();
    let setup = Setup::new(args, job.clone(), origins)?;
    if let Some(form) = job.get(&flags::DRY_RUN) {
        setup.subject.report_for_dry_run();
        dry_run::describe(args, setup)?.print(form, job.get(&flags::JSON));
        return Ok(Exit::Valid);
    }
    let (summary, record) = hunt(args, setup, began, true)?;
    let is_red = |run: &Digest| match &job.get(&flags::FAIL_ON) {
        Some(list) => list.matches(run),
        None => run.verdict != Conclusion::Valid && summary.exit() != Exit::Valid,
    };
    index::report_to_github(&record.runs, &is_red);
    match job.get(&flags::JSON) {
        true => to_stdout!("{}", serde_json::json!(summary)),
        false => to_stdout_raw!("{summary}"),
    }
    Ok(match &job.get(&flags::FAIL_ON) {
        Some(list) => match list.worst_exit(record.runs.iter().map(|run| &run.digest)) {
            // A hunt that could not go on is never let off.
            Exit::Valid if summary.error.is_some() => Exit::Infrastructure,
            Exit::Valid if summary.runs == 0 => Exit::Unknown,
            exit => exit,
        },
        None => summary.exit(),
    })
}

/// Hunts on the cluster of `settings`, and prints no progress.
pub(crate) fn quiet_hunt(
    args: &HuntArgs,
    settings: Settings,
) -> Result<(Summary, Record), Refusal> {
    let began = Instant::now();
    let setup = Setup::new(args, settings, &Origins::default())?;
    hunt(args, setup, began, false)
}

fn hunt(
    args: &HuntArgs,
    setup: Setup,
    began: Instant,
    is_verbose: bool,
) -> Result<(Summary, Record), Refusal> {
    let Setup {
        job,
        subject,
        choices,
        shard,
        accepted,
        command,
    } = setup;
    let mut executor = Executor::new(subject, choices.kinds.clone()).map_err(infrastructure)?;
    let features = executor.features().map_err(infrastructure)?;
    let capabilities = choices.capabilities(&mut executor.subject, features);
    let first = choices.first;
    let time = format!("{}s", args.time.as_secs().max(1));
    let record = Record::begin(job.get(&flags::OUT), command, &time, (first, shard));
    let mut hunt = Hunt {
        args,
        summary: Summary::new(first, &accepted, &capabilities),
        truths: job
            .odd()
            .iter()
            .flat_map(|it| it.truths())
            .copied()
            .collect(),
        accepted,
        record: record.map_err(infrastructure)?,
        capabilities,
        began,
        progress_due: is_verbose.then(Instant::now),
        broken_in_a_row: 0,
        unshrunk: Vec::new(),
        suspects: Vec::new(),
        has_warned_of_load: false,
        has_seen_http: false,
    };
    let searched = hunt.search(&mut executor, first, shard);
    let Hunt {
        mut summary,
        mut record,
        ..
    } = hunt;
    summary.interrupted = executor.is_interrupted();
    drop(executor);
    summary.clients.list_unused_versions();
    summary.seconds = began.elapsed().as_secs_f64();
    let ended = record.end(searched.is_ok() && !summary.interrupted);
    summary.excused = Excused::of(record.runs.iter().map(|run| &run.digest));
    summary.error = searched.err().map(|error| format!("{error:#}"));
    summary.index = ended.map_err(infrastructure)?;
    Ok((summary, record))
}

/// Whether the hunt runs the conformance cases.
fn runs_cases(args: &HuntArgs, subject: &Subject, capabilities: &Capabilities) -> bool {
    !args.no_conform
        && !subject.args.is_given(&flags::TOPIC)
        && subject.args.odd().is_empty()
        && capabilities.application.is_none()
}

struct Hunt<'a> {
    args: &'a HuntArgs,
    accepted: Accepted,
    /// The findings that are true of the `--odd` brokers, or that a failed case explains.
    truths: Vec<&'static str>,
    capabilities: Capabilities,
    record: Record,
    summary: Summary,
    began: Instant,
    /// When to print the next line of progress; `None` if none is printed.
    progress_due: Option<Instant>,
    broken_in_a_row: u32,
    /// The newest groups with their first failures, until those have been shrunk.
    unshrunk: Vec<(usize, Trial)>,
    /// The flags whose area has a failed conformance case, and which case.
    suspects: Vec<(&'static str, String)>,
    has_warned_of_load: bool,
    has_seen_http: bool,
}

impl Hunt<'_> {
    fn search(&mut self, executor: &mut Executor, first: u64, shard: Shard) -> anyhow::Result<()> {
        let mut deadline = self.began + self.args.time;
        let kinds = Vec::from_iter(self.capabilities.kinds.iter().map(|kind| kind.name()));
        self.say(&format!(
            "hunting for up to {} from seed {first}, with: {}",
            shown_time(self.args.time),
            kinds.join(", ")
        ));
        let mut are_cases_due = runs_cases(self.args, &executor.subject, &self.capabilities);
        let has_application = self.capabilities.application.is_some();
        if !has_application && !self.capabilities.is_simulated {
            if are_cases_due {
                are_cases_due = false;
                let began = Instant::now();
                let cases = self.conform(executor, first)?;
                self.draw_around(&cases, executor)?;
                // Otherwise a short hunt would pass without drawing a plan.
                deadline += began.elapsed();
            }
            if self.summary.groups.is_empty() || !self.args.fail_fast {
                self.calibrate(executor, first)?;
            }
        } else if !has_application && let Some(warning) = machine::unoptimised() {
            self.say(&warning);
        }
        let mut seeds = shard.seeds(first, u64::MAX);
        let mut left = self.args.runs.unwrap_or(u64::MAX);
        loop {
            for group in std::mem::take(&mut self.unshrunk) {
                self.shrink(group, executor, deadline)?;
            }
            let refused = self.capabilities.refused.len();
            let has_failed = self.args.fail_fast && !self.summary.groups.is_empty();
            if has_failed || left == 0 || Instant::now() >= deadline || executor.is_interrupted() {
                return Ok(());
            }
            let most = match PLANS_BEFORE_CASES.saturating_sub(self.summary.runs) {
                _ if !are_cases_due => left,
                0 => {
                    // Plans are cheap here, so they need not avoid what fails.
                    are_cases_due = false;
                    self.conform(executor, first)?;
                    continue;
                }
                before => left.min(before),
            };
            // Simulations run ahead, and those after a new failure are drawn again.
            let (capabilities, next) = (
                self.capabilities.clone(),
                seeds
                    .clone()
                    .take(usize::try_from(most).unwrap_or(usize::MAX)),
            );
            executor.run_all(
                |subject| {
                    let trial = move |seed| {
                        draw_trial(seed, &capabilities, subject).map_err(anyhow::Error::msg)
                    };
                    Box::new(
                        next.take_while(move |_| Instant::now() < deadline)
                            .map(trial),
                    )
                },
                |subject, ran| {
                    (left, _) = (left - 1, seeds.next());
                    self.add(subject, ran)?;
                    Ok(self.unshrunk.is_empty() && self.capabilities.refused.len() == refused)
                },
            )?;
        }
    }

    fn calibrate(&mut self, executor: &mut Executor, seed: u64) -> anyhow::Result<()> {
        let trial = survey::calibration(
            &self.capabilities,
            executor.subject.args.get(&flags::BROKERS),
            seed,
        );
        executor.run_all(
            |_| Box::new([Ok(trial)].into_iter()),
            |subject, ran| {
                let is_measured = survey::adopt_speed(&ran, &mut self.capabilities);
                self.summary.speed = is_measured.then_some(self.capabilities.speed);
                self.add(subject, ran).map(|()| true)
            },
        )?;
        if let Some(speed) = self.summary.speed {
            let (failover, shrink) = (speed.failover_ms, speed.isr_shrink_ms);
            self.say(&format!(
                "timing is scaled to a failover of {failover} ms and an ISR shrink of {shrink} ms"
            ));
        }
        Ok(())
    }

    fn say(&self, line: &str) {
        if self.progress_due.is_some() {
            to_stderr!("[{:>6}] {line}", shown_time(self.began.elapsed()));
        }
    }

    /// A secondary workload is no independent sample, so it counts as a run only if it has
    /// something to report.
    fn add(&mut self, subject: &Subject, mut primary: Ran) -> anyhow::Result<()> {
        let secondaries = std::mem::take(&mut primary.secondaries);
        let had_faults = primary.outcome.summary.executed.is_some()
            && !matches!(
                primary.outcome.verdict.verdict,
                Conclusion::Stalled | Conclusion::Infrastructure
            );
        // A service that has spoken HTTP before has merely closed one connection.
        let executed = primary.outcome.summary.executed.iter().flatten();
        let mut of_http = executed.filter(|it| it.fault.action.kind().is_of_http());
        self.has_seen_http |= of_http.any(|it| it.effective_ms.is_some());
        if let Some(why) = refusals::of_http(&primary).filter(|_| !self.has_seen_http) {
            self.capabilities.kinds.retain(|kind| !kind.is_of_http());
            self.leave_out((flags::NEMESIS.name, "http-*".to_owned()), &why);
        }
        if let Some(why) = refusals::of_reassignments(&primary) {
            self.capabilities
                .kinds
                .retain(|kind| *kind != FaultKind::Reassign);
            self.leave_out((flags::NEMESIS.name, FaultKind::Reassign.to_string()), why);
        }
        for (number, ran) in [primary].into_iter().chain(secondaries).enumerate() {
            self.summary.clients.count(&ran);
            self.leave_out_suspects(&ran);
            let (verdict, is_refused) = (&ran.outcome.verdict, self.note_refusal(&ran));
            let is_counted = match verdict.verdict {
                Conclusion::Invalid => true,
                // Unless it merely follows from a refusal, or from the primary's failure.
                Conclusion::Stalled | Conclusion::Infrastructure => {
                    !is_refused && (number == 0 || had_faults)
                }
                _ => {
                    number == 0 || {
                        let digest = Digest::of("", &serde_json::json!({}), Some(verdict), None);
                        Excused::of([&digest]).sentence().is_some()
                    }
                }
            };
            if is_counted {
                self.add_run(subject, ran)?;
            }
        }
        if let Some(warning) = machine::overloaded().filter(|_| !self.has_warned_of_load) {
            self.has_warned_of_load = true;
            self.say(&warning);
        }
        Ok(())
    }

    fn note_refusal(&mut self, ran: &Ran) -> bool {
        let Some((settings, why)) = refusals::of(ran) else {
            return false;
        };
        settings.into_iter().for_each(|it| self.leave_out(it, &why));
        true
    }

    /// Stops drawing a flag, or those of its values that contain a text.
    fn leave_out(&mut self, setting: (&'static str, String), why: &str) {
        let shown = format!("--{} {}", setting.0, setting.1).trim().to_owned();
        if !self.capabilities.refused.contains(&setting)
            && !self.capabilities.fixed.contains(&setting.0)
        {
            self.say(&format!("{shown} is not drawn again: {why}"));
            self.summary.clients.refused.insert(shown, why.to_owned());
            self.capabilities.refused.push(setting);
        }
    }

    /// Counts a run, and stores it if it is the first of its group.
    fn add_run(&mut self, subject: &Subject, mut ran: Ran) -> anyhow::Result<()> {
        let (plan, verdict) = (ran.trial.plan.clone(), ran.outcome.verdict.verdict);
        let mut new = findings::anomalies(&ran.outcome.verdict);
        if ran.outcome.summary.interrupted && verdict != Conclusion::Invalid {
            return Ok(());
        }
        let has_findings = !new.is_empty();
        new.retain(|name| !self.truths.contains(&name.as_str()));
        let reasons = new
            .iter()
            .filter_map(|name| self.accepted.reason(name, &ran, &subject.given));
        let mut reasons = Vec::from_iter(reasons.map(str::to_owned));
        reasons.sort();
        reasons.dedup();
        new.retain(|name| self.accepted.reason(name, &ran, &subject.given).is_none());
        let excuse = (has_findings && new.is_empty()).then(|| {
            format!(
                "{ACCEPTED} ({}): {}",
                reasons.join("; "),
                ran.outcome.verdict.sentence
            )
        });
        let executed = ran.outcome.summary.executed.as_deref().unwrap_or_default();
        let reached = situations::reached(
            executed,
            &subject.facts_of(&ran.args),
            self.capabilities.speed.failover_ms,
        );
        self.summary
            .count(&ran, excuse.is_some(), &reasons, &reached);

        let is_broken = verdict == Conclusion::Infrastructure;
        let published = findings::published_bugs(&ran.outcome.verdict);
        let known = self
            .summary
            .groups
            .iter_mut()
            .find(|it| it.covers(&new, &published, &plan));
        let is_first = !new.is_empty() && known.map(|group| group.runs += 1).is_none();
        let mut place = None;
        let is_hopeless = application::is_hopeless(&ran) && !self.has_checked_application();
        if is_first || is_hopeless || is_broken && self.summary.of(verdict) <= BROKEN_STORED {
            let folder = Folder::create(&subject.args.get(&flags::OUT), ran.trial.seed)?;
            let stored = ran.store(folder.path())?;
            place = Some((folder.path().to_owned(), stored.replay.clone()));
            self.say(&format!(
                "{}\n         {}",
                ran.outcome.verdict.headline(),
                folder.shown("report.html")
            ));
            if is_first {
                // `shrink` and `explain` have more to say about a plan than about a case.
                if self.summary.groups.is_empty() || ran.outcome.verdict.cases.is_empty() {
                    folder.make_latest()?;
                }
                self.unshrunk
                    .push((self.summary.groups.len(), ran.trial.clone()));
                self.summary.groups.push(Group {
                    anomalies: new,
                    cases: ran
                        .outcome
                        .verdict
                        .cases
                        .iter()
                        .filter(|it| it.is_failure())
                        .map(|it| it.name.clone())
                        .collect(),
                    verdict,
                    sentence: ran.outcome.verdict.headline(),
                    runs: 1,
                    seed: ran.trial.seed,
                    found_after_seconds: self.began.elapsed().as_secs_f64(),
                    folder: folder.path().to_owned(),
                    report: folder.shown("report.html"),
                    replay: stored.replay,
                    shrunk: None,
                    faults: Vec::new(),
                    drawn: plan.kinds(),
                    published,
                });
            }
        }
        self.show_progress(&ran);
        self.record.add(&ran, place, (excuse, reasons))?;
        if is_hopeless {
            self.summary.hopeless = Some(verdict);
            anyhow::bail!("{}", ran.outcome.verdict.sentence);
        }
        self.broken_in_a_row = if is_broken {
            self.broken_in_a_row + 1
        } else {
            0
        };
        anyhow::ensure!(
            self.broken_in_a_row < BROKEN_IN_A_ROW,
            "the test bed failed in {BROKEN_IN_A_ROW} runs in a row: {}",
            ran.outcome.verdict.sentence
        );
        Ok(())
    }

    fn has_checked_application(&self) -> bool {
        self.summary.of(Conclusion::Valid) > 0 || !self.summary.groups.is_empty()
    }

    /// A line for each real run, and about twenty lines for a simulated hunt.
    fn show_progress(&mut self, ran: &Ran) {
        if !self.capabilities.is_simulated {
            let (number, word) = (self.summary.runs, ran.outcome.verdict.verdict.word());
            let (seed, faults) = (ran.trial.seed, ran.args.nemesis());
            self.say(&format!("run {number} (seed {seed}; {faults}): {word}"));
            if self.summary.application.is_some()
                && ran.outcome.verdict.verdict == Conclusion::Unknown
            {
                self.say(&ran.outcome.verdict.sentence);
            }
        } else if self.progress_due.is_some_and(|due| due <= Instant::now()) {
            self.say(&self.summary.progress());
            let period =
                (self.args.time / 20).clamp(Duration::from_secs(5), Duration::from_secs(60));
            self.progress_due = Some(Instant::now() + period);
        }
    }

    fn shrink(
        &mut self,
        (group, trial): (usize, Trial),
        executor: &mut Executor,
        deadline: Instant,
    ) -> anyhow::Result<()> {
        let left = deadline.saturating_duration_since(Instant::now());
        // Runs of an application are slow, and its first bug is the one to mend.
        let takes_all = self.args.fail_fast || self.capabilities.application.is_some();
        let share = if takes_all { 1 } else { SHRINK_SHARE };
        let time = (left / share).min(shrink::usual_time(self.capabilities.is_simulated));
        let (Some(group), false) = (
            self.summary.groups.get_mut(group),
            time.is_zero() || self.args.no_shrink,
        ) else {
            return Ok(());
        };
        let is_verbose = self.progress_due.is_some() && !self.capabilities.is_simulated;
        let (file, plan) = shrink::shrink(
            executor,
            (&group.folder, trial),
            &group.anomalies[0],
            time,
            is_verbose,
        )?;
        let mut line = format!("shrunk: {}", file.sentence());
        if let Some(verdict) = super::files::shrunk_verdict(&group.folder) {
            group.sentence = verdict.headline();
            line += &format!("\n         {}", group.sentence);
        }
        // Faults that were merely not removed yet would split the group.
        group.faults = if file.finished || plan.faults.len() <= 2 {
            plan.kinds()
        } else {
            Vec::new()
        };
        group.drawn.retain(|kind| plan.kinds().contains(kind));
        group.shrunk = Some(file);
        self.say(&line);
        Ok(())
    }
}

impl Summary {
    /// Failures of the test bed count only if they leave the hunt without a result.
    fn exit(&self) -> Exit {
        let worst = self.groups.iter().map(|group| group.verdict).min();
        let conclusive = self.of(Conclusion::Valid) + self.accepted_runs;
        match worst.or(self.hopeless) {
            Some(verdict) => exit_of(verdict),
            None if self.error.is_some() => Exit::Infrastructure,
            None if self.of(Conclusion::Infrastructure) * 2 > self.runs => Exit::Infrastructure,
            None if self.interrupted || self.runs == 0 => Exit::Unknown,
            None if conclusive == 0
                && self.of(Conclusion::Unknown) == self.runs
                && self.application.is_some() =>
            {
                Exit::Unknown
            }
            None if conclusive == 0 => Exit::Vacuous,
            None => Exit::Valid,
        }
    }
}
