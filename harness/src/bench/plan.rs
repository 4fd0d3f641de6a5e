//! The benchmark cases: a base case, and variations that each change one parameter.

use std::time::Duration;

use serde::Serialize;

use super::args::BenchArgs;
use harness_kafka::kafka::TransactionVersion;
use harness_options::{DurabilityName, Target};
use harness_workload::clients::Acks;

/// Time for connections, first segments and the client's own ramp-up.
pub const WARM_UP: Duration = Duration::from_secs(2);

/// How long Kafka's JVM is given to compile its request paths. JIT compilation counts requests, not
/// bytes, so a moderate rate does it without filling the disk.
const JVM_WARM_UP: Duration = Duration::from_secs(60);
const JVM_WARM_UP_RATE: f64 = 10_000.0;

const FLOOR: &str = "floor";

/// The offered load.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case", tag = "kind", content = "value")]
pub enum Load {
    /// As fast as the client's queue allows.
    Full,
    /// Messages per second over all producers, regardless of the cluster's speed (open loop).
    Rate(f64),
    /// A fraction of the base case's throughput.
    ShareOfBase(f64),
}

/// The parameters of one load case.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Case {
    /// Describes the difference from the base case.
    pub name: String,
    /// 0, 1 or all.
    pub acks: String,
    /// Payload in bytes.
    pub size: usize,
    pub partitions: i32,
    pub producers: u32,
    /// Consumers that read the tail concurrently.
    pub consumers: u32,
    pub load: Load,
}

const BASE: &str = "base";

impl Case {
    pub(crate) fn is_base(&self) -> bool {
        self.name == BASE
    }

    /// The name as it is printed. Stored results and `--only` keep the plural after a 1.
    pub fn title(&self) -> &str {
        let singular = self.name.strip_suffix('s');
        singular
            .filter(|it| it.starts_with("1 "))
            .unwrap_or(&self.name)
    }

    pub fn acks(&self) -> Acks {
        self.acks.parse().expect("made from a parsed one")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupCase {
    /// One group rebalances repeatedly.
    Rebalance { members: u32 },
    /// Each group commits again as soon as its last commit is acknowledged.
    Commits { groups: u32 },
}

impl GroupCase {
    pub fn name(self) -> String {
        let plural = |count| if count == 1 { "" } else { "s" };
        match self {
            Self::Rebalance { members } => {
                format!("rebalances of {members} member{}", plural(members))
            }
            Self::Commits { groups } => format!("commits of {groups} group{}", plural(groups)),
        }
    }
}

fn all_of_groups(args: &BenchArgs) -> impl Iterator<Item = GroupCase> {
    let rebalances = args
        .members
        .iter()
        .map(|&members| GroupCase::Rebalance { members });
    rebalances.chain([1, 64].map(|groups| GroupCase::Commits { groups }))
}

fn is_chosen(args: &BenchArgs, name: &str) -> bool {
    args.only.is_empty() || args.only.iter().any(|word| name.contains(word))
}

/// Whether the plain relay is measured. It shares the disk only with a managed cluster.
pub fn has_floor(args: &BenchArgs) -> bool {
    args.bootstrap.is_none() && args.targets.contains(&Target::Broker) && is_chosen(args, FLOOR)
}

/// The rate at which the disk alone is measured after `case`, if it is.
pub fn disk_rate(case: &Case, durability: Option<DurabilityName>) -> Option<f64> {
    match (case.load, durability) {
        (Load::Rate(rate), Some(DurabilityName::Fsync)) => Some(rate),
        _ => None,
    }
}

/// The unmeasured loads that precede a cluster's cases, with their durations. If Kafka is among the
/// targets, every target gets them.
pub fn warm_ups(args: &BenchArgs) -> Vec<(Case, Duration)> {
    if args.bootstrap.is_some() || !args.targets.contains(&Target::Kafka) {
        return Vec::new();
    }
    let steady = Case {
        consumers: 3,
        load: Load::Rate(JVM_WARM_UP_RATE),
        ..base()
    };
    vec![(steady, JVM_WARM_UP), (base(), args.seconds)]
}

pub fn of_groups(args: &BenchArgs) -> Vec<GroupCase> {
    let chosen = |case: &GroupCase| is_chosen(args, &case.name());
    all_of_groups(args).filter(chosen).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionCase {
    pub producers: u32,
    pub version: TransactionVersion,
}

impl TransactionCase {
    pub fn name(self) -> String {
        // Without the word "producers", by which `--only` selects other cases.
        let version = self.version.level();
        format!(
            "transactions, {} at a time, version {version}",
            self.producers
        )
    }
}

fn all_of_transactions() -> impl Iterator<Item = TransactionCase> {
    let of = |version| [1, 64].map(|producers| TransactionCase { producers, version });
    [TransactionVersion::V1, TransactionVersion::V2]
        .into_iter()
        .flat_map(of)
}

pub fn of_transactions(args: &BenchArgs) -> Vec<TransactionCase> {
    let chosen = |case: &TransactionCase| is_chosen(args, &case.name());
    all_of_transactions().filter(chosen).collect()
}

/// Returns the selected load cases, base case first. Fails if a word of `--only` matches none.
pub fn cases(args: &BenchArgs) -> Result<Vec<Case>, String> {
    let mut cases = all(args);
    let has = |case: &Case, word: &String| case.name.contains(word.as_str());
    let names = cases.iter().map(|case| case.name.clone());
    let names: Vec<String> = names
        .chain(all_of_groups(args).map(GroupCase::name))
        .chain(all_of_transactions().map(TransactionCase::name))
        .chain([FLOOR.to_owned()])
        .collect();
    if let Some(word) = args
        .only
        .iter()
        .find(|word| !names.iter().any(|name| name.contains(*word)))
    {
        return Err(format!(
            "--only {word} matches no case; the cases are {}",
            names.join(", ")
        ));
    }
    if !args.only.is_empty() {
        let chosen = |case: &Case| args.only.iter().any(|word| has(case, word));
        let share = |case: &Case| matches!(case.load, Load::ShareOfBase(_));
        let needs_base = cases.iter().any(|case| share(case) && chosen(case));
        cases.retain(|case| chosen(case) || (needs_base && case.is_base()));
    }
    Ok(cases)
}

fn base() -> Case {
    Case {
        name: BASE.to_owned(),
        acks: Acks::All.to_string(),
        size: 1_000,
        partitions: 6,
        producers: 4,
        consumers: 0,
        load: Load::Full,
    }
}

fn all(args: &BenchArgs) -> Vec<Case> {
    let base = base();
    let mut cases = vec![base.clone()];
    let mut vary = |name: &str, change: &dyn Fn(&mut Case)| {
        let mut case = base.clone();
        name.clone_into(&mut case.name);
        change(&mut case);
        cases.push(case);
    };
    vary("half the load", &|it| it.load = Load::ShareOfBase(0.5));
    for &rate in &args.rates {
        let load = Load::Rate(rate.into());
        vary(&format!("{rate} a second"), &|it| it.load = load);
    }
    vary("3 consumers at the tail", &|it| it.consumers = 3);
    vary("acks=1", &|it| it.acks = Acks::One.to_string());
    for &n in args.sizes.iter().filter(|n| **n != base.size) {
        vary(&format!("{n} bytes"), &|it| it.size = n);
    }
    for &n in args.partitions.iter().filter(|n| **n != base.partitions) {
        vary(&format!("{n} partitions"), &|it| it.partitions = n);
    }
    for &n in args.producers.iter().filter(|n| **n != base.producers) {
        vary(&format!("{n} producers"), &|it| it.producers = n);
    }
    cases
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::bench::args::tests::parse;

    #[test]
    fn one_thing_is_changed_at_a_time_and_every_case_has_its_own_name() {
        let cases = cases(&parse("")).expect("all of them");
        assert!(cases[0].is_base());
        let names: BTreeSet<&str> = cases.iter().map(|case| case.name.as_str()).collect();
        assert_eq!(names.len(), cases.len());
        let base = &cases[0];
        for case in &cases[1..] {
            let changed = [
                case.acks != base.acks,
                case.size != base.size,
                case.partitions != base.partitions,
                case.producers != base.producers,
                case.consumers != base.consumers,
                case.load != base.load,
            ];
            assert_eq!(changed.iter().filter(|c| **c).count(), 1, "{case:?}");
        }
    }

    #[test]
    fn both_brokers_are_warmed_up_if_one_is_kafka() {
        assert_eq!(warm_ups(&parse("")), []);
        let both = warm_ups(&parse("--target broker,kafka"));
        assert_eq!(both[0].1, JVM_WARM_UP);
        assert_eq!(both, warm_ups(&parse("--target kafka")));
    }

    #[test]
    fn cases_are_chosen_by_a_part_of_their_name() {
        let chosen = |line| {
            let cases = cases(&parse(line))?;
            Ok::<Vec<String>, String>(cases.into_iter().map(|case| case.name).collect())
        };
        let bytes = chosen("--only bytes --sizes 100,1000,5000");
        assert_eq!(bytes.unwrap(), ["100 bytes", "5000 bytes"]);
        let half = chosen("--only half,acks");
        assert_eq!(half.unwrap(), ["base", "half the load", "acks=1"]);
        let line = "--only rebalance --members 7";
        assert!(chosen(line).unwrap().is_empty());
        assert_eq!(
            of_groups(&parse(line)),
            [GroupCase::Rebalance { members: 7 }]
        );
        let unknown = chosen("--only half,volcano").unwrap_err();
        assert!(
            unknown.contains("volcano") && unknown.contains("acks=1"),
            "{unknown}"
        );
    }
}
