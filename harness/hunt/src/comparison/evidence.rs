//! How strongly trials and drawn plans say that the tested build fails more often than a baseline.
//!
//! The trials give an *e-value* (Turner, Ly and Grünwald, "Generic e-variables for exact sequential
//! k-sample tests", 2024). If the tested build is no worse, that value ever reaches `1 / risk` with
//! a probability of at most `risk`, however often one looks (Ville's inequality). The risks of all
//! questions that a night opens, and of its looks at the drawn plans, add up to [`RISK_OF_NIGHT`].

use serde::{Deserialize, Serialize};

use crate::statistics::Rate;

/// The probability that a night blames a build which is no worse, in any of its shards.
const RISK_OF_NIGHT: f64 = 0.01;
/// The rest is for the drawn plans.
const SHARE_OF_TRIALS: f64 = 0.6;
/// A night compares its drawn plans with the baseline's so often.
const LOOKS_AT_PLANS: f64 = 2.0;
/// So many questions share the first half of the trials' risk.
const EARLY_QUESTIONS: f64 = 10.0;

/// The regressions that the e-value bets on: the failure rate of the tested build, and the fraction
/// of that which the baseline has.
const RATES: [f64; 4] = [0.97, 0.6, 0.3, 0.1];
const FRACTIONS: [f64; 2] = [0.02, 0.3];

/// The risk that one shard may take.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub shards: u64,
}

impl Budget {
    /// That of the question with this number, counted from 0. They add up to the trials' share.
    pub fn of_question(self, number: u64) -> f64 {
        let place = EARLY_QUESTIONS + number as f64;
        self.of_shard() * SHARE_OF_TRIALS * EARLY_QUESTIONS / (place * (place + 1.0))
    }

    /// That of one symptom in one look at the drawn plans.
    pub fn of_look(self, symptoms: usize) -> f64 {
        self.of_shard() * (1.0 - SHARE_OF_TRIALS) / LOOKS_AT_PLANS / symptoms as f64
    }

    fn of_shard(self) -> f64 {
        RISK_OF_NIGHT / self.shards as f64
    }
}

/// Trials of one plan, in each of which both builds have run it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Trials {
    pub count: u64,
    pub failures: u64,
    pub baseline_failures: u64,
}

impl Trials {
    pub(super) fn add(&mut self, has_failed: bool, has_baseline_failed: bool) {
        self.count += 1;
        self.failures += u64::from(has_failed);
        self.baseline_failures += u64::from(has_baseline_failed);
    }

    pub(super) fn rate(self) -> Rate {
        Rate::new(self.failures, self.count)
    }

    /// 1 without trials. Only a failure of the tested build raises it.
    pub(super) fn e_value(self) -> f64 {
        let mut sum = 0.0;
        for rate in RATES {
            for fraction in FRACTIONS {
                sum += self.likelihood_ratio(rate, rate * fraction);
            }
        }
        sum / (RATES.len() * FRACTIONS.len()) as f64
    }

    /// Of these two rates, against their mean for both builds.
    fn likelihood_ratio(self, rate: f64, baseline_rate: f64) -> f64 {
        let ln_likelihood = |rate: f64, failures: u64| {
            let passes = self.count as f64 - failures as f64;
            failures as f64 * rate.ln() + passes * (1.0 - rate).ln()
        };
        let of_both = |rate, baseline_rate| {
            ln_likelihood(rate, self.failures)
                + ln_likelihood(baseline_rate, self.baseline_failures)
        };
        let mean = (rate + baseline_rate) / 2.0;
        (of_both(rate, baseline_rate) - of_both(mean, mean)).exp()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The exact probability that the e-value reaches `1 / risk` within so many trials.
    fn chance_of_alarm(rate: f64, baseline_rate: f64, risk: f64, most: u64) -> f64 {
        let mut undecided = BTreeMap::from([((0, 0), 1.0)]);
        let mut alarm = 0.0;
        for count in 1..=most {
            let mut next = BTreeMap::new();
            for ((failures, baseline_failures), chance) in undecided {
                for (one, of_one) in [(0, 1.0 - rate), (1, rate)] {
                    for (other, of_other) in [(0, 1.0 - baseline_rate), (1, baseline_rate)] {
                        let counts = (failures + one, baseline_failures + other);
                        *next.entry(counts).or_insert(0.0) += chance * of_one * of_other;
                    }
                }
            }
            next.retain(|&(failures, baseline_failures), chance| {
                let trials = Trials {
                    count,
                    failures,
                    baseline_failures,
                };
                let is_alarm = trials.e_value() * risk >= 1.0;
                alarm += if is_alarm { *chance } else { 0.0 };
                !is_alarm
            });
            undecided = next;
        }
        alarm
    }

    #[test]
    fn equal_builds_raise_an_alarm_within_the_risk_however_often_one_looks() {
        for rate in [0.05, 0.2, 0.5, 0.8] {
            assert!(chance_of_alarm(rate, rate, 0.02, 60) < 0.02, "{rate}");
        }
    }

    #[test]
    fn a_new_failure_is_proven_in_eight_trials_and_a_more_frequent_one_later() {
        let risk = Budget { shards: 1 }.of_question(0);
        assert_eq!(chance_of_alarm(1.0, 0.0, risk, 8), 1.0);
        assert!(chance_of_alarm(0.9, 0.3, risk, 60) > 0.95);
    }

    #[test]
    fn the_risks_of_all_questions_and_shards_add_up_to_that_of_the_night() {
        let budget = Budget { shards: 4 };
        let of_trials: f64 = (0..100_000).map(|number| budget.of_question(number)).sum();
        let of_looks = budget.of_look(7) * 7.0 * LOOKS_AT_PLANS;
        let total = 4.0 * (of_trials + of_looks);
        assert!((0.0099..=RISK_OF_NIGHT).contains(&total), "{total}");
    }
}
