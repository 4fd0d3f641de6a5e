//! Generates histories of a correct cluster from a seed. A checker must never report a violation in
//! them. (For a list store, see `lists`.)
//!
//! This is a small model of a replicated log with producers, consumers, transactions and a sampler.
//! It does everything that a correct cluster may do to its clients:
//! * Operations run concurrently, and take effect at any time after their invocation, even after
//!   their completion.
//! * Producers get no response, and their messages appear later or never; or their sends definitely
//!   fail.
//! * Leaders change, the unreplicated tail of a log is truncated, and its offsets are reused.
//! * Deposed leaders keep responding.
//! * Transactions abort, and control records leave gaps.
//! * Consumers crash, are reassigned, and seek to the beginning.
//!
//! It never loses a message that it has acknowledged or delivered.
//!
//! The checker's tests and benches use it, as does `checker generate`. It is deterministic: the
//! same plan gives the same bytes.

mod clients;
mod damage;
mod inject;
mod lists;
mod partition;
mod record;
mod scene;
mod scripts;

use std::collections::BTreeMap;
use std::io::{self, Write};

use checker_base::Model;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use clients::Clients;
use partition::Partition;
use record::{Outcome, Recorder};

pub use inject::{Injection, Injector};

/// The parameters of a generated history.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed for all random choices.
    pub seed: u64,
    /// Logs or lists. For lists, `partitions` is the number of keys in use at a time, and a batch
    /// is a transaction.
    pub model: Model,
    /// The approximate number of client operations.
    pub operations: u64,
    /// The number of concurrent producers and consumers.
    pub clients: u32,
    /// The number of partitions.
    pub partitions: u32,
    /// The maximum number of messages in a batch.
    pub batch: u32,
    /// The maximum number of records that one poll returns.
    pub poll: u32,
    /// The fraction of operations that are transactions.
    pub transactions: f64,
    /// The fraction of operations that get no response. The same fraction fails.
    pub trouble: f64,
    /// The probability, per operation, of a leader change in some partition.
    pub failover: f64,
    /// The probability, per operation, that the sampler queries a broker.
    pub sampling: f64,
    /// Whether to end with two full reads and an audit of every replica.
    pub drains: bool,
    /// The anomalies to inject, each with its probability per operation.
    pub inject: Vec<(Injection, f64)>,
}

impl Default for Plan {
    fn default() -> Plan {
        Plan {
            seed: 0,
            model: Model::Kafka,
            operations: 1000,
            clients: 20,
            partitions: 6,
            batch: 4,
            poll: 32,
            transactions: 0.0,
            trouble: 0.08,
            failover: 0.01,
            sampling: 0.1,
            drains: true,
            inject: Vec::new(),
        }
    }
}

/// The simulated cluster, as far as clients can observe it.
struct World {
    random: ChaCha8Rng,
    injector: Injector,
    partitions: Vec<Partition>,
    brokers: i64,
}

impl World {
    fn chance(&mut self, probability: f64) -> bool {
        probability > 0.0 && self.random.random_bool(probability.min(1.0))
    }

    fn pick(&mut self, below: usize) -> usize {
        self.random.random_range(0..below)
    }

    /// Draws how an operation ends.
    fn outcome(&mut self, trouble: f64) -> Outcome {
        match () {
            () if self.chance(trouble) => Outcome::Info,
            () if self.chance(trouble) => Outcome::Fail,
            () => Outcome::Ok,
        }
    }
}

/// Writes a history, one event per line. Returns the number of injections of each kind.
///
/// # Errors
/// Those of the writer.
pub fn generate(plan: &Plan, out: &mut impl Write) -> io::Result<BTreeMap<&'static str, u64>> {
    let mut world = World {
        random: ChaCha8Rng::seed_from_u64(plan.seed),
        injector: Injector::new(plan),
        partitions: (0..plan.partitions.max(1)).map(Partition::new).collect(),
        brokers: 3,
    };
    match plan.model {
        Model::ListAppend => lists::generate(plan, &mut world, out)?,
        Model::Kafka => logs(plan, &mut world, out)?,
    }
    Ok(world.injector.done)
}

fn logs(plan: &Plan, world: &mut World, out: &mut impl Write) -> io::Result<()> {
    let mut recorder = Recorder::new(out);
    recorder.config(plan)?;
    recorder.phase("main")?;
    let mut clients = Clients::new(plan, world);
    let mut steps = 0u64;
    while clients.started < plan.operations || clients.busy() {
        clients.step(world, &mut recorder, clients.started < plan.operations)?;
        disturb(plan, world);
        if world.chance(plan.sampling / 3.0) {
            sample(world, &mut recorder)?;
        }
        scene::play_due(world, &mut recorder, &mut clients, steps)?;
        steps += 1;
        assert!(
            steps < plan.operations.saturating_mul(1000) + 1_000_000,
            "the model is stuck"
        );
    }
    settle(world, &mut clients);
    if !plan.drains {
        clients.catch_up(world, &mut recorder)?;
    }
    scene::play_ends(world, &mut recorder, &mut clients)?;
    for broker in 1..=world.brokers {
        recorder.sample(&world.partitions, broker, false)?;
    }
    if !plan.drains {
        return Ok(());
    }
    for phase in ["drain", "drain-again"] {
        recorder.phase(phase)?;
        clients.drain(world, &mut recorder)?;
        for broker in 1..=world.brokers {
            recorder.sample(&world.partitions, broker, false)?;
        }
    }
    for partition in &world.partitions {
        for broker in 1..=world.brokers {
            recorder.audit(partition, broker)?;
        }
    }
    Ok(())
}

/// Called at each invocation, where an injection may become due.
fn tick(world: &mut World) {
    let mut injector = std::mem::take(&mut world.injector);
    injector.tick(world);
    world.injector = injector;
}

/// Advances replication, and sometimes changes a leader.
fn disturb(plan: &Plan, world: &mut World) {
    // Two random bits per partition: replicate three times out of four.
    for some in world.partitions.chunks_mut(32) {
        let mut bits: u64 = world.random.random();
        for partition in some {
            if bits & 3 != 0 {
                partition.replicate();
            }
            bits >>= 2;
        }
    }
    if world.chance(plan.failover / 3.0) {
        let at = world.pick(world.partitions.len());
        let brokers = world.brokers;
        world.partitions[at].fail_over(&mut world.random, brokers);
    }
}

/// Sends one ListOffsets request to a broker, which may not know that it was deposed.
fn sample(world: &mut World, recorder: &mut Recorder<impl Write>) -> io::Result<()> {
    let broker = world.random.random_range(1..=world.brokers);
    recorder.sample_invoked()?;
    for at in 0..world.partitions.len() {
        if world.chance(0.3) {
            world.partitions[at].replicate();
        }
    }
    let led = |partition: &Partition| partition.leader == broker && partition.watermark > 100;
    if !world.injector.idle()
        && let Some(at) = world.partitions.iter().position(led)
        && world.injector.take(Injection::WatermarkRegression)
    {
        let right = world.partitions[at].watermark;
        world.partitions[at].watermark = right - 100;
        recorder.sample(&world.partitions, broker, true)?;
        world.partitions[at].watermark = right;
        recorder.sample_invoked()?;
    }
    recorder.sample(&world.partitions, broker, true)
}

/// Completes everything that is still in flight.
fn settle(world: &mut World, clients: &mut Clients) {
    clients.deliver_late(world, 1.0);
    for partition in &mut world.partitions {
        partition.replicate();
        partition.forget_deposed();
    }
}
