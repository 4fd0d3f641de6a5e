//! Draws a plan from a seed. Each plan leaves out most fault kinds and client features, which finds
//! more than using all at once (Groce et al., "Swarm Testing", ISSTA 2012).

mod chains;
mod faults;
mod settings;

use std::ops::RangeInclusive;

use harness_base::seed::plan_stream;
use nemesis::{FaultKind, Target};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde::Serialize;

use crate::{Facts, Plan};

/// A few draws of settings are enough to find some that fit the user's own flags.
const ATTEMPTS: u32 = 50;

/// What a cluster and the user's flags leave to the search.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Offer {
    /// The fault kinds to draw from.
    pub kinds: Vec<FaultKind>,
    /// The supporting services that faults may target.
    pub services: Vec<Target>,
    /// The flags that must not be drawn, without their dashes.
    pub fixed: Vec<String>,
    /// The broker settings that may be drawn.
    pub timers: Vec<Timer>,
    pub is_simulated: bool,
    /// Whether the user's flags ask for transactions in every run.
    pub has_transactions: bool,
    /// Whether they ask for a compacted topic in every run.
    pub has_compaction: bool,
    /// The number of consecutive seeds that share their broker settings, and so a cluster.
    pub seeds_per_cluster: u64,
    /// How fast the cluster is with its default timers.
    pub speed: Speed,
}

/// A numeric broker setting, and the values to draw from.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Timer {
    pub name: String,
    pub range: RangeInclusive<u64>,
    /// Whether the setting is itself a range, from the drawn value to twice that: `400-800`.
    pub is_range: bool,
}

impl Timer {
    #[must_use]
    pub fn new(name: &str, range: RangeInclusive<u64>) -> Self {
        Self {
            name: name.to_owned(),
            range,
            is_range: false,
        }
    }
}

/// How long a cluster takes to react. All waits and durations are scaled by it.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Speed {
    /// From a leader's death to the next leader.
    pub failover_ms: u64,
    /// From cutting a follower off to its removal from the ISR.
    pub isr_shrink_ms: u64,
}

impl Default for Speed {
    fn default() -> Self {
        Self {
            failover_ms: 2_000,
            isr_shrink_ms: 2_500,
        }
    }
}

/// What a plan is mainly about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Theme {
    /// Chains around elections and ISR changes.
    Replication,
    /// Lost, late, repeated and refused requests.
    Requests,
    /// Any few kinds, alone and in random chains.
    Mixed,
    /// One long outage, which the cluster must ride out.
    Outage,
    /// No faults and little traffic, so that nothing hides a missed wakeup.
    Calm,
}

/// A seeded generator, with the distributions that plans need.
#[derive(Clone)]
struct Dice(ChaCha8Rng);

impl Dice {
    fn percent(&mut self, percent: u32) -> bool {
        self.0.random_ratio(percent, 100)
    }

    fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        values[self.0.random_range(0..values.len())].clone()
    }

    /// Picks by weight. At least one weight is above 0.
    fn weighted<T: Clone>(&mut self, values: &[(u32, T)]) -> T {
        let picked = values.choose_weighted(&mut self.0, |(weight, _)| *weight);
        picked.unwrap_or(&values[0]).1.clone()
    }

    /// Up to `count` of the values.
    fn some<T: Clone>(&mut self, values: &[T], count: RangeInclusive<usize>) -> Vec<T> {
        let count = self.0.random_range(count);
        values
            .choose_multiple(&mut self.0, count)
            .cloned()
            .collect()
    }

    /// Each order of magnitude is equally likely, since nobody knows how wide a race is.
    fn log_uniform(&mut self, least: u64, most: u64) -> u64 {
        let (least, most) = (least.max(1) as f64, most.max(least).max(1) as f64);
        (least * (most / least).powf(self.0.random())).round() as u64
    }
}

/// Decides what can be run.
pub trait Validator {
    /// What these settings come to.
    ///
    /// # Errors
    /// The reason why they cannot be used.
    fn facts(&self, settings: &[String]) -> Result<Facts, String>;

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
pub fn draw(seed: u64, offer: &Offer, validator: &dyn Validator) -> Result<Plan, String> {
    let mut dice = Dice(plan_stream(seed, 0));
    let mut of_cluster = Dice(plan_stream(seed / offer.seeds_per_cluster.max(1), 1));
    let mut of_cleaner = Dice(plan_stream(seed / offer.seeds_per_cluster.max(1), 2));
    let mut of_topic = Dice(plan_stream(seed, 3));
    let has = |wanted: fn(FaultKind) -> bool| u32::from(offer.kinds.iter().any(|it| wanted(*it)));
    // A real run is too expensive for the themes that rarely find anything, and far cheaper if it
    // restarts no broker.
    let (requests, rare) = if offer.is_simulated { (12, 6) } else { (55, 2) };
    let theme = dice.weighted(&[
        (rare, Theme::Calm),
        (60 * has(FaultKind::stops_brokers), Theme::Replication),
        (requests * has(FaultKind::is_of_the_wire), Theme::Requests),
        (12 * has(|_| true), Theme::Mixed),
        (rare * has(FaultKind::stops_brokers), Theme::Outage),
    ]);
    let (mut why, mut cluster) = (String::new(), None);
    for attempt in 0..ATTEMPTS {
        // Other settings of the brokers need another cluster, so they are the last resort.
        cluster.take_if(|_| attempt % 5 == 0);
        let drawn = || settings::of_cluster(&mut of_cluster, &mut of_cleaner, offer);
        let (mut settings, speed) = cluster.get_or_insert_with(drawn).clone();
        let of_run = settings::of_run(&mut dice, offer, theme, &settings);
        settings.extend(of_run);
        settings.extend(settings::of_compacted_topic(
            &mut of_topic,
            offer,
            &settings,
            speed,
        ));
        let plan = validator.facts(&settings).and_then(|facts| {
            let plan = Plan {
                settings,
                ..Plan::default()
            };
            let plan = faults::draw(plan, dice.clone(), (offer, &facts), theme, speed);
            validator.validate(&plan).map(|()| plan)
        });
        match plan {
            Ok(plan) => return Ok(plan),
            Err(error) => why = error,
        }
    }
    Err(why)
}

#[cfg(test)]
mod tests;
