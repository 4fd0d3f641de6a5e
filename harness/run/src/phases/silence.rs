//! Measures for how long each partition has acknowledged nothing although it was sent messages.

use std::collections::BTreeMap;

use harness_base::limits::Wait;

#[derive(Default)]
pub(super) struct Silences<'a> {
    /// By partition, and by the send with which its silence began.
    waits: BTreeMap<(i32, u64), Wait<'a>>,
}

impl<'a> Silences<'a> {
    /// Ends the silences that are over, and gives each new one a copy of `fresh`.
    pub(super) fn update(&mut self, unanswered: BTreeMap<i32, u64>, fresh: &Wait<'a>) {
        self.waits
            .retain(|(partition, send), _| unanswered.get(partition) == Some(send));
        for silence in unanswered {
            self.waits.entry(silence).or_insert_with(|| fresh.clone());
        }
    }

    pub(super) fn clear(&mut self) {
        self.waits.clear();
    }

    /// The longest of these silences and of the whole topic's.
    pub(super) fn longest(&self, of_topic: &Wait<'a>) -> Wait<'a> {
        let all = self.waits.values().chain([of_topic]);
        let longest = all.max_by_key(|wait| wait.elapsed());
        longest.unwrap_or(of_topic).clone()
    }
}
