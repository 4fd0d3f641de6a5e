//! Whether a broker may have forgotten an offset, a transactional id or a producer, because it had
//! been idle for as long as the settings allow.

use checker_history::{History, KeyId, Moment, Op, OpId, Outcome};

use super::{Excuse, Excuses, Lack, Ruling};
use crate::evidence::group_offsets::Source;
use crate::evidence::members::Members;
use crate::evidence::settings::{clock_rates, has_classic_groups, number};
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
        if !has_classic_groups(history) {
            return self.expiry(of_offset, last.op, shown);
        }
        let members = Members::until(self.facts, self.group_offsets(), group, shown);
        let last_use = members.last_use_by(last.op);
        let is_short = |from, to| self.lifetimes(Lifetime::OF_OFFSET, from, to) == Some(0);
        let is_kept = members.keep(key, last_use, is_short);
        self.expiry(of_offset, last_use, shown).filter(|_| !is_kept)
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
