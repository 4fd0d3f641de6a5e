//! The phases in which clients and nemesis are at work: topics, then the workload.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use checker::history::observation::NOTE;
use serde_json::json;
use tokio::time::Instant;

use super::faults::AtWork;
use super::interrupt::Patience;
use super::phases::{DRAIN_PATIENCE, Run};
use super::site::Site;
use super::topic::Topic;
use super::{config, footprint};
use crate::args::RunArgs;
use harness_base::threads::on_thread;
use harness_workload::clients::{Places, finished};
use harness_workload::workload::large_batch;
use harness_workload::workload::pace::Pace;
use harness_workload::workload::plan::{Plan, PlanSpec};
use harness_workload::workload::{
    Clients, committed, consumers, members, producers, topics, transactions,
};

/// The main phase ends this long after its time, however few messages were acknowledged.
const MAIN_OVERTIME: Duration = Duration::from_secs(60);
/// A cluster that is well acknowledges something of every producer within this.
const BEGUN_WITHIN: Duration = Duration::from_secs(60);
/// A run ends early when nothing was acknowledged for this long, and each producer has failed
/// [`FAILED_ROUNDS`] times on average.
const REFUSED_FOR: Duration = Duration::from_secs(5);
const FAILED_ROUNDS: u32 = 3;
const TICK: Duration = Duration::from_millis(50);
/// Messages of a trickle's batch, and the time between two of them.
const TRICKLE_BATCH: usize = 20;
const TRICKLE_PERIOD: Duration = Duration::from_millis(100);

/// What the writers of one topic have in common; the last writer is the one of the probes.
pub(super) fn plan_spec(args: &RunArgs, seed: u64, partitions: i32) -> PlanSpec {
    PlanSpec {
        seed,
        writers: args.producers + args.trickles + u32::from(args.sim.zombies) + 1,
        partitions,
        batch: args.batch as usize,
        bytes: args.size.clone(),
        hot: args.hot,
    }
}

/// The plan and the pace of each producer of the main phase.
pub(super) fn writers(args: &RunArgs, large: &PlanSpec) -> Vec<(Plan, Pace)> {
    let small = PlanSpec {
        batch: TRICKLE_BATCH,
        hot: 0.0,
        ..large.clone()
    };
    let (producers, trickles) = (args.producers, args.trickles);
    let writers = (0..producers + trickles).map(|number| {
        let Some(trickle) = number.checked_sub(producers) else {
            let pace = Pace::new(args.rate(), large.batch, producers, number);
            return (Plan::new(large, number), pace);
        };
        // Of its own: one that cannot be written to holds up nobody else's.
        let partitions = u32::try_from(large.partitions).unwrap_or(1);
        let plan = Plan::new(&small, number).bound_to((trickle % partitions).cast_signed());
        (plan, Pace::every(TRICKLE_PERIOD))
    });
    writers.collect()
}

/// Changes topics until the clients are stopped, if that is asked for.
pub(super) fn change_topics(
    args: &RunArgs,
    site: &Site,
    clients: &Clients,
) -> impl Future<Output = Result<topics::Changed, tokio::task::JoinError>> + use<> {
    let (clients, brokers, time) = (clients.clone(), site.brokers.clone(), args.time);
    let task = args
        .change_topics
        .then(|| tokio::spawn(async move { topics::change(&clients, &brokers, time).await }));
    async {
        match task {
            Some(task) => task.await,
            None => Ok(topics::Changed::new()),
        }
    }
}

impl Run<'_> {
    pub(super) async fn make_topics(&mut self) -> anyhow::Result<()> {
        let identity = self.identity;
        let names = footprint::main_topics(self.args, |word| match &self.site.claim {
            Some(claim) => format!("{}{word}", claim.stem()),
            None => format!("{word}-{:06x}", identity & 0xFF_FFFF),
        });
        if let Some(claim) = &self.site.claim {
            claim.add(&footprint::names(self.args, &names))?;
        }
        for (number, name) in (0..).zip(names) {
            let topic = self.site.create_topic(&name, self.args).await?;
            let partitions = topic.partitions;
            let clients = match self.topics.first() {
                Some(first) => first.on_topic(topic.name),
                None => {
                    self.record_settings(&topic).await;
                    let access = &self.site.entrance.access;
                    let settings = self.args.client_settings(&self.site.bootstrap, access);
                    Clients::new(
                        self.recorder.clone(),
                        settings,
                        topic.name,
                        partitions,
                        identity,
                    )
                }
            };
            self.topics.push(clients);
            let spec = self.plan_spec(partitions, number);
            self.probes.push(Plan::new(&spec, spec.writers - 1));
        }
        Ok(())
    }

    /// Begins the history with the settings in force, and with what a reader has to know of them.
    async fn record_settings(&self, topic: &Topic) {
        let mut config = self.opening.planned.clone();
        let mut notes = config::ask_cluster(&mut config, self.args, self.site, topic).await;
        self.opening.record(config);
        notes.extend(self.site.driven.iter().flat_map(|driven| driven.notes()));
        for note in notes {
            to_stderr!("note: {note}");
            self.recorder.observe(NOTE, note);
        }
    }

    pub(super) fn plan_spec(&self, partitions: i32, topic: u32) -> PlanSpec {
        let seed = self.seed.wrapping_add(u64::from(topic) << 48);
        plan_spec(self.args, seed, partitions)
    }

    fn start_producers(
        &self,
        sending: &Clients,
        start: Instant,
    ) -> std::io::Result<Vec<JoinHandle<()>>> {
        let large = self.plan_spec(sending.partitions, 0);
        let writers = (0_u32..).zip(writers(self.args, &large));
        let started = writers.map(|(number, (plan, pace))| {
            if self.args.transactions {
                let writer = transactions::Writer::new(self.seed, number, plan, pace);
                return transactions::spawn(sending, writer, start);
            }
            producers::spawn(sending, number, plan, pace, start)
        });
        started.collect()
    }

    fn start_consumers(&self, reading: &Clients) -> std::io::Result<Vec<JoinHandle<()>>> {
        let (all, slow) = (self.args.consumers, self.args.slow_consumers);
        let mut started = Vec::new();
        for number in 0..all + self.args.members() {
            let pause = consumers::pause(number, slow);
            if self.args.is_member(number) {
                started.push(members::spawn(reading, number, pause)?);
                continue;
            }
            let share = consumers::share(reading.partitions, all, number);
            if !share.is_empty() {
                started.push(consumers::spawn(reading, number, share, pause)?);
            }
        }
        Ok(started)
    }

    pub(super) async fn batch_main(&mut self) -> anyhow::Result<()> {
        let clients = self.topics[0].clone();
        self.board.counters(&clients);
        if self.args.has_group() {
            let began = committed::begin(&clients, &|| self.hurried()).await;
            if !self.hurried() {
                began.map_err(anyhow::Error::msg)?;
            }
        }
        self.enter("main")?;
        let places = self.places();
        let clients = clients.apart(places);
        let (sending, reading) = (clients.group(), clients.group());
        let producing = self.start_producers(&sending, Instant::now())?;
        let consuming = self.start_consumers(&reading)?;
        self.until_all_produce(&clients).await;
        if self.is_fruitless() {
            self.nothing_to_read = true;
            sending.abandon();
            reading.stop();
            self.join(producing, &sending).await;
            self.join(consuming, &reading).await;
            return Ok(());
        }
        // Only now the clock starts: a fault proves nothing where nothing was acknowledged.
        let start = Instant::now();
        let changing = change_topics(self.args, self.site, &sending);
        let nemesis = self.begin_faults(&clients, start);
        self.wait_for_main(&clients, &nemesis, start).await;
        sending.stop();
        self.end_faults(nemesis).await;
        self.enter("healed")?;
        self.join(producing, &sending).await;
        self.changed = changing.await?;
        self.recover(0).await;
        reading.stop();
        self.join(consuming, &reading).await;
        let stats = &clients.stats;
        let get = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
        let main = json!({
            "seconds": start.elapsed().as_secs_f64(),
            "invoked": get(&stats.invoked),
            "acknowledged": get(&stats.acknowledged),
            "polled": get(&stats.polled),
            "unknown": get(&stats.unknown),
            "failed": get(&stats.failed),
            "corrupt": get(&stats.corrupt),
            "commits": get(&stats.commits),
        });
        self.note("main", main);
        Ok(())
    }

    /// Whether no message was acknowledged, so that faults and passes could prove nothing.
    fn is_fruitless(&self) -> bool {
        let none = |clients: &Clients| clients.stats.acknowledged.load(Ordering::Relaxed) == 0;
        self.topics.iter().all(none) && !self.hurried()
    }

    /// Until every producer has had an acknowledgement, or there is no hope of one.
    async fn until_all_produce(&self, clients: &Clients) {
        let began = Instant::now();
        let all = self.args.producers + self.args.trickles;
        let begun = || clients.stats.begun.load(Ordering::Relaxed);
        while begun() < all && began.elapsed() < BEGUN_WITHIN && !self.hurried() {
            let failed = clients.failed_sends.load(Ordering::Relaxed);
            if failed >= FAILED_ROUNDS * all
                && began.elapsed() >= REFUSED_FOR
                && self.is_fruitless()
            {
                break;
            }
            tokio::time::sleep(TICK).await;
        }
        if begun() < all && !self.hurried() {
            to_stderr!(
                "only {} of {all} producers had an acknowledgement so far",
                begun()
            );
        }
    }

    /// Where clients live that are to be killed and frozen: in processes of this very program.
    fn places(&self) -> Option<Arc<Places>> {
        let needed = self.schedule.needs_clients();
        needed.then(|| Arc::new(Places::new("/proc/self/exe")))
    }

    pub(super) fn begin_faults(&self, clients: &Clients, start: Instant) -> AtWork {
        AtWork::begin(
            self.site,
            self.schedule.clone(),
            self.journal.clone(),
            &self.recorder,
            &self.board,
            clients,
            start,
        )
    }

    /// How long the scheduled faults may take to heal, all in all. A broker that needs half a
    /// minute to start again after each of them would else never see the last ones, and no such run
    /// counted.
    fn time_to_heal(&self) -> Duration {
        let runtime = self.site.runtime.as_ref();
        let each = runtime.map_or(Duration::ZERO, |runtime| runtime.healing_limit());
        let faults = u32::try_from(self.schedule.faults.len()).unwrap_or(u32::MAX);
        each.saturating_mul(faults)
    }

    /// Until the faults are over, the time is, and enough was acknowledged; or it is enough.
    pub(super) async fn wait_for_main(&self, clients: &Clients, nemesis: &AtWork, start: Instant) {
        let (latest, healing) = (self.args.time + MAIN_OVERTIME, self.time_to_heal());
        let (mut known, mut silent_since) = (0, Instant::now());
        loop {
            let acknowledged = clients.stats.acknowledged.load(Ordering::Relaxed);
            let healed = nemesis.is_over();
            if acknowledged > known || !healed {
                (known, silent_since) = (acknowledged, Instant::now());
            }
            // Silence means nothing while every message so far was acknowledged: the rate is low.
            let waiting = clients.stats.invoked.load(Ordering::Relaxed) > acknowledged;
            let limit = self.args.recovery_limit;
            if waiting && start.elapsed() >= self.args.time && silent_since.elapsed() >= limit {
                let seconds = limit.as_secs();
                return to_stderr!("nothing was acknowledged for {seconds} s; the main phase ends");
            }
            let done =
                start.elapsed() >= self.args.time && healed && acknowledged >= self.args.messages();
            let late = match healed {
                true => start.elapsed() >= latest,
                false => start.elapsed() >= latest + healing,
            };
            let enough = done || self.hurried() || late;
            if enough || self.recorder.failure().is_some() {
                return;
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Waits for client threads; an impatient user makes their operations be given up.
    pub(super) async fn join(
        &mut self,
        threads: Vec<std::thread::JoinHandle<()>>,
        clients: &Clients,
    ) {
        let joining = on_thread("join", move || {
            let ends = threads.into_iter().map(std::thread::JoinHandle::join);
            ends.filter(Result::is_err).count()
        });
        let interrupts = self.interrupts.clone();
        let hurry = async {
            interrupts.down_to(Patience::Little).await;
            clients.abandon();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            panics = joining => if panics > 0 {
                self.testbed_failed(format!("{panics} client threads panicked"));
            },
            () = hurry => {}
        }
    }

    pub(super) async fn large_batch_main(&mut self) -> anyhow::Result<()> {
        self.enter("main")?;
        let start = Instant::now();
        let nemesis = self.begin_faults(&self.topics[0], start);
        let mut passes = Vec::new();
        for number in 0..self.topics.len() {
            if self.hurried() {
                break;
            }
            let clients = self.topics[number].clone();
            self.board.counters(&clients);
            let messages = usize::try_from(self.args.messages()).unwrap_or(usize::MAX);
            let spec = PlanSpec {
                batch: messages,
                ..self.plan_spec(clients.partitions, u32::try_from(number).unwrap_or(0))
            };
            let pass = on_thread("large-batch", move || {
                let plan = &mut Plan::new(&spec, 0);
                finished(large_batch::run_once(&clients, plan, DRAIN_PATIENCE))
            })
            .await;
            to_stderr!("{pass}");
            passes.push(pass);
            if self.is_fruitless() && self.schedule.faults.is_empty() {
                break;
            }
        }
        if !self.args.json {
            for pass in &passes {
                to_stdout!("{pass}");
            }
        }
        self.note("large-batch", json!(passes));
        self.end_faults(nemesis).await;
        if self.is_fruitless() && self.schedule.faults.is_empty() {
            self.nothing_to_read = true;
            return Ok(());
        }
        self.enter("healed")?;
        self.recover(0).await;
        Ok(())
    }
}
