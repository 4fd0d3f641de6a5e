//! Publishes what a command has found: keeps the index of its folder current from its first second,
//! reports to GitHub, and gives the exit code.
//!
//! Until the command has a record of its own, a placeholder among the records says that it did not
//! finish. So whenever it is killed, the folder is not green.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::Refusal;
use checker_report::digest::Digest;
use checker_verdict::Conclusion;
use harness_base::exit::{Exit, exit_of};
use harness_base::invocation::program_name;
use harness_base::output;
use harness_base::threads::lock;
use harness_run::results::ci::FailOn;
use harness_run::results::ci::github::{self, Annotation};
use harness_run::results::stored::Run;
use harness_run::results::stored::series::{self, Ending, Plan};
use serde_json::json;

use crate::index::overview::Overview;
use crate::index::{
    FILES, ensure_ours, refresh_under, replace, report_failure, summary, turn, unwritten, write,
};

/// Between two refreshes, this many times as much time passes as one takes.
const PAUSE_PER_REFRESH: u32 = 50;
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// All that decides whether a command passes.
pub struct Results {
    pub runs: Vec<Run>,
    pub ending: Ending,
    /// The exit code of another harness that has done some of the work, if no run accounts for it.
    pub delegated: Exit,
}

impl Results {
    pub fn new(runs: Vec<Run>, ending: Ending) -> Self {
        Self {
            runs,
            ending,
            delegated: Exit::Valid,
        }
    }

    /// Those of a dry run, or of a shard without seeds.
    pub fn none() -> Self {
        Self::new(Vec::new(), Ending::Finished)
    }
}

pub struct Publisher {
    /// `None` if nothing is to be written, as in a dry run.
    out: Option<PathBuf>,
    fail_on: FailOn,
    /// The same each time the command is started, so a repetition replaces the placeholder.
    name: String,
    has_own_record: AtomicBool,
    next_refresh: Mutex<Instant>,
}

impl Publisher {
    /// Does the `work` of a command, and returns its exit code.
    pub fn around(
        out: Option<PathBuf>,
        fail_on: FailOn,
        name: String,
        work: impl FnOnce(&Arc<Self>) -> Result<Results, Refusal>,
    ) -> Result<Exit, Refusal> {
        for path in out.iter().flat_map(|out| FILES.map(|name| out.join(name))) {
            ensure_ours(&path).map_err(|error| (Exit::Usage, error.to_string()))?;
        }
        let had_folder = out.as_ref().is_some_and(|out| out.exists());
        let has_index = |out: &PathBuf| FILES.iter().any(|name| out.join(name).exists());
        let had_index = out.as_ref().is_some_and(has_index);
        let publisher = Arc::new(Self {
            out,
            fail_on,
            name,
            has_own_record: AtomicBool::new(false),
            next_refresh: Mutex::new(Instant::now()),
        });
        publisher.begin();

        let (exit, why) = match work(&publisher) {
            Ok(results) => return Ok(publisher.end(results)),
            Err(refusal) => refusal,
        };
        let verdict = exit.verdict().unwrap_or(Conclusion::Infrastructure);
        let ending = Ending::cut_short(verdict, &format!("A command did not finish: {why}"));
        if exit.verdict().is_some() {
            let exit = publisher.end(Results::new(Vec::new(), ending));
            return Err((exit, why));
        }
        // A wrong command line is no result, so the next index does not have it.
        publisher.record(&Ending::Finished);
        if had_index {
            publisher.write_index(ending.gap(None).as_ref());
        } else {
            publisher.remove_index(had_folder);
        }
        Err((exit, why))
    }

    /// Reads no earlier run, because checking those again may take long.
    fn begin(&self) {
        let Some(out) = &self.out else {
            return;
        };
        let sentence = "A command did not finish: it was cut short, or is still running.";
        let ending = Ending::cut_short(Conclusion::Unknown, sentence);
        self.record(&ending);
        let all = Overview::new(&[], Vec::from_iter(ending.gap(None)), Vec::new());
        report_failure(turn(out).and_then(|_turn| write(out, &all, &[])));
    }

    pub fn fail_on(&self) -> &FailOn {
        &self.fail_on
    }

    /// From now on the command's own record says whether it has finished.
    pub fn hand_over_to_record(&self) {
        self.has_own_record.store(true, Ordering::SeqCst);
        self.record(&Ending::Finished);
    }

    /// Whether enough time has passed since the index was written.
    pub fn is_refresh_due(&self) -> bool {
        Instant::now() >= *lock(&self.next_refresh)
    }

    pub fn refresh(&self) {
        self.write_index(None);
    }

    fn write_index(&self, worst: Option<&Digest>) {
        let Some(out) = &self.out else {
            return;
        };
        let began = Instant::now();
        refresh_under(out, &self.fail_on, worst);
        let pause = (began.elapsed() * PAUSE_PER_REFRESH).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
        *lock(&self.next_refresh) = Instant::now() + pause;
    }

    fn end(&self, results: Results) -> Exit {
        let mut gaps = Vec::from_iter(results.ending.gap(None));
        if output::unwritten().is_none() {
            let has_own_record = self.has_own_record.load(Ordering::SeqCst);
            let unrecorded = if has_own_record {
                &Ending::Finished
            } else {
                &results.ending
            };
            self.settle(unrecorded, &digests(&results.runs, &gaps));
        }
        // If the index itself has failed, those of its files that can be written must say so.
        if let Some(ending) = unwritten() {
            gaps.extend(ending.gap(None));
            self.settle(&ending, &digests(&results.runs, &gaps));
        }

        let all = digests(&results.runs, &gaps);
        let exit = exit_of(self.fail_on.verdict(all.iter().copied()));
        let usual = exit_of(FailOn::default().verdict(all));
        if exit != usual {
            let (code, usual) = (exit.code(), usual.code());
            to_stderr!("--fail-on: exit code {code} instead of {usual}");
        }
        if self.out.is_some() && output::on_github() {
            self.report_to_github(&results.runs, gaps);
        }
        exit.or_worse(results.delegated)
    }

    /// Stores `ending` as the placeholder, and writes an index that is no greener than `own`.
    fn settle(&self, ending: &Ending, own: &[&Digest]) {
        self.record(ending);
        let gap = ending.gap(None);
        let all = own.iter().copied().chain(&gap);
        self.write_index(all.min_by_key(|run| self.fail_on.verdict_of(run)));
    }

    /// Replaces the placeholder. A command that has finished needs none.
    fn record(&self, ending: &Ending) {
        let Some(out) = &self.out else {
            return;
        };
        let folder = out.join(series::FOLDER);
        let path = folder.join(format!("{}.jsonl", self.name));
        if matches!(ending, Ending::Finished) {
            // If it stays, the index shows it.
            let _ = fs::remove_file(path);
            return;
        }
        let plan = Plan::open_ended(self.name.clone(), format!("{} index", program_name()));
        // Writing the file reports a missing folder.
        let _ = fs::create_dir_all(&folder);
        if let Err(error) = replace(&path, &format!("{}\n{}\n", json!(plan), json!(ending))) {
            output::report_unwritten(format!("{error:#}"));
        }
    }

    /// Leaves no trace of a refused command. A folder that is not empty stays.
    fn remove_index(&self, had_folder: bool) {
        let Some(out) = &self.out else {
            return;
        };
        for name in FILES {
            let _ = fs::remove_file(out.join(name));
        }
        let _ = fs::remove_dir(out.join(series::FOLDER));
        if !had_folder {
            let _ = fs::remove_dir(out);
        }
    }

    fn report_to_github(&self, runs: &[Run], gaps: Vec<Digest>) {
        let is_single = !self.has_own_record.load(Ordering::SeqCst) && gaps.is_empty();
        match runs {
            [] if is_single => {}
            [run] if is_single => self.report_run_to_github(&run.digest),
            _ => {
                let mut all = Overview::new(runs, gaps, Vec::new());
                all.fail_on = self.fail_on.clone();
                github::report(&summary::document(&all), &summary::annotations(&all));
            }
        }
    }

    fn report_run_to_github(&self, run: &Digest) {
        let red = self.fail_on.is_red(run);
        let title = format!("{}: {}", run.verdict.word(), run.title);
        let is_notable = red || run.verdict != Conclusion::Valid;
        let of_the_run = is_notable.then(|| (title, run.sentence.clone()));
        let found = run.findings.iter().map(|one| (one.heading(), one.text()));
        let all = of_the_run.into_iter().chain(found);
        let annotations = all.map(|(title, text)| Annotation {
            red,
            title,
            text,
            command: run.command.clone(),
        });
        let summary = checker_report::ci::summary::document(run);
        github::report(&summary, &Vec::from_iter(annotations));
    }
}

fn digests<'a>(runs: &'a [Run], gaps: &'a [Digest]) -> Vec<&'a Digest> {
    runs.iter().map(|run| &run.digest).chain(gaps).collect()
}
