//! When `unclean.leader.election.enable` was in force for each partition.

use std::ops::RangeInclusive;

use checker_history::{History, KeyId, Op, Outcome};

use super::settings::{begins_with_unclean_elections, switches_of_unclean_elections, topic_of};
use crate::timeline::disturbances::Disturbances;

/// By key, the spans of events in which a replica outside the ISR could be elected.
#[derive(Clone, Debug)]
pub(crate) struct UncleanElections(Vec<Vec<RangeInclusive<u32>>>);

impl UncleanElections {
    /// A change may count from its invocation on. The setting that it replaces may count until no
    /// fault has been in effect for `recovery_limit` ns.
    pub fn of(history: &History, faults: &Disturbances, recovery_limit: i64) -> Self {
        let switches = Vec::from_iter(switches_of_unclean_elections(history));
        let of_key = |key| {
            let topic = topic_of(history, key);
            let switches = switches.iter().filter(|switch| switch.topic == topic);
            let end_after = |event: u32| {
                let is_done = |op: &Op| op.outcome == Outcome::Ok && op.invoked.seq >= event;
                let off = (switches.clone()).find(|switch| !switch.is_on && is_done(switch.op));
                off.map_or(u32::MAX, |switch| {
                    faults.recovered_by(history, switch.op.completed.time, recovery_limit)
                })
            };
            let mut spans = Vec::new();
            if begins_with_unclean_elections(history) {
                spans.push(0..=end_after(0));
            }
            for switch in switches.clone().filter(|switch| switch.is_on) {
                let end = match switch.op.outcome {
                    Outcome::Ok => end_after(switch.op.completed.seq),
                    _ => u32::MAX,
                };
                spans.push(switch.op.invoked.seq..=end);
            }
            spans
        };
        Self(history.keys().iter().map(of_key).collect())
    }

    /// Whether they were enabled for a partition at some time between two events.
    pub fn are_enabled(&self, key: KeyId, from: u32, to: u32) -> bool {
        let mut spans = self.0.get(key.at()).into_iter().flatten();
        spans.any(|span| *span.start() <= to && from <= *span.end())
    }
}
