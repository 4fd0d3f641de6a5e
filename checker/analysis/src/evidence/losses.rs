//! The messages already proven lost, which must not also be reported as `unseen`.

use checker_history::KeyId;
use rustc_hash::FxHashSet;

/// The messages that an analysis has proven lost, as (key, message number).
#[derive(Debug, Default)]
pub struct ProvenLosses(FxHashSet<(KeyId, u32)>);

impl ProvenLosses {
    /// Records that a message is proven lost.
    pub fn add(&mut self, key: KeyId, number: u32) {
        self.0.insert((key, number));
    }

    /// Whether a message is proven lost.
    #[must_use]
    pub fn holds(&self, key: KeyId, number: u32) -> bool {
        self.0.contains(&(key, number))
    }

    /// The number of messages proven lost.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether no message is proven lost.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
