//! The trial before the first fault, in which the application must show that it fits its
//! description. A fault proves nothing while it is still starting, and neither does a finding under
//! a wrong description.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use checker_history::application::NOT_DUE;
use harness_base::limits::Limit;
use harness_base::threads::lock;
use serde_json::json;
use tokio::time::sleep;

use super::commands::RETRY;
use super::deliveries::Deliveries;
use super::latest::LatestValues;
use super::lists::Lists;
use super::process::Application;
use super::progress::Progress;
use super::{IN_ORDER, POLL, Topics};
use crate::clients::library_client::StartNotice;
use crate::workloads::Context;
use crate::workloads::application_file::ids::quoted;

/// The faults can begin when this many inputs have outputs, and none before them lacks one.
const ENOUGH: usize = 50;

/// Why the application's records cannot be checked.
pub(super) enum Unchecked {
    /// It does not fit its description, which makes the run a failure of the test bed.
    WrongSetUp(String),
    /// It wrote nothing, which a hanging client explains as well as a wrong description. That is
    /// a failure of the test bed too.
    Silent(String),
    /// Its list cannot be had, which makes the verdict `unknown`.
    NoList(String),
}

use Unchecked::{NoList, Silent, WrongSetUp};

impl From<anyhow::Error> for Unchecked {
    fn from(error: anyhow::Error) -> Self {
        WrongSetUp(format!("{error:#}"))
    }
}

/// An input that has not arrived in an output, although a later one has.
#[derive(Clone, Copy)]
struct Gap {
    output: usize,
    number: i64,
}

pub(super) struct Trial<'a> {
    pub context: &'a Context,
    pub application: &'a Application,
    pub topics: &'a Topics,
    pub lists: &'a Lists,
    /// For each codec, whether it is starting.
    pub codec_starts: &'a [Arc<AtomicBool>],
    /// How long a healthy application may hold its outputs back.
    pub output_delay: Duration,
}

impl Trial<'_> {
    pub async fn run(self) -> Result<(), Unchecked> {
        self.await_enough().await?;
        if self.lists.file.input.starts_at_latest {
            let what = "these inputs were sent before the application's consumer began";
            let early = json!({"early": self.progress().forget_early()});
            self.context
                .clients
                .recorder
                .observe_with(NOT_DUE, what, early);
        }
        for gap in self.gaps() {
            self.await_closing(gap).await?;
        }
        match self
            .lists
            .first_out_of_order(self.context.spec.get(&IN_ORDER))
        {
            Some(number) => Err(WrongSetUp(format!(
                "without any fault, the `list` command prints input {number} after a later one of \
                 its partition; for `in-order`, it must print them in the order of their arrival"
            ))),
            None => Ok(()),
        }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        lock(&self.lists.progress)
    }

    /// The faults begin this long after the first output, even if there are only a few.
    fn longest_warm_up(&self) -> Duration {
        self.context.limits().recovery().time() / 4
    }

    /// Waits a moment, runs the lists, and fails at any sign of a wrong set-up.
    async fn look_again(&self) -> Result<(), Unchecked> {
        let has_lists = self.lists.source.is_some() || !self.lists.sinks.is_empty();
        sleep(if has_lists { RETRY } else { POLL }).await;
        let has_failed = || self.application.has_failed() || self.application.keeps_exiting();
        let mut listed = self.lists.update_sinks(has_failed).await;
        if listed.is_ok() && self.progress().has_output() {
            listed = self.lists.update_source(has_failed).await;
        }
        if let Some(why) = listed.err().filter(|_| !has_failed()) {
            return Err(NoList(why));
        }
        if let Some(why) = self.progress().misfit.clone() {
            return Err(WrongSetUp(why));
        }
        match self.application.early_exit() {
            Some(how) => Err(WrongSetUp(format!("{how}{}", self.first_input()))),
            None => Ok(()),
        }
    }

    async fn await_enough(&self) -> Result<(), Unchecked> {
        let limits = self.context.limits();
        let mut start = self.context.wait(limits.start().after(self.output_delay));
        let mut after_start = self
            .context
            .wait(limits.recovery().after(self.output_delay));
        let mut notice = StartNotice::default();
        while !self.context.is_interrupted() {
            self.look_again().await?;
            if self.has_enough() {
                break;
            }
            if self.progress().has_begun() {
                continue;
            }
            // A codec has its own limit, and no output can be seen before it works.
            if self
                .codec_starts
                .iter()
                .any(|it| it.load(Ordering::Acquire))
            {
                start.restart();
            }
            let wait = if self.may_be_starting() {
                after_start.restart();
                &start
            } else {
                &after_start
            };
            let awaited = match self.application.keeps_exiting() {
                true => "the application, which exits at every start; see application.log",
                false => "the application's first output; see application.log",
            };
            notice.print_if_due(wait, awaited);
            if wait.is_over() && !self.context.is_interrupted() {
                return Err(self.never_began(wait.limit()));
            }
        }
        Ok(())
    }

    /// Whether a slow start can explain that no input has an output.
    fn may_be_starting(&self) -> bool {
        // Others may write to an existing topic.
        let has_written = self.progress().example.is_some() && !self.lists.file.allows_existing;
        !has_written && !self.application.has_ended() && !self.application.keeps_exiting()
    }

    /// An output that stays empty while another is written is left to the checker.
    fn has_enough(&self) -> bool {
        let progress = self.progress();
        let is_ready = |output: &Deliveries| output.done() >= ENOUGH && output.is_everywhere();
        let are_all_ready = progress.deliveries.values().all(is_ready)
            && progress.totals.values().all(|totals| totals.has_begun)
            && progress.latest.values().all(LatestValues::has_begun);
        let waited = progress.first_output_at.map(|first| first.elapsed());
        progress.has_begun() && (are_all_ready || waited >= Some(self.longest_warm_up()))
    }

    fn gaps(&self) -> Vec<Gap> {
        let progress = self.progress();
        let mut gaps = Vec::new();
        for (&output, deliveries) in &progress.deliveries {
            let mut numbers = Vec::from_iter(deliveries.passed_over());
            if progress.inputs.is_none() {
                // The order of a source's inputs is that of its list.
                let listed = progress.listed.iter().rev().map(|(number, _)| *number);
                numbers = listed
                    .skip_while(|number| !deliveries.has(*number))
                    .collect();
            }
            numbers
                .retain(|number| !deliveries.has(*number) && !progress.in_doubt.contains(number));
            gaps.extend(numbers.into_iter().map(|number| Gap { output, number }));
        }
        gaps.sort_by_key(|gap| gap.number);
        gaps
    }

    async fn await_closing(&self, gap: Gap) -> Result<(), Unchecked> {
        let wait = self.context.wait(self.context.limits().response());
        while !self.progress().deliveries[&gap.output].has(gap.number)
            && !self.context.is_interrupted()
        {
            if wait.is_over() {
                return Err(WrongSetUp(self.describe(gap, wait.limit())));
            }
            self.look_again().await?;
        }
        Ok(())
    }

    /// Whether the gap is in a sink that has removed outputs, and whose inputs have keys.
    fn is_overwritten(&self, gap: Gap) -> bool {
        self.lists.file.input.key.is_some() && self.lists.has_removed_outputs(gap.output)
    }

    fn describe(&self, gap: Gap, limit: Limit) -> String {
        let is_overwritten = self.is_overwritten(gap);
        let progress = self.progress();
        let listed = progress
            .listed
            .iter()
            .find(|(number, _)| *number == gap.number);
        let input = match &progress.inputs {
            Some(inputs) => inputs.quote(Some(gap.number)),
            None => quoted(listed.map_or("", |(_, id)| id)),
        };
        let early = progress.early();
        let advice = if progress.inputs.is_none() {
            "if an earlier run sent it, reset the application's state with `setup`"
        } else if is_overwritten {
            "if the sink keeps only each key's latest value, say `latest = true` in the [output] \
             table of --application FILE"
        } else if early.contains(&gap.number) && early.len() > ENOUGH / 5 {
            "if the application starts at the end of its topic, say `auto-offset-reset = \
             \"latest\"` in the [input] table of --application FILE"
        } else if self.lists.file.outputs.len() > 1 {
            "if only some inputs belong there, say which with `when` in that [[output]] table"
        } else {
            "if the application leaves such inputs out, say so with `filtered` in the [input] \
             table of --application FILE"
        };
        format!(
            "without any fault, the input {input} has no output{} within {limit} after later \
             inputs had theirs; {advice}",
            progress.place(gap.output)
        )
    }

    fn first_input(&self) -> String {
        match (&self.topics.input, &self.progress().inputs) {
            (Some(topic), Some(inputs)) => {
                format!(
                    "; its first input, in topic {topic}, was {}",
                    inputs.quote(None)
                )
            }
            _ => String::new(),
        }
    }

    fn never_began(&self, limit: Limit) -> Unchecked {
        let input = self.first_input();
        let topics = self.topics.outputs.join(" or ");
        let (place, advice) = match self.lists.file.is_given() {
            true => (format!("topic {topics}"), "see application.log"),
            false => (
                "$OUTPUT_TOPIC".to_owned(),
                "describe its own topics and records with --application FILE",
            ),
        };
        let within = format!("within {limit}");
        match &self.progress().example {
            None if self.application.keeps_exiting() => WrongSetUp(format!(
                "it exited at every start, and wrote nothing {within}{input}"
            )),
            _ if topics.is_empty() => NoList(format!(
                "the `list` command printed no input's id {within}{input}; see application.log"
            )),
            Some(example) if self.topics.input.is_none() => NoList(format!(
                "the `list` command printed no id of an output such as {example} {within}"
            )),
            Some(example) => WrongSetUp(format!(
                "no output named an input {within}; one is {example}{input}"
            )),
            None => Silent(format!(
                "it wrote nothing to {place} {within}{input}; {advice}"
            )),
        }
    }
}
