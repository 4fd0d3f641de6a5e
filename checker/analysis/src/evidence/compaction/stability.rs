//! Until when an offset was certainly not stable.
//!
//! Kafka's cleaner reads only below the last stable offset (KAFKA-13194), and no follower's is
//! higher than the leader's. So a record cannot have replaced another before a request to which the
//! leader reported a last stable offset that does not cover it.

use checker_history::{Acks, History, Moment};
use rustc_hash::FxHashMap;

use crate::evidence::settings::{acknowledges_one_copy, elects_uncleanly};
use crate::evidence::visibility_delay::VisibilityDelay;
use crate::facts::Facts;
use crate::timeline::watermarks::KeyResponses;

/// A response of a broker that was still the leader.
struct Report {
    /// The highest last stable offset in this response and in all earlier ones.
    stable_below: i64,
    /// The latest moment that the response must reflect.
    reflects: Moment,
    completed: u32,
    high_watermark: Option<i64>,
    /// The event from which its leader is known to have led.
    leads_since: u32,
}

/// The reports about one partition, in order.
pub(super) struct Stability {
    reports: Vec<Report>,
    /// The settings let an election lose stable records, so a leader speaks only for its own term.
    may_lose_commits: bool,
}

impl Stability {
    pub fn of(facts: &Facts, responses: &KeyResponses) -> Self {
        let history = facts.history;
        let delay = VisibilityDelay::of(history);
        let is_of_leader = of_leaders(history, responses);
        let mut reports = Vec::new();
        let mut stable_below = 0;
        let mut latest_term = None;
        let mut leads_since = 0;
        for (response, is_of_leader) in responses.answers.iter().zip(is_of_leader) {
            if response.term > latest_term {
                leads_since = latest_term.map_or(0, |_| response.completed);
                latest_term = response.term;
            }
            let sample = response.sample;
            let end = sample.last_stable.or(sample.high_watermark);
            let Some(end) = end.filter(|offset| *offset >= 0) else {
                continue;
            };
            stable_below = stable_below.max(end);
            if is_of_leader {
                reports.push(Report {
                    stable_below,
                    reflects: delay.before(history.op(sample.op).invoked),
                    completed: response.completed,
                    high_watermark: sample.high_watermark,
                    leads_since,
                });
            }
        }
        Self {
            reports,
            may_lose_commits: facts.acks != Acks::All
                || acknowledges_one_copy(history)
                || elects_uncleanly(history),
        }
    }

    /// The last moment at which a record was not yet stable, if it was sent at the event `sent`,
    /// and has at least that offset.
    pub fn last_unstable(&self, offset: i64, sent: u32) -> Option<Moment> {
        let excludes = |report: &Report| {
            report.stable_below <= offset && (!self.may_lose_commits || report.leads_since <= sent)
        };
        let excluding = &self.reports[..self.reports.partition_point(excludes)];
        Some(excluding.last()?.reflects)
    }

    /// The event after which such a record may have been stable.
    pub fn stable_after(&self, offset: i64, sent: u32) -> u32 {
        let unstable = self.last_unstable(offset, sent);
        unstable.map_or(sent, |moment| moment.seq.max(sent))
    }

    /// The lowest offset that a record can get which is sent at that event.
    pub fn lowest_offset(&self, sent: u32) -> i64 {
        let arrived = (self.reports).partition_point(|report| report.completed < sent);
        let last = self.reports[..arrived].last();
        last.and_then(|report| report.high_watermark).unwrap_or(0)
    }
}

/// For each response, whether its broker had not been deposed: it has no successor, or its offsets
/// rose again afterwards.
fn of_leaders(history: &History, responses: &KeyResponses) -> Vec<bool> {
    let last_term = responses.highest_term.filter(|_| !history.cut_off());
    let mut last_offsets = FxHashMap::default();
    let mut all = vec![false; responses.answers.len()];
    for (position, response) in responses.answers.iter().enumerate().rev() {
        if !responses.claims_latest_term(position) {
            continue;
        }
        let offsets = (response.sample.high_watermark, response.sample.last_stable);
        let last = last_offsets.entry(response.term).or_insert(offsets);
        all[position] = response.term == last_term || *last > offsets;
    }
    all
}
