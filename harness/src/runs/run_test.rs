//! Tests of a run's flags and schedule that need no cluster.

use super::*;
use harness_base::flag::{AnyFlag, Scope, Setting};
use harness_options::Workload;
use harness_options::repeat::replay_command;

fn args(line: &str) -> RunOptions {
    RunOptions::parsed(line.split_whitespace().map(str::to_owned)).expect("parses")
}

fn dry_run(line: &str, seed: u64) -> [String; 2] {
    let args = args(line);
    let schedule = schedule_of(&args, seed).expect("a schedule");
    [Form::Text, Form::Json].map(|form| shown(&args, &schedule, form))
}

#[test]
fn the_schedule_is_the_same_bytes_with_and_without_a_seeded_bug() {
    let faults = "--nemesis partition,kill,pause,delay-watermark";
    let with_bug = format!("{faults} --seeded-bug hw-is-leo");
    for seed in 0..50 {
        assert_eq!(dry_run(faults, seed), dry_run(&with_bug, seed));
        assert_ne!(dry_run(faults, seed), dry_run(faults, seed + 1));
    }
}

#[test]
fn the_replay_command_gives_the_same_run() {
    let original = args(
        "--nemesis kill,pause --messages 2000 --acks 1 --size 1K..2K --rate 500 \
         --seeded-bug M05 --runtime namespaces --cut-clients --overlap",
    );
    repeats(&original);
    let kafka = args(
        "--nemesis kill --target kafka --image registry.example/kafka:4.3.1 \
         --broker-config unclean.leader.election.enable=true --topic-config retention.ms=600000 \
         --durability fsync",
    );
    kafka.validate().expect("possible");
    repeats(&kafka);
}

fn repeats(original: &RunOptions) {
    let command = replay_command(original, 77, "results/x/");
    let words: Vec<&str> = command.split(' ').skip(5).collect();
    let mut replayed = args(&words.join(" "));
    assert_eq!(replayed.get(&flags::SEED), Some(77));
    replayed.retain(|it| !it.is(&flags::SEED));
    assert_eq!(replayed.settings, original.settings);
}

#[test]
fn a_schedule_with_its_settings_is_the_same_run_again() {
    let drawn = args(
        "--nemesis partition,kill --overlap --messages 2000 --size 1K..2K \
         --no-idempotence --topic-config retention.ms=600000 --topic-config segment.bytes=1000000 \
         --time 50",
    );
    let schedule = schedule_of(&drawn, 7).expect("a schedule");
    let dir = tempfile::tempdir().expect("temp dir");
    let file = dir.path().join("s.toml");
    std::fs::write(&file, shown(&drawn, &schedule, Form::Toml)).expect("written");
    let clap = <crate::commands::Cli as clap::CommandFactory>::command();
    let layer = harness_options::settings::schedule_layer(&clap, file.to_str().expect("a path"));
    let layer = layer.expect("its settings are understood");
    let words = layer
        .iter()
        .flat_map(|((_, flag), setting)| setting.words(flag));
    let words: Vec<String> = words.collect();
    let mut read = RunOptions::parsed(words).expect("flags");
    read.set(&flags::SCHEDULE, file);
    read.read_schedule().expect("understood");
    assert_eq!(read.faults.as_ref(), Some(&schedule.faults));
    assert_eq!(read.get(&flags::SEED), Some(7));
    let again = schedule_of(&read, 7).expect("a schedule");
    assert_eq!(again.faults, schedule.faults);
    let settings = |args: &RunOptions| {
        let config = args.resolve(7);
        // The file spells out the defaults that its faults depend on.
        let values = |flag: &&dyn AnyFlag| {
            let in_force = config.in_force(flag).into_iter();
            let mut values: Vec<String> = in_force.map(Setting::canonical_text).collect();
            if values.is_empty() {
                values.extend(flag.default_text().map(|text| flag.canonical(text)));
            }
            (flag.name, values)
        };
        let replaced = [
            flags::SCHEDULE.name,
            flags::NEMESIS.name,
            flags::OVERLAP.name,
        ];
        let is_compared = |flag: &&&dyn AnyFlag| {
            flag.scope != Scope::Invocation && !replaced.contains(&flag.name)
        };
        let values: Vec<_> = flags::ALL.iter().filter(is_compared).map(values).collect();
        (values, config.nemesis.to_string(), json!(config.chains))
    };
    assert_eq!(settings(&read), settings(&drawn));
}

#[test]
fn what_is_sent_and_when_is_a_function_of_the_seed_in_every_workload() {
    let sent = |args: &RunOptions, seed: u64| {
        let workload = args.resolve(seed).workload;
        let writers = workload.producer_plans(seed, args.partitions()).into_iter();
        let three =
            writers.map(|(mut plan, pace)| [0, 1, 2].map(|n| (pace.due(n), plan.next_batch())));
        three.collect::<Vec<_>>()
    };
    for workload in Workload::every() {
        let defaults = workload.defaults().iter();
        let valued = defaults.filter(|(_, value)| *value != "true");
        let words = valued.map(|(flag, value)| format!("--{flag}={value}"));
        let args = RunOptions::parsed(words).expect("flags");
        assert_eq!(sent(&args, 5), sent(&args, 5), "{}", workload.name());
        assert_ne!(sent(&args, 5), sent(&args, 6), "{}", workload.name());
    }
}
