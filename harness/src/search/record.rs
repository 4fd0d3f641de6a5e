//! The record of a hunt, from which the index, JUnit and GitHub get its runs. It is a series whose
//! number of seeds is not known in advance.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use checker_report::digest::Digest;
use checker_verdict::Conclusion;
use harness_results::ci::Shard;
use harness_results::index;
use harness_results::stored::series::{self, Writer};
use harness_results::stored::{Run, Setup};
use serde_json::json;

use super::executor::Ran;

pub struct Record {
    out: PathBuf,
    writer: Writer,
    /// The hunt's command, without its time and seed.
    command: String,
    /// All runs are draws from one distribution, so they share a confidence bound.
    setup: Option<Arc<Setup>>,
    pub runs: Vec<Run>,
    /// Whether any run has proven something.
    is_conclusive: bool,
    /// The newest run with its own verdict.
    newest: Option<Digest>,
}

impl Record {
    pub fn begin(
        out: PathBuf,
        command: String,
        time: &str,
        (first, shard): (u64, Shard),
    ) -> anyhow::Result<Self> {
        let plan = series::Plan {
            schema: series::SCHEMA,
            first,
            seeds: 0,
            shard,
            flags: vec![command.clone(), format!("--seed={first}")],
            command: format!("{command} --for {time} --seed {first}"),
        };
        let writer = Writer::create(&out, &plan)
            .with_context(|| format!("{} cannot be written; give another --out", out.display()))?;
        Ok(Self {
            out,
            writer,
            command,
            setup: None,
            runs: Vec::new(),
            is_conclusive: false,
            newest: None,
        })
    }

    /// Adds a run. `stored` are its folder and the command that replays it, if it has them. A run
    /// whose findings are all accepted counts as valid, with `excuse` as its sentence.
    pub fn add(
        &mut self,
        ran: &Ran,
        stored: Option<(PathBuf, String)>,
        (excuse, reasons): (Option<String>, Vec<String>),
    ) -> anyhow::Result<()> {
        let (seed, summary) = (ran.trial.seed, &ran.outcome.summary);
        let (folder, replay) = stored.unzip();
        let replay = replay.unwrap_or_else(|| format!("{} --seed {seed} --runs 1", self.command));
        let mut config = summary.settings.clone();
        for drawn in ["acks", "workload"] {
            config[drawn] = json!(null);
        }
        config["nemesis"] = json!("hunt");
        let file = json!({
            "started": ran.start.time.to_string(),
            "seconds": ran.start.clock.elapsed().as_secs_f64(),
            "seed": seed,
            "command": replay,
            "config": config,
        });
        let name = folder
            .as_ref()
            .and_then(|it| it.file_name())
            .unwrap_or_default();
        let verdict = &ran.outcome.verdict;
        let is_failure = matches!(verdict.verdict, Conclusion::Invalid | Conclusion::Stalled);
        let history = ran
            .outcome
            .history
            .as_ref()
            .filter(|_| is_failure && excuse.is_none());
        let mut digest = Digest::of(
            &name.to_string_lossy(),
            &file,
            Some(verdict),
            history.map(|it| &it.parsed),
        );
        self.is_conclusive |= is_failure || verdict.verdict == Conclusion::Valid;
        self.newest = Some(digest.clone());
        // A drawn plan need not exercise what a single run must, and then proves nothing.
        digest.tolerated = matches!(verdict.verdict, Conclusion::Vacuous | Conclusion::Unknown);
        digest.accepted = reasons;
        let slight = excuse.is_some() || digest.tolerated;
        if slight {
            (digest.findings, digest.unmet) = (Vec::new(), Vec::new());
        }
        if let Some(sentence) = excuse {
            (digest.verdict, digest.sentence) = (Conclusion::Valid, sentence);
        }
        (digest.figures, digest.not_checked) = (None, Vec::new());
        let setup = self.setup.get_or_insert_with(|| {
            let builds = summary.setup.as_ref().map(|it| &it["builds"]);
            let settings =
                json!({"hunt": self.command, "nemesis": "hunt", "runtime": config["runtime"]});
            Setup::new(json!({"settings": settings, "builds": builds}))
        });
        let run = Run {
            digest,
            sort: setup.clone(),
            sample: true,
            slight,
            folder,
        };
        // Each line is written one run late, so that the last can say that it is.
        self.write_newest(false)?;
        self.runs.push(run);
        Ok(())
    }

    fn write_newest(&mut self, is_last: bool) -> anyhow::Result<()> {
        let written = self.runs.last().map(|run| self.writer.append(run, is_last));
        written
            .transpose()
            .map(drop)
            .context("the record of the hunt cannot be written")
    }

    /// Ends the record, and updates the index. An interrupted hunt shows there as cut off.
    pub fn end(&mut self, is_complete: bool) -> anyhow::Result<PathBuf> {
        // A hunt that has proven nothing must not pass.
        let own = self.newest.take().filter(|_| !self.is_conclusive);
        if let Some((run, digest)) = self.runs.last_mut().zip(own) {
            (run.digest, run.slight) = (digest, false);
        }
        self.write_newest(is_complete)?;
        self.runs.iter_mut().for_each(Run::tell_shrunk);
        index::refresh(&self.out);
        Ok(self.out.join("index.html"))
    }
}
