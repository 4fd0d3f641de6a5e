//! A workload on a running cluster: its clients, and how they are started.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use harness_base::containers::Deployment;
use harness_base::limits::{Limit, Limits, Wait};
use harness_base::seed::{self, Use};
use harness_base::threads::{lock, on_thread};
use harness_kafka::kafka::{Brokers, TransactionVersion};
use nemesis_core::Client;
use tokio::time::Instant;

use super::{
    GROUP_CHURN, NEW_PRODUCER_EVERY, SLOW_CONSUMERS, STATIC_MEMBERS, SubVia, TRANSACTION_KINDS,
    VERIFIABLE_CONSUMER, VERIFIABLE_PRODUCER, WorkloadSpec,
};
use crate::clients::library_client::LibraryClient;
use crate::clients::{Feature, Library};
use crate::sampler::Sampler;
use crate::traffic::shared::SharedTopic;
use crate::traffic::tasks::spawn as spawn_task;
use crate::traffic::{Clients, consumers, members, producers, stuck_ids, transactions};
use crate::workloads::{CONSUMERS, MEMBERS, PRODUCERS, SUB_VIA, TRANSACTIONS};

/// Returns whether the run is shutting down early.
pub(super) type InterruptCheck = Arc<dyn Fn() -> bool + Send + Sync>;

/// What the clients and activities of one topic share.
pub struct Context {
    pub spec: WorkloadSpec,
    pub seed: u64,
    /// Clients that are never stopped.
    pub clients: Clients,
    /// The same clients, stopped when the main phase ends.
    pub producers: Clients,
    /// The same clients, stopped when the cluster has recovered.
    pub consumers: Clients,
    /// Connections to each broker.
    pub brokers: Arc<Brokers>,
    /// The clients of the topic to which processors write.
    pub(super) output: Option<Clients>,
    /// The replication factor and the settings with which the topic was created.
    pub(super) created_with: (i16, Vec<(String, String)>),
    /// The clients of the application's topics.
    of_application: Vec<Clients>,
    /// The application's containers, if its file names any.
    pub(super) deployment: Option<Arc<dyn Deployment>>,
    folder: Option<PathBuf>,
    /// The session timeout of members, if the brokers decide it.
    pub(super) brokers_session_timeout: Duration,
    pub(super) interrupted: InterruptCheck,
    /// The clients that an adapter or a verifiable client runs.
    pub(super) library_clients: Mutex<Vec<Arc<LibraryClient>>>,
}

/// Running clients: threads for librdkafka, which blocks, and tasks for our own client.
#[derive(Default)]
pub struct Workers {
    pub(super) threads: Vec<std::thread::JoinHandle<()>>,
    pub(super) tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Workers {
    /// Waits until all have ended, and returns how many panicked.
    pub async fn join(self) -> usize {
        let mut panics = 0;
        for task in self.tasks {
            panics += usize::from(task.await.is_err());
        }
        if !self.threads.is_empty() {
            let ends = self.threads.into_iter().map(std::thread::JoinHandle::join);
            panics += on_thread("join", || ends.filter(Result::is_err).count()).await;
        }
        panics
    }
}

impl Context {
    /// `interrupted` says whether the run is shutting down early.
    pub fn new(
        spec: &WorkloadSpec,
        seed: u64,
        clients: Clients,
        brokers: Arc<Brokers>,
        interrupted: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            spec: spec.clone(),
            seed,
            producers: clients.group(),
            consumers: clients.group(),
            clients,
            brokers,
            output: None,
            created_with: (1, Vec::new()),
            of_application: Vec::new(),
            deployment: None,
            folder: None,
            brokers_session_timeout: Duration::ZERO,
            interrupted: Arc::new(interrupted),
            library_clients: Mutex::default(),
        }
    }

    /// Adds the clients of the topic to which `--processors` write.
    pub fn with_output(self, output: Option<Clients>) -> Self {
        Self { output, ..self }
    }

    /// States how the topic was created, for activities that create others like it.
    pub fn created_with(self, replicas: i16, settings: Vec<(String, String)>) -> Self {
        Self {
            created_with: (replicas, settings),
            ..self
        }
    }

    /// Adds a topic of the user's application, which is `shared` if it existed before the run.
    pub fn add_application_topic(
        &mut self,
        name: &str,
        partitions: i32,
        shared: Option<SharedTopic>,
    ) {
        let clients = self.clients.on_partitions(name, partitions);
        self.of_application.push(clients.sharing(shared));
    }

    pub(super) fn on_application_topic(&self, name: &str) -> Clients {
        let added = self.of_application.iter().find(|it| *it.topic == *name);
        added.map_or_else(|| self.clients.on_topic(name.into()), Clients::clone)
    }

    /// Adds the containers of the user's application.
    pub fn with_deployment(self, deployment: Option<Arc<dyn Deployment>>) -> Self {
        Self { deployment, ..self }
    }

    /// Sets the run's folder, where a user's programs get their logs.
    pub fn in_folder(self, folder: Option<&Path>) -> Self {
        let folder = folder.map(Path::to_owned);
        Self { folder, ..self }
    }

    pub(super) fn file(&self, name: &str) -> io::Result<PathBuf> {
        let folder = self.folder.as_ref();
        let missing = || io::Error::other("a simulation cannot run other programs");
        Ok(folder.ok_or_else(missing)?.join(name))
    }

    pub(super) fn transaction_version(&self) -> TransactionVersion {
        (self.spec.transaction_version()).unwrap_or(TransactionVersion::V1)
    }

    /// A copy for transactional producers.
    pub(super) fn transactional(&self, clients: &Clients) -> Clients {
        let (mut clients, timeout) = (clients.clone(), self.spec.transaction_timeout());
        clients.settings.set_transaction_timeout(timeout);
        clients
    }

    /// Retries the transactional ids that no producer could initialise at the end, for the recovery
    /// limit. All producers must have ended, and the wait for recovery must be over.
    pub async fn retry_transactional_ids(&self) {
        let clients = self.transactional(&self.clients);
        let version = self.transaction_version();
        let is_interrupted = || self.is_interrupted();
        stuck_ids::retry(&clients, version, &is_interrupted).await;
    }

    /// A copy for members of a group.
    pub(super) fn member(&self, clients: &Clients) -> Clients {
        let mut clients = clients.clone();
        if self.spec.uses_consumer_protocol() {
            clients.settings.use_consumer_protocol();
        }
        if self.spec.get(&STATIC_MEMBERS) {
            clients.settings.use_static_members();
        }
        clients
    }

    /// Samples the offsets of the topic of `clients`.
    pub(super) fn sampler(&self, clients: &Clients) -> Sampler {
        Sampler {
            brokers: self.brokers.clone(),
            recorder: clients.recorder.clone(),
            topic: clients.topic.clone(),
            partitions: clients.partitions,
            ends: Arc::default(),
        }
    }

    /// Whether the run is shutting down early, so that long waits should end.
    pub fn is_interrupted(&self) -> bool {
        (self.interrupted)()
    }

    pub(super) fn limits(&self) -> &Limits {
        self.clients.limits()
    }

    /// Begins a wait that an interrupt ends.
    pub(super) fn wait(&self, limit: Limit) -> Wait<'_> {
        limit.wait(&*self.interrupted)
    }

    /// Notes what the producers were to do now and then, and have never done.
    pub fn note_what_never_happened(&self) {
        let stats = &self.producers.stats;
        let missed = self.spec.missed_kinds(&lock(&stats.variants));
        for kind in missed {
            let text = format!("The run had no transaction of the kind {kind}.");
            self.clients.note_left_out(&TRANSACTION_KINDS, text);
        }
        let lifetime = self.spec.get(&NEW_PRODUCER_EVERY);
        if lifetime > 0 && !stats.has_replaced_producer.load(Ordering::Relaxed) {
            let text = format!("No producer sent the {lifetime} batches of --new-producer-every.");
            self.clients.note_left_out(&NEW_PRODUCER_EVERY, text);
        }
    }

    /// Starts the producers. They send until [`Context::producers`] is stopped.
    pub fn start_producers(&self) -> io::Result<Workers> {
        let (mut started, start) = (Workers::default(), Instant::now());
        let plans = self.spec.producer_plans(self.seed, self.clients.partitions);
        for (number, (plan, pace)) in (0..).zip(plans) {
            let program = self.spec.text(&VERIFIABLE_PRODUCER);
            if let Some(line) = program.filter(|_| number < self.spec.get(&PRODUCERS)) {
                self.start_verifiable_producer(line, number, &mut started)?;
                continue;
            }
            let lifetime = self.spec.get(&NEW_PRODUCER_EVERY);
            let mut clients = self.producers.with_producer_lifetime(lifetime);
            if number >= self.spec.get(&PRODUCERS) && self.spec.has_client_library() {
                // Client faults are meant for the library.
                clients.slots = None;
            } else if let Some(command) = self.spec.adapter_with(Feature::Produce) {
                clients = self.of_library(&clients, Client::Producer { number }, command)?;
            }
            let Workers { threads, tasks } = &mut started;
            let is_own = clients.settings.library == Library::Own;
            if self.spec.get(&TRANSACTIONS) {
                let clients = self.transactional(&clients);
                let writer = transactions::Writer::new(self.seed, number, plan, pace)
                    .with(self.transaction_version(), self.spec.variants());
                match is_own {
                    true => tasks.push(transactions::spawn_task(&clients, writer, start)),
                    false => threads.push(transactions::spawn(&clients, writer, start)?),
                }
            } else if is_own {
                tasks.push(producers::spawn_task(&clients, number, plan, pace, start));
            } else {
                threads.push(producers::spawn(&clients, number, plan, pace, start)?);
            }
        }
        Ok(started)
    }

    /// Starts the consumers. They poll until [`Context::consumers`] is stopped.
    pub fn start_consumers(&self) -> io::Result<Workers> {
        let (mut started, spec) = (Workers::default(), &self.spec);
        for number in 0..spec.get(&CONSUMERS) + spec.resolved(&MEMBERS) {
            let is_member =
                spec.get(&SUB_VIA) == SubVia::Subscribe || number >= spec.get(&CONSUMERS);
            if let Some(line) = spec.text(&VERIFIABLE_CONSUMER).filter(|_| is_member) {
                self.start_verifiable_consumer(line, number, &mut started)?;
                continue;
            }
            let Workers { threads, tasks } = &mut started;
            let mut clients = match is_member {
                true => self.member(&self.consumers),
                false => self.consumers.clone(),
            };
            let pause = consumers::pause(number, spec.get(&SLOW_CONSUMERS));
            let share = consumers::share(clients.partitions, spec.get(&CONSUMERS), number);
            let client = Client::Consumer { number };
            let role = if is_member {
                Feature::Groups
            } else {
                Feature::Assign
            };
            if let Some(command) = spec
                .adapter_with(role)
                .filter(|_| is_member || !share.is_empty())
            {
                clients = self.of_library(&clients, client, command)?;
            }
            match (is_member, clients.settings.library) {
                (true, Library::Own) => {
                    let rng = seed::stream(self.seed, Use::Whims, number);
                    tasks.push(spawn_task(&clients, client, move |clients| {
                        let churn = members::MemberChurn::new(rng.clone());
                        async move { members::run(&clients, pause, Some(churn)).await }
                    }));
                }
                (true, _) => {
                    let rng = spec
                        .get(&GROUP_CHURN)
                        .then(|| seed::stream(self.seed, Use::Whims, number));
                    threads.push(members::spawn(&clients, number, pause, rng)?);
                }
                (false, _) if share.is_empty() => {}
                (false, Library::Own) => {
                    tasks.push(spawn_task(&clients, client, move |clients| {
                        let share = share.clone();
                        async move { consumers::run(&clients, &share, pause).await }
                    }));
                }
                (false, _) => threads.push(consumers::spawn(&clients, number, share, pause)?),
            }
        }
        let reads_all =
            spec.get(&SUB_VIA) == SubVia::Assign && spec.adapter_with(Feature::Assign).is_none();
        if spec.has_client_library() && !reads_all {
            // librdkafka reads every partition beside the library.
            let mut clients = self.consumers.clone();
            clients.slots = None;
            let number = spec.get(&CONSUMERS) + spec.resolved(&MEMBERS);
            let partitions = (0..clients.partitions).collect();
            started.threads.push(consumers::spawn(
                &clients,
                number,
                partitions,
                Duration::ZERO,
            )?);
        }
        Ok(started)
    }
}
