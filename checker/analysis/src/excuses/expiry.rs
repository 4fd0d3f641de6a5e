//! Whether a broker may have forgotten an offset, a transactional id or a producer, because it had
//! been idle for as long as the settings allow.

use checker_history::{Function, History, KeyId, Moment, Op, OpId, Outcome, RunKind};

use super::{Excuse, Excuses, Lack, Ruling};
use crate::evidence::group_offsets::Source;
use crate::evidence::settings::{clock_rates, has_classic_groups, number, topic_of};
use crate::timeline::disturbances::ClockError;

const MILLISECOND: i64 = 1_000_000;
const MINUTE: i64 = 60_000 * MILLISECOND;
const DAY: i64 = 24 * 60 * MINUTE;

/// A broker setting that says for how long idle state is kept.
#[derive(Clone, Copy)]
pub(crate) struct Lifetime {
    name: &'static str,
    /// In ns, like Kafka's default.
    unit: i64,
    default: i64,
}

impl Lifetime {
    pub const OF_OFFSET: Self = Self {
        name: "offsets.retention.minutes",
        unit: MINUTE,
        default: 7 * DAY,
    };
    pub const OF_TRANSACTIONAL_ID: Self = Self {
        name: "transactional.id.expiration.ms",
        unit: MILLISECOND,
        default: 7 * DAY,
    };
    pub const OF_PRODUCER: Self = Self {
        name: "producer.id.expiration.ms",
        unit: MILLISECOND,
        default: DAY,
    };

    /// The reference broker's settings are written with hyphens.
    fn configured(self, history: &History) -> Option<i64> {
        let fields = ["broker-config", "declared-broker-config"].into_iter();
        let settings = fields.filter_map(|field| history.config.get(field));
        let hyphenated = self.name.replace('.', "-");
        let mut values = settings.filter_map(|all| all.get(self.name).or(all.get(&hyphenated)));
        values.find_map(number).map(|n| n.saturating_mul(self.unit))
    }

    /// In ns of the history's clock, by the fastest clock of a broker.
    pub fn least(self, history: &History) -> i64 {
        let (_, fastest) = clock_rates(history);
        (self.configured(history).unwrap_or(self.default) as f64 / fastest) as i64
    }
}

impl Excuses<'_> {
    /// How many lifetimes a broker may have measured between two moments, if the times tell.
    pub(super) fn lifetimes(&self, lifetime: Lifetime, from: Moment, to: Moment) -> Option<i64> {
        let history = self.facts.history;
        if from.time < 0 || to.time < 0 || !self.deletions().has_times {
            // No run is taken to outlast Kafka's default.
            return lifetime.configured(history).is_none().then_some(0);
        }
        let clocks = self.facts.timeline.disturbances.of_clocks(from.seq, to.seq);
        // A jump of unknown size is not taken to be a day or more.
        let is_short = lifetime.configured(history).is_some();
        let error = ClockError::sum(clocks.filter(|fault| is_short || fault.clock_error.is_some()));
        let longest = to.time.saturating_sub(from.time).saturating_add(error);
        Some(longest / lifetime.least(history).max(1))
    }

    /// Rules on whether what an operation used last may have expired by a moment.
    pub(super) fn expiry(
        &self,
        (excuse, lifetime): (Excuse, Lifetime),
        last_use: OpId,
        by: Moment,
    ) -> Option<Ruling> {
        match self.lifetimes(lifetime, self.facts.history.op(last_use).invoked, by) {
            None => Some(Ruling::NotJudged(Lack::Times)),
            Some(1..) => Some(Ruling::Excused(excuse.because([Some(last_use.into())]))),
            Some(_) => None,
        }
    }

    /// The reason why a group may have had no offset for a partition when it was looked up, which
    /// was after the event `asked`, and before the operation `shown_by` completed.
    pub(crate) fn of_expired_offset(
        &self,
        (group, key): (&str, KeyId),
        asked: u32,
        shown_by: OpId,
    ) -> Option<Ruling> {
        let history = self.facts.history;
        let shown = history.op(shown_by).completed;
        if self.lifetimes(Lifetime::OF_OFFSET, Moment { seq: 0, time: 0 }, shown) == Some(0) {
            return None;
        }
        let entries = self.group_offsets().of(group, key).iter();
        let mut commits = entries.filter(|entry| entry.source == Source::Attempt);
        let settled = commits
            .clone()
            .filter(|commit| commit.proven && commit.completed < asked);
        let last = settled
            .max_by_key(|commit| commit.invoked)
            .or(commits.next())?;
        let of_offset = (Excuse::OffsetExpiry, Lifetime::OF_OFFSET);
        let expiry = self.expiry(of_offset, last.op, shown)?;
        let committed = history.op(last.op).invoked;
        let is_kept = self.was_in_use((group, key), committed, shown);
        (!is_kept).then_some(expiry)
    }

    /// Whether a classic group cannot have been empty for a whole lifetime between two moments,
    /// and so has kept its offsets (KIP-211). Each commit that was accepted from a member, for any
    /// partition, shows that the group was not empty.
    fn was_in_use(&self, (group, key): (&str, KeyId), from: Moment, to: Moment) -> bool {
        let history = self.facts.history;
        if !has_classic_groups(history) || self.may_have_unsubscribed(group, key) {
            return false;
        }
        let is_of_member = |commit: &&Op| {
            let generation = history.detail(commit).and_then(|detail| detail.generation);
            commit.function == Function::CommitOffsets
                && commit.outcome == Outcome::Ok
                && generation >= Some(0)
        };
        let of_group = history.group_offsets.iter();
        let of_group = of_group.filter(|recorded| recorded.group == group);
        let commits = of_group.map(|recorded| history.op(recorded.op));
        let is_between = |commit: &&Op| (from.seq..to.seq).contains(&commit.completed.seq);
        let is_short = |from, to| self.lifetimes(Lifetime::OF_OFFSET, from, to) == Some(0);
        let mut last_use = from;
        for commit in commits.filter(is_of_member).filter(is_between) {
            if !is_short(last_use, commit.completed) {
                return false;
            }
            last_use = std::cmp::max_by_key(last_use, commit.invoked, |moment| moment.seq);
        }
        is_short(last_use, to)
    }

    /// Even a group with members forgets the offsets of a topic that none of them subscribes to
    /// (KIP-496).
    fn may_have_unsubscribed(&self, group: &str, key: KeyId) -> bool {
        let history = self.facts.history;
        let topic = topic_of(history, key);
        let may_be_of_group = |op: &&Op| {
            let own = self.group_offsets().group_of(op.process);
            op.function == Function::Subscribe && own.is_none_or(|own| own == group)
        };
        let omits_topic = |subscription: &Op| {
            let mut keys = history.runs_of(subscription, RunKind::Assign);
            !keys.any(|run| topic_of(history, run.key) == topic)
        };
        let mut subscriptions = history.ops().iter().filter(may_be_of_group).peekable();
        subscriptions.peek().is_none() || subscriptions.any(omits_topic)
    }

    /// How often the producer of a send may have expired before its copy at an offset was stored.
    pub(super) fn expiries_during(&self, send: &Op, (key, offset): (KeyId, i64)) -> Option<i64> {
        let history = self.facts.history;
        let reaches_it = |&&(poll, run): &&(OpId, u32)| {
            let records = history.records(&history.runs(history.op(poll))[run as usize]);
            records.last().is_some_and(|record| record.offset >= offset)
        };
        let stored_by = match send.outcome {
            Outcome::Ok => send,
            _ => match self.polls_of(key).iter().find(reaches_it) {
                Some(&(poll, _)) => history.op(poll),
                None => history.ops().last()?,
            },
        };
        self.lifetimes(Lifetime::OF_PRODUCER, send.invoked, stored_by.completed)
    }
}
