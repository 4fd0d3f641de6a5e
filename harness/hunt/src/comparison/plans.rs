//! What the drawn plans of a build have shown. A symptom that is significantly more frequent in
//! tonight's than in those of the baseline needs no trials.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::evidence::Budget;
use crate::statistics::Rate;

/// Only so many are kept for a build.
const MOST_DRAWS: usize = 5_000;
/// Fewer occurrences on both builds together prove nothing, and take no share of the risk.
const LEAST_OCCURRENCES: u64 = 3;

/// The independent draws of one build. On a real cluster, consecutive plans share their brokers and
/// the settings of those, and so are one draw.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Draws {
    /// Only draws under the same conditions can be compared.
    pub conditions: String,
    /// Those of each draw, by its number.
    symptoms: BTreeMap<u64, BTreeSet<String>>,
}

/// How often the drawn plans of each build had a symptom.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Frequencies {
    pub tested: Rate,
    pub baseline: Rate,
}

impl Draws {
    pub fn add(&mut self, number: u64, symptoms: impl IntoIterator<Item = String>) {
        self.symptoms.entry(number).or_default().extend(symptoms);
    }

    /// A repeated draw replaces the earlier one.
    pub fn extend(&mut self, later: Self) {
        if self.conditions != later.conditions {
            self.conditions = later.conditions;
            self.symptoms.clear();
        }
        self.symptoms.extend(later.symptoms);
        while self.symptoms.len() > MOST_DRAWS {
            self.symptoms.pop_first();
        }
    }

    pub fn symptoms(&self) -> BTreeSet<&String> {
        self.symptoms.values().flatten().collect()
    }

    fn rate_of(&self, symptom: &str) -> Rate {
        Rate::of(
            self.symptoms
                .values()
                .map(|draw| Some(draw.contains(symptom))),
        )
    }

    /// The symptoms that these have significantly more often, by Fisher's exact test.
    pub fn excess_over(&self, baseline: &Self, budget: Budget) -> BTreeMap<String, Frequencies> {
        let mut all = BTreeMap::new();
        if self.conditions != baseline.conditions {
            return all;
        }
        // The number of tests must not depend on which build had a symptom.
        for &symptom in self.symptoms().union(&baseline.symptoms()) {
            let (tested, baseline) = (self.rate_of(symptom), baseline.rate_of(symptom));
            if tested.failed + baseline.failed >= LEAST_OCCURRENCES {
                all.insert(symptom.clone(), Frequencies { tested, baseline });
            }
        }
        let risk = budget.of_look(all.len());
        all.retain(|_, Frequencies { tested, baseline }| {
            tested.share() > baseline.share() && tested.fisher(*baseline) <= risk
        });
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draws(failed: u64, all: u64) -> Draws {
        let mut draws = Draws::default();
        for number in 0..all {
            draws.add(number, (number < failed).then(|| "lost-write".to_owned()));
        }
        draws
    }

    #[test]
    fn four_of_twenty_are_more_than_none_of_two_hundred() {
        let is_excess = |tested: Draws, baseline: Draws| {
            let excess = tested.excess_over(&baseline, Budget { shards: 4 });
            excess.contains_key("lost-write")
        };
        assert!(is_excess(draws(4, 20), draws(0, 200)));
        assert!(!is_excess(draws(4, 20), draws(8, 200)));
        assert!(!is_excess(draws(4, 20), draws(0, 0)));
        assert!(!is_excess(draws(0, 200), draws(20, 20)));
    }
}
