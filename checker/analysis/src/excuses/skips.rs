//! Why a consumer may go on at another offset than the one after its last record.

use super::removal::Removal;
use super::{About, Excuses, Reason};
use crate::evidence::jumps::Jump;
use crate::facts::Dialect;

impl Excuses<'_> {
    /// About a jump within one operation, or between two sends.
    pub fn of_jump(&self, jump: &Jump) -> About {
        let history = self.facts.history;
        let key = self.facts.key(jump.key);
        // Either end may be what replaced a lost record, and so may what follows the first.
        let indices = [jump.from.1, jump.to.1, jump.to.1.min(jump.from.1 + 1)];
        let messages = indices
            .into_iter()
            .flat_map(|index| key.log.messages_at(index));
        let sent_at = |number: u32| {
            let writer = key.messages[number as usize].writer();
            writer.map_or(0, |writer| history.op(writer).invoked.seq)
        };
        let sent = messages.map(sent_at).min().unwrap_or(0);
        About::from(jump.key).between(sent, history.op(jump.to_op).completed.seq)
    }

    /// About a jump from one poll to the next, with the rebalance that explains it.
    pub fn of_jump_between_polls(&self, jump: &Jump, rebalance: Option<Reason>) -> About {
        let about = self.of_jump(jump);
        match rebalance {
            Some(reason) => about.because(reason),
            None => about.inexcusable(true),
        }
    }

    /// Adds to `about` a forward jump whether its records had been removed. Returns `None` if the
    /// consumer only followed a wrong log start offset, which is a finding of its own.
    pub fn of_skip(&self, jump: &Jump, about: About) -> Option<About> {
        if self.facts.dialect == Dialect::Jepsen {
            return Some(about);
        }
        let history = self.facts.history;
        let log = &self.facts.key(jump.key).log;
        let removal = self.removal(jump.key, history.op(jump.to_op).completed);
        let skipped = &log.order[jump.from.1 as usize + 1..jump.to.1 as usize];
        let mut compacted = skipped.iter().map(|&number| removal.of_compacted(number));
        if let Some(Some(first)) = compacted.next()
            && compacted.all(|it| it.is_some())
        {
            return Some(about.dismissed(Some(first)));
        }
        let position = log.offsets.at(jump.from.1) + 1;
        // It goes on at the log start offset, or at the first record that is left from there.
        let start = removal.bound();
        let indices = jump.from.1 + 1..jump.to.1;
        let is_retained = |index: u32| {
            let number = log.order[index as usize];
            log.offsets.at(index) >= start && removal.of_compacted(number).is_none()
        };
        if indices.rev().any(is_retained) || self.resumes_within_request(jump, &removal) {
            let reset = (position < removal.deleted_below()).then(|| self.of_reset());
            return Some(about.dismissed(reset.flatten()));
        }
        match removal.of_position(position) {
            Some(ruling) => Some(about.at(position).dismissed(Some(ruling))),
            None if removal.is_below_reported_start(position) => None,
            None => Some(about),
        }
    }

    /// Whether a consumer went on at an offset that no log can have started at. Without retention,
    /// a leader's log start offset goes from one request's offset to the next, but a follower's may
    /// be in between.
    fn resumes_within_request(&self, jump: &Jump, removal: &Removal) -> bool {
        let history = self.facts.history;
        let offsets = &self.facts.key(jump.key).log.offsets;
        let passed = offsets.at(jump.from.1) + 2..=offsets.at(jump.to.1);
        if !removal.is_only_by_request()
            || removal.bound() <= *passed.end()
            || removal.is_below_reported_start(*passed.start() - 1)
        {
            return false;
        }
        let mut elections = self.timeline().elections.of_key(jump.key).iter();
        let had_other_leader = elections.any(|it| it.new.is_some() && it.earliest < removal.at.seq);
        let mut requests = history.deletions().filter(|it| it.key == jump.key);
        !had_other_leader && !requests.any(|it| passed.contains(&it.before))
    }
}
