//! Draws a plan from a seed. A sparse plan leaves out most fault kinds and client features, because
//! one can suppress the bug of another (Groce et al., "Swarm Testing", ISSTA 2012). A dense plan
//! has many at once, so that each fault meets more work.
//!
//! A dense plan also delays all replication during its chains, and moves every leadership after
//! each chain, so that former followers serve what they hold. Plans with one long outage or without
//! faults are never dense, and neither are those for services, for applications, or for a library
//! on the reference broker. Apart from the ledger, plans are independent of each other.

pub mod application;
mod chains;
mod faults;
mod services;
mod style;
#[cfg(test)]
mod style_test;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod values_test;

use std::collections::BTreeMap;
use std::fmt;

use harness_base::flag::{Definition, Draw, Registry, Setting, Settings, Speed, Theme, Timer};
use harness_base::rng::Rng;
use harness_base::seed::{mix, plan_stream};
use nemesis_core::FaultKind;

use self::style::{Style, draw_style};
use crate::ledger::Ledger;
use crate::{Facts, Plan, Service, Trial};

/// A few draws of settings are enough to find some that fit the user's own flags.
const ATTEMPTS: u32 = 50;
/// Other settings of the brokers need another cluster, so they are kept for this many draws.
const ATTEMPTS_PER_CLUSTER: u32 = 5;
/// The stream of the theme and the faults.
const MAIN_STREAM: u32 = 0;
/// What a cluster and the user's flags leave to the search.
#[derive(Clone, Default)]
pub struct Capabilities {
    /// The fault kinds to draw from.
    pub kinds: Vec<FaultKind>,
    /// The supporting services that faults may target.
    pub services: Vec<Service>,
    /// The flags to draw from.
    pub flags: Registry,
    /// The user's settings.
    pub given: Settings,
    /// The names of the flags that must not be drawn.
    pub fixed: Vec<&'static str>,
    /// The broker settings that may be drawn.
    pub timers: Vec<Timer>,
    pub is_simulated: bool,
    /// No broker's disk holds anything that must survive.
    pub has_shared_storage: bool,
    /// Any broker serves any partition.
    pub is_leaderless: bool,
    /// The ISR of a partition has not shrunk while a follower was cut off.
    pub has_constant_isr: bool,
    /// The number of consecutive seeds that share their broker settings, and so a cluster.
    pub seeds_per_cluster: u64,
    /// How fast the cluster is with its default timers.
    pub speed: Speed,
    /// The seeds that share a cluster with this one keep the brokers' defaults, with which that
    /// cluster is running already.
    pub first_seed: Option<u64>,
    /// What earlier runs have shown to be broken or missing.
    pub excluded: Vec<Exclusion>,
    /// The user's `--time`. The faults of a plan may take longer.
    pub least_time_ms: Option<u64>,
    /// The number of further workloads under each plan's faults.
    pub secondaries: u64,
    /// The points of the brokers' disks, and what has been tried there.
    pub ledger: Ledger,
    /// A client library is under test, and the brokers are not.
    pub tests_only_library: bool,
    /// The application under test. Its plans draw no settings.
    pub application: Option<application::Application>,
}

impl Capabilities {
    /// Shortens a time that suits a cluster of the usual speed, if this one is faster. Clients
    /// need the rest of it to meet a fault.
    fn at_its_pace(&self, usual_ms: u64) -> u64 {
        let scaled_ms = usual_ms * self.speed.failover_ms / Speed::default().failover_ms;
        scaled_ms.clamp(usual_ms * 2 / 5, usual_ms)
    }

    /// Fewer chains than usual if it is fast: a run then costs little, and a finding shows sooner.
    fn chains_at_its_pace(&self, usual: usize) -> usize {
        self.at_its_pace(usual as u64 * 1_000).div_ceil(1_000) as usize
    }

    /// Whether the brokers replicate partitions from a leader.
    pub(crate) fn has_followers(&self) -> bool {
        !self.is_leaderless && !self.has_shared_storage
    }
}

/// A flag that is not drawn again, or those of its values that contain a word.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exclusion {
    pub flag: &'static str,
    pub word: Option<String>,
}

impl Exclusion {
    pub fn of_flag(flag: &Definition) -> Self {
        Self {
            flag: flag.name,
            word: None,
        }
    }

    pub(crate) fn of_values(flag: &Definition, word: &str) -> Self {
        Self {
            flag: flag.name,
            word: Some(word.to_owned()),
        }
    }

    fn covers(&self, setting: &Setting) -> bool {
        let has_word = |word: &String| setting.text.contains(word);
        setting.flag.name == self.flag && self.word.as_ref().is_none_or(has_word)
    }
}

impl fmt::Display for Exclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.word {
            Some(word) => write!(f, "--{} {word}", self.flag),
            None => write!(f, "--{}", self.flag),
        }
    }
}

/// The numbered streams of random numbers of one seed.
struct Streams {
    seed: u64,
    by_number: BTreeMap<u32, Rng>,
}

impl Streams {
    fn of(seed: u64) -> Self {
        Self {
            seed,
            by_number: BTreeMap::new(),
        }
    }

    fn get(&mut self, number: u32) -> &mut Rng {
        let new = || Rng(plan_stream(self.seed, number));
        self.by_number.entry(number).or_insert_with(new)
    }
}

/// The settings that are drawn together.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Per {
    Cluster,
    Run,
}

/// Decides what can be run.
pub trait Validator {
    /// What these settings come to.
    ///
    /// # Errors
    /// The reason why they cannot be used.
    fn facts(&self, settings: &Settings) -> Result<Facts, String>;

    /// Checks a whole plan.
    ///
    /// # Errors
    /// The reason why it cannot be run.
    fn validate(&self, plan: &Plan) -> Result<(), String>;
}

/// Draws the plan of a seed.
///
/// # Errors
/// The validator's last objection, if it accepts no drawn plan.
pub fn draw(seed: u64, cluster: &Capabilities, validator: &dyn Validator) -> Result<Plan, String> {
    draw_trial(seed, cluster, validator).map(|trial| trial.plan)
}

/// Like [`draw`], with the workloads that share the plan's faults.
///
/// # Errors
/// As [`draw`].
pub fn draw_trial(
    seed: u64,
    cluster: &Capabilities,
    validator: &dyn Validator,
) -> Result<Trial, String> {
    let mut run_streams = Streams::of(seed);
    if let Some(application) = &cluster.application {
        let facts = validator.facts(&Settings::default())?;
        let rng = run_streams.get(MAIN_STREAM).clone();
        let plan = application::draw(seed, rng, &cluster.kinds, &facts, application);
        return cluster
            .finish(plan, validator)
            .map(|plan| Trial::new(plan, seed));
    }

    let style = draw_style(cluster, &mut run_streams);
    let nothing_drawn = Draw {
        theme: style.theme,
        is_dense: style.is_dense,
        outlasts_clients: style.outlasts_clients,
        is_simulated: cluster.is_simulated,
        is_secondary: false,
        speed: cluster.speed,
        timers: &cluster.timers,
        replicas: 3,
        given: &cluster.given,
        fixed: &cluster.fixed,
        plan: Settings::default(),
        drawn: Settings::default(),
    };
    let mut cluster_streams = Streams::of(cluster.number_of(seed));
    let mut objection = String::new();
    for _ in 0..ATTEMPTS / ATTEMPTS_PER_CLUSTER {
        let of_cluster = match cluster.is_running_already(seed) {
            true => nothing_drawn.clone(),
            false => draw_cluster(&nothing_drawn, cluster, &mut cluster_streams),
        };
        for _ in 0..ATTEMPTS_PER_CLUSTER {
            match draw_plan(&of_cluster, style, cluster, validator, &mut run_streams) {
                Ok(plan) => {
                    let mut trial = Trial::new(plan, seed);
                    trial.secondaries = secondaries(&trial, &of_cluster, cluster, validator);
                    return Ok(trial);
                }
                Err(why) => objection = why,
            }
        }
    }
    Err(objection)
}

impl Capabilities {
    /// The number of the cluster that a seed shares with its neighbours.
    fn number_of(&self, seed: u64) -> u64 {
        seed / self.seeds_per_cluster.max(1)
    }

    fn is_running_already(&self, seed: u64) -> bool {
        let first_cluster = self.first_seed.map(|first| self.number_of(first));
        first_cluster == Some(self.number_of(seed))
    }

    /// Applies the user's `--time`, and checks the plan.
    fn finish(&self, mut plan: Plan, validator: &dyn Validator) -> Result<Plan, String> {
        if let Some(least_ms) = self.least_time_ms {
            plan.fit_time();
            plan.time_ms = plan.time_ms.max(least_ms);
        }
        validator.validate(&plan)?;
        Ok(plan)
    }
}

/// Draws the brokers' settings. A real cluster serves plans of many themes, so none chooses them.
fn draw_cluster<'a>(
    nothing_drawn: &Draw<'a>,
    cluster: &Capabilities,
    streams: &mut Streams,
) -> Draw<'a> {
    let mut of_any_theme = nothing_drawn.clone();
    if !cluster.is_simulated {
        of_any_theme.theme = Theme::Mixed;
    }
    Draw {
        theme: nothing_drawn.theme,
        ..draw_settings(&of_any_theme, cluster, Per::Cluster, streams)
    }
}

/// Draws the settings of one run on a cluster, and then faults that those settings must survive.
fn draw_plan(
    of_cluster: &Draw<'_>,
    style: Style,
    cluster: &Capabilities,
    validator: &dyn Validator,
    streams: &mut Streams,
) -> Result<Plan, String> {
    let mut drawn = draw_settings(of_cluster, cluster, Per::Run, streams);
    let mut facts = validator.facts(&drawn.plan)?;
    // Settings that forbid wipes would waste the plan. The user's flags may leave no others.
    for _ in 0..ATTEMPTS_PER_CLUSTER {
        if drawn.theme != Theme::LostDisk || !facts.needs_coordinators_disks {
            break;
        }
        drawn = draw_settings(of_cluster, cluster, Per::Run, streams);
        facts = validator.facts(&drawn.plan)?;
    }
    let without_faults = Plan {
        settings: drawn.plan,
        ..Plan::default()
    };
    let rng = streams.get(MAIN_STREAM).clone();
    let plan = faults::draw(without_faults, rng, cluster, &facts, style, drawn.speed);
    cluster.finish(plan, validator)
}

/// Runs with other settings, under which a correct cluster must survive the same faults.
fn secondaries(
    primary: &Trial,
    of_cluster: &Draw<'_>,
    cluster: &Capabilities,
    validator: &dyn Validator,
) -> Vec<Trial> {
    // Further workloads would compete for the processors with this theme's many restarts.
    if of_cluster.theme == Theme::DiskPoints {
        return Vec::new();
    }
    let of_cluster = Draw {
        is_secondary: true,
        ..of_cluster.clone()
    };
    let is_acceptable = |plan: &Plan| {
        let facts = validator.facts(&plan.settings);
        facts.is_ok_and(|facts| facts.promises(plan)) && validator.validate(plan).is_ok()
    };
    let mut trials = Vec::new();
    for number in 1..=cluster.secondaries {
        let seed = mix(mix(primary.seed) ^ number) >> 32;
        let mut streams = Streams::of(seed);
        let mut candidates = (0..ATTEMPTS).map(|_| Plan {
            settings: draw_settings(&of_cluster, cluster, Per::Run, &mut streams).plan,
            ..primary.plan.clone()
        });
        if let Some(plan) = candidates.find(is_acceptable) {
            trials.push(Trial::new(plan, seed));
        }
    }
    trials
}

/// Adds the settings that are drawn for each cluster, or those for each run.
fn draw_settings<'a>(
    earlier: &Draw<'a>,
    cluster: &Capabilities,
    per: Per,
    streams: &mut Streams,
) -> Draw<'a> {
    let is_excluded = |setting: &Setting| {
        let mut exclusions = cluster.excluded.iter();
        exclusions.any(|exclusion| exclusion.covers(setting))
    };
    let mut drawn = earlier.clone();
    for flag in cluster.flags {
        let is_due = flag.is_per_cluster == (per == Per::Cluster);
        if is_due && let Some(draw) = flag.draw {
            draw(&mut drawn, streams.get(flag.stream));
            drawn.plan.retain(|setting| !is_excluded(setting));
        }
    }
    drawn
}
