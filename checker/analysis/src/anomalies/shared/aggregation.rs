//! An aggregation: for each key, the totals that an application wrote, and those that its inputs
//! allow.

pub mod latest;
mod stored_inputs;

use std::collections::BTreeMap;

use checker_history::application::{Destination, Total, rounding_of};
use checker_history::{KeyId, OpId};
use rustc_hash::FxHashMap;

use crate::facts::Facts;
use crate::findings::losses::ProvenLosses;
use stored_inputs::StoredInputs;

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
        let all = match input.most_counted {
            Some(times) => input.amount * f64::from(times),
            None if input.amount == 0.0 => 0.0,
            None => f64::INFINITY.copysign(input.amount),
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
    partition: KeyId,
    amount: f64,
    /// The input topic has it more than once.
    is_duplicated: bool,
    /// It must have been processed, and the brokers have not lost it.
    pub is_due: bool,
    /// How often the application may count it; `None` if there is no limit.
    most_counted: Option<u32>,
}

impl Input {
    /// Whether the application was given it exactly once.
    pub fn is_certain(&self) -> bool {
        self.is_due && !self.is_duplicated
    }
}

/// The inputs and the results of one key.
#[derive(Default)]
pub struct KeyTotals<'h> {
    /// In the order in which they were sent.
    pub inputs: Vec<Input>,
    /// In the order in which they were read.
    pub totals: Vec<Total<'h>>,
    pub bounds: Bounds,
    /// The application has not got to the end of a partition with inputs of this key.
    is_waiting: bool,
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

    fn final_value(&self) -> f64 {
        self.last().map_or(0.0, |last| last.total)
    }

    pub fn is_right(&self) -> bool {
        self.bounds.allow(self.final_value())
    }

    /// Whether the inputs that the application has not got to may explain a wrong final value.
    pub fn is_stalled(&self) -> bool {
        let is_too_high = self.only_grows() && self.bounds.are_exceeded_by(self.final_value());
        self.is_waiting && !is_too_high
    }

    /// The observation in which a wrong final value first showed, if that was before the end.
    pub fn first_sign(&self, facts: &Facts) -> Option<OpId> {
        let signs = [self.first_excess(facts), self.first_stray()];
        signs.into_iter().flatten().map(|total| total.op).min()
    }

    /// The first total that is not that of the first so many inputs, if those have a known order.
    fn first_stray(&self) -> Option<Total<'h>> {
        let partition = self.inputs.first()?.partition;
        if !self.only_grows() || self.inputs.iter().any(|input| input.partition != partition) {
            return None;
        }
        let mut so_far = Bounds::default();
        let mut steps = vec![so_far];
        for input in &self.inputs {
            so_far.add(input);
            steps.push(so_far);
        }
        self.totals.iter().copied().find(|total| {
            let nearest = steps.partition_point(|step| step.are_exceeded_by(total.total));
            steps
                .get(nearest)
                .is_none_or(|step| !step.allow(total.total))
        })
    }

    /// The first total that was higher than all inputs until then could explain.
    fn first_excess(&self, facts: &Facts) -> Option<Total<'h>> {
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
        let stored = StoredInputs::new(facts, partition, losses);
        for (index, message) in (0..).zip(&partition.messages) {
            let amount = message
                .value
                .as_integer()
                .and_then(|number| amounts.get(&number));
            let Some((amount, writer)) = amount.zip(message.writer()) else {
                continue;
            };
            if stored.lacks(message) {
                continue;
            }
            let is_duplicated = partition.is_duplicated(message);
            let input = Input {
                writer,
                partition: partition.key,
                is_duplicated,
                amount: amount.amount,
                is_due: stored.must_be_processed(index) && !losses.holds(partition.key, index),
                most_counted: (stored.most_copies(index)).filter(|_| destination.is_exactly_once()),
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
    mark_waiting(facts, &mut keys);
    keys
}

/// The application has not got to the end of a partition if the key of its last input is wrong, and
/// has had no result since that was sent.
fn mark_waiting(facts: &Facts, keys: &mut BTreeMap<&str, KeyTotals>) {
    let history = facts.history;
    // By partition, when its last input was sent, and whether that was processed.
    let mut last_inputs = FxHashMap::<KeyId, (u32, bool)>::default();
    for key in keys.values() {
        let is_right = key.is_right();
        let last_read = key
            .totals
            .last()
            .map(|total| history.op(total.op).completed.seq);
        for input in key.inputs.iter().filter(|input| input.is_due) {
            let sent = history.op(input.writer).invoked.seq;
            let last = last_inputs.entry(input.partition).or_default();
            *last = (sent, is_right || last_read > Some(sent)).max(*last);
        }
    }
    for key in keys.values_mut() {
        let is_behind =
            |input: &Input| matches!(last_inputs.get(&input.partition), Some((_, false)));
        key.is_waiting = key.inputs.iter().any(is_behind);
    }
}
