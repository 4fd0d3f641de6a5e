//! An aggregation: for each key, the totals that an application wrote, and those that its inputs
//! allow.

use std::collections::BTreeMap;

use checker_history::OpId;
use checker_history::application::{Destination, Total, rounding_of};
use rustc_hash::FxHashMap;

use crate::evidence::losses::ProvenLosses;
use crate::facts::Facts;

/// The totals that some inputs allow.
#[derive(Clone, Copy, Default)]
pub struct Bounds {
    pub least: f64,
    pub most: f64,
    rounding: f64,
}

impl Bounds {
    fn add(&mut self, input: &Input) {
        let fewest = if input.is_due { input.amount } else { 0.0 };
        let all = match input.may_repeat && input.amount != 0.0 {
            true => f64::INFINITY.copysign(input.amount),
            false => input.amount,
        };
        self.least += fewest.min(all);
        self.most += fewest.max(all);
        self.rounding += rounding_of(input.amount);
    }

    fn are_exceeded_by(&self, total: f64) -> bool {
        total > self.most + self.rounding
    }

    pub fn allow(&self, total: f64) -> bool {
        total >= self.least - self.rounding && !self.are_exceeded_by(total)
    }
}

/// An input that the application may have read.
pub struct Input {
    pub writer: OpId,
    amount: f64,
    /// It was acknowledged, and the brokers have not lost it.
    pub is_due: bool,
    /// The input topic has it twice, or the application promises only at-least-once.
    may_repeat: bool,
}

/// The inputs and the results of one key.
#[derive(Default)]
pub struct KeyTotals<'h> {
    /// In the order in which they were sent.
    pub inputs: Vec<Input>,
    /// In the order in which they were read.
    pub totals: Vec<Total<'h>>,
    pub bounds: Bounds,
}

impl<'h> KeyTotals<'h> {
    fn only_grows(&self) -> bool {
        self.inputs.iter().all(|input| input.amount >= 0.0)
    }

    /// The final value. Partitions have no common order, so of their last totals this takes the
    /// largest if totals only grow, and otherwise one that is right if there is any.
    pub fn last(&self) -> Option<Total<'h>> {
        let mut by_partition = BTreeMap::new();
        for total in &self.totals {
            let last = by_partition.entry(total.partition).or_insert(*total);
            if total.offset >= last.offset {
                *last = *total;
            }
        }
        let candidates = by_partition.into_values();
        match self.only_grows() {
            true => candidates.max_by(|one, other| one.total.total_cmp(&other.total)),
            false => candidates.max_by_key(|last| (self.bounds.allow(last.total), last.op)),
        }
    }

    /// The first total that was higher than all inputs until then could explain.
    pub fn first_excess(&self, facts: &Facts) -> Option<Total<'h>> {
        if !self.only_grows() {
            return None;
        }
        let history = facts.history;
        let mut inputs = self.inputs.iter().peekable();
        let mut so_far = Bounds::default();
        self.totals.iter().copied().find(|total| {
            let read = history.op(total.op).completed.seq;
            let was_sent = |input: &&Input| history.op(input.writer).invoked.seq < read;
            while let Some(input) = inputs.next_if(was_sent) {
                so_far.add(input);
            }
            so_far.are_exceeded_by(total.total)
        })
    }
}

/// Every key that has an input or a result in the destination at this position.
pub fn keys_of<'h>(
    facts: &Facts<'h>,
    losses: &ProvenLosses,
    position: usize,
    destination: &Destination,
) -> BTreeMap<&'h str, KeyTotals<'h>> {
    let history = facts.history;
    let amounts = history.amounts(position);
    let amounts = FxHashMap::from_iter(amounts.map(|amount| (amount.number, amount)));
    let mut keys = BTreeMap::<_, KeyTotals>::new();
    for partition in facts.keys.iter().filter(|key| history.is_input(key.key)) {
        for (index, message) in (0..).zip(&partition.messages) {
            let amount = message
                .value
                .as_integer()
                .and_then(|number| amounts.get(&number));
            let Some((amount, writer)) = amount.zip(message.writer()) else {
                continue;
            };
            if message.failed() && !message.acknowledged() && !message.read() {
                continue;
            }
            let is_duplicated = partition.first(message) != partition.last(message);
            let input = Input {
                writer,
                amount: amount.amount,
                is_due: message.acknowledged() && !losses.holds(partition.key, index),
                may_repeat: is_duplicated || !destination.is_exactly_once(),
            };
            let key = keys.entry(amount.key).or_default();
            key.bounds.add(&input);
            key.inputs.push(input);
        }
    }
    for key in keys.values_mut() {
        key.inputs
            .sort_by_key(|input| history.op(input.writer).invoked.seq);
    }
    for total in history.totals(position) {
        keys.entry(total.key).or_default().totals.push(total);
    }
    keys
}
