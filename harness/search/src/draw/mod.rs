//! Draws a plan from a seed. Each plan leaves out most fault kinds and client features, which finds
//! more than using all at once (Groce et al., "Swarm Testing", ISSTA 2012).

pub mod application;
mod chains;
mod faults;
mod services;

use std::collections::BTreeMap;

use harness_base::flag::{Draw, Registry, Settings, Speed, Theme, Timer};
use harness_base::rng::Rng;
use harness_base::seed::{mix, plan_stream};
use nemesis_core::FaultKind;

use crate::{Facts, Plan, Service, Trial};

/// A few draws of settings are enough to find some that fit the user's own flags.
const ATTEMPTS: u32 = 50;
/// The share of plans that move replicas, and the stream that decides which.
const REASSIGNMENT_PERCENT: u32 = 15;
const REASSIGNMENT_STREAM: u32 = 18;
/// The same for the plans in which a disk is lost during an outage.
const LOST_DISK_PERCENT: u32 = 7;
const LOST_DISK_STREAM: u32 = 19;

/// What a cluster and the user's flags leave to the search.
#[derive(Clone, Default)]
#[non_exhaustive]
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
    /// The number of consecutive seeds that share their broker settings, and so a cluster.
    pub seeds_per_cluster: u64,
    /// How fast the cluster is with its default timers.
    pub speed: Speed,
    /// The seeds that share a cluster with this one keep the brokers' defaults, with which that
    /// cluster is running already.
    pub first_seed: Option<u64>,
    /// What the cluster has refused: a flag, and a part of its value.
    pub refused: Vec<(&'static str, String)>,
    /// The number of further workloads under each plan's faults.
    pub secondaries: u64,
    /// The application under test. Its plans draw no settings.
    pub application: Option<application::Application>,
}

/// The numbered streams of random numbers of one seed.
struct Streams(u64, BTreeMap<u32, Rng>);

impl Streams {
    fn get(&mut self, number: u32) -> &mut Rng {
        let new = || Rng(plan_stream(self.0, number));
        self.1.entry(number).or_insert_with(new)
    }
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
    draw_trial(seed, cluster, validator).map(|it| it.plan)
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
    let cluster_of = |seed| seed / cluster.seeds_per_cluster.max(1);
    let mut of_run = Streams(seed, BTreeMap::new());
    if let Some(application) = &cluster.application {
        let facts = validator.facts(&Settings::default())?;
        let plan = application::draw(seed, of_run.get(0).clone(), (cluster, &facts), application);
        return validator.validate(&plan).map(|()| Trial::new(plan, seed));
    }
    let mut of_cluster = Streams(cluster_of(seed), BTreeMap::new());
    let theme = draw_theme(cluster, &mut of_run);
    let empty = Draw {
        theme,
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
    let (mut why, mut shared) = (String::new(), None);
    for attempt in 0..ATTEMPTS {
        // Other settings of the brokers need another cluster, so they are the last resort.
        shared.take_if(|_| attempt % 5 == 0);
        let shared = shared.get_or_insert_with(|| match cluster.first_seed {
            Some(first) if cluster_of(first) == cluster_of(seed) => empty.clone(),
            _ => draw_settings(&empty, cluster, true, &mut of_cluster),
        });
        let drawn = draw_settings(shared, cluster, false, &mut of_run);
        let plan = validator.facts(&drawn.plan).and_then(|facts| {
            let plan = Plan {
                settings: drawn.plan,
                ..Plan::default()
            };
            let rng = of_run.get(0).clone();
            let plan = faults::draw(plan, rng, (cluster, &facts), theme, drawn.speed);
            validator.validate(&plan).map(|()| plan)
        });
        match plan {
            Ok(plan) => {
                let seeds = (1..=cluster.secondaries).map(|it| mix(mix(seed) ^ it) >> 32);
                let secondaries = seeds
                    .filter_map(|it| secondary((&plan, shared), it, cluster, validator))
                    .collect();
                return Ok(Trial {
                    secondaries,
                    ..Trial::new(plan, seed)
                });
            }
            Err(error) => why = error,
        }
    }
    Err(why)
}

/// Draws what a plan is mainly about.
fn draw_theme(cluster: &Capabilities, streams: &mut Streams) -> Theme {
    let offers =
        |wanted: fn(FaultKind) -> bool| u32::from(cluster.kinds.iter().any(|kind| wanted(*kind)));
    // A real run is too expensive for the themes that rarely find anything, and far cheaper if it
    // restarts no broker.
    let requests = if cluster.is_simulated { 12 } else { 55 };
    let rare = if cluster.is_simulated { 6 } else { 2 };
    let mut themes = vec![
        (rare, Theme::Calm),
        (60 * offers(FaultKind::stops_brokers), Theme::Replication),
        (
            requests * offers(FaultKind::is_of_the_wire),
            Theme::Requests,
        ),
        (12 * offers(|_| true), Theme::Mixed),
        (rare * offers(FaultKind::stops_brokers), Theme::Outage),
    ];
    if services::can_be_hit(&cluster.services, &cluster.kinds) {
        // As many plans aim at them as at the brokers.
        let all: u32 = themes.iter().map(|(weight, _)| weight).sum();
        themes.push((all - rare, Theme::Services));
    }
    let theme = streams.get(0).weighted(&themes);
    if theme == Theme::Services {
        return theme;
    }
    let mut draws = |kind: FaultKind, least_percent: u32, stream: u32| {
        // The fewer kinds the user has named, the more often each is wanted.
        let share = || (200 / cluster.kinds.len() as u32).clamp(least_percent, 100);
        cluster.kinds.contains(&kind) && streams.get(stream).percent(share())
    };
    if draws(
        FaultKind::Reassign,
        REASSIGNMENT_PERCENT,
        REASSIGNMENT_STREAM,
    ) {
        return Theme::Reassignment;
    }
    // A partition may then wait for an operator, whom only a simulation has.
    if cluster.is_simulated && draws(FaultKind::NewDisk, LOST_DISK_PERCENT, LOST_DISK_STREAM) {
        return Theme::LostDisk;
    }
    theme
}

/// Other settings under which a correct cluster must survive the same faults.
fn secondary(
    (primary, of_cluster): (&Plan, &Draw<'_>),
    seed: u64,
    cluster: &Capabilities,
    validator: &dyn Validator,
) -> Option<Trial> {
    let mut streams = Streams(seed, BTreeMap::new());
    let of_cluster = &Draw {
        is_secondary: true,
        ..of_cluster.clone()
    };
    (0..ATTEMPTS).find_map(|_| {
        let settings = draw_settings(of_cluster, cluster, false, &mut streams).plan;
        let plan = Plan {
            settings,
            ..primary.clone()
        };
        let is_promised = validator.facts(&plan.settings).ok()?.promises(&plan);
        (is_promised && validator.validate(&plan).is_ok()).then(|| Trial::new(plan, seed))
    })
}

/// Adds the settings that are drawn for each cluster, or those for each run.
fn draw_settings<'a>(
    earlier: &Draw<'a>,
    cluster: &Capabilities,
    is_per_cluster: bool,
    streams: &mut Streams,
) -> Draw<'a> {
    let mut drawn = earlier.clone();
    for flag in cluster
        .flags
        .iter()
        .filter(|it| it.is_per_cluster == is_per_cluster)
    {
        if let Some(draw) = flag.draw {
            draw(&mut drawn, streams.get(flag.stream));
            for (name, part) in &cluster.refused {
                drawn
                    .plan
                    .retain(|it| it.flag.name != *name || !it.text.contains(part));
            }
        }
    }
    drawn
}
