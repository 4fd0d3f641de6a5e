//! What the DeleteRecords requests that name their offset have certainly done.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use checker_history::Outcome;

use crate::facts::Facts;
use crate::timeline::watermarks::Watermarks;

/// The requests for one partition.
#[derive(Default)]
pub(super) struct Requests {
    /// For each acknowledgement, in order: its event, and the highest offset acknowledged so far.
    acknowledged: Vec<(u32, i64)>,
    /// The offsets that were requested, or reported as the log start offset without a request. Each
    /// has the event after which a log may have started there.
    log_starts: BTreeMap<i64, u32>,
}

impl Requests {
    /// By key.
    pub fn all(facts: &Facts, watermarks: &Watermarks) -> Vec<Self> {
        let mut all = Vec::from_iter(facts.keys.iter().map(|_| Self::default()));
        let deletions = facts.history.deletions();
        for deletion in deletions.filter(|deletion| deletion.op.outcome != Outcome::Fail) {
            let requests = &mut all[deletion.key.at()];
            let invoked = deletion.op.invoked.seq;
            let first = requests.log_starts.entry(deletion.before);
            let first = first.or_insert(invoked);
            *first = invoked.min(*first);
            if deletion.op.outcome == Outcome::Ok {
                let highest = requests.acknowledged_below(u32::MAX).max(deletion.before);
                (requests.acknowledged).push((deletion.op.completed.seq, highest));
            }
        }
        for (key, responses) in watermarks.iter() {
            let answers = responses.answers.iter();
            for start in answers.filter_map(|response| response.sample.log_start) {
                all[key.at()].log_starts.entry(start).or_insert(0);
            }
        }
        all
    }

    /// The highest offset of a request that had been acknowledged by an event; 0 without any.
    pub(crate) fn acknowledged_below(&self, event: u32) -> i64 {
        let done = (self.acknowledged).partition_point(|&(completed, _)| completed <= event);
        let last = self.acknowledged[..done].last();
        last.map_or(0, |&(_, before)| before)
    }

    /// Whether a request or a response shows that a log may have started at one of these offsets by
    /// an event.
    pub(crate) fn may_start_within(&self, offsets: RangeInclusive<i64>, event: u32) -> bool {
        let mut starts = self.log_starts.range(offsets);
        starts.any(|(_, &possible_after)| possible_after < event)
    }
}
