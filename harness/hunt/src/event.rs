//! What a hunt or an investigation reports while it goes on. The results are returned.

use std::sync::Arc;
use std::time::Duration;

use checker_report::digest::Standing;
use checker_verdict::{Fingerprint, Verdict};
use harness_base::flag::{Setting, Speed};
use harness_base::folder::Folder;
use harness_run::results::stored::Suspicion;

use crate::draw::{Capabilities, Exclusion};

/// Receives the events, from any thread. It should return quickly.
pub type Observer = Arc<dyn Fn(Event<'_>) + Send + Sync>;

pub enum Event<'a> {
    /// The cluster is up, and this may be drawn on it.
    HuntBegan {
        first_seed: u64,
        capabilities: &'a Capabilities,
    },
    CasesBegan,
    CasesEnded(&'a Verdict),
    /// The speed of a real cluster has been measured.
    Calibrated(Speed),
    /// Later plans leave something out.
    Excluded {
        what: &'a Exclusion,
        why: &'a str,
    },
    /// Every later run has this setting.
    Imposed {
        setting: &'a Setting,
        why: &'a str,
    },
    /// These anomalies no longer count as findings.
    Explained {
        anomalies: &'a [&'static str],
        why: &'a str,
    },
    /// This run is about to be stored, which may fail. `command` repeats it without its folder.
    Found {
        verdict: &'a Verdict,
        command: &'a str,
    },
    Stored(&'a Folder),
    /// The run that was just stored is the first with this suspicion.
    Suspected(&'a Suspicion),
    RunEnded {
        verdict: &'a Verdict,
        /// Whether it has failed, but only with findings that do not fail the hunt.
        is_accepted: bool,
        seed: u64,
        /// The kinds of its faults, as `--nemesis` would list them.
        nemesis: &'a str,
        progress: Progress,
    },
    /// The shrinking of the first failure of a group has ended.
    Shrunk {
        result: &'a str,
        /// That of the smaller run, if one was found.
        headline: Option<&'a str>,
    },
    /// A trial has ended on both builds. This is its plan's most doubtful symptom.
    Compared {
        symptom: &'a str,
        standing: Standing,
        trials: u64,
        failures: u64,
        baseline_failures: u64,
    },
    /// This symptom is a regression.
    Regressed(&'a str),
    /// An investigation on a real cluster is expected to need this much.
    Estimated(Estimate),
    /// One run of an investigation has ended.
    Tried {
        /// How many have, and how long they took together.
        runs: u64,
        elapsed: Duration,
        faults: usize,
        /// The anomaly, if this run has shown it.
        reproduced: Option<&'a str>,
        /// The fingerprint of the run's first incident, if it has one.
        first_incident: Option<&'a Fingerprint>,
        is_simulated: bool,
    },
    /// The stored seed does not fail with this build, so its failure has no moment to find.
    NoLongerFails,
    /// An event of a run on a real cluster, a signal, or a notice.
    Run(harness_run::Event<'a>),
}

/// How far a hunt has come.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    pub runs: u64,
    pub groups: usize,
    pub situations_reached: usize,
    pub situations: usize,
}

#[derive(Clone, Copy, Debug)]
pub enum Estimate {
    Shrinking {
        limit: Duration,
    },
    Cause {
        plans: u32,
        runs_per_plan: u64,
        time_per_run: Duration,
        limit: Duration,
        /// Whether the limit leaves too few runs for any difference to be significant.
        is_too_short: bool,
    },
}
