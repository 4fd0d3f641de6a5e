//! The figures by which runs are compared. They are integers, so that they survive storage exactly.

use checker_base::text::clip;
use checker_history::History;
use serde::{Deserialize, Serialize};

use crate::data::availability::{Availability, GAP_FLOOR, Recovery, availability};
use crate::data::faults::{OnAxis, ns};
use crate::data::{Bins, end_of};
use checker_analysis::timeline::Timeline;

/// What was measured in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Figures {
    /// Messages acknowledged.
    pub acknowledged: u64,
    /// Messages acknowledged a second in the main phase.
    pub throughput: u64,
    /// The longest availability gap of any partition, in ms.
    pub longest_gap_ms: u64,
    /// The faults that took effect.
    pub faults: Vec<FaultCost>,
}

/// The impact of one fault on producers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct FaultCost {
    /// `partition`, `kill`, ...
    pub kind: String,
    /// From its effect until it ceased to act, in ms.
    pub lasted_ms: u64,
    /// The unavailable part of that time, averaged over partitions, in ms.
    pub unavailable_ms: u64,
    /// From its effect until the last gap ended, in ms; `None` if a partition stayed unavailable.
    pub recovery_ms: Option<u64>,
}

fn millis(ns: i64) -> u64 {
    ns.max(0).cast_unsigned() / 1_000_000
}

/// The start and end of the main phase, or of the whole history if it has none.
pub fn main_phase(history: &History) -> (i64, i64) {
    let phases = history.phases.iter();
    let from_main = phases.skip_while(|phase| phase.name != "main");
    let mut times = from_main.map(|phase| phase.at.time.max(0));
    let from = times.next().unwrap_or(0);
    (from, times.next().unwrap_or_else(|| end_of(history)))
}

impl Figures {
    /// Measures a history.
    pub fn of(history: &History) -> Figures {
        let end = end_of(history);
        let gaps = availability(history, &Bins::of(end, 2), GAP_FLOOR);
        let (from, until) = main_phase(history);
        let in_main = gaps.acknowledged_within(from, until);
        let faults = Timeline::of(history).faults;
        let costs = faults.iter().filter_map(|fault| {
            let (from, until) = (ns(fault.effective)?, fault.ceased(end));
            Some(FaultCost {
                kind: clip(&fault.kind, 60),
                lasted_ms: millis(until - from),
                unavailable_ms: unavailable_ms(history, &gaps, from, until),
                recovery_ms: match gaps.cost(from, until).recovery {
                    Recovery::AtOnce => Some(0),
                    Recovery::After(time) => Some(millis(time)),
                    Recovery::Never => None,
                },
            })
        });
        let throughput = (in_main * 1_000).checked_div(millis(until - from));
        Figures {
            acknowledged: gaps.acknowledged.len() as u64,
            throughput: throughput.unwrap_or(0),
            longest_gap_ms: gaps.worst().map_or(0, |(_, gap)| millis(gap.length())),
            faults: costs.collect(),
        }
    }
}

fn unavailable_ms(history: &History, gaps: &Availability, from: i64, until: i64) -> u64 {
    let partitions = history.keys().iter().filter(|key| gaps.wanted(*key));
    let all = gaps.keys.iter().flatten();
    let inside = all.map(|gap| millis(gap.until.min(until) - gap.from.max(from)));
    inside.sum::<u64>() / partitions.count().max(1) as u64
}
