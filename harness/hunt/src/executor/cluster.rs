//! What is done with a real cluster, in the process that owns it.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use harness_base::flag::Setting;
use harness_options::flags;
use harness_run::{Features, Outcome, ReusedCluster};
use nemesis_core::{FaultKind, Schedule};
use serde::{Deserialize, Serialize};

use crate::{Plan, Subject, Trial, is_failure};

/// Whether trials share a cluster.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Lease {
    #[default]
    Reused,
    /// Each gets a new one, which is equipped like the others.
    Renewed,
    /// Each gets a new one, which is equipped only for its own faults and settings, as in a run of
    /// `--schedule`.
    Isolated,
}

/// The kinds of fault for which the cluster of a schedule must be equipped.
pub(crate) fn kinds_for(schedule: &Schedule) -> Vec<FaultKind> {
    let mut kinds = Vec::from_iter(schedule.faults.iter().map(|fault| fault.action.kind()));
    // That kind gives a cluster the proxies between its brokers.
    kinds.extend(schedule.needs_peer_proxy().then_some(FaultKind::Reset));
    kinds.sort_unstable();
    kinds.dedup();
    kinds
}

/// How a trial gets its cluster.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Terms {
    /// The faults that any trial may have.
    pub kinds: Vec<FaultKind>,
    /// The brokers' default, which internal topics have. All clusters share it, so that no trial's
    /// topic weakens what the others are promised.
    pub min_isr: Option<i32>,
    /// How long clients use a new cluster before a trial runs on it.
    pub warm_up: Option<Duration>,
    pub lease: Lease,
    pub time_until_stop: Option<Duration>,
    /// Where the folders of its runs go.
    pub folder: PathBuf,
}

pub(super) fn features(
    cluster: &mut ReusedCluster,
    subject: &Subject,
    terms: &Terms,
    trial: &Trial,
) -> anyhow::Result<Features> {
    cluster.equip(terms.kinds.clone(), terms.min_isr);
    let (args, schedule) = subject.prepare_with_secrets(trial)?;
    cluster.features(&subject.config_of(&args, trial), &schedule)
}

/// Returns the outcomes of a trial and its secondaries.
pub(super) fn run(
    cluster: &mut ReusedCluster,
    subject: &Subject,
    terms: &Terms,
    trial: Trial,
) -> anyhow::Result<Vec<Outcome>> {
    let stop = terms.time_until_stop.map(|time| Instant::now() + time);
    let (_, runs) = subject.prepare_together(trial.clone())?;
    match terms.lease {
        Lease::Isolated => cluster.equip(kinds_for(&runs[0].1), None),
        Lease::Reused | Lease::Renewed => cluster.equip(terms.kinds.clone(), terms.min_isr),
    }
    cluster.set_single_use(terms.lease != Lease::Reused);
    if let Some(time) = terms.warm_up
        && !cluster.is_warm_for(&runs[0].0)
    {
        harness_base::notice!("warming up a new cluster for {} s", time.as_secs());
        let (_, quiet) = subject.prepare_together(warm_up(subject, &trial, time))?;
        let outcomes = cluster.run_together(&quiet, &terms.folder, stop)?;
        if cluster.is_interrupted() {
            return Ok(Vec::new());
        }
        let verdict = &outcomes.first().context("there is no run")?.verdict;
        if is_failure(verdict.verdict) || !cluster.is_reusable() {
            harness_base::notice!("the warm-up has no faults, yet: {}", verdict.headline());
        }
    }
    cluster.run_together(&runs, &terms.folder, stop)
}

/// The clients of a trial without faults. The brokers then have their internal topics, snapshots
/// and compiled code.
fn warm_up(subject: &Subject, trial: &Trial, time: Duration) -> Trial {
    let mut plan = Plan {
        settings: trial.plan.settings.clone(),
        time_ms: time.as_millis() as u64,
        ..Plan::default()
    };
    let brief = [
        Setting::of(&flags::MESSAGES, 1),
        Setting::of(&flags::NO_RESTART, true),
        Setting::of(&flags::COMPARE_REPLICAS, "off".to_owned()),
    ];
    for setting in brief {
        if !subject.given.is_given(setting.flag) {
            plan.settings.insert(setting);
        }
    }
    Trial::new(plan, trial.seed)
}
