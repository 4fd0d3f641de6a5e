//! `harness exec`: a user's command runs beside the workload, which watches the brokers for it.
//!
//! Without a guarantee the command is expected to end, and the faults end with it. With one it is a
//! service, whose [`pipeline`] is fed and read until it has caught up after the faults.

mod codec;
mod commands;
mod deliveries;
mod environment;
mod feeder;
mod follower;
mod in_copy;
mod instance;
mod latest;
mod lists;
mod pipeline;
mod process;
mod progress;
mod reach;
mod resumption;
mod totals;
mod trial;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use async_trait::async_trait;
use checker_base::duration::Limits;
use checker_history::application::{self as history, AT_LEAST_ONCE, EXACTLY_ONCE};
use checker_history::observation::TESTBED_FAILURE;
use harness_base::containers::Deployment;
use harness_base::flag::{Flag, InHunts, Optional, Shrink};
use harness_base::history::Proof;
use harness_base::limits::Unmet;
use harness_base::program::{Log, Program};
use harness_kafka::secure::claim::Names;
use nemesis_core::{ApplicationControl, Schedule};
use tokio::time::sleep;

use super::spec::one_of;
use super::spec::parse_command;
use super::{Activity, Context, Stage, WorkloadSpec};
use commands::RETRY;
use instance::Launch;
use pipeline::Pipeline;
use process::{Application, Ends};
use trial::Unchecked;

harness_base::flags! {
    Application;

    /// Run this application against the cluster during the faults, as `harness exec -- COMMAND`
    /// does.
    EXEC: Optional<String> =
        Flag::text(history::COMMAND, harness_base::flag::COMMAND, parse_command)
            .shrunk(Shrink::Keep)
            .in_hunts(InHunts::CommandLine);

    /// A file that describes the application: its topics, its inputs, and where its outputs have
    /// their ids. See docs/application-files.md.
    APPLICATION: Optional<PathBuf> =
        Flag::path("application", "FILE").shrunk(Shrink::Keep).in_hunts(InHunts::Anywhere);

    /// Check the application as a pipeline: each number in $INPUT_TOPIC must reach $OUTPUT_TOPIC
    /// at-least-once or exactly-once [default: that of --application].
    GUARANTEE: Optional<String> =
        Flag::text(history::GUARANTEE, "NAME", |text| one_of(text, &[AT_LEAST_ONCE, EXACTLY_ONCE]))
            .shrunk(Shrink::Keep)
            .in_hunts(InHunts::CommandLine);

    /// The pipeline must also keep the order of each input partition.
    IN_ORDER: Flag<bool> =
        Flag::switch(history::IN_ORDER).shrunk(Shrink::Keep).in_hunts(InHunts::CommandLine);

    /// Records per second that the pipeline is fed.
    INPUT_RATE: Flag<u32> =
        Flag::number("input-rate", "N", 0, 10_000).default("200").in_hunts(InHunts::CommandLine);

    /// How long the command may go on after the faults; 0 for a service, which must keep running
    /// and is then stopped.
    EXIT_WITHIN: Flag<Duration> =
        Flag::duration("exit-within", Limits::seconds(0, 86_400).plausible_up_to_seconds(7_200))
            .default("5m")
            .shrunk(Shrink::Keep)
            .in_hunts(InHunts::CommandLine);

    /// Connect all clients through the harness's Kafka proxy, so that the run records their
    /// requests, and `harness fault` can order request faults.
    PROXY: Flag<bool> = Flag::switch("proxy").shrunk(Shrink::Keep).in_hunts(InHunts::CommandLine);
}

/// The value of [`EXEC`] for an application whose file names its container.
pub const IN_CONTAINER: &str = "(container)";

/// In the run's folder, the socket through which `harness fault` reaches it.
pub const NEMESIS_SOCKET: &str = "nemesis.sock";
/// The variable that gives an application the path of that socket.
pub const NEMESIS_VARIABLE: &str = "NEMESIS_SOCKET";

const POLL: Duration = Duration::from_millis(50);

impl WorkloadSpec {
    /// The user's command, if the run has one.
    pub fn command(&self) -> Option<&str> {
        self.text(&EXEC).filter(|it| !it.is_empty())
    }

    /// Whether the cluster stays up for the user after the run.
    pub fn stays_up(&self) -> bool {
        self.text(&EXEC) == Some("")
    }

    /// Whether `harness fault` can reach a run with this schedule.
    pub fn takes_orders(&self, schedule: &Schedule) -> bool {
        self.stays_up() || self.command().is_some() && schedule.faults.is_empty()
    }

    /// Whether clients must use the Kafka proxy, even without a scheduled request fault.
    pub fn asks_for_proxy(&self) -> bool {
        self.get(&PROXY)
    }

    /// The application's topics. `stem` is the main topic.
    pub fn application_topics(&self, stem: &str) -> Topics {
        let (file, has_pipeline) = (&self.application, self.text(&GUARANTEE).is_some());
        let mut topics = Topics {
            others: file.other_topics.clone(),
            ..Topics::default()
        };
        if has_pipeline && file.input.list.is_none() {
            topics.input = Some(file.input.topic.clone().unwrap_or(format!("{stem}.input")));
        }
        for output in file.outputs.iter().filter(|_| has_pipeline) {
            topics.outputs.extend(output.topics(stem));
        }
        topics
    }

    /// The same as a schedule names them: generated names by their variables.
    pub fn application_topics_in_schedules(&self) -> Topics {
        let mut topics = self.application_topics("$");
        for name in topics.input.iter_mut().chain(&mut topics.outputs) {
            if let Some(side) = name.strip_prefix("$.") {
                *name = format!("${}_TOPIC", side.to_uppercase());
            }
        }
        topics
    }
}

/// The topics of an application.
#[derive(Clone, Debug, Default)]
pub struct Topics {
    /// A source has none.
    pub input: Option<String>,
    /// Nor has a sink.
    pub outputs: Vec<String>,
    pub others: Vec<String>,
}

impl Topics {
    /// Each of them once, the outputs first.
    pub fn all(&self) -> Vec<String> {
        let mut all: Vec<String> = Vec::new();
        for name in self.outputs.iter().chain(&self.input).chain(&self.others) {
            all.extend((!all.contains(name)).then(|| name.clone()));
        }
        all
    }
}

fn group_of(stem: &str) -> String {
    format!("{stem}-application")
}

pub(super) struct Exec {
    spec: WorkloadSpec,
    application: Option<Arc<Application>>,
    /// The log of an application in containers, which may fail while it is started.
    log: Option<Log>,
    pipeline: Option<Pipeline>,
    /// Nothing more can be learnt about it.
    is_unchecked: bool,
}

impl Exec {
    pub fn new(spec: &WorkloadSpec) -> Self {
        Self {
            spec: spec.clone(),
            application: None,
            log: None,
            pipeline: None,
            is_unchecked: false,
        }
    }

    /// Starts the services of an application in containers, unless the run is interrupted first.
    async fn deploy(
        context: &Context,
        topics: &Topics,
        deployment: &dyn Deployment,
    ) -> Result<(), Unchecked> {
        let instances = environment::of_containers(context, topics, deployment.bootstrap())?;
        notice!("starting the application's containers");
        let interrupt = async {
            while !context.is_interrupted() {
                sleep(POLL).await;
            }
        };
        tokio::select! {
            prepared = deployment.prepare(&instances) => prepared.map_err(Unchecked::WrongSetUp),
            () = interrupt => Err(Unchecked::NoList("the run was interrupted".to_owned())),
        }
    }

    /// Returns when a service on which the application depends has failed, and else never.
    async fn failure_of_service(context: &Context) -> Unchecked {
        let Some(deployment) = &context.deployment else {
            return std::future::pending().await;
        };
        loop {
            if let Err(why) = deployment.check_services().await {
                return Unchecked::WrongSetUp(why);
            }
            sleep(RETRY).await;
        }
    }

    fn launch(&mut self, context: &Context) -> anyhow::Result<Launch> {
        let path = context.file("application.log")?;
        let Some(deployment) = &context.deployment else {
            let line = context.spec.command().unwrap_or_default();
            let program = Program::new(line, &path).context("the application cannot be started")?;
            return Ok(Launch::Command(Arc::new(program)));
        };
        let log = self.log.insert(Log::create(&path)?);
        Ok(Launch::Containers(deployment.clone(), log.clone()))
    }

    /// Why the application did not get through its start.
    async fn explain(&self, context: &Context, failure: &Unchecked) -> String {
        let (Unchecked::WrongSetUp(why) | Unchecked::Silent(why) | Unchecked::NoList(why)) =
            failure;
        match (&context.deployment, failure) {
            (Some(deployment), _) if !context.is_interrupted() => {
                in_copy::failure(why, &**deployment, self.log.as_ref()).await
            }
            (_, Unchecked::WrongSetUp(_)) => format!("its set-up is wrong: {why}"),
            _ => why.clone(),
        }
    }

    async fn start(&mut self, context: &Context) -> Result<(), Unchecked> {
        let spec = &context.spec;
        let topics = spec.application_topics(context.clients.stem());
        let environments = environment::of_commands(context, &topics)?;
        if let Some(deployment) = &context.deployment {
            Self::deploy(context, &topics, &**deployment).await?;
        }
        if let Some(setup) = &spec.application.setup {
            let setup = environments[0].command(context, "setup", 0, setup)?;
            setup.run().await.map_err(|why| anyhow!("{why}"))?;
        }
        let has_pipeline = spec.text(&GUARANTEE).is_some();
        if has_pipeline {
            self.pipeline = Some(Pipeline::new(context, &topics, &environments[0]).await?);
        }
        let ends = match () {
            () if has_pipeline && topics.input.is_none() => Ends::EitherWay,
            () if has_pipeline || spec.get(&EXIT_WITHIN).is_zero() => Ends::Never,
            () => Ends::ByItself,
        };
        let resumption = self
            .pipeline
            .as_ref()
            .map(|pipeline| pipeline.resumption(context));
        let launch = self.launch(context)?;
        let started = Application::start(context, launch, environments, ends, resumption).await;
        let application = started.context("the application cannot be started")?;
        self.application = Some(application.clone());
        if let Some(pipeline) = &mut self.pipeline {
            pipeline.start(&application);
            notice!("waiting for the application's first outputs");
            tokio::select! {
                biased;
                failure = Self::failure_of_service(context) => return Err(failure),
                tried = pipeline.trial(context, &application).run() => tried?,
            }
            application.end_trial().map_err(Unchecked::WrongSetUp)?;
        }
        if let Some(deployment) = &context.deployment
            && let Some(services) = deployment
                .find_services()
                .await
                .map_err(anyhow::Error::msg)?
        {
            application.add_services(services);
        }
        Ok(())
    }

    /// Records why the application's records are not checked, and stops it.
    async fn leave_unchecked(&mut self, context: &Context, why: &str) {
        self.is_unchecked = true;
        context
            .clients
            .recorder
            .observe(history::APPLICATION_UNCHECKED, why);
        if let Some(application) = &self.application {
            if !application.has_ended() && !context.is_interrupted() {
                notice!("{}", application.quote_log());
            }
            application.finish().await;
        }
        if let Some(pipeline) = &mut self.pipeline {
            pipeline.finish(context, false).await;
        }
    }

    /// Waits until a command that is expected to end has ended.
    async fn await_exit(context: &Context, application: &Application) {
        let limit = context.spec.get(&EXIT_WITHIN);
        if limit.is_zero() || application.has_ended() {
            return;
        }
        notice!("the main phase is over; waiting up to {limit:?} for the command (--exit-within)");
        let wait = context.wait(context.limits().exit());
        while !application.has_ended() && !context.is_interrupted() {
            if let Err(Unmet::Expired(expired)) = wait.check("the command did not end in time") {
                application.report_stall(expired, "for a service, use --exit-within 0");
            }
            sleep(POLL).await;
        }
    }
}

#[async_trait]
impl Activity for Exec {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        if stage == Stage::Setup
            && let Err(failure) = self.start(context).await
        {
            let why = self.explain(context, &failure).await;
            self.leave_unchecked(context, &why).await;
            if !matches!(failure, Unchecked::NoList(_)) {
                return Err(anyhow!("the application was not tested, because {why}"));
            }
        }
        let Some(application) = self.application.clone() else {
            return Ok(None);
        };
        match (stage, &mut self.pipeline) {
            (Stage::ReadBack, Some(pipeline)) => pipeline.read_input_back(context).await,
            _ if self.is_unchecked => {}
            (Stage::ManualFaults | Stage::Recovered, None) => {
                Self::await_exit(context, &application).await
            }
            (Stage::Recovered, Some(pipeline)) => match pipeline
                .catch_up(context, &application)
                .await
            {
                Err(why) if !application.has_failed() => self.leave_unchecked(context, &why).await,
                _ => application.note_waited(!context.is_interrupted()),
            },
            (Stage::Finish, pipeline) => {
                let had_its_time = application.finish().await;
                // An application cannot be blamed for what it does without its database.
                if let Some(deployment) = &context.deployment
                    && !self.is_unchecked
                    && let Err(why) = deployment.check_services().await
                {
                    context.clients.recorder.observe(TESTBED_FAILURE, why);
                }
                if let Some(pipeline) = pipeline {
                    pipeline.finish(context, had_its_time).await;
                }
            }
            _ => {}
        }
        Ok(None)
    }

    fn may_create(&self, topic: &str) -> Names {
        let mut topics = self.spec.application_topics(topic).all();
        topics.retain(|it| it.starts_with(topic));
        Names {
            topics,
            groups: vec![group_of(topic)],
        }
    }

    fn ends_main_phase(&self) -> bool {
        self.is_unchecked || self.application.iter().any(|it| it.has_ended())
    }

    fn application(&self) -> Option<Arc<dyn ApplicationControl>> {
        Some(self.application.clone()?)
    }
}
