//! What the launcher of a hunt decides: which pod shrinks a finding, where a replaced pod resumes,
//! and whether the hunt was complete.

use std::collections::{BTreeMap, BTreeSet};

use harness_base::exit::Exit;
use harness_hunt::Refusal;
use harness_hunt::hunt::divided::{Merger, Report};
use harness_hunt::index::Publisher;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::progress::Progress;
use crate::pods::archive::is_name_of_run;
use crate::pods::job::{Endings, Entry, Follower, Job, Pod};
use crate::pods::protocol::{DividedHunt, Ending, LEDGER, Message, NEXT_SEEDS};

/// Has the [`Order`], so that a second launcher does not give it to another pod.
const ORDER_FILE: &str = "order.json";
/// A ConfigMap holds 1 MiB.
const LARGEST_LEDGER_BYTES: usize = 800_000;

/// A pod is to shrink a failure. There is one order at a time, because two findings may yet turn
/// out to be variants of one.
#[derive(Serialize, Deserialize)]
struct Order {
    pod: String,
    folder: String,
    anomaly: String,
    #[serde(skip)]
    is_delivered: bool,
}

pub struct Coordinator<'a> {
    hunt: &'a DividedHunt,
    pub merger: Merger,
    publisher: &'a Publisher,
    /// Whether a folder has arrived since the index was written.
    has_news: bool,
    progress: Progress,
    order: Option<Order>,
    /// The pods that have found a failure. Those wait for an order before they end.
    finders: BTreeSet<String>,
    /// Why the hunts of some indexes have given up.
    errors: BTreeMap<u64, String>,
    /// The pods whose hunts have reported their end.
    ended: BTreeSet<String>,
    has_any_begun: bool,
    /// Whether `--fail-fast` ends the search.
    has_found_enough: bool,
    refusal: Option<Refusal>,
    /// What was last written to the ConfigMap.
    published: Json,
}

impl<'a> Coordinator<'a> {
    pub fn new(job: &Job, hunt: &'a DividedHunt, merger: Merger, publisher: &'a Publisher) -> Self {
        let order = std::fs::read(job.folder.file(ORDER_FILE)).unwrap_or_default();
        Self {
            hunt,
            merger,
            publisher,
            has_news: false,
            progress: Progress::new(&job.assignment, hunt),
            order: serde_json::from_slice(&order).ok(),
            finders: BTreeSet::new(),
            errors: BTreeMap::new(),
            ended: BTreeSet::new(),
            has_any_begun: false,
            has_found_enough: false,
            refusal: None,
            published: Json::Null,
        }
    }

    fn note_report(&mut self, pod: &str, index: u64, report: &Report) {
        match report {
            Report::Began { .. } => self.has_any_begun = true,
            Report::Plan(_) if report.folders().is_empty() => {}
            Report::Plan(_) => _ = self.finders.insert(pod.to_owned()),
            Report::Shrunk(shrunk) => self.close_order(pod, &shrunk.folder),
            Report::NotShrunk { folder, .. } => self.close_order(pod, folder),
            Report::Ended(end) => {
                self.ended.insert(pod.to_owned());
                self.errors
                    .extend(end.error.clone().map(|why| (index, why)));
            }
        }
    }

    fn close_order(&mut self, pod: &str, folder: &str) {
        self.order
            .take_if(|order| order.pod == pod && order.folder == folder);
    }

    fn note_ending(&mut self, job: &Job, pod: &str, index: u64, ending: &Ending) {
        let was_stopped = ending.was_evicted || ending.was_stopped;
        if was_stopped || ending.needs_replacement {
            // A cluster that is interrupted while it starts reports an error.
            self.errors.remove(&index);
        } else if ending.was_overdue {
            self.errors
                .insert(index, "its last run did not end".to_owned());
        } else if !self.ended.contains(pod) && ending.code != Some(0) {
            let printed = job.relocation.of_command(&ending.last_words);
            let printed = printed.strip_prefix("error: ").unwrap_or(&printed);
            let why = match ending.code {
                Some(_) => printed.to_owned(),
                None => "its harness was killed; it may need more memory".to_owned(),
            };
            // All pods have the same command and the same image.
            if !self.has_any_begun && job.is_new {
                self.refusal = Some(match ending.exit() {
                    exit @ (Exit::Usage | Exit::BadInput) => (exit, why.clone()),
                    _ => (
                        Exit::Infrastructure,
                        format!("the hunt cannot start in pod {index}: {why}"),
                    ),
                });
            }
            self.errors.insert(index, why);
        }
    }

    /// Tells the replacements of pods where to resume.
    fn publish(&mut self, job: &Job) -> anyhow::Result<()> {
        let next_seed = |index| self.merger.next_seed(self.hunt.seeds_of(index));
        let next_seeds = Vec::from_iter((0..self.hunt.pods).map(next_seed));
        let mut change = json!({"data": {NEXT_SEEDS: serde_json::to_string(&next_seeds)?}});
        let ledger = serde_json::to_string(self.merger.ledger())?;
        if ledger.len() <= LARGEST_LEDGER_BYTES {
            change["data"][LEDGER] = json!(ledger);
        }
        if change != self.published {
            job.patch_settings(&change)?;
            self.published = change;
        }
        Ok(())
    }

    fn have_finding_shrunk(&mut self, job: &Job, working: &[&Pod]) -> anyhow::Result<()> {
        self.order
            .take_if(|order| working.iter().all(|pod| pod.name != order.pod));
        let may_begin =
            self.hunt.shrinks && !self.has_found_enough && !job.assignment.time_left().is_zero();
        if self.order.is_none() && may_begin {
            self.order = self.next_order(job, working);
        }
        if let Some(order) = self.order.as_mut().filter(|order| !order.is_delivered) {
            std::fs::write(job.folder.file(ORDER_FILE), serde_json::to_vec(order)?)?;
            job.upload(&order.pod, &order.folder, Some(&order.anomaly))?;
            order.is_delivered = true;
        }
        Ok(())
    }

    fn next_order(&self, job: &Job, working: &[&Pod]) -> Option<Order> {
        let mut unshrunk = self.merger.unshrunk();
        let (failure, folder) = unshrunk.find(|(_, name)| job.folder.archive(name).exists())?;
        let staying = working
            .iter()
            .filter(|pod| !pod.is_terminating && !self.ended.contains(&pod.name));
        let pod = staying.max_by_key(|pod| self.finders.contains(&pod.name))?;
        let anomaly = failure.worst_anomaly();
        self.progress
            .say(&format!("pod {} will shrink {anomaly}", pod.index));
        Some(Order {
            pod: pod.name.clone(),
            folder: folder.to_owned(),
            anomaly: anomaly.to_owned(),
            is_delivered: false,
        })
    }

    /// Says which pods have not done their part. Without them the hunt must not pass.
    pub(crate) fn unfinished_pods(&self, endings: &Endings) -> Option<String> {
        let mut errors = self.errors.clone();
        if !endings.was_interrupted && !self.has_found_enough {
            for index in 0..self.hunt.pods {
                let why = match endings.by_index.get(&index) {
                    None => "it never started, or its last results have not arrived",
                    Some(ending) if ending.needs_replacement => {
                        "it was evicted or killed, and no other pod took over"
                    }
                    Some(_) => continue,
                };
                errors.entry(index).or_insert_with(|| why.to_owned());
            }
        }
        let (index, why) = errors.first_key_value()?;
        let (unfinished, all) = (errors.len(), self.hunt.pods);
        Some(format!(
            "{unfinished} of {all} pods did not finish; pod {index}: {why}"
        ))
    }
}

impl Follower for Coordinator<'_> {
    fn wanted_folders(&self, message: &Message) -> Vec<String> {
        match message {
            Message::Hunt(report) => self.merger.wanted_folders(report),
            // The logs of one cluster that did not start are enough.
            Message::Stored(name) if self.errors.is_empty() && is_name_of_run(name) => {
                vec![name.clone()]
            }
            _ => Vec::new(),
        }
    }

    fn take_in(&mut self, job: &Job, entry: Entry, is_new: bool) -> anyhow::Result<()> {
        self.progress.take_in(&entry, is_new);
        match entry.line.message {
            Message::Hunt(mut report) => {
                self.note_report(&entry.pod, entry.index, &report);
                for command in report.commands_mut() {
                    *command = job.relocation.of_command(command);
                }
                let has_news = !self.merger.wanted_folders(&report).is_empty();
                self.merger.take_in(report)?;
                if has_news {
                    self.has_news = true;
                    self.progress.show_news(&self.merger);
                }
            }
            Message::Exited(ending) => self.note_ending(job, &entry.pod, entry.index, &ending),
            _ => {}
        }
        Ok(())
    }

    fn after_round(&mut self, job: &Job, working: &[&Pod]) -> anyhow::Result<()> {
        self.progress.show_totals(&self.merger, working.len());
        if std::mem::take(&mut self.has_news) || self.publisher.is_refresh_due() {
            self.publisher.refresh();
        }
        let ordered = self.have_finding_shrunk(job, working);
        self.has_found_enough =
            self.hunt.stops_at_first_failure && !self.merger.summary().groups.is_empty();
        self.publish(job).and(ordered)
    }

    fn dismisses(&self, pod: Option<&Pod>) -> bool {
        let order = self.order.as_ref();
        let is_shrinking = pod
            .zip(order)
            .is_some_and(|(pod, order)| pod.name == order.pod);
        self.has_found_enough && !is_shrinking
    }

    fn refusal(&self) -> Option<Refusal> {
        self.refusal.clone()
    }
}
