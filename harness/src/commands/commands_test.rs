//! Tests of the command line: exit codes, defaults, typos.

use clap::CommandFactory as _;
use clap::Parser as _;
use nemesis_core::FaultKind;

use super::*;
use harness_options::{DurabilityName, NemesisList, RunOptions, Workload};
use harness_workload::clients::Acks;

fn words(line: &str) -> Vec<OsString> {
    let words = std::iter::once("harness").chain(line.split_whitespace());
    words.map(OsString::from).collect()
}

fn try_parse(line: &str) -> Result<RunOptions, clap::Error> {
    let cli = Cli::try_parse_from(words(line))?;
    match cli.command {
        None => Ok(cli.run),
        Some(Command::Run(args)) => Ok(*args),
        Some(other) => panic!("{other:?}"),
    }
}

fn parse(line: &str) -> RunOptions {
    try_parse(line).expect("parses")
}

/// Asserts that validation rejects the flags, with `text` in its message.
fn assert_refused(args: &RunOptions, text: &str) {
    let why = args.validate().expect_err("refused");
    assert!(why.contains(text), "{why}");
}

#[test]
fn the_definition_is_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn run_is_the_default_command_with_the_default_workload() {
    let bare = parse("--nemesis partition");
    let named = parse("run --nemesis partition");
    for args in [bare, named] {
        assert_eq!(args.get(&flags::WORKLOAD), Workload::Batch);
        assert_eq!(
            (
                args.get(&flags::PRODUCERS),
                args.get(&flags::CONSUMERS),
                args.get(&flags::BROKERS)
            ),
            (4, 2, 3)
        );
        assert_eq!(args.get(&flags::TRICKLES), 6);
        assert_eq!(
            (args.partitions(), args.messages(), args.get(&flags::BATCH)),
            (6, 100_000, 5000)
        );
        assert_eq!(
            (args.get(&flags::ACKS), args.idempotence()),
            (Acks::All, true)
        );
        assert_eq!(
            (args.replication_factor(), args.min_insync_replicas()),
            (3, 2)
        );
        assert_eq!(args.get(&flags::SIZE), 100..=10_240);
        assert!(args.validate().is_ok());
    }
}

#[test]
fn large_batch_has_the_storys_own_defaults() {
    let args = parse("--workload large-batch");
    assert_eq!((args.messages(), args.partitions()), (5000, 3));
    assert_eq!(args.nemesis(), NemesisList::default());
}

#[test]
fn usage_errors_are_64_and_help_is_0() {
    let exit = |line| main(words(line));
    assert_eq!(exit("--no-such-flag"), Exit::Usage);
    assert_eq!(exit("--nemesis volcano"), Exit::Usage);
    assert_eq!(exit("--messages 0"), Exit::Usage);
    assert_eq!(exit("--size 9..1"), Exit::Usage);
    assert_eq!(exit("no-such-command"), Exit::Usage);
    assert_eq!(exit("--runtime external"), Exit::Usage);
    assert_eq!(
        exit("--min-insync-replicas 3 --replication-factor 2"),
        Exit::Usage
    );
    assert_eq!(exit("--help"), Exit::Valid);
    assert_eq!(exit("--version"), Exit::Valid);
    assert_eq!(exit("check /no/such/folder"), Exit::BadInput);
}

#[test]
fn typos_are_answered_with_what_was_meant() {
    let says = |line| try_parse(line).expect_err("a typo").to_string();
    assert!(says("--nemesis partiton").contains("did you mean `partition`?"));
    assert!(says("--nemesis kill,puase").contains("did you mean `pause`?"));
    assert!(says("--seeded-bug hw-is-loe").contains("did you mean `hw-is-leo`?"));
    assert!(says("--nemsis kill").contains("--nemesis"));
    assert!(says("--workload bach").contains("batch"));
}

#[test]
fn lists_of_faults_are_read_and_repeated_ones_count_once() {
    let args = parse("--nemesis partition,kill,partition");
    assert_eq!(args.nemesis().to_string(), "partition,kill");
    let none = parse("--nemesis none");
    assert_eq!(none.nemesis().to_string(), "none");
}

#[test]
fn sizes_are_read() {
    let size = |text| try_parse(&format!("--size {text}")).map(|args| args.get(&flags::SIZE));
    assert_eq!(size("1K..2K").expect("parses"), 1024..=2048);
    assert_eq!(size("100..=200").expect("parses"), 100..=200);
    assert_eq!(size("512").expect("parses"), 512..=512);
    assert!(size("10..20").is_err(), "no room for value and checksum");
    assert!(size("1..1G").is_err());
}

#[test]
fn a_cluster_known_only_by_address_has_no_process_faults() {
    let external = parse("--bootstrap h:9092 --nemesis none");
    assert_eq!(external.runtime(), RuntimeName::External);
    assert!(external.validate().is_ok());
    let faults = parse("--bootstrap h:9092 --nemesis kill");
    assert_refused(&faults, "needs control of the brokers");
    // Client faults remain possible, because the harness runs the clients.
    let all = parse("--bootstrap h:9092 --nemesis all");
    let kinds = [FaultKind::ClientCrash, FaultKind::ZombieClient];
    assert_eq!(all.nemesis().0, kinds);
    assert_eq!(all.validate(), Ok(()));
    let large = parse("--workload large-batch --nemesis client-crash");
    assert_refused(&large, "not large-batch");
}

#[test]
fn what_apache_kafka_does_not_have_is_refused_by_name() {
    for (line, text) in [
        ("--target kafka --runtime sim", "--runtime docker"),
        ("--target kafka --runtime namespaces", "--runtime docker"),
        ("--target kafka --seeded-bug M05", "--target kafka"),
        ("--image mine:1", "--target kafka"),
    ] {
        assert_refused(&parse(line), text);
    }
    let kafka = parse("--target kafka");
    assert_eq!(kafka.validate(), Ok(()));
    assert_eq!(kafka.durability(), DurabilityName::Replicated);
}

#[test]
fn groups_are_for_brokers_that_have_them() {
    let sized = |line: &str| parse(line).sized();
    assert_eq!(sized("").members(), 2);
    assert!(sized("").coordinators().is_empty());
    assert_eq!(
        sized("--members 2").coordinators(),
        [nemesis_core::Target::GroupCoordinator]
    );
    for flags in [
        "--members 0",
        "--target kafka",
        "--bootstrap 127.0.0.1:1",
        "--workload large-batch",
        "--broker-binary /bin/true",
    ] {
        assert!(!sized(flags).has_group(), "{flags:?}");
    }
    assert_eq!(sized("--sub-via subscribe").validate(), Ok(()));
    for [flag, value] in [["--broker-binary", "/bin/true"], ["--members", "1"]] {
        assert_refused(&sized(&format!("--sub-via subscribe {flag} {value}")), flag);
    }
    let kafka = parse("--sub-via subscribe --target kafka");
    assert_eq!(kafka.validate(), Ok(()));
}

#[test]
fn a_workload_sets_what_nobody_else_set() {
    let around = settings::Surroundings::default();
    let understood = |line| match super::parse(words(line), &around, &mut Origins::default()) {
        Ok(Command::Run(args)) => *args,
        other => panic!("{other:?}"),
    };
    let slow = understood("--workload slow-consumers");
    assert_eq!(
        (
            slow.get(&flags::CONSUMERS),
            slow.get(&flags::SLOW_CONSUMERS)
        ),
        (4, 2)
    );
    let own = understood("run --workload slow-consumers --consumers 8");
    assert_eq!(
        (own.get(&flags::CONSUMERS), own.get(&flags::SLOW_CONSUMERS)),
        (8, 2)
    );
    let usual = understood("--dry-run");
    assert_eq!(
        (
            usual.get(&flags::CONSUMERS),
            usual.get(&flags::SLOW_CONSUMERS)
        ),
        (2, 0)
    );
}

#[test]
fn every_flag_is_explained() {
    for command in std::iter::once(&Cli::command()).chain(Cli::command().get_subcommands()) {
        for argument in command.get_arguments().filter(|a| a.get_id() != "help") {
            assert!(
                argument.get_help().is_some(),
                "{} of {} has no help",
                argument.get_id(),
                command.get_name()
            );
        }
    }
}

#[test]
fn a_copy_of_a_compose_project_has_no_existing_topic() {
    let words = "--compose c.yml --topic t --nemesis new-disk".split(' ');
    let args = RunOptions::parsed(words.map(str::to_owned)).expect("flags");
    assert_refused(&args, "fresh volumes");
}

#[test]
fn requests_that_bypass_the_proxy_are_refused() {
    let line = "--bootstrap h:9092 --nemesis delay-request --requests delete-records";
    let args = RunOptions::parsed(line.split(' ').map(str::to_owned)).expect("flags");
    assert_refused(&args, "cannot affect delete-records");
}
