//! Compares the high watermarks that brokers report with what consumers received.
//!
//! A reported high watermark lags if it is below what can be read: a message was acknowledged with
//! acks=all before a ListOffsets request to the leader, the response did not cover it, and a
//! consumer received it afterwards. The message was there all along, so for that key no high
//! watermark proves a loss or a premature delivery. (The response itself is a
//! [`crate::anomalies::stale_watermark`].) This is computed lazily, once for all keys.

use std::sync::OnceLock;

use checker_history::{Acks, KeyId, Outcome, RunKind};

use super::presence::known_since;
use crate::facts::{Facts, KeyFacts, Message, NONE};
use crate::timeline::watermarks::{KeyResponses, Watermarks};

/// Reported high watermarks, compared with reads.
#[derive(Debug)]
pub struct ReportedWatermarks<'f> {
    facts: &'f Facts<'f>,
    watermarks: &'f Watermarks,
    keys: OnceLock<Vec<Key>>,
}

#[derive(Debug)]
struct Key {
    /// By message: the invocation of the last ok poll that returned it; 0 if none did.
    delivered: Vec<u32>,
    lag: bool,
}

impl<'f> ReportedWatermarks<'f> {
    /// Creates the comparison without computing anything yet.
    pub fn new(facts: &'f Facts<'f>, watermarks: &'f Watermarks) -> ReportedWatermarks<'f> {
        ReportedWatermarks {
            facts,
            watermarks,
            keys: OnceLock::new(),
        }
    }

    /// Whether the high watermarks reported for this key lag.
    pub fn lag(&self, key: KeyId) -> bool {
        self.key(key).lag
    }

    /// Whether a poll that began at that moment or later returned the message.
    pub fn delivered_since(&self, moment: u32, key: KeyId, number: u32) -> bool {
        let delivered = self.key(key).delivered[number as usize];
        delivered != 0 && delivered >= moment
    }

    fn key(&self, key: KeyId) -> &Key {
        let keys = self.keys.get_or_init(|| {
            let facts = self.facts;
            let delivered = last_deliveries(facts).into_iter();
            let keys = facts.keys.iter().zip(delivered).map(|(key, delivered)| {
                let responses = self.watermarks.of(key.key);
                let lag = facts.acks == Acks::All && lags(facts, key, &delivered, responses);
                Key { delivered, lag }
            });
            keys.collect()
        });
        &keys[key.at()]
    }
}

fn last_deliveries(facts: &Facts) -> Vec<Vec<u32>> {
    let messages = facts.keys.iter().map(|key| vec![0; key.messages.len()]);
    let mut delivered: Vec<Vec<u32>> = messages.collect();
    for (_, op) in facts.data_ops().filter(|(_, op)| op.outcome == Outcome::Ok) {
        // A poll without an invocation may have begun late.
        let began = match op.invoked.seq {
            0 => op.completed.seq,
            known => known,
        };
        for run in facts.history.runs_of(op, RunKind::Poll) {
            for (_, number) in facts.messages_of(run).filter(|&(_, n)| n != NONE) {
                let last = &mut delivered[run.key.at()][number as usize];
                *last = began.max(*last);
            }
        }
    }
    delivered
}

fn lags(facts: &Facts, key: &KeyFacts, delivered: &[u32], responses: &KeyResponses) -> bool {
    let known = (0..)
        .zip(&key.messages)
        .filter_map(|(number, message): (u32, &Message)| {
            let first = key.first(message);
            let known = message.acknowledged() && first != NONE;
            known.then(|| {
                let offset = key.log.offsets.at(first);
                (known_since(facts, message), offset, number)
            })
        });
    let mut known: Vec<(u32, i64, u32)> = known.collect();
    known.sort_unstable();
    // Of the messages known at a moment, only the one with the highest offset matters.
    let mut highest = (i64::MIN, 0);
    for (_, offset, number) in &mut known {
        highest = highest.max((*offset, *number));
        (*offset, *number) = highest;
    }
    responses
        .answers
        .iter()
        .enumerate()
        .any(|(position, response)| {
            let before = known.partition_point(|&(since, ..)| since < response.invoked);
            let last = before.checked_sub(1).map(|at| known[at]);
            last.zip(response.sample.high_watermark)
                .is_some_and(|((_, offset, number), end)| {
                    end <= offset
                        && delivered[number as usize] > response.completed
                        && responses.is_from_leader(position, offset)
                })
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Dialect;
    use checker_history::script::script;

    fn lags(text: &str) -> bool {
        let history = script(text);
        let facts = Facts::derive(&history, Dialect::Own);
        let watermarks = Watermarks::collect(&history);
        ReportedWatermarks::new(&facts, &watermarks).lag(facts.keys[0].key)
    }

    #[test]
    fn a_watermark_lags_if_more_was_acknowledged_before_and_read_after() {
        let lagging = "
            0 ok send x=1@0 x=2@1
            sample x hw=1 epoch=0 asked=1
            1 ok poll x:1@0,2@1
        ";
        assert!(lags(lagging));
        let late = "
            sample x hw=1 epoch=0 asked=1
            0 ok send x=1@0 x=2@1
            1 ok poll x:1@0,2@1
        ";
        assert!(!lags(late), "it was acknowledged after the answer");
        let gone = "
            0 ok send x=1@0 x=2@1
            1 ok poll x:1@0,2@1
            sample x hw=1 epoch=0 asked=1
        ";
        assert!(!lags(gone), "nobody was given it since");
        let deposed = "
            0 ok send x=1@0 x=2@1
            sample x hw=1 epoch=0 asked=1
            sample x hw=2 epoch=1 asked=2
            1 ok poll x:1@0,2@1
        ";
        assert!(!lags(deposed), "a deposed leader does not know");
    }
}
