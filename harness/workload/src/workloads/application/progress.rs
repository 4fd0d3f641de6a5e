//! How far the application has come. That decides how long to wait, and before the first fault
//! whether the application fits its description. It never decides a finding.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use checker_history::application::SAME_INPUT_MAX;
use harness_base::history::Kind;
use tokio::time::Instant;

use super::deliveries::Deliveries;
use super::latest::{self, LatestValues};
use super::totals::Totals;
use crate::workloads::ApplicationFile;
use crate::workloads::application_file::ids::quoted;
use crate::workloads::application_file::inputs::{Inputs, NewInput};
use crate::workloads::application_file::outputs::Total;
use crate::workloads::application_file::rendering::Expected;

/// Replays explain this many outputs per input and topic at most. More would fill the disks.
pub(super) const OUTPUTS_PER_INPUT: usize = 20;
const OUTPUTS_AT_LEAST: usize = 50_000;
/// Before the first fault, rebalances explain this many at most.
const OUTPUTS_PER_INPUT_ON_TRIAL: usize = 5;
const WORKING_WITHIN: Duration = Duration::from_millis(500);
/// An older list of a sink says nothing about its backlog.
const LIST_VALID_FOR: Duration = Duration::from_secs(3);

const WHERE_IS_THE_ID: &str =
    "set or correct `id` in the [output] table of the application file (--application)";

pub(super) struct Progress {
    file: Arc<ApplicationFile>,
    /// `None` for a source, whose ids are numbered as they appear.
    pub inputs: Option<Arc<Inputs>>,
    numbers: HashMap<String, i64>,
    /// What a source has listed, in its order: each id once, with its number.
    pub listed: Vec<(i64, String)>,
    pub sent: usize,
    /// The inputs whose send has not been acknowledged.
    pub in_doubt: BTreeSet<i64>,
    /// Each output is in one of these three, under its position in the file.
    pub deliveries: BTreeMap<usize, Deliveries>,
    pub totals: BTreeMap<usize, Totals>,
    pub latest: BTreeMap<usize, LatestValues>,
    /// The records that were read from all output topics.
    records: usize,
    pub first_output_at: Option<Instant>,
    /// When an input that was waited for last arrived.
    pub advanced_at: Instant,
    /// By input partition, when an output last was news.
    worked_at: BTreeMap<i32, Instant>,
    /// When the sinks were last listed.
    pub listed_at: Instant,
    /// The number of inputs that had been sent when that listing began.
    pub sent_before_listing: usize,
    /// The first sign that the description does not fit, and what to do.
    pub misfit: Option<String>,
    /// Any output, for messages.
    pub example: Option<String>,
}

impl Progress {
    pub fn new(file: Arc<ApplicationFile>, inputs: Option<Arc<Inputs>>) -> Self {
        let mut deliveries = BTreeMap::new();
        let mut totals = BTreeMap::new();
        let mut latest = BTreeMap::new();
        for (position, output) in file.outputs.iter().enumerate() {
            if output.aggregation.is_some() {
                totals.insert(position, Totals::default());
            } else if output.keeps_latest() {
                latest.insert(position, LatestValues::default());
            } else {
                deliveries.insert(position, Deliveries::default());
            }
        }
        Self {
            file,
            inputs,
            deliveries,
            totals,
            latest,
            numbers: HashMap::new(),
            listed: Vec::new(),
            sent: 0,
            in_doubt: BTreeSet::new(),
            records: 0,
            first_output_at: None,
            advanced_at: Instant::now(),
            worked_at: BTreeMap::new(),
            listed_at: Instant::now(),
            sent_before_listing: 0,
            misfit: None,
            example: None,
        }
    }

    pub fn sending(&mut self, batch: &[NewInput]) {
        self.sent += batch.len();
        for input in batch {
            self.in_doubt.insert(input.number);
            for (output, deliveries) in &mut self.deliveries {
                match input.expected[*output] {
                    Expected::Nothing => deliveries.filtered.insert(input.number),
                    _ => deliveries
                        .partition(input.partition)
                        .pending
                        .insert(input.number),
                };
            }
            for (output, totals) in &mut self.totals {
                if let Some((key, amount)) = input.amount_in(*output) {
                    totals.sending(key, amount, input.partition);
                }
            }
            for (output, values) in &mut self.latest {
                if let Some((key, value)) = input.update_in(*output) {
                    values.sending(input.number, key, value, input.partition);
                }
            }
        }
    }

    pub fn sent(&mut self, batch: &[NewInput], outcome: Kind) {
        let is_stored = match outcome {
            Kind::Ok => true,
            Kind::Fail => false,
            Kind::Info | Kind::Invoke => return,
        };
        for input in batch {
            self.in_doubt.remove(&input.number);
            for (output, deliveries) in &mut self.deliveries {
                let partition = deliveries.partition(input.partition);
                if !is_stored {
                    partition.pending.remove(&input.number);
                } else if input.expected[*output] == Expected::Record {
                    partition.last = Some(input.number);
                }
            }
            for (output, totals) in &mut self.totals {
                if let Some((key, amount)) = input.amount_in(*output) {
                    totals.settle(key, amount, is_stored);
                }
            }
            for values in self.latest.values_mut() {
                values.settle(input.number, is_stored);
            }
        }
    }

    /// The number that an id names, which may be that of no input.
    pub fn number_of(&mut self, id: &str) -> Option<i64> {
        let next = self.numbers.len() as i64 + 1;
        match &self.inputs {
            Some(inputs) => inputs.number_of(id),
            None => Some(*self.numbers.entry(id.to_owned()).or_insert(next)),
        }
    }

    pub fn partition_of(&self, number: i64) -> Option<i32> {
        self.inputs
            .as_ref()
            .map_or(Some(0), |inputs| inputs.partition_of(number))
    }

    pub fn is_input(&self, number: Option<i64>) -> bool {
        number.is_some_and(|number| self.partition_of(number).is_some())
    }

    /// Whether an output that names this number belongs to somebody else.
    pub fn is_foreign(&self, number: Option<i64>) -> bool {
        self.file.allows_existing && !self.is_input(number)
    }

    /// Notes that an input has arrived in this output.
    pub fn reach(&mut self, output: usize, number: i64) {
        let Some(partition) = self.partition_of(number) else {
            return;
        };
        self.first_output_at.get_or_insert_with(Instant::now);
        let inputs = self
            .deliveries
            .entry(output)
            .or_default()
            .partition(partition);
        if inputs.pending.remove(&number) {
            self.advanced_at = Instant::now();
        }
        if inputs.done.insert(number) {
            self.worked_at.insert(partition, Instant::now());
        }
    }

    /// Notes a new record of this output, which has this id and names this number.
    pub fn output(
        &mut self,
        output: usize,
        id: Option<&str>,
        number: Option<i64>,
        quote: &dyn Fn() -> String,
    ) {
        self.records += 1;
        self.deliveries.entry(output).or_default().records += 1;
        if let Some(number) = number {
            self.reach(output, number);
        }
        if self.misfit.is_some() {
            return;
        }
        let deliveries = &self.deliveries[&output];
        let (records, inputs) = (deliveries.records, deliveries.done());
        let explained = inputs * self.topics_of(output) * OUTPUTS_PER_INPUT_ON_TRIAL;
        let why = match number {
            _ if id.is_none() => format!("has no id; {WHERE_IS_THE_ID}"),
            _ if !self.is_input(number) => {
                format!("names no input that was sent; {WHERE_IS_THE_ID}")
            }
            Some(number) if deliveries.filtered.contains(&number) => {
                let inputs = self.inputs.as_ref();
                let input = inputs
                    .map(|inputs| inputs.quote(Some(number)))
                    .unwrap_or_default();
                format!(
                    "belongs to input {number}, which the file's `filtered` or `when` excludes; \
                     either that condition or the application is wrong about {input}"
                )
            }
            _ if records >= SAME_INPUT_MAX + explained => format!(
                "is one of {records} that name only {inputs} of the inputs; {WHERE_IS_THE_ID}"
            ),
            _ => return,
        };
        self.misfit = Some(format!(
            "the output {}{} {why}",
            quote(),
            self.place(output)
        ));
    }

    /// Notes a record of this aggregation, which has this result if it could be read.
    pub fn total(&mut self, output: usize, total: Option<&Total>, quote: &dyn Fn() -> String) {
        self.records += usize::from(self.file.outputs[output].list.is_none());
        self.example.get_or_insert_with(quote);
        let totals = self.totals.entry(output).or_default();
        let why = match total {
            // A store may have rows for keys that have had no input.
            Some(total) if total.value == 0.0 && !totals.has_key(&total.key) => return,
            Some(total) if totals.has_key(&total.key) => {
                self.first_output_at.get_or_insert_with(Instant::now);
                for partition in totals.update(total).unwrap_or_default() {
                    self.advanced_at = Instant::now();
                    self.worked_at.insert(partition, Instant::now());
                }
                return;
            }
            Some(total) => format!(
                "has the key {}, which no input has; set or correct `group-by` or `key`",
                quoted(&total.key)
            ),
            None => "has no key or no number; set or correct `key` and `total`".to_owned(),
        };
        let table = "in the [output] table of the application file";
        self.misfit
            .get_or_insert_with(|| format!("the output {} {why} {table}", quote()));
    }

    /// Notes the list of a sink with latest values, which has the values of these inputs.
    pub fn latest_values(&mut self, output: usize, numbers: impl Iterator<Item = i64>) {
        let values = self.latest.entry(output).or_default();
        let news = values.replace(numbers);
        if news.has_changed {
            self.first_output_at.get_or_insert_with(Instant::now);
            self.advanced_at = Instant::now();
        }
        for partition in news.advanced {
            self.worked_at.insert(partition, Instant::now());
        }
        if values.keeps_old_values() {
            let why = "the `list` command prints several values for most keys; remove `latest` \
                       from the application file, or list only each key's present value";
            self.misfit.get_or_insert_with(|| why.to_owned());
        }
    }

    /// ` in topic billing`, if there are several outputs.
    pub fn place(&self, output: usize) -> String {
        match &self.file.outputs[..] {
            [_] => String::new(),
            all => format!(" in {}", all[output].destination.name(output)),
        }
    }

    fn topics_of(&self, output: usize) -> usize {
        self.file.outputs[output].destination.topics.len().max(1)
    }

    fn has_arrived(&self, number: i64) -> bool {
        self.deliveries
            .values()
            .any(|deliveries| deliveries.has(number))
    }

    /// Takes what a source lists as the inputs.
    pub(crate) fn list_as_sent(&mut self, ids: Vec<String>) {
        let mut seen = BTreeSet::new();
        self.listed.clear();
        for id in ids {
            if let Some(number) = self.number_of(&id).filter(|number| seen.insert(*number)) {
                self.listed.push((number, id));
            }
        }
        for deliveries in self.deliveries.values_mut() {
            let inputs = deliveries.partition(0);
            inputs.pending = &seen - &inputs.done;
        }
        self.sent = seen.len();
        self.advanced_at = Instant::now();
    }

    /// An id that a source lists, and that is unlike those of its outputs.
    pub(crate) fn unlike_its_outputs(&self) -> Option<&str> {
        let is_number = |id: &str| id.bytes().all(|byte| byte.is_ascii_digit());
        let mut of_outputs = self
            .numbers
            .iter()
            .filter(|(_, number)| self.has_arrived(**number));
        let are_numbers = self.first_output_at.is_some() && of_outputs.all(|(id, _)| is_number(id));
        let mut ids = self.listed.iter().map(|(_, id)| id.as_str());
        ids.find(|id| are_numbers && !is_number(id))
    }

    /// Whether an input has an output.
    pub fn has_begun(&self) -> bool {
        match self.inputs {
            Some(_) => self.first_output_at.is_some(),
            None => self
                .listed
                .iter()
                .any(|(number, _)| self.has_arrived(*number)),
        }
    }

    pub(crate) fn has_output(&self) -> bool {
        self.records > 0
    }

    fn pending(&self) -> impl Iterator<Item = i64> {
        self.deliveries.values().flat_map(Deliveries::pending)
    }

    fn keys_behind(&self) -> usize {
        let of_totals = self.totals.values().map(Totals::keys_behind);
        let of_latest = self.latest.values().map(LatestValues::keys_behind);
        of_totals.chain(of_latest).sum()
    }

    pub(crate) fn awaits_only_final_values(&self) -> bool {
        let has_final_values = !self.totals.is_empty() || !self.latest.is_empty();
        has_final_values && self.pending().next().is_none()
    }

    pub fn has_caught_up(&self) -> bool {
        let is_stable = |totals: &Totals| self.silence() >= totals.required_rest();
        self.pending().next().is_none()
            && self.keys_behind() == 0
            && self.totals.values().all(is_stable)
            && (self.latest.is_empty() || self.silence() >= latest::REST)
    }

    /// Whether the last input of each partition has arrived everywhere.
    pub(crate) fn has_reached_the_end(&self) -> bool {
        self.deliveries
            .values()
            .all(Deliveries::has_reached_the_end)
            && self.keys_behind() == 0
    }

    /// The time since an input last arrived.
    pub fn silence(&self) -> Duration {
        self.advanced_at.elapsed()
    }

    pub fn is_working(&self) -> bool {
        self.silence() < WORKING_WITHIN
    }

    /// Whether each input partition that has ever had outputs has had a new one since then.
    pub(crate) fn has_worked_since(&self, moment: Instant) -> bool {
        self.worked_at.values().all(|last| *last > moment)
    }

    /// The number of inputs by which the slowest output is known to be behind. One that is still
    /// empty does not count, since it may be waiting for a large first batch.
    pub fn backlog(&self) -> usize {
        let positions = 0..self.file.outputs.len();
        let backlogs = positions.filter_map(|position| self.backlog_of(position));
        backlogs.max().unwrap_or(0)
    }

    fn backlog_of(&self, position: usize) -> Option<usize> {
        let unseen = match (self.totals.get(&position), self.latest.get(&position)) {
            (Some(totals), _) => totals.has_begun.then(|| totals.backlog())?,
            (_, Some(values)) => values.has_begun().then(|| values.backlog())?,
            (None, None) => {
                let deliveries = &self.deliveries[&position];
                (deliveries.done() > 0).then(|| deliveries.backlog())?
            }
        };
        if self.file.outputs[position].list.is_none() {
            return Some(unseen);
        }
        // A list cannot show later inputs. If they counted, the input would pause for a sink that
        // keeps up, and a fault would strike it while it is idle.
        let sent_since = self.sent.saturating_sub(self.sent_before_listing);
        let is_recent = self.listed_at.elapsed() < LIST_VALID_FOR;
        is_recent.then_some(unseen.saturating_sub(sent_since))
    }

    /// The first acknowledged input without an output, and its record.
    pub fn first_missing(&self) -> Option<(i64, String)> {
        let number = self
            .pending()
            .filter(|number| !self.in_doubt.contains(number))
            .min()?;
        Some((number, self.inputs.as_ref()?.quote(Some(number))))
    }

    pub(crate) fn is_flooded(&self) -> bool {
        let inputs = self.sent.max(self.numbers.len());
        let topics: usize = (0..self.file.outputs.len())
            .map(|output| self.topics_of(output))
            .sum();
        self.records > OUTPUTS_AT_LEAST.max(inputs * topics * OUTPUTS_PER_INPUT)
    }

    /// `12 of 7200 inputs have no output yet`.
    pub fn describe(&self) -> String {
        match (
            BTreeSet::from_iter(self.pending()).len(),
            self.keys_behind(),
        ) {
            (0, 0) => "its values must stay unchanged for a while".to_owned(),
            (0, keys) => format!("{keys} keys do not have their final values yet"),
            (inputs, _) => format!("{inputs} of {} inputs have no output yet", self.sent),
        }
    }

    /// The inputs before the first one of their partition that has any output.
    pub fn early(&self) -> BTreeSet<i64> {
        let first_done = |number: i64| {
            let partition = self.partition_of(number)?;
            let outputs = self.deliveries.values();
            outputs
                .filter_map(|output| output.partitions.get(&partition)?.done.first())
                .min()
        };
        self.pending()
            .filter(|number| Some(number) < first_done(*number))
            .collect()
    }

    /// Stops waiting for what was sent before the application's consumer began, and returns that.
    pub(crate) fn forget_early(&mut self) -> BTreeSet<i64> {
        let early = self.early();
        for deliveries in self.deliveries.values_mut() {
            for partition in deliveries.partitions.values_mut() {
                partition.pending.retain(|number| !early.contains(number));
            }
        }
        early
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_sink_is_behind_only_by_inputs_that_its_list_could_have_shown() {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        std::fs::write(&path, "input.topic = 'orders'\noutput.list = 'cat store'").unwrap();
        let file = Arc::new(ApplicationFile::read(&path).unwrap());
        let inputs = Arc::new(Inputs::new(file.clone(), 1, 1));
        let mut progress = Progress::new(file, Some(inputs.clone()));
        progress.sending(&inputs.next_batch(100, |_| Ok(())).unwrap());
        let partition = progress.deliveries.get_mut(&0).unwrap().partition(0);
        partition.pending.remove(&1);
        partition.done.insert(1);

        progress.sent_before_listing = 1;
        assert_eq!(progress.backlog(), 0);
        progress.sent_before_listing = 60;
        assert_eq!(progress.backlog(), 59);
        tokio::time::advance(LIST_VALID_FOR).await;
        assert_eq!(progress.backlog(), 0);
    }
}
