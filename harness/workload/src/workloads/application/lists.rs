//! The `list` commands: that of a source gives the inputs, and those of sinks give outputs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use checker_history::application::{LISTED_EARLY, LISTING, REMOVED_OUTPUTS, SAME_INPUT_MAX};
use harness_base::history::Recorder;
use harness_base::threads::lock;
use serde_json::json;
use tokio::time::Instant;

use super::commands::{Command, Failure};
use super::follower::Reading;
use super::progress::Progress;
use crate::workloads::ApplicationFile;
use crate::workloads::application_file::ids::{number_in, quoted};
use crate::workloads::application_file::outputs::{Aggregation, Output, Total};

/// A running sink's list that shrinks to fewer ids than this is an error message, and not a loss.
const FEW_IDS: usize = 10;

const EMPTY_AFTER_SHUTDOWN: &str = "the `list` command printed nothing after its shutdown: either \
    that has emptied its store, or the command needs the running application, and must read the \
    store instead";

const CHANGED_IN_SHUTDOWN: &str = "its values were right before it and wrong afterwards: either \
    the shutdown damages the store, or the sink was stopped while it repeated inputs";

/// An output in a sink's list.
#[derive(Clone, Copy)]
struct Stored {
    line: usize,
    number: i64,
}

/// What a sink has printed: outputs, or the totals of an aggregation.
#[derive(Clone, Default)]
struct Listing {
    outputs: Vec<Stored>,
    totals: Vec<Total>,
}

impl Listing {
    fn is_empty(&self) -> bool {
        self.outputs.is_empty() && self.totals.is_empty()
    }
}

pub(super) struct Sink {
    file: Arc<ApplicationFile>,
    /// The position of its output in the file.
    position: usize,
    command: Command,
    /// The lines that it listed before the application began.
    before: BTreeSet<String>,
    last_listing: Mutex<Listing>,
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty())
}

fn nonsense(text: &str, what: &str) -> String {
    format!("the `list` command printed {}, which {what}", quoted(text))
}

impl Sink {
    /// Lists it once, before the application has started.
    pub async fn new(
        file: Arc<ApplicationFile>,
        position: usize,
        command: Command,
    ) -> Result<Self, String> {
        let before = match command.run().await {
            Err(Failure::Hopeless(why)) => return Err(why),
            // Its store may not exist yet.
            listed => listed.unwrap_or_default(),
        };
        let before = lines(&before).map(str::to_owned).collect();
        Ok(Self {
            file,
            position,
            command,
            before,
            last_listing: Mutex::default(),
        })
    }

    fn output(&self) -> &Output {
        &self.file.outputs[self.position]
    }

    /// The ids that it had at first, or the keys that had totals.
    pub(crate) fn earlier_ids(&self) -> Vec<String> {
        let lines = self.before.iter();
        if let Some(aggregation) = &self.output().aggregation {
            let totals = lines.filter_map(|line| aggregation.total_in_line(line));
            return totals
                .filter(|total| total.value != 0.0)
                .map(|total| total.key)
                .collect();
        }
        let ids = lines.flat_map(|line| self.output().id.find_in_line(line));
        ids.filter(|id| number_in(id).is_some()).collect()
    }

    fn parse(&self, text: &str, progress: &mut Progress) -> Result<Listing, String> {
        let mut listing = Listing::default();
        match &self.output().aggregation {
            Some(aggregation) => listing.totals = parse_totals(aggregation, text)?,
            None => listing.outputs = self.parse_outputs(text, progress)?,
        }
        Ok(listing)
    }

    fn parse_outputs(&self, text: &str, progress: &mut Progress) -> Result<Vec<Stored>, String> {
        let is_shared = self.file.allows_existing;
        let cut = cut_line(text);
        let mut stored = Vec::new();
        for (line, content) in (1..).zip(lines(text)) {
            if is_shared && self.before.contains(content) {
                continue;
            }
            let ids = self.output().id.find_in_line(content);
            let may_be_other = is_shared || cut == Some(line);
            if ids.is_empty() && !may_be_other {
                return Err(nonsense(content, "has no id"));
            }
            for id in ids {
                match progress.number_of(&id) {
                    Some(number) if self.is_left_out(number, progress) => {
                        let what = "names an input that the file's `filtered` or `when` excludes";
                        return Err(nonsense(content, what));
                    }
                    Some(number) if progress.is_input(Some(number)) => {
                        stored.push(Stored { line, number })
                    }
                    _ if may_be_other => {}
                    _ => return Err(nonsense(content, "names no input that was sent")),
                }
            }
        }
        let is_first_again = |output: &Stored| output.number == stored[0].number;
        if stored.len() >= SAME_INPUT_MAX && stored.iter().all(is_first_again) {
            let what = "names the same input as every other line; say where the id is, in [output]";
            return Err(nonsense(lines(text).next().unwrap_or_default(), what));
        }
        Ok(stored)
    }

    /// Whether an input has no key in a sink with latest values, because it does not belong there.
    fn is_left_out(&self, number: i64, progress: &Progress) -> bool {
        let values = progress.latest.get(&self.position);
        progress.is_input(Some(number)) && values.is_some_and(|all| all.key_of(number).is_none())
    }

    /// Whether it keeps latest values, and each key has its own.
    fn has_latest_values(&self, progress: &Progress) -> bool {
        let values = progress.latest.get(&self.position);
        values.is_some_and(|values| values.keys_behind() == 0)
    }

    fn take(&self, listing: Listing, progress: &mut Progress) {
        let numbers = listing.outputs.iter().map(|output| output.number);
        if self.output().keeps_latest() {
            progress.latest_values(self.position, numbers);
        } else {
            numbers.for_each(|number| progress.reach(self.position, number));
        }
        // Only the last line of a key counts.
        let totals = listing.totals.iter().map(|total| (&total.key, total));
        for (key, total) in BTreeMap::from_iter(totals) {
            let quote = || quoted(&format!("{key} {}", total.value));
            progress.total(self.position, Some(total), &quote);
        }
        progress.listed_at = Instant::now();
        *lock(&self.last_listing) = listing;
    }

    /// Its last list, in the form that a history has.
    fn reading(&self, progress: &Progress) -> Reading {
        let listing = lock(&self.last_listing);
        let mut outputs = Vec::new();
        let mut totals = Vec::new();
        for Stored { line, number } in &listing.outputs {
            match progress.latest.get(&self.position) {
                Some(values) => totals.push(json!([line, values.key_of(*number), number])),
                None => outputs.push(json!([line, number])),
            }
        }
        for (line, total) in (1..).zip(&listing.totals) {
            totals.push(json!([line, total.key, total.value]));
        }
        Reading {
            outputs: BTreeMap::from([(LISTING.to_owned(), outputs)]),
            totals: BTreeMap::from([(LISTING.to_owned(), totals)]),
        }
    }

    /// The inputs whose outputs an earlier list had, and the last one lacks.
    fn removed_outputs(&self, progress: &Progress) -> Vec<i64> {
        let Some(deliveries) = progress.deliveries.get(&self.position) else {
            return Vec::new();
        };
        let listing = lock(&self.last_listing);
        let kept = BTreeSet::from_iter(listing.outputs.iter().map(|output| output.number));
        let partitions = deliveries.partitions.values();
        let removed = partitions.flat_map(|inputs| inputs.done.difference(&kept));
        removed.copied().collect()
    }

    fn record(&self, recorder: &Recorder, progress: &Progress) {
        self.reading(progress).record(recorder, self.position);
        let removed = self.removed_outputs(progress);
        if !removed.is_empty() {
            let what = format!(
                "the last list lacks {} outputs of earlier lists",
                removed.len()
            );
            notice!("{what}");
            let fields = json!({"output": self.position, "numbers": removed});
            recorder.observe_with(REMOVED_OUTPUTS, what, fields);
        }
    }
}

/// The number of the last line, if the application may be in the middle of writing that.
fn cut_line(text: &str) -> Option<usize> {
    (!text.ends_with('\n')).then(|| lines(text).count())
}

fn parse_totals(aggregation: &Aggregation, text: &str) -> Result<Vec<Total>, String> {
    let cut = cut_line(text);
    let mut totals = Vec::new();
    for (line, content) in (1..).zip(lines(text)) {
        match aggregation.total_in_line(content) {
            Some(total) => totals.push(total),
            None if cut == Some(line) => {}
            None => return Err(nonsense(content, "is not a key and its total")),
        }
    }
    Ok(totals)
}

pub(super) struct Lists {
    pub file: Arc<ApplicationFile>,
    pub source: Option<Command>,
    pub sinks: Vec<Sink>,
    pub progress: Arc<Mutex<Progress>>,
}

impl Lists {
    /// Takes what a source lists as the inputs. A command that fails is repeated, for the recovery
    /// limit or until `is_pointless`.
    pub(crate) async fn update_source(
        &self,
        is_pointless: impl Fn() -> bool,
    ) -> Result<(), String> {
        let Some(command) = &self.source else {
            return Ok(());
        };
        let limit = command.limits.recovery();
        let text = command.run_patiently(limit, is_pointless).await?;
        let place = self
            .file
            .input
            .id
            .as_ref()
            .unwrap_or(&self.file.outputs[0].id);
        let cut = cut_line(&text).filter(|line| *line > 1);
        let mut sent = Vec::new();
        for (_, content) in (1..)
            .zip(lines(&text))
            .filter(|(line, _)| cut != Some(*line))
        {
            let ids = place.find_in_line(content);
            if ids.is_empty() && !self.file.allows_existing {
                return Err(nonsense(content, "has no id"));
            }
            sent.extend(ids);
        }
        let mut progress = lock(&self.progress);
        progress.list_as_sent(sent);
        match progress.unlike_its_outputs() {
            Some(id) => Err(nonsense(id, "is no number, as the ids of all outputs are")),
            None => Ok(()),
        }
    }

    /// Takes what the sinks list as their outputs, with the same patience. Before the first output
    /// they have the start limit, since the application may have yet to create its store.
    pub(crate) async fn update_sinks(
        &self,
        is_pointless: impl Fn() -> bool + Sync,
    ) -> Result<(), String> {
        let sent = lock(&self.progress).sent;
        let has_begun = lock(&self.progress).has_begun();
        for sink in &self.sinks {
            let limit = match has_begun {
                true => sink.command.limits.recovery(),
                false => sink.command.limits.start(),
            };
            let text = sink.command.run_patiently(limit, &is_pointless).await?;
            let mut progress = lock(&self.progress);
            let listing = sink.parse(&text, &mut progress)?;
            let before = lock(&sink.last_listing).outputs.len();
            // A sink with latest values may have few keys, and deletes some of them.
            if listing.outputs.len() < FEW_IDS.min(before) && !sink.output().keeps_latest() {
                let what = format!("is far less than the {before} ids of before");
                return Err(nonsense(text.trim(), &what));
            }
            sink.take(listing, &mut progress);
        }
        lock(&self.progress).sent_before_listing = sent;
        Ok(())
    }

    /// Lists each sink after its shutdown, in which it may have stored or harmed anything, and
    /// records its outputs. If that list fails or proves nothing, the run cannot be valid.
    pub(crate) async fn record_final_lists(
        &self,
        recorder: &Recorder,
        is_pointless: impl Fn() -> bool + Sync,
    ) -> Result<(), String> {
        for sink in &self.sinks {
            let limit = sink.command.limits.recovery();
            let text = sink.command.run_patiently(limit, &is_pointless).await;
            let mut progress = lock(&self.progress);
            match text {
                Ok(text) if text.trim().is_empty() && !lock(&sink.last_listing).is_empty() => {
                    return Err(EMPTY_AFTER_SHUTDOWN.to_owned());
                }
                Ok(text) => {
                    let listing = sink.parse(&text, &mut progress);
                    let listing = listing.map_err(|why| format!("after its shutdown, {why}"))?;
                    let was_right = sink.has_latest_values(&progress);
                    let earlier = was_right.then(|| lock(&sink.last_listing).clone());
                    sink.take(listing, &mut progress);
                    if let Some(earlier) = earlier.filter(|_| !sink.has_latest_values(&progress)) {
                        sink.take(earlier, &mut progress);
                        recorder.observe(LISTED_EARLY, CHANGED_IN_SHUTDOWN);
                    }
                }
                Err(why) => recorder.observe(LISTED_EARLY, why),
            }
            sink.record(recorder, &progress);
        }
        Ok(())
    }

    /// Whether the output at this position is a sink whose last list lacks earlier outputs.
    pub(crate) fn has_removed_outputs(&self, position: usize) -> bool {
        let progress = lock(&self.progress);
        let sink = self.sinks.iter().find(|sink| sink.position == position);
        sink.is_some_and(|sink| !sink.removed_outputs(&progress).is_empty())
    }

    /// In the list of a sink that promises order, the first input that follows a later one of its
    /// partition. `in_order` is the promise of the run.
    pub(crate) fn first_out_of_order(&self, in_order: bool) -> Option<i64> {
        let progress = lock(&self.progress);
        let promises_order = |sink: &&Sink| sink.output().destination.in_order.unwrap_or(in_order);
        self.sinks.iter().filter(promises_order).find_map(|sink| {
            let mut seen = BTreeSet::new();
            let mut last = BTreeMap::new();
            let listing = lock(&sink.last_listing);
            let numbers = listing.outputs.iter().map(|output| output.number);
            let mut first_copies = numbers.filter(|number| seen.insert(*number));
            first_copies
                .find(|number| last.insert(progress.partition_of(*number), *number) > Some(*number))
        })
    }
}
