//! Finds the times in which a broker responded to ListOffsets with OFFSET_NOT_AVAILABLE.

use std::collections::BTreeMap;

use checker_history::observation::CATCHING_UP;
use checker_history::{Function, History, Op, Outcome};
use serde_json::Value as Json;

/// Consecutive such responses of one broker for one partition.
pub(super) struct Refusals {
    /// The event of the first response.
    pub began: u32,
    /// The event of the broker's next other response. There is none if a request failed or the
    /// planned restart began first, because the broker may then have lost its leadership.
    pub ceased: Option<u32>,
}

impl Refusals {
    pub fn by_key(history: &History) -> BTreeMap<&str, Vec<Self>> {
        let restart = history.phases.iter().find(|phase| phase.name == "restart");
        let restart = restart.map_or(u32::MAX, |phase| phase.at.seq);
        let is_relevant =
            |op: &&Op| op.function == Function::ListOffsets && op.completed.seq < restart;

        let mut by_key = BTreeMap::<&str, Vec<Self>>::new();
        let mut ongoing_by_broker = BTreeMap::<i64, BTreeMap<&str, u32>>::new();
        for op in history.ops().iter().filter(is_relevant) {
            let Some(broker) = asked_broker(history, op) else {
                continue;
            };
            let mut ended = ongoing_by_broker.remove(&broker).unwrap_or_default();
            let ongoing = ongoing_by_broker.entry(broker).or_default();
            for key in refused_keys(history, op) {
                let began = ended.remove(key).unwrap_or(op.completed.seq);
                ongoing.insert(key, began);
            }
            let ceased = (op.outcome == Outcome::Ok).then_some(op.completed.seq);
            for (key, began) in ended {
                by_key.entry(key).or_default().push(Self { began, ceased });
            }
        }
        for (key, began) in ongoing_by_broker.into_values().flatten() {
            by_key.entry(key).or_default().push(Self {
                began,
                ceased: None,
            });
        }
        by_key
    }
}

fn asked_broker(history: &History, op: &Op) -> Option<i64> {
    let detail = history.detail(op)?;
    match &detail.error {
        Some(error) => error["asked"].as_i64(),
        None => detail.other.get("asked")?.as_i64(),
    }
}

fn refused_keys<'a>(history: &'a History, op: &Op) -> Vec<&'a str> {
    let detail = history.detail(op);
    let keys = detail.and_then(|detail| detail.other.get(CATCHING_UP)?.as_array());
    keys.into_iter()
        .flatten()
        .filter_map(Json::as_str)
        .collect()
}
