//! `harness exec`: a user's command runs beside the workload, which watches the brokers for it.
//!
//! Without `--guarantee` the command is expected to end, and the faults end with it. With that flag
//! it is a service, whose [`pipeline`] is fed and read until it has caught up after the faults.

mod pipeline;
mod process;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use checker_history::application::{self as history, AT_LEAST_ONCE, EXACTLY_ONCE};
use harness_base::flag::{Flag, Optional, Shrink};
use harness_kafka::secure::claim::Names;
use nemesis_core::ApplicationControl;
use tokio::time::{Instant, sleep};

use super::spec::one_of;
use super::spec::parse_command;
use super::{Activity, Context, Stage, WorkloadSpec};
use pipeline::{CLIENT_TIMEOUTS, Pipeline};
use process::Application;

harness_base::flags! {
    Application;

    /// Run this application against the cluster during the faults, as `harness exec -- COMMAND`
    /// does.
    EXEC: Optional<String> = Flag::text("exec", "COMMAND", parse_command).shrunk(Shrink::Keep);

    /// Check the application as a pipeline: each number in $INPUT_TOPIC must reach $OUTPUT_TOPIC
    /// at-least-once or exactly-once.
    GUARANTEE: Optional<String> =
        Flag::text(history::GUARANTEE, "NAME", |text| one_of(text, &[AT_LEAST_ONCE, EXACTLY_ONCE]))
            .shrunk(Shrink::Keep);

    /// The pipeline must also keep the order of each input partition.
    IN_ORDER: Flag<bool> = Flag::switch(history::IN_ORDER).shrunk(Shrink::Keep);

    /// Records per second that the pipeline is fed.
    INPUT_RATE: Flag<u32> = Flag::number("input-rate", "N", 0, 10_000).default("200");

    /// Seconds that the command may go on after the faults; 0 for a service, which must keep
    /// running and is then stopped.
    EXIT_WITHIN: Flag<u32> =
        Flag::number("exit-within", "N", 0, 86_400).default("300").shrunk(Shrink::Keep);
}

const NOTICE_EVERY: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);

impl WorkloadSpec {
    /// The user's command, if the run has one.
    #[must_use]
    pub fn command(&self) -> Option<&str> {
        self.flags.text(&EXEC).filter(|it| !it.is_empty())
    }

    /// Whether the cluster stays up for the user after the run.
    #[must_use]
    pub fn stays_up(&self) -> bool {
        self.flags.text(&EXEC) == Some("")
    }

    /// The input and the output topic of the pipeline, if the run checks one. `stem` is the main
    /// topic.
    #[must_use]
    pub fn pipeline_topics(&self, stem: &str) -> Option<[String; 2]> {
        self.flags.text(&GUARANTEE).map(|_| topics_of(stem))
    }
}

fn topics_of(stem: &str) -> [String; 2] {
    ["input", "output"].map(|name| format!("{stem}.{name}"))
}

fn group_of(stem: &str) -> String {
    format!("{stem}-application")
}

pub(super) struct Exec {
    has_pipeline: bool,
    application: Option<Arc<Application>>,
    pipeline: Option<Pipeline>,
}

impl Exec {
    pub fn new(spec: &WorkloadSpec) -> Self {
        Self {
            has_pipeline: spec.flags.text(&GUARANTEE).is_some(),
            application: None,
            pipeline: None,
        }
    }

    async fn start(&mut self, context: &Context) -> anyhow::Result<()> {
        let (spec, clients) = (&context.spec, &context.clients);
        let mut variables = vec![
            (
                "KAFKA_BOOTSTRAP_SERVERS",
                clients.settings.bootstrap.clone(),
            ),
            ("GROUP_ID", group_of(clients.stem())),
        ];
        let topics = spec.pipeline_topics(clients.stem());
        variables.extend(
            ["INPUT_TOPIC", "OUTPUT_TOPIC"]
                .into_iter()
                .zip(topics.clone().into_iter().flatten()),
        );
        let is_service = self.has_pipeline || spec.flags.get(&EXIT_WITHIN) == 0;
        let started = Application::start(context, variables, is_service).await;
        let application = started.context("the application cannot be started")?;
        self.application = Some(application.clone());
        let Some(topics) = topics else {
            return Ok(());
        };
        let pipeline = Pipeline::start(clients, topics, spec.flags.get(&INPUT_RATE), &application);
        let pipeline = self.pipeline.insert(pipeline);
        notice!("waiting for the application's first output");
        // A fault proves nothing while the application is still starting.
        let (limit, began) = (spec.recovery_limit, Instant::now());
        if !wait(
            context,
            &application,
            || pipeline.has_output(),
            || began.elapsed() >= limit,
        )
        .await
        {
            let what = format!("the application wrote nothing to $OUTPUT_TOPIC within {limit:?}");
            application.give_up(
                history::APPLICATION_STALLED,
                &what,
                "--recovery-limit gives it longer",
            );
        }
        Ok(())
    }

    /// Waits until the pipeline has caught up, or the command has ended.
    async fn await_result(&mut self, context: &Context, application: &Application) {
        let (spec, began) = (&context.spec, Instant::now());
        if let Some(pipeline) = &mut self.pipeline {
            pipeline.stop_input().await;
            let is_late = || {
                // Once the last inputs are through, it waits for no rebalance or transaction.
                let extra = CLIENT_TIMEOUTS * u32::from(!pipeline.has_reached_the_end());
                pipeline.silence().min(began.elapsed()) >= spec.recovery_limit + extra
            };
            while !is_late() {
                let due = Instant::now() + NOTICE_EVERY;
                let is_due = || is_late() || Instant::now() >= due;
                if wait(context, application, || pipeline.has_caught_up(), is_due).await {
                    break;
                }
                notice!("waiting for the application: {}", pipeline.describe());
            }
            return;
        }
        let limit = Duration::from_secs(spec.flags.get(&EXIT_WITHIN).into());
        if !limit.is_zero() && !application.has_ended() {
            notice!("the faults are over; waiting up to {limit:?} for the command (--exit-within)");
            if !wait(context, application, || false, || began.elapsed() >= limit).await {
                let (what, hint) = (
                    "the command did not end in time",
                    "for a service, use --exit-within 0",
                );
                application.give_up(history::APPLICATION_STALLED, what, hint);
            }
        }
    }
}

/// Waits until `is_done`, or until there is nothing to wait for. Returns false if `is_late` first.
async fn wait(
    context: &Context,
    application: &Application,
    is_done: impl Fn() -> bool,
    is_late: impl Fn() -> bool,
) -> bool {
    while !is_done() && !application.has_ended() && !context.is_interrupted() {
        if is_late() {
            return false;
        }
        sleep(POLL).await;
    }
    true
}

#[async_trait]
impl Activity for Exec {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<String>> {
        let Some(application) = self.application.clone() else {
            return self.start(context).await.map(|()| None);
        };
        match (stage, &mut self.pipeline) {
            (Stage::Recovered, _) => {
                self.await_result(context, &application).await;
                application.note_waited(!context.is_interrupted());
            }
            (Stage::Finish, pipeline) => {
                let had_its_time = application.finish().await;
                if let Some(pipeline) = pipeline {
                    let is_stable = had_its_time && pipeline.await_transactions(context).await;
                    pipeline
                        .finish(is_stable.then_some(context.spec.recovery_limit))
                        .await;
                }
            }
            (Stage::ReadBack, Some(pipeline)) => pipeline.read_input_back(context).await,
            _ => {}
        }
        Ok(None)
    }

    fn may_create(&self, topic: &str) -> Names {
        let topics = topics_of(topic).into_iter().filter(|_| self.has_pipeline);
        let (topics, groups) = (topics.collect(), vec![group_of(topic)]);
        Names { topics, groups }
    }

    fn ends_main_phase(&self) -> bool {
        self.application.iter().any(|it| it.has_ended())
    }

    fn application(&self) -> Option<Arc<dyn ApplicationControl>> {
        Some(self.application.clone()?)
    }
}
