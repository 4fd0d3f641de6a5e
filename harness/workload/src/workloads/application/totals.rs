//! How far the totals of one aggregation are from what its inputs add up to.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use checker_history::application::rounding_of;
use tokio::time::Instant;

use crate::workloads::application_file::outputs::Total;

/// Totals must rest this much longer than the application has ever held a result back.
const MARGIN: Duration = Duration::from_secs(3);
/// The same, while the application may still correct a total that is too high.
const MARGIN_AFTER_EXCESS: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Key {
    /// The bounds of the final value, which differ by the sends that are in doubt.
    least: f64,
    most: f64,
    rounding: f64,
    /// The latest result.
    total: f64,
    has_negative_amounts: bool,
    /// The partitions of its inputs.
    partitions: BTreeSet<i32>,
    /// When the first input since its latest result was sent.
    awaited_since: Option<Instant>,
}

impl Key {
    fn excess(&self) -> f64 {
        (self.total - self.most - self.rounding).max(0.0)
    }

    /// What further inputs may still make up for.
    fn outstanding(&self) -> f64 {
        let shortfall = (self.least - self.rounding - self.total).max(0.0);
        match self.has_negative_amounts {
            true => shortfall + self.excess(),
            false => shortfall,
        }
    }
}

#[derive(Default)]
pub(super) struct Totals {
    keys: HashMap<String, Key>,
    inputs: usize,
    /// The sum of all amounts, without their signs.
    volume: f64,
    /// Whether a key of the inputs has had a result.
    pub has_begun: bool,
    /// The longest time from an input to the next result of its key.
    longest_delay: Duration,
}

impl Totals {
    pub fn sending(&mut self, key: &str, amount: f64, partition: i32) {
        self.inputs += 1;
        self.volume += amount.abs();
        let key = self.keys.entry(key.to_owned()).or_default();
        key.least += amount.min(0.0);
        key.most += amount.max(0.0);
        key.rounding += rounding_of(amount);
        key.has_negative_amounts |= amount < 0.0;
        key.partitions.insert(partition);
        key.awaited_since.get_or_insert_with(Instant::now);
    }

    /// Notes that a send is no longer in doubt.
    pub fn settle(&mut self, key: &str, amount: f64, is_stored: bool) {
        let counted = if is_stored { amount } else { 0.0 };
        let key = self.keys.entry(key.to_owned()).or_default();
        key.least += counted - amount.min(0.0);
        key.most += counted - amount.max(0.0);
    }

    pub fn has_key(&self, key: &str) -> bool {
        self.keys.contains_key(key)
    }

    /// Takes a result. If it is news, this returns the partitions of its key's inputs.
    pub fn update(&mut self, total: &Total) -> Option<BTreeSet<i32>> {
        let key = self.keys.get_mut(&total.key)?;
        self.has_begun = true;
        let previous = std::mem::replace(&mut key.total, total.value);
        if previous.total_cmp(&total.value).is_eq() {
            return None;
        }
        if let Some(sent_at) = key.awaited_since.take() {
            self.longest_delay = self.longest_delay.max(sent_at.elapsed());
        }
        Some(key.partitions.clone())
    }

    /// Whether a result may stem from any of several input partitions.
    pub(crate) fn mixes_partitions(&self) -> bool {
        self.keys.values().any(|key| key.partitions.len() > 1)
    }

    /// The number of keys whose totals have not got to their final values.
    pub(crate) fn keys_behind(&self) -> usize {
        self.keys
            .values()
            .filter(|key| key.outstanding() > 0.0)
            .count()
    }

    /// How long the totals must stay unchanged to be final. A total that is about to get too high
    /// passes through the right value, and stays there while the application holds results back.
    pub(crate) fn required_rest(&self) -> Duration {
        let has_excess = self.keys.values().any(|key| key.excess() > 0.0);
        let margin = if has_excess {
            MARGIN_AFTER_EXCESS
        } else {
            MARGIN
        };
        self.longest_delay + margin
    }

    /// Estimates the number of inputs that are not counted yet.
    pub fn backlog(&self) -> usize {
        let outstanding: f64 = self.keys.values().map(Key::outstanding).sum();
        (outstanding / self.volume.max(f64::MIN_POSITIVE) * self.inputs as f64) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_right_total_must_outlast_the_longest_delay_of_any_result() {
        let mut totals = Totals::default();
        for (value, seconds) in [(1.0, 30), (2.0, 1)] {
            totals.sending("key", 1.0, 0);
            totals.settle("key", 1.0, true);
            tokio::time::advance(Duration::from_secs(seconds)).await;
            let key = "key".to_owned();
            totals.update(&Total { key, value });
        }
        assert_eq!(totals.keys_behind(), 0);
        assert_eq!(totals.required_rest(), Duration::from_secs(33));
    }
}
