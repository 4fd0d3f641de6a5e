//! ListOffsets responses by key, in real-time order, and which of them come from the leader.
//!
//! Only order decides what a response proves, never a time threshold: something *completed* before
//! the request was *invoked*. A response may also come from a deposed leader that has not yet
//! learned of its successor: see [`KeyResponses::is_from_leader`].

use std::cell::LazyCell;

use checker_history::{History, KeyId, OpId, Outcome, Sample};
use rustc_hash::FxHashMap;

use super::without_epochs::{self, LeadershipLosses};

/// One ListOffsets response for a key, with its position in real time.
#[derive(Clone, Copy, Debug)]
pub struct ListOffsetsResponse {
    /// The response's content.
    pub sample: Sample,
    /// When the request was invoked.
    pub invoked: u32,
    /// When the response arrived.
    pub completed: u32,
    /// Its position in the sequence of leaders: the leader epoch or, if no response for the key has
    /// one, a term inferred from which broker responded when.
    pub term: Option<i64>,
}

impl ListOffsetsResponse {
    /// Whether the responding broker names another broker as the leader, so that its high watermark
    /// lags.
    pub fn is_of_follower(&self) -> bool {
        let both = self.sample.asked.zip(self.sample.leader);
        both.is_some_and(|(asked, leader)| asked != leader)
    }
}

/// A range of leader epochs, with both its ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Epochs {
    pub lowest: i64,
    pub highest: i64,
}

impl Epochs {
    pub const ANY: Self = Self {
        lowest: i64::MIN,
        highest: i64::MAX,
    };
}

/// The ListOffsets responses for one key, in order of arrival.
#[derive(Debug, Default)]
pub struct KeyResponses {
    /// All responses.
    pub answers: Vec<ListOffsetsResponse>,
    /// The highest log start offset in any response.
    pub log_start: Option<i64>,
    /// Records may be deleted: the run's settings allow it, or are unknown.
    pub deletes: bool,
    /// Records are known to be deleted, by the run's settings or by a client.
    expires: bool,
    /// For each request to delete records that did not fail, in order: its invocation, the highest
    /// offset requested so far, and the request that named it.
    deletions: Vec<(u32, i64, OpId)>,
    /// The last restart of all brokers.
    pub restarted: Option<u32>,
    /// The run was cut off, so a new leader may have had no time to respond.
    cut_off: bool,
    /// The highest leader epoch in any response.
    pub highest_epoch: Option<i64>,
    /// The highest [`ListOffsetsResponse::term`] in any response.
    pub highest_term: Option<i64>,
    /// The highest high watermark in any response.
    pub highest_watermark: Option<i64>,
    /// For each response, whether one with a higher epoch arrived before it.
    outdated: Vec<bool>,
    /// For each response, the next one with a higher epoch; the number of responses if none
    /// follows.
    next_higher: Vec<u32>,
    /// The highest log start offset up to each response.
    start_until: Vec<Option<i64>>,
    /// The lowest log start offset from each response on.
    start_from: Vec<i64>,
    /// For each response with the highest epoch and a log start offset: the latest invocation among
    /// those so far, and its position.
    last_leader: Vec<(u32, u32)>,
}

/// The ListOffsets responses by key.
#[derive(Debug, Default)]
pub struct Watermarks {
    keys: Vec<KeyResponses>,
}

impl Watermarks {
    /// Groups a history's samples by key.
    pub fn collect(history: &History) -> Watermarks {
        let mut keys: Vec<KeyResponses> = Vec::new();
        keys.resize_with(history.keys().len(), KeyResponses::default);
        let is_leaderless = history.is_leaderless();
        for mut sample in history.samples.iter().copied() {
            if is_leaderless {
                sample.epoch = None;
                sample.leader = None;
            }
            let op = history.op(sample.op);
            let (invoked, completed) = (op.invoked.seq, op.completed.seq);
            let key = &mut keys[sample.key.at()];
            key.answers.push(ListOffsetsResponse {
                sample,
                invoked,
                completed,
                // Without leaders, none can be deposed, so every response counts.
                term: if is_leaderless { Some(0) } else { sample.epoch },
            });
            key.log_start = key.log_start.max(sample.log_start);
            key.highest_epoch = key.highest_epoch.max(sample.epoch);
            key.highest_watermark = key.highest_watermark.max(sample.high_watermark);
        }
        for deletion in history.deletions() {
            if deletion.op.outcome != Outcome::Fail {
                let request = (deletion.op.invoked.seq, deletion.before, deletion.id);
                keys[deletion.key.at()].deletions.push(request);
            }
        }
        let expires = history.expires_records();
        let (deletes, cut_off) = (history.deletes_records(), history.cut_off());
        let restarts = history.restarts();
        let restarted = restarts.map(|(from, to)| to.unwrap_or(from)).max();
        let leadership_losses = LazyCell::new(|| LeadershipLosses::of(history));
        for key in &mut keys {
            if key.highest_epoch.is_none() && !key.answers.is_empty() && !is_leaderless {
                key.infer_terms(&leadership_losses, cut_off);
            }
            key.highest_term = key
                .answers
                .iter()
                .filter_map(|response| response.term)
                .max();
            key.deletes = deletes;
            key.expires = expires;
            key.cut_off = cut_off;
            key.restarted = restarted;
            key.compare_epochs();
            key.note_starts();
            key.order_deletions();
        }
        Watermarks { keys }
    }

    /// The responses for one key.
    pub fn of(&self, key: KeyId) -> &KeyResponses {
        &self.keys[key.at()]
    }

    /// Every key that has a response.
    pub fn iter(&self) -> impl Iterator<Item = (KeyId, &KeyResponses)> {
        let keys = self
            .keys
            .iter()
            .enumerate()
            .filter(|(_, key)| !key.answers.is_empty());
        keys.map(|(at, key)| (KeyId(at as u32), key))
    }
}

impl KeyResponses {
    /// The highest offset below which a client had requested deletion by the event `moment`. A
    /// request takes effect at any time after its invocation, unless it failed.
    pub(crate) fn requested_below(&self, moment: u32) -> Option<i64> {
        self.last_request(moment).map(|(before, _)| before)
    }

    /// The same offset, with the request that named it.
    pub(crate) fn last_request(&self, moment: u32) -> Option<(i64, OpId)> {
        let invoked = self.deletions.partition_point(|&(at, ..)| at < moment);
        let &(_, before, request) = self.deletions[..invoked].last()?;
        Some((before, request))
    }

    /// The highest log start offset in the responses that had arrived by the event `moment`.
    pub(crate) fn log_start_before(&self, moment: u32) -> Option<i64> {
        let arrived = self.answers.partition_point(|it| it.completed < moment);
        *self.start_until[..arrived].last()?
    }

    /// The same up to the last leader's first log start offset for a later request, if any.
    pub(crate) fn log_start_of_last_leader(&self, moment: u32) -> Option<i64> {
        let after = self.last_leader.partition_point(|&(at, _)| at <= moment);
        let &(_, position) = self.last_leader.get(after)?;
        self.start_until[position as usize]
    }

    /// The first response with a log start offset above `offset`.
    pub(crate) fn first_above(&self, offset: i64) -> Option<&ListOffsetsResponse> {
        let is_below = |start: &Option<i64>| *start <= Some(offset);
        self.answers.get(self.start_until.partition_point(is_below))
    }

    /// The first response from which on every log start offset is above `offset`.
    pub(crate) fn first_above_for_good(&self, offset: i64) -> Option<&ListOffsetsResponse> {
        let later = &self.answers[self.start_from.partition_point(|&start| start <= offset)..];
        later.iter().find(|it| it.sample.log_start.is_some())
    }

    /// The consecutive responses of one leader between which its log start offset decreased.
    pub(crate) fn log_starts_taken_back(
        &self,
    ) -> impl Iterator<Item = (&ListOffsetsResponse, &ListOffsetsResponse)> {
        let mut last_of_broker = FxHashMap::default();
        let responses = self.answers.iter();
        let with_start = responses.filter(|response| response.sample.log_start.is_some());
        let pairs = with_start.filter_map(move |later| {
            Some((last_of_broker.insert(later.sample.asked, later)?, later))
        });
        pairs.filter(|(earlier, later)| {
            earlier.term.is_some()
                && earlier.term == later.term
                && earlier.completed < later.invoked
                && later.sample.log_start < earlier.sample.log_start
        })
    }

    /// A leader's first response with a log start offset to a request after the event `moment`.
    pub(crate) fn next_with_log_start(
        &self,
        term: i64,
        moment: u32,
    ) -> Option<&ListOffsetsResponse> {
        let later = &self.answers[self.answers.partition_point(|it| it.completed <= moment)..];
        let mut of_leader = later
            .iter()
            .filter(|it| it.term == Some(term) && !it.is_of_follower());
        of_leader.find(|response| response.invoked > moment && response.sample.log_start.is_some())
    }

    /// The leader epochs in which a broker can have served a request between two events, by its
    /// own responses before and after.
    pub(crate) fn epochs_of(&self, broker: i64, (from, to): (u32, u32)) -> Epochs {
        let epoch = |response: &ListOffsetsResponse| {
            let is_own = response.sample.asked == Some(broker) && !response.is_of_follower();
            response.sample.epoch.filter(|_| is_own)
        };
        let arrived = |event: u32| {
            self.answers
                .partition_point(|response| response.completed < event)
        };
        let later = self.answers[arrived(to)..].iter();
        let lowest = self.answers[..arrived(from)].iter().rev().find_map(epoch);
        let highest = later
            .filter(|response| response.invoked > to)
            .find_map(epoch);
        // After a restart, a broker may report an epoch that it had already left.
        match (lowest.unwrap_or(i64::MIN), highest.unwrap_or(i64::MAX)) {
            (lowest, highest) if lowest <= highest => Epochs { lowest, highest },
            (lowest, _) => Epochs {
                lowest,
                ..Epochs::ANY
            },
        }
    }

    /// Whether the response at `position` claims to be the leader's, and none with a higher term
    /// arrived before it.
    pub(crate) fn claims_latest_term(&self, position: usize) -> bool {
        let response = &self.answers[position];
        response.term.is_some() && !self.outdated[position] && !response.is_of_follower()
    }

    /// Whether a higher term was seen before the response at `position`, or in the next one.
    pub fn may_be_of_deposed_leader(&self, position: usize) -> bool {
        let is_last_of_its_term = self.next_higher[position] as usize == position + 1;
        let has_successor = position + 1 < self.answers.len();
        self.answers[position].term.is_some()
            && (self.outdated[position] || is_last_of_its_term && has_successor)
    }

    /// Whether a response with a higher term arrived before this one.
    pub(crate) fn is_outdated(&self, response: &ListOffsetsResponse) -> bool {
        let position = (self.answers).partition_point(|other| other.completed < response.completed);
        self.outdated.get(position) == Some(&true)
    }

    /// Whether a client had requested the deletion of `offset` by the event `moment`.
    pub fn was_requested(&self, offset: i64, moment: u32) -> bool {
        self.requested_below(moment) > Some(offset)
    }

    fn order_deletions(&mut self) {
        self.deletions.sort_unstable();
        for at in 1..self.deletions.len() {
            let ((_, highest, request), (invoked, before, _)) =
                (self.deletions[at - 1], self.deletions[at]);
            if before <= highest {
                self.deletions[at] = (invoked, highest, request);
            }
        }
    }

    /// A response, requested after `moment`, whose log start offset is above `offset`: the first
    /// one above it, or else the last response.
    pub(crate) fn begins_above(&self, offset: i64, moment: u32) -> Option<&ListOffsetsResponse> {
        let two = [self.first_above(offset), self.answers.last()];
        let mut two = two.into_iter().flatten();
        two.find(|response| response.sample.log_start > Some(offset) && response.invoked > moment)
    }

    /// Whether the response at `position`, whose high watermark does not cover `offset`, is known
    /// to come from the leader at that time.
    ///
    /// It is not if it has no term, comes from a follower, or follows a higher epoch. Nor is it if
    /// a higher epoch is seen later, before the same epoch's leader has covered the offset.
    ///
    /// A deposed leader may respond until it learns of the election, and its successor may be slow
    /// to respond, so the next decisive response counts, not simply the next one. A leader that
    /// later covers the offset in its own epoch was the leader all along. If the run was cut off,
    /// the absence of a successor proves nothing.
    pub(crate) fn is_from_leader(&self, position: usize, offset: i64) -> bool {
        self.is_from_leader_by(position, offset, |sample| sample.high_watermark)
    }

    /// Like [`Self::is_from_leader`], but `end` selects the offset in a response that must cover
    /// `offset`.
    pub(crate) fn is_from_leader_by(
        &self,
        position: usize,
        offset: i64,
        end: fn(&Sample) -> Option<i64>,
    ) -> bool {
        if !self.claims_latest_term(position) {
            return false;
        }
        let successor = self.next_higher[position] as usize;
        if successor == self.answers.len() && !self.cut_off {
            return true;
        }
        self.is_covered_later(position, offset, end)
    }

    /// Whether the leader of the response at `position` covers `offset` before a successor is seen.
    pub(crate) fn is_covered_later(
        &self,
        position: usize,
        offset: i64,
        end: fn(&Sample) -> Option<i64>,
    ) -> bool {
        let response = &self.answers[position];
        let successor = self.next_higher[position] as usize;
        self.answers[position + 1..successor].iter().any(|later| {
            later.term == response.term
                && end(&later.sample).is_some_and(|end| end > offset)
                && later.invoked > response.completed
        })
    }

    fn infer_terms(&mut self, leadership_losses: &LeadershipLosses, cut_off: bool) {
        let require = |response: &ListOffsetsResponse| {
            let broker = response.sample.asked.or(response.sample.leader);
            Some(without_epochs::Confirmed {
                broker: broker.filter(|&broker| broker >= 0 && !response.is_of_follower())?,
                completed: response.completed,
                watermark: response.sample.high_watermark,
            })
        };
        let claims: Vec<without_epochs::Confirmed> =
            self.answers.iter().filter_map(require).collect();
        let claiming = self.answers.iter_mut().filter(|one| require(one).is_some());
        for (response, term) in
            claiming.zip(without_epochs::infer(&claims, leadership_losses, cut_off))
        {
            response.term = term;
        }
    }

    /// Precomputes the tables of log start offsets, which are consulted for every read.
    fn note_starts(&mut self) {
        let (mut start, mut asked) = (None, 0);
        for (position, response) in (0..).zip(&self.answers) {
            start = start.max(response.sample.log_start);
            self.start_until.push(start);
            // A response without a log start offset does not show that it has stood still.
            if response.term == self.highest_term && response.sample.log_start.is_some() {
                asked = asked.max(response.invoked);
                self.last_leader.push((asked, position));
            }
        }
        let mut lowest = i64::MAX;
        for response in self.answers.iter().rev() {
            lowest = lowest.min(response.sample.log_start.unwrap_or(i64::MAX));
            self.start_from.push(lowest);
        }
        self.start_from.reverse();
    }

    /// Precomputes `outdated` and `next_higher`, to avoid comparing each response with all others.
    fn compare_epochs(&mut self) {
        let mut highest = None;
        let mut waiting: Vec<u32> = Vec::new(); // Their epochs are non-increasing.
        self.next_higher = vec![self.answers.len() as u32; self.answers.len()];
        for (at, response) in self.answers.iter().enumerate() {
            let epoch = response.term;
            self.outdated.push(epoch < highest);
            highest = highest.max(epoch);
            while let Some(&before) = waiting.last()
                && self.answers[before as usize].term < epoch
            {
                self.next_higher[before as usize] = at as u32;
                waiting.pop();
            }
            waiting.push(at as u32);
        }
    }

    /// Calls `judge` for each response, with all responses that arrived before its request.
    pub(crate) fn after_settled<'a>(
        &'a self,
        mut judge: impl FnMut(&'a ListOffsetsResponse, &[&'a ListOffsetsResponse]),
    ) {
        let mut by_invocation: Vec<&ListOffsetsResponse> = self.answers.iter().collect();
        if !by_invocation.is_sorted_by_key(|response| response.invoked) {
            by_invocation.sort_by_key(|response| response.invoked);
        }
        let mut settled = Vec::new();
        let mut arriving = self.answers.iter().peekable();
        for response in by_invocation {
            while let Some(earlier) = arriving.next_if(|other| other.completed < response.invoked) {
                settled.push(earlier);
            }
            judge(response, &settled);
        }
    }
}

/// The highest known offset of each key over time, at the resolution of ListOffsets requests.
#[derive(Debug)]
pub struct Frontiers {
    /// The invocations of the requests, ascending.
    asked: Vec<u32>,
    /// The number of requests invoked so far.
    passed: usize,
    /// By key: steps of (moment, offset, operation).
    steps: Vec<Vec<(u32, i64, OpId)>>,
}

impl Frontiers {
    /// Creates frontiers with no known offsets.
    pub fn new(watermarks: &Watermarks) -> Frontiers {
        let responses = watermarks.keys.iter().flat_map(|key| &key.answers);
        let mut asked: Vec<u32> = responses.map(|response| response.invoked).collect();
        asked.sort_unstable();
        asked.dedup();
        Frontiers {
            asked,
            passed: 0,
            steps: vec![Vec::new(); watermarks.keys.len()],
        }
    }

    /// Records that `offset` is known to be in the log from `moment` on. Moments must not decrease.
    pub fn advance(&mut self, key: KeyId, moment: u32, offset: i64, op: OpId) {
        let known = self.steps[key.at()].last();
        if known.is_some_and(|&(_, highest, _)| highest >= offset) {
            return;
        }
        while self
            .asked
            .get(self.passed)
            .is_some_and(|&asked| asked <= moment)
        {
            self.passed += 1;
        }
        let last_request = self.passed.checked_sub(1).map(|at| self.asked[at]);
        let steps = &mut self.steps[key.at()];
        match steps.last_mut() {
            // No request was invoked since the previous step, so this step replaces it.
            Some(last) if last_request.is_none_or(|asked| asked <= last.0) => {
                *last = (moment, offset, op);
            }
            _ => steps.push((moment, offset, op)),
        }
    }

    /// The highest offset of a key known strictly before a request's invocation, and the operation
    /// that proves it. Only the earliest operations count, for which `is_early` holds.
    pub fn before(
        &self,
        key: KeyId,
        moment: u32,
        is_early: impl Fn(OpId) -> bool,
    ) -> Option<(i64, OpId)> {
        let steps = &self.steps[key.at()];
        let after = steps.partition_point(|&(at, _, op)| at < moment && is_early(op));
        steps[..after].last().map(|&(_, offset, op)| (offset, op))
    }

    /// The first known offset of a key from `offset` on, and an event by which it was known.
    pub(crate) fn first_from(&self, key: KeyId, offset: i64) -> Option<(i64, u32)> {
        let steps = &self.steps[key.at()];
        let first = steps.partition_point(|&(_, highest, _)| highest < offset);
        steps.get(first).map(|&(moment, known, _)| (known, moment))
    }
}
