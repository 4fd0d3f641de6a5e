//! How far the application has come. That decides how long to wait, and before the first fault
//! whether the application fits its description. It never decides a finding.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use checker_history::application::SAME_INPUT_MAX;
use tokio::time::Instant;

use crate::workloads::application_file::ids::quoted;
use crate::workloads::application_file::inputs::Inputs;

/// The faults can begin when this many inputs have outputs, and none before them lacks one.
const ENOUGH: usize = 50;
/// Replays explain this many outputs per input at most. More would fill the disks.
pub(super) const OUTPUTS_PER_INPUT: usize = 20;
const OUTPUTS_AT_LEAST: usize = 50_000;
const WORKING_WITHIN: Duration = Duration::from_millis(500);

const WHERE_IS_THE_ID: &str =
    "set or correct `id` in the [output] table of the application file (--application)";

pub(super) struct Progress {
    /// `None` for a source, whose ids are numbered as they appear.
    inputs: Option<Arc<Inputs>>,
    numbers: HashMap<String, i64>,
    /// What a source has listed, in its order.
    listed: Vec<(i64, String)>,
    /// Whether ids of others are to be expected.
    is_shared: bool,
    pub sent: usize,
    /// The inputs that need an output, and have none yet.
    pending: BTreeSet<i64>,
    /// Those whose send has not been acknowledged.
    in_doubt: BTreeSet<i64>,
    filtered: BTreeSet<i64>,
    /// The inputs that have an output.
    done: BTreeSet<i64>,
    /// By partition, the last acknowledged input that needs an output.
    last: BTreeMap<i32, i64>,
    /// By partition, the first and the last input that has one.
    reached: BTreeMap<i32, (i64, i64)>,
    outputs: usize,
    /// The outputs since the last one that named a new input.
    repeats: usize,
    first_output_at: Option<Instant>,
    advanced_at: Instant,
    /// The first output that does not fit the description, and what to do.
    pub misfit: Option<String>,
    /// Any output, for messages.
    pub example: Option<String>,
    /// The last input that had an output when there were enough, and since when the first one that
    /// was passed over has been waiting.
    probe: Option<i64>,
    gap: Option<(i64, Instant)>,
}

impl Progress {
    pub fn new(inputs: Option<Arc<Inputs>>, is_shared: bool) -> Self {
        Self {
            inputs,
            is_shared,
            numbers: HashMap::new(),
            listed: Vec::new(),
            sent: 0,
            pending: BTreeSet::new(),
            in_doubt: BTreeSet::new(),
            filtered: BTreeSet::new(),
            done: BTreeSet::new(),
            last: BTreeMap::new(),
            reached: BTreeMap::new(),
            outputs: 0,
            repeats: 0,
            first_output_at: None,
            advanced_at: Instant::now(),
            misfit: None,
            example: None,
            probe: None,
            gap: None,
        }
    }

    pub fn sending(&mut self, number: i64, is_filtered: bool) {
        self.sent += 1;
        self.in_doubt.insert(number);
        match is_filtered {
            true => self.filtered.insert(number),
            false => self.pending.insert(number),
        };
    }

    pub fn acknowledged(&mut self, number: i64, partition: i32) {
        self.in_doubt.remove(&number);
        if !self.filtered.contains(&number) {
            self.last.insert(partition, number);
        }
    }

    pub fn failed(&mut self, number: i64) {
        self.pending.remove(&number);
    }

    /// The number that an id names, which may be that of no input.
    pub fn number_of(&mut self, id: &str) -> Option<i64> {
        let next = self.numbers.len() as i64 + 1;
        match &self.inputs {
            Some(inputs) => inputs.number_of(id),
            None => Some(*self.numbers.entry(id.to_owned()).or_insert(next)),
        }
    }

    pub fn is_input(&self, number: Option<i64>) -> bool {
        number.is_some_and(|it| self.inputs.iter().all(|all| all.partition_of(it).is_some()))
    }

    /// Whether an output that names this number belongs to somebody else.
    pub fn is_foreign(&self, number: Option<i64>) -> bool {
        self.is_shared && !self.is_input(number)
    }

    /// Notes that an input has an output, and returns whether that is news.
    pub fn reach(&mut self, number: i64) -> bool {
        self.first_output_at.get_or_insert_with(Instant::now);
        if self.pending.remove(&number) {
            self.advanced_at = Instant::now();
        }
        if let Some(partition) = self.inputs.as_ref().and_then(|it| it.partition_of(number)) {
            let range = self.reached.entry(partition).or_insert((number, number));
            *range = (range.0.min(number), range.1.max(number));
        }
        self.done.insert(number)
    }

    /// Notes a new output, which has this id and names this number.
    pub fn output(
        &mut self,
        (id, number): (Option<&str>, Option<i64>),
        quote: &dyn Fn() -> String,
    ) {
        self.outputs += 1;
        self.example.get_or_insert_with(quote);
        let is_new = number.is_some_and(|it| self.is_input(Some(it)) && self.reach(it));
        self.repeats = if is_new { 0 } else { self.repeats + 1 };
        if self.misfit.is_some() {
            return;
        }
        self.misfit = match number {
            _ if id.is_none() => Some(format!(
                "the output {} has no id; {WHERE_IS_THE_ID}",
                quote()
            )),
            _ if !self.is_input(number) => Some(format!(
                "the output {} names no input that was sent; {WHERE_IS_THE_ID}",
                quote()
            )),
            Some(number) if self.filtered.contains(&number) => Some(format!(
                "the output {} belongs to input {number}, which `filtered` says has none",
                quote()
            )),
            _ if self.repeats >= SAME_INPUT_MAX => Some(format!(
                "{SAME_INPUT_MAX} outputs in a row name no new input, such as {}; {WHERE_IS_THE_ID}",
                quote()
            )),
            _ => None,
        };
    }

    /// Takes what a source lists as the inputs.
    pub fn list_as_sent(&mut self, ids: Vec<String>) {
        let (mut seen, mut listed) = (BTreeSet::new(), Vec::new());
        for id in ids {
            listed.extend(
                self.number_of(&id)
                    .filter(|it| seen.insert(*it))
                    .map(|it| (it, id)),
            );
        }
        (self.sent, self.pending) = (listed.len(), &seen - &self.done);
        (self.listed, self.advanced_at) = (listed, Instant::now());
    }

    /// Each of those once, with its number.
    pub fn listed(&self) -> &[(i64, String)] {
        &self.listed
    }

    /// An id that a source lists, and that is unlike those of its outputs.
    pub fn unlike_its_outputs(&self) -> Option<&str> {
        let is_number = |id: &str| id.bytes().all(|it| it.is_ascii_digit());
        let mut of_outputs = self.numbers.iter().filter(|it| self.done.contains(it.1));
        let are_numbers = !self.done.is_empty() && of_outputs.all(|it| is_number(it.0));
        let mut ids = self.listed.iter().map(|it| it.1.as_str());
        ids.find(|it| are_numbers && !is_number(it))
    }

    /// Whether an input has an output.
    pub fn has_begun(&self) -> bool {
        match self.inputs {
            Some(_) => !self.done.is_empty(),
            None => self.pending.len() < self.listed.len(),
        }
    }

    pub fn has_output(&self) -> bool {
        self.outputs > 0
    }

    pub fn has_caught_up(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether the last input of each partition has an output.
    pub fn has_reached_the_end(&self) -> bool {
        self.last.values().all(|it| !self.pending.contains(it))
    }

    /// The time since an input last got its first output.
    pub fn silence(&self) -> Duration {
        self.advanced_at.elapsed()
    }

    /// Whether the application is writing outputs, and more than `most` inputs wait behind those.
    pub fn is_working_off(&self, most: usize) -> bool {
        let behind = |(partition, last): (&i32, &(i64, i64))| {
            let of_partition = |it: &&i64| {
                let inputs = self.inputs.as_ref();
                inputs.and_then(|all| all.partition_of(**it)) == Some(*partition)
            };
            self.pending.range(last.1..).filter(of_partition).count()
        };
        self.silence() < WORKING_WITHIN && self.reached.iter().map(behind).sum::<usize>() > most
    }

    /// The first acknowledged input without an output, and its record.
    pub fn first_missing(&self) -> Option<(i64, String)> {
        let number = *self.pending.difference(&self.in_doubt).next()?;
        Some((number, self.inputs.as_ref()?.quote(Some(number))))
    }

    pub fn is_flooded(&self) -> bool {
        let inputs = self.sent.max(self.done.len());
        self.outputs > OUTPUTS_AT_LEAST.max(inputs * OUTPUTS_PER_INPUT)
    }

    /// `12 of 7200 inputs have no output yet`.
    pub fn describe(&self) -> String {
        format!(
            "{} of {} inputs have no output yet",
            self.pending.len(),
            self.sent
        )
    }

    /// Whether enough has been seen to look for inputs that were passed over.
    pub fn has_enough(&self, patience: Duration) -> bool {
        let is_everywhere = self.last.keys().all(|it| self.reached.contains_key(it));
        self.has_begun()
            && (self.done.len() >= ENOUGH && is_everywhere
                || self
                    .first_output_at
                    .is_some_and(|it| it.elapsed() >= patience))
    }

    /// The inputs before the first one of their partition that has an output.
    fn early(&self) -> Vec<i64> {
        let first = |number: i64| {
            Some(
                self.reached
                    .get(&self.inputs.as_ref()?.partition_of(number)?)?
                    .0,
            )
        };
        let pending = self.pending.iter().copied();
        pending
            .filter(|it| first(*it).is_some_and(|first| *it < first))
            .collect()
    }

    /// Stops waiting for what was sent before the application's consumer began, and returns that.
    pub fn forget_early(&mut self) -> Vec<i64> {
        let early = self.early();
        early.iter().for_each(|it| _ = self.pending.remove(it));
        early
    }

    /// The first input without an output although a later one has one.
    fn passed_over(&mut self) -> Option<i64> {
        let Some(inputs) = &self.inputs else {
            let last = self
                .listed
                .iter()
                .rposition(|it| self.done.contains(&it.0))?;
            let last = *self.probe.get_or_insert(last as i64) as usize;
            let mut before = self.listed.iter().take(last).map(|it| it.0);
            return before.find(|it| !self.done.contains(it));
        };
        let last = *self.probe.get_or_insert(*self.done.last()?);
        let is_passed = |number: &i64| {
            let reached = inputs
                .partition_of(*number)
                .and_then(|it| self.reached.get(&it));
            !self.in_doubt.contains(number) && reached.is_some_and(|it| it.1 > *number)
        };
        self.pending.range(..last).copied().find(is_passed)
    }

    /// Whether the inputs so far all have outputs, or else why one has had none for too long.
    pub fn is_complete_so_far(&mut self, patience: Duration) -> Result<bool, String> {
        let Some(number) = self.passed_over() else {
            return Ok(true);
        };
        self.gap.take_if(|it| it.0 != number);
        if self.gap.get_or_insert((number, Instant::now())).1.elapsed() < patience {
            return Ok(false);
        }
        let listed = self.listed.iter().find(|it| it.0 == number);
        let (input, advice) = match &self.inputs {
            None => (
                quoted(listed.map_or("", |it| &it.1)),
                "if an earlier run sent it, reset the application's state with `setup`",
            ),
            Some(inputs) if self.early().contains(&number) && self.early().len() > ENOUGH / 5 => (
                inputs.quote(Some(number)),
                "if the application starts at the end of its topic, say `auto-offset-reset = \"latest\"` in the [input] table of --application FILE",
            ),
            Some(inputs) => (
                inputs.quote(Some(number)),
                "if the application leaves such inputs out, say so with `filtered` in the [input] table of --application FILE",
            ),
        };
        Err(format!(
            "without any fault, the input {input} has no output {patience:.1?} after later inputs \
             had theirs; {advice}"
        ))
    }
}
