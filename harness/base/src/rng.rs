//! A seeded generator, with the distributions that plans need.

use std::ops::RangeInclusive;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

#[derive(Clone)]
pub struct Rng(pub ChaCha8Rng);

impl Rng {
    pub fn percent(&mut self, percent: u32) -> bool {
        self.0.random_ratio(percent, 100)
    }

    pub fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        values[self.0.random_range(0..values.len())].clone()
    }

    /// Picks by weight. At least one weight is above 0.
    pub fn weighted<T: Clone>(&mut self, values: &[(u32, T)]) -> T {
        let picked = values.choose_weighted(&mut self.0, |(weight, _)| *weight);
        picked.unwrap_or(&values[0]).1.clone()
    }

    /// Up to `count` of the values.
    pub fn some<T: Clone>(&mut self, values: &[T], count: RangeInclusive<usize>) -> Vec<T> {
        let count = self.0.random_range(count);
        let picked = values.choose_multiple(&mut self.0, count);
        picked.cloned().collect()
    }

    /// Each order of magnitude is equally likely, since the width of a race is unknown.
    pub fn log_uniform(&mut self, least: u64, most: u64) -> u64 {
        let (least, most) = (least.max(1) as f64, most.max(least).max(1) as f64);
        (least * (most / least).powf(self.0.random())).round() as u64
    }
}
