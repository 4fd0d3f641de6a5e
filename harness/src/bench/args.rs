//! Flags of `harness bench`.

use std::path::PathBuf;
use std::time::Duration;

use checker_base::duration::Limits;
use clap::Args;

use harness_options::{
    Broker, Choice, ClientArgs, DurabilityName, RunOptions, RuntimeName, Setting, Target,
    check_bootstrap, flags, parse_setting, read_broker_config,
};

/// The values of `--seconds`.
pub(crate) const CASE_DURATIONS: Limits = Limits::seconds(1, 86_400).plausible_up_to_seconds(900);

/// What is measured, and where.
#[derive(Clone, Debug, Args)]
pub struct BenchArgs {
    /// Where the cluster runs.
    #[arg(long, value_enum, default_value_t = RuntimeName::Auto)]
    pub runtime: RuntimeName,
    /// Measure the external cluster at these addresses. None of its brokers is killed.
    #[arg(long, value_name = "HOST:PORT,..", conflicts_with = "runtime")]
    pub bootstrap: Option<String>,
    /// The brokers to measure. With both (`broker,kafka`), they run one after the other in the same
    /// runtime, and are compared in one table.
    #[arg(
        long = "target",
        value_enum,
        value_delimiter = ',',
        default_value = "broker"
    )]
    pub targets: Vec<Target>,
    /// The image of Apache Kafka [default: harness-kafka:4.3.1].
    #[arg(long, value_name = "NAME")]
    pub image: Option<String>,
    /// A setting for every broker. May be repeated, and needs a single --target.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub broker_config: Vec<Setting>,
    /// How the clients get in.
    #[command(flatten)]
    pub clients: ClientArgs,
    /// Print what would be measured and how long it would take, but run nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Number of brokers.
    #[arg(long, default_value_t = 3, value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=9))]
    pub brokers: u32,
    /// The durability modes to measure, each on its own cluster.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "replicated,fsync"
    )]
    pub durability: Vec<DurabilityName>,
    /// How long each case is measured, after a warm-up. A bare number counts seconds.
    #[arg(long, default_value = "8s", value_name = "DURATION",
        value_parser = |text: &str| CASE_DURATIONS.parse(text))]
    pub seconds: Duration,
    /// Payload sizes in bytes.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "100,1000,10000,100000",
        value_name = "N,.."
    )]
    pub sizes: Vec<usize>,
    /// Numbers of partitions.
    #[arg(long, value_delimiter = ',', default_value = "1,6,60,500", value_name = "N,..",
        value_parser = clap::value_parser!(i32).range(1..=10_000))]
    pub partitions: Vec<i32>,
    /// Numbers of producers.
    #[arg(long, value_delimiter = ',', default_value = "1,4,16,64", value_name = "N,..",
        value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub producers: Vec<u32>,
    /// Sizes of the consumer group whose rebalances are measured.
    #[arg(long, value_delimiter = ',', default_value = "1,10,100", value_name = "N,..",
          value_parser = clap::value_parser!(u32).range(1..=500))]
    pub members: Vec<u32>,
    /// Fixed loads in messages per second, at which latencies can be compared between clusters.
    #[arg(long, value_delimiter = ',', default_value = "25000,50000", value_name = "N,..",
        value_parser = clap::value_parser!(u32).range(1..))]
    pub rates: Vec<u32>,
    /// Run only the cases whose name contains one of these words (`base`, `half`, `bytes`,
    /// `partitions`, `producers`, `a second`, `rebalance`, `commits`, `transactions`, `floor`,
    /// ...), and the base case if one of them needs it.
    #[arg(long, value_delimiter = ',', value_name = "WORD,..")]
    pub only: Vec<String>,
    /// How many leaders to kill, to measure failover. The same number of kills hits leaders that
    /// are also the controller.
    #[arg(long, default_value_t = 3, value_name = "N")]
    pub deaths: u32,
    /// The folder for results, which go to its `bench/`.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub out: PathBuf,
    /// Print one JSON object for each cluster on standard output.
    #[arg(long)]
    pub json: bool,
}

impl BenchArgs {
    /// `--image` is Apache Kafka's.
    pub(crate) fn image_of(&self, target: Target) -> Option<String> {
        self.image.clone().filter(|_| target == Target::Kafka)
    }

    /// Why a flag has no effect, given the others.
    pub(crate) fn why_unused(&self, flag: &str) -> Option<&'static str> {
        let is_external = self.bootstrap.is_some();
        match flag {
            "target" | "image" | "broker-config" | "brokers" | "durability" if is_external => {
                Some("the brokers at --bootstrap are configured by whoever runs them")
            }
            "deaths" if is_external => Some("no broker at --bootstrap is killed"),
            "prefix" if !is_external => Some("it names topics on an external cluster only"),
            _ => None,
        }
    }

    pub(super) fn read_secrets(&mut self) -> Result<(), String> {
        let is_external = self.bootstrap.is_some();
        read_broker_config(
            &mut self.broker_config,
            !is_external && self.targets.contains(&Target::Broker),
        )?;
        self.clients.read(is_external)
    }

    /// Rejects flags that name no cluster, or that conflict.
    pub(super) fn check(&self) -> Result<(), String> {
        match &self.bootstrap {
            Some(addresses) => check_bootstrap(addresses),
            None => self.options().map(drop).map_err(|why| why.to_string()),
        }
    }

    fn validate(&self) -> Result<(), String> {
        let kafka = self.targets.contains(&Target::Kafka);
        if self.targets.len() > 1 && !self.broker_config.is_empty() {
            return Err(
                "--broker-config needs a single --target, because the brokers name their settings \
                 differently"
                    .to_owned(),
            );
        }
        if self.image.is_some() && !kafka {
            return Err("--image needs --target kafka".to_owned());
        }
        if kafka && !matches!(self.runtime, RuntimeName::Auto | RuntimeName::Docker) {
            return Err("--target kafka runs in containers only: --runtime docker".to_owned());
        }
        Ok(())
    }

    /// Validates the flags and converts them to those of a run, to select and prepare a runtime.
    pub(crate) fn options(&self) -> anyhow::Result<RunOptions> {
        self.validate().map_err(anyhow::Error::msg)?;
        // The runtime prepared for the reference broker also serves Kafka.
        let has = |target| self.targets.contains(&target);
        let target = if has(Target::Broker) {
            Target::Broker
        } else {
            Target::Kafka
        };
        let mut args = RunOptions::default();
        args.set_nemesis(Vec::new(), Choice::Named);
        args.derive(&flags::TARGET, Broker::Named(target));
        args.derive(&flags::IMAGE, self.image_of(target));
        args.derive(&flags::BROKER_CONFIG, self.broker_config.clone());
        args.derive(&flags::BROKERS, self.brokers);
        args.derive(&flags::OUT, self.out.clone());
        args.derive(&flags::RUNTIME, self.runtime);
        if has(Target::Kafka) && self.runtime == RuntimeName::Auto {
            args.derive(&flags::RUNTIME, RuntimeName::Docker);
        }
        args.validate().map_err(anyhow::Error::msg)?;
        Ok(args)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    pub fn parse(line: &str) -> BenchArgs {
        let clap = BenchArgs::augment_args(clap::Command::new("bench")).no_binary_name(true);
        let matches = clap.try_get_matches_from(line.split_whitespace());
        BenchArgs::from_arg_matches(&matches.expect("parses")).expect("parses")
    }

    #[test]
    fn both_targets_are_measured_in_the_same_runtime() {
        let args = |line| parse(line).options();
        let pair = args("--target broker,kafka").expect("possible");
        assert_eq!(pair.runtime(), RuntimeName::Docker);
        assert_eq!(pair.target(), Target::Broker);
        let kafka = args("--target kafka --image k:1").expect("possible");
        assert_eq!(kafka.get(&flags::IMAGE).as_deref(), Some("k:1"));
        assert!(args("--target kafka --runtime namespaces").is_err());
        assert!(args("--target broker,kafka --broker-config a=1").is_err());
        assert!(args("--image k:1").is_err());
    }
}
