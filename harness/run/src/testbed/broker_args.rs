//! The command lines of the brokers that the harness starts.

use harness_cluster::target::{DurabilityName, Target};

use crate::config::Config;
use crate::flags;

/// WAL files are small, so that every run rolls them and reads from disk.
const WAL_ROLL_BYTES: u64 = 8 << 20;
/// A partitioned follower leaves the ISR during the fault, so that acknowledgements then depend on
/// the fewest replicas that the settings allow.
pub const LAG_MAX_MS: u64 = 2_000;

/// The arguments that all brokers of a run share.
pub fn broker_args(config: &Config) -> Vec<String> {
    let min_isr = config.resolved(&flags::MIN_INSYNC_REPLICAS);
    // A target file's templates have variables for the rest.
    let mut arguments = Vec::new();
    if config.broker() == Target::Broker {
        arguments = durability_args(config.broker(), config.resolved(&flags::DURABILITY));
        arguments.extend([
            format!("--wal-roll-bytes={WAL_ROLL_BYTES}"),
            format!("--min-insync-replicas={min_isr}"),
            format!("--replica-lag-time-max-ms={LAG_MAX_MS}"),
            format!("--seed={}", config.seed),
        ]);
        // Members should consume and commit before the first fault.
        if config.workload.has_group() || config.workload.processors() > 0 {
            arguments.push("--group-initial-rebalance-delay-ms=0".to_owned());
        }
        // The same as the members of the classic protocol ask for.
        if config.workload.uses_consumer_protocol() {
            arguments.push("--group-consumer-session-timeout-ms=6000".to_owned());
            arguments.push("--group-consumer-heartbeat-interval-ms=1000".to_owned());
        }
        for bug in config.get(&flags::SEEDED_BUG) {
            arguments.push(format!("--seeded-bug={}", bug.name()));
        }
    }
    // A broker refuses a flag that comes twice, so `--broker-config` replaces these.
    let given = config
        .broker()
        .arguments(&config.get(&flags::BROKER_CONFIG));
    let name = |argument: &str| argument.split('=').next().map(str::to_owned);
    arguments.retain(|default| given.iter().all(|it| name(it) != name(default)));
    arguments.extend(given);
    arguments
}

/// The arguments that select a durability mode. Kafka leaves syncing to the kernel by default.
pub fn durability_args(target: Target, durability: DurabilityName) -> Vec<String> {
    match (target, durability) {
        (Target::Broker, mode) => vec![format!("--durability={}", mode.name())],
        (Target::Kafka, DurabilityName::Fsync) => vec!["log.flush.interval.messages=1".to_owned()],
        (Target::Kafka, DurabilityName::Replicated | DurabilityName::Shared) => Vec::new(),
    }
}
