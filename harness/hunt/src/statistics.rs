//! Failure rates with their intervals, and tests of whether two rates differ.

use std::fmt;

use serde::{Deserialize, Serialize};

const Z95: f64 = 1.959_964;
/// The significance level of tests, and the risk of rejecting a plan that fails as often as before.
pub(crate) const ALPHA: f64 = 0.05;

/// How many runs failed, with the 95 % Wilson score interval (E. B. Wilson, JASA 22, 1927). Unlike
/// the normal approximation, that is useful at 0 of n.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rate {
    pub failed: u64,
    pub runs: u64,
    pub low: f64,
    pub high: f64,
}

impl Rate {
    pub fn new(failed: u64, runs: u64) -> Self {
        let mut low = 0.0;
        let mut high = 1.0;
        if runs > 0 {
            let (n, z2) = (runs as f64, Z95 * Z95);
            let p = failed as f64 / n;
            let centre = p + z2 / (2.0 * n);
            let half = Z95 * (p * (1.0 - p) / n + z2 / (4.0 * n * n)).sqrt();
            let scale = 1.0 + z2 / n;
            low = ((centre - half) / scale).max(0.0);
            high = ((centre + half) / scale).min(1.0);
        }
        Self {
            failed,
            runs,
            low,
            high,
        }
    }

    /// Counts the conclusive results.
    pub(crate) fn of(results: impl IntoIterator<Item = Option<bool>>) -> Self {
        let count = |(failed, runs), fails| (failed + u64::from(fails), runs + 1);
        let (failed, runs) = results.into_iter().flatten().fold((0, 0), count);
        Self::new(failed, runs)
    }

    pub(crate) fn share(self) -> f64 {
        self.failed as f64 / self.runs.max(1) as f64
    }

    /// The number of clean runs that a plan with this rate shows with a probability below
    /// [`ALPHA`], judging by the lower bound.
    pub(crate) fn clean_runs_to_reject(self) -> u64 {
        (ALPHA.ln() / (1.0 - self.low.clamp(1e-6, 0.999)).ln()).ceil() as u64
    }

    /// The p-value of Fisher's exact test, two-sided.
    pub(crate) fn fisher(self, other: Self) -> f64 {
        let ln_choose = |n: u64, k: u64| -> f64 {
            let factor = |i| ((n - k + i) as f64 / i as f64).ln();
            (1..=k).map(factor).sum()
        };
        let failed = self.failed + other.failed;
        let all = ln_choose(self.runs + other.runs, failed);
        let table = |k| (ln_choose(self.runs, k) + ln_choose(other.runs, failed - k) - all).exp();
        let observed = table(self.failed) * (1.0 + 1e-9);
        let possible = failed.saturating_sub(other.runs)..=failed.min(self.runs);
        let as_extreme = possible.map(table).filter(|p| *p <= observed);
        as_extreme.sum::<f64>().min(1.0)
    }
}

/// `3 of 20 (5-36 %)`
impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let low = (self.low * 100.0).round();
        let high = (self.high * 100.0).round();
        write!(f, "{} of {} ({low}-{high} %)", self.failed, self.runs)
    }
}

/// Corrects p-values for their number, by Holm's method.
pub(crate) fn holm(raw: &[f64]) -> Vec<f64> {
    let mut order = Vec::from_iter(0..raw.len());
    order.sort_by(|a, b| raw[*a].total_cmp(&raw[*b]));
    let mut corrected = vec![1.0; raw.len()];
    let mut highest = 0.0_f64;
    for (rank, at) in order.into_iter().enumerate() {
        highest = highest.max(raw[at] * (raw.len() - rank) as f64).min(1.0);
        corrected[at] = highest;
    }
    corrected
}

#[cfg(test)]
mod tests {
    use super::*;

    fn close(a: f64, b: f64) -> bool {
        (a - b).abs() < 5e-4
    }

    /// The examples of Newcombe, Statistics in Medicine 17 (1998), table I.
    #[test]
    fn intervals_match_published_values() {
        for (failed, runs, low, high) in [
            (81, 263, 0.2553, 0.3662),
            (15, 148, 0.0624, 0.1605),
            (0, 20, 0.0, 0.1611),
            (1, 29, 0.0061, 0.1718),
        ] {
            let rate = Rate::new(failed, runs);
            assert!(close(rate.low, low) && close(rate.high, high), "{rate:?}");
        }
        assert_eq!(Rate::new(0, 0).to_string(), "0 of 0 (0-100 %)");
    }

    #[test]
    fn fishers_test_matches_the_lady_tasting_tea() {
        assert!(close(Rate::new(4, 4).fisher(Rate::new(0, 4)), 2.0 / 70.0));
        assert!(close(Rate::new(3, 4).fisher(Rate::new(1, 4)), 34.0 / 70.0));
        assert!(close(Rate::new(0, 9).fisher(Rate::new(0, 0)), 1.0));
    }

    #[test]
    fn holms_correction_keeps_the_order() {
        let corrected = holm(&[0.04, 0.01, 0.03]);
        let expected = [0.06, 0.03, 0.06];
        assert!(corrected.iter().zip(expected).all(|(a, b)| close(*a, b)));
    }
}
