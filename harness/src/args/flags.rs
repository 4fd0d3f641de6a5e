//! The list of flags that are declared beside their code, as a [`Flag`]. `RunArgs` is a released
//! struct with public fields, so a new flag goes here; see `docs/dev/add-a-workload.md`.

use clap::{Arg, ArgAction, value_parser};
use harness_base::flag::{Flag, Flags};
use harness_workload::workloads;

use super::settings::Given;

#[rustfmt::skip]
const FLAGS: &[Flag] = &[
    workloads::EXEC,
    workloads::GUARANTEE,
    workloads::IN_ORDER,
    workloads::INPUT_RATE,
    workloads::EXIT_WITHIN,
    workloads::VERIFIABLE_PRODUCER,
    workloads::VERIFIABLE_CONSUMER,
    workloads::TOPIC,
    workloads::TRANSACTION_VERSION,
    workloads::TRANSACTION_KINDS,
    workloads::TRANSACTION_TIMEOUT,
    workloads::PROCESSORS,
    workloads::GROUP_PROTOCOL,
    workloads::CLIENT_LIBRARY,
    workloads::NEW_PRODUCER_EVERY,
    super::requests_flag::REQUESTS,
    workloads::DELETE_RECORDS,
    workloads::COMPACTION,
    harness_run::COMPARE_REPLICAS,
    harness_run::FAILOVER_LIMIT,
    harness_run::NO_RESTART,
    workloads::CHANGE_TOPICS,
    workloads::SLOW_CONSUMERS,
];

pub(super) fn arguments() -> impl Iterator<Item = Arg> {
    FLAGS.iter().map(|flag| {
        let arg = Arg::new(flag.name).long(flag.name).help(flag.help);
        if let Some((value_name, check)) = flag.text {
            let checked = move |text: &str| check(text).map(|()| text.to_owned());
            return arg.value_name(value_name).value_parser(checked);
        }
        let Some((default, max)) = flag.number else {
            return arg.action(ArgAction::SetTrue);
        };
        // Clap keeps a default for the life of the program.
        let default: &str = default.to_string().leak();
        let range = value_parser!(u32).range(0..=i64::from(max));
        let arg = arg.value_name("N").default_value(default);
        arg.value_parser(range)
    })
}

pub(super) fn values(given: &[Given]) -> Flags {
    let mut flags = Flags::default();
    for flag in FLAGS {
        let values = given.iter().find(|(name, _)| name == flag.name);
        match values.and_then(|(_, values)| values.last()) {
            Some(value) if flag.text.is_some() => flags.set_text(flag, value),
            // Clap has checked the numbers, and a switch is `true`.
            Some(value) => flags.set(flag, value.parse().unwrap_or(1)),
            None => {}
        }
    }
    flags
}
