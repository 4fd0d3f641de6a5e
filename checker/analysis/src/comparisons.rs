//! How much the checks of an application compared, so that a verdict claims no more than that.

use std::collections::{BTreeMap, BTreeSet};

use checker_history::FaultStage;
use checker_history::application::{Aggregate, Destination};

use crate::anomalies::shared::aggregation::{self, latest};
use crate::anomalies::shared::pipeline::{Order, Pipeline};
use crate::facts::Facts;
use crate::findings::losses::ProvenLosses;

/// What was compared in one destination.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Comparisons {
    /// The destination, with what the application promises about it.
    pub destination: Destination,
    /// Its position among the destinations.
    pub position: usize,
    /// The inputs that had to arrive.
    pub due: u64,
    /// The inputs that an aggregation may or may not have counted.
    pub in_doubt: u64,
    /// The keys of an aggregation, or else those that have several outputs in a topic.
    pub keys: u64,
    /// For a sink with latest values, the faults during which inputs were sent.
    pub faults_with_inputs: u64,
    /// Those during which no key's last input was sent. Later inputs have overwritten whatever such
    /// a fault may have caused.
    pub faults_overwritten: u64,
    /// The topics in which a key has several outputs.
    pub keyed_topics: BTreeSet<String>,
    /// By topic, the number of outputs.
    pub outputs: BTreeMap<String, u64>,
    /// By topic, the number of outputs whose order was compared with that of another.
    pub ordered: BTreeMap<String, u64>,
}

impl Comparisons {
    /// One for each destination that was checked.
    pub fn all(facts: &Facts, losses: &ProvenLosses) -> Vec<Self> {
        let mut all = Vec::new();
        for pipeline in Pipeline::all(facts, losses) {
            let mut compared = Self {
                destination: pipeline.destination.clone(),
                position: pipeline.position(),
                ..Self::default()
            };
            match pipeline.destination.aggregate {
                Some(Aggregate::Latest) => compared.count_latest_values(facts, losses),
                Some(_) => compared.count_totals(facts, losses),
                None => compared.count_outputs(&pipeline),
            }
            all.push(compared);
        }
        all
    }

    fn count_totals(&mut self, facts: &Facts, losses: &ProvenLosses) {
        let keys = aggregation::keys_of(facts, losses, self.position, &self.destination);
        self.keys = keys.len() as u64;
        for input in keys.values().flat_map(|key| &key.inputs) {
            self.due += u64::from(input.is_certain());
            self.in_doubt += u64::from(!input.is_certain());
        }
    }

    fn count_latest_values(&mut self, facts: &Facts, losses: &ProvenLosses) {
        let history = facts.history;
        let sent_at = |update: &latest::Update| history.op(update.writer).invoked.seq;
        let (mut all_sends, mut last_sends) = (BTreeSet::new(), BTreeSet::new());
        for key in latest::keys_of(facts, losses, self.position).values() {
            let Some(latest) = key.latest() else {
                continue;
            };
            self.keys += 1;
            self.due += key.updates.iter().filter(|update| update.is_due).count() as u64;
            all_sends.extend(key.updates.iter().map(sent_at));
            last_sends.insert(sent_at(latest));
        }
        let mut beginnings = BTreeMap::new();
        for step in &history.nemesis {
            let began = *beginnings.entry(&step.id).or_insert(step.at.seq);
            let has_any = |sends: &BTreeSet<u32>| {
                let next = sends.range(began..).next();
                next.is_some_and(|sent| *sent <= step.at.seq)
            };
            if step.step == FaultStage::Verified && has_any(&all_sends) {
                self.faults_with_inputs += 1;
                self.faults_overwritten += u64::from(!has_any(&last_sends));
            }
        }
    }

    fn count_outputs(&mut self, pipeline: &Pipeline) {
        for input in pipeline.inputs() {
            self.due += u64::from(input.is_due);
            for output in &input.outputs {
                *self.outputs.entry(output.topic().to_owned()).or_default() += 1;
            }
        }
        for (_, inputs) in &pipeline.partitions {
            for (topic, pairs) in Order::of(inputs).compared {
                *self.ordered.entry(topic).or_default() += pairs;
            }
        }
        let mut repeated = pipeline.outputs_by_key();
        repeated.retain(|_, outputs| outputs.len() > 1);
        self.keyed_topics = repeated
            .keys()
            .map(|(topic, _)| (*topic).to_owned())
            .collect();
        self.keys = BTreeSet::from_iter(repeated.keys().map(|(_, key)| key)).len() as u64;
    }
}
