//! The suspicions of a hunt. The first run with each is stored, whatever its verdict is.

use std::path::PathBuf;
use std::time::Duration;

use harness_options::store::Stored;
use harness_run::results::stored::Suspicion;
use serde::Serialize;

/// One suspicion, as its first run had it.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Suspected {
    #[serde(flatten)]
    pub suspicion: Suspicion,
    /// The number of all runs that had it.
    pub runs: u64,
    pub seed: u64,
    /// In seconds since the hunt began.
    pub found_after_seconds: f64,
    pub folder: PathBuf,
    /// The file and the line as the user would type them.
    #[serde(skip)]
    pub shown_place: String,
    pub replay: String,
}

/// Counts the suspicions of a run, and returns those that no earlier run had.
pub(super) fn count(earlier: &mut [Suspected], of_run: &[Suspicion]) -> Vec<Suspicion> {
    let mut new = Vec::new();
    for suspicion in of_run {
        let mut all = earlier.iter_mut();
        match all.find(|first| first.suspicion.signature == suspicion.signature) {
            Some(first) => first.runs += 1,
            None => new.push(suspicion.clone()),
        }
    }
    new
}

impl Suspected {
    pub(super) fn new(suspicion: Suspicion, seed: u64, stored: &Stored, after: Duration) -> Self {
        Self {
            shown_place: stored.folder.shown(&suspicion.place),
            suspicion,
            runs: 1,
            seed,
            found_after_seconds: after.as_secs_f64(),
            folder: stored.folder.path().to_owned(),
            replay: stored.replay.clone(),
        }
    }
}
