//! The history of each bug, by its fingerprint. It is told from the trends alone, so it outlives
//! the runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use checker_base::text::plural;
use checker_verdict::Conclusion;
use serde::Serialize;

use super::trends::Point;

/// A bug was gone if, at its earlier rate, so long an absence had at most this probability.
const CHANCE_OF_ABSENCE: f64 = 0.05;

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Bug {
    pub fingerprint: String,
    pub is_specific: bool,
    #[serde(flatten)]
    pub state: State,
    /// The user's reason, if it was accepted when it was last seen.
    pub accepted: Option<String>,
    /// The runs that had it.
    pub runs: u64,
    pub first_night: String,
    pub last_night: String,
}

/// What the last night says of a bug, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
#[serde(rename_all_fields = "kebab-case")]
pub enum State {
    New,
    BackAgain { runs_without: u64 },
    Known,
    NotSeen { runs_without: u64 },
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let runs = |count: u64| plural(count, "run", "runs");
        match *self {
            Self::New => write!(f, "new"),
            Self::BackAgain { runs_without } => {
                write!(f, "back again after {}", runs(runs_without))
            }
            Self::Known => write!(f, "known"),
            Self::NotSeen { runs_without: 0 } => write!(f, "its setup has not run since"),
            Self::NotSeen { runs_without } => write!(f, "not seen for {}", runs(runs_without)),
        }
    }
}

/// The runs of one night that could have shown a bug, and those that did.
#[derive(Clone, Copy, Default)]
struct Night {
    runs: u64,
    with_bug: u64,
}

fn total(nights: &[Night]) -> Night {
    Night {
        runs: nights.iter().map(|night| night.runs).sum(),
        with_bug: nights.iter().map(|night| night.with_bug).sum(),
    }
}

/// `points` are in chronological order.
pub fn of(points: &[Point]) -> Vec<Bug> {
    let fingerprints = BTreeSet::from_iter(points.iter().flat_map(|point| point.bugs.keys()));
    let history = |fingerprint: &String| Bug::of(fingerprint, points);
    let mut bugs = Vec::from_iter(fingerprints.into_iter().filter_map(history));
    bugs.sort_by_key(|bug| (bug.state, bug.accepted.is_some()));
    bugs
}

impl Bug {
    fn of(fingerprint: &str, points: &[Point]) -> Option<Self> {
        let has_it = |point: &&Point| point.bugs.contains_key(fingerprint);
        let with_it = Vec::from_iter(points.iter().filter(has_it));
        let (first, last) = (with_it.first()?, with_it.last()?);
        // The runs of another broker, or with other flags, say nothing about it.
        let setups = BTreeSet::from_iter(with_it.iter().map(|point| &point.setup));
        let mut nights: BTreeMap<&str, Night> = BTreeMap::new();
        for point in points.iter().filter(|point| setups.contains(&point.setup)) {
            let night = nights.entry(point.night()).or_default();
            night.runs += conclusive_runs(point);
            night.with_bug += point.bugs.get(fingerprint).map_or(0, |seen| seen.runs);
        }
        let nights = Vec::from_iter(nights.range(first.night()..).map(|(_, night)| *night));

        let sightings = &last.bugs[fingerprint];
        let is_of_last_night = points.last()?.night() == last.night();
        let state = match nights.split_last()? {
            _ if !is_of_last_night => State::NotSeen {
                runs_without: total(split_at_last_sighting(&nights).1).runs,
            },
            (_, []) if sightings.accepted.is_none() => State::New,
            (_, earlier) => state_after(earlier),
        };
        Some(Self {
            fingerprint: fingerprint.to_owned(),
            is_specific: sightings.is_specific,
            state,
            accepted: sightings.accepted.clone(),
            runs: total(&nights).with_bug,
            first_night: first.night().to_owned(),
            last_night: last.night().to_owned(),
        })
    }

    /// What a reader should know besides its state.
    pub fn remark(&self) -> String {
        let accepted = self.accepted.iter();
        let accepted = accepted.map(|reason| format!("Accepted: {reason}."));
        let caveat = "The evidence does not tell this bug from others.";
        let caveat = (!self.is_specific).then(|| caveat.to_owned());
        Vec::from_iter(accepted.chain(caveat)).join(" ")
    }
}

fn conclusive_runs(point: &Point) -> u64 {
    let verdicts = [Conclusion::Valid, Conclusion::Invalid, Conclusion::Stalled];
    let runs = verdicts.iter().filter_map(|one| point.verdicts.get(one));
    runs.sum()
}

/// The nights up to the last one with the bug, and those after it.
fn split_at_last_sighting(nights: &[Night]) -> (&[Night], &[Night]) {
    let last = nights.iter().rposition(|night| night.with_bug > 0);
    nights.split_at(last.map_or(0, |position| position + 1))
}

/// The state of a bug that the last night had, after these earlier nights.
fn state_after(earlier: &[Night]) -> State {
    let (present, absent) = split_at_last_sighting(earlier);
    let present = total(present);
    let runs_without = total(absent).runs;
    let rate = present.with_bug as f64 / present.runs.max(present.with_bug).max(1) as f64;
    match (1.0 - rate).powf(runs_without as f64) <= CHANCE_OF_ABSENCE {
        true => State::BackAgain { runs_without },
        false => State::Known,
    }
}
