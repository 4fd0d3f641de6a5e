//! Released methods, which Rust allows only in their types' crate, and the type that they take. See
//! `harness/src/compat/`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use checker::report::digest::Digest;
use harness_base::exit::{Exit, exit_of};

use crate::ci::FailOn;
use crate::confidence::Tally;
use crate::stored::series::{Ending, Writer, migrate_released_acceptance};
use crate::stored::{self, Setup, Setups};

/// A stored run, with the checker's frozen digest.
#[derive(Clone, Debug)]
pub struct Run {
    pub digest: Digest,
    pub sort: Arc<Setup>,
    pub sample: bool,
    pub slight: bool,
    pub folder: Option<PathBuf>,
}

impl From<stored::Run> for Run {
    fn from(mut run: stored::Run) -> Self {
        // The frozen digest cannot say that this verdict fails no job. Such a run has no finding.
        if run.digest.tolerated {
            run.digest.verdict = checker_verdict::Conclusion::Valid;
        }
        Self {
            digest: run.digest.into(),
            sort: run.sort,
            sample: run.sample,
            slight: run.slight,
            folder: run.folder,
        }
    }
}

impl From<&Run> for stored::Run {
    fn from(run: &Run) -> Self {
        let mut digest = (&run.digest).into();
        migrate_released_acceptance(&mut digest);
        Self {
            digest,
            sort: run.sort.clone(),
            sample: run.sample,
            slight: run.slight,
            folder: run.folder.clone(),
        }
    }
}

impl Run {
    #[must_use]
    pub fn read(dir: &Path, setups: &mut Setups) -> Option<Self> {
        stored::Run::read(dir, setups).map(Self::from)
    }

    #[must_use]
    pub fn night(&self) -> &str {
        stored::night(&self.digest.started)
    }
}

impl FailOn {
    #[doc(hidden)]
    #[must_use]
    pub fn holds(&self, run: &Digest) -> bool {
        self.is_red(&run.into())
    }

    #[doc(hidden)]
    pub fn exit<'a>(&self, runs: impl IntoIterator<Item = &'a Digest>) -> Exit {
        exit_of(self.verdict(&Vec::from_iter(runs.into_iter().map(Into::into))))
    }
}

impl Tally {
    #[doc(hidden)]
    pub fn of<'a>(runs: impl IntoIterator<Item = &'a Run>) -> Self {
        Self::of_runs(&Vec::from_iter(runs.into_iter().map(Into::into)))
    }
}

impl Writer {
    #[doc(hidden)]
    pub fn add(&mut self, run: &Run, last: bool) -> std::io::Result<()> {
        self.append(&run.into())?;
        if last {
            self.end(&Ending::Finished)?;
        }
        Ok(())
    }
}
