//! Keeps the history and the logs of a run that a signal or the end of the hunt's time has stopped.

use std::path::PathBuf;

use harness_base::folder::Folder;
use harness_run::results::stored::INTERRUPTED;
use harness_run::results::stored::Suspicion;
use serde::Serialize;

use super::{Hunt, suspicions};
use crate::Ran;

/// A run that was stopped before it had shown a new violation of safety. It counts nowhere.
#[derive(Serialize)]
pub struct InterruptedRun {
    pub seed: u64,
    pub folder: PathBuf,
    /// The folder as the user would type it.
    #[serde(skip)]
    pub shown_folder: String,
}

impl Hunt {
    pub(super) fn keep_interrupted_run(
        &mut self,
        mut ran: Ran,
        suspicions: &[Suspicion],
    ) -> anyhow::Result<()> {
        let seed = ran.trial.seed;
        let folder = Folder::create(&self.setup.out.join(INTERRUPTED), seed)?;
        let stored = ran.store(folder.path())?;
        let new = suspicions::count(&mut self.summary.suspicions, suspicions);
        self.add_suspicions(new, seed, &stored);
        self.summary.interrupted_runs.push(InterruptedRun {
            seed,
            folder: folder.path().to_owned(),
            shown_folder: folder.shown("").trim_end_matches('/').to_owned(),
        });
        Ok(())
    }
}
