//! The layout of the help. `-h` has examples, the commands and the common flags, and fits on two
//! screens. `--help` has every flag, under the same headings.

use clap::{Arg, Command};

pub const TEMPLATE: &str =
    "{about-with-newline}\n{before-help}{usage-heading} {usage}\n\n{all-args}{after-help}";

pub const FOOTER: &str = "\
These are the common flags; --help lists all flags and exit codes.
Exit codes: 0 valid, 1 invalid, 2 unknown, 3 vacuous, 4 stalled, 5 infrastructure.";

/// Each command, and its purpose.
const EXAMPLES: [(&str, &str); 6] = [
    (
        "harness list nemeses --target my.toml",
        "check your broker's target file",
    ),
    (
        "harness hunt --target my.toml --for 20m",
        "search that broker for bugs",
    ),
    (
        "harness --nemesis partition,kill",
        "one run on the reference broker",
    ),
    (
        "harness --bootstrap 127.0.0.1:9092",
        "one run on an external cluster",
    ),
    (
        "harness explain results/latest",
        "what went wrong in the last run",
    ),
    ("harness bundle results/latest", "pack it for a bug report"),
];

/// The commands that are listed first.
const FIRST: [&str; 8] = [
    "run", "hunt", "exec", "explain", "shrink", "cause", "bundle", "replay",
];

/// The flags of `run` under one heading.
struct Section {
    heading: &'static str,
    /// The flags that `-h` shows, each with its text there.
    common: &'static [(&'static str, &'static str)],
    others: &'static [&'static str],
}

#[rustfmt::skip]
const SECTIONS: [Section; 7] = [
    Section {
        heading: "Faults",
        common: &[
            ("nemesis", "Faults to inject (`harness list nemeses`), all, random or none"),
            ("overlap", "Inject faults during other faults"),
            ("schedule", "Take the faults from a schedule file"),
            ("dry-run", "Print the schedule of faults, and run nothing"),
        ],
        others: &["cut-clients", "requests", "recovery-limit", "failover-limit"],
    },
    Section {
        heading: "Workload",
        common: &[
            ("workload", "What clients do"),
            ("time", "Length of the main phase"),
            ("messages", "Minimum number of acknowledged messages"),
            ("partitions", "Partitions of the topic"),
            ("acks", "The producers' acks: 0, 1 or all"),
        ],
        others: &[
            "batch", "rate", "size", "producers", "trickles", "consumers", "transactions",
            "transaction-version", "transaction-kinds", "transaction-timeout", "processors",
            "group-protocol", "client-library", "compaction",
            "sub-via", "members", "hot", "no-idempotence", "repeat", "delivery-timeout", "pipeline",
            "new-producer-every", "delete-records", "change-topics", "slow-consumers",
        ],
    },
    Section {
        heading: "Your application or client",
        common: &[],
        others: &[
            "exec", "guarantee", "in-order", "input-rate", "exit-within", "verifiable-producer",
            "verifiable-consumer",
        ],
    },
    Section {
        heading: "Cluster",
        common: &[
            ("target", "The broker under test: broker, kafka or a file"),
            ("runtime", "Where it runs"),
            ("brokers", "Number of brokers"),
            ("broker-config", "A setting for every broker; may be repeated"),
            ("seeded-bug", "Switch on a bug in the reference broker"),
        ],
        others: &[
            "image", "replication-factor", "min-insync-replicas", "topic-config", "durability",
            "broker-binary", "odd", "secure", "keep",
        ],
    },
    Section {
        heading: "Runs and results",
        common: &[
            ("seed", "The seed of all random choices"),
            ("seeds", "Number of runs, with consecutive seeds"),
            ("fail-fast", "Stop at the first alarm"),
            ("json", "Print JSON on standard output"),
            ("out", "The folder for results"),
        ],
        others: &["keep-going", "tui", "compare-replicas", "no-restart", "fail-on", "shard"],
    },
    Section {
        heading: "External clusters and client settings",
        common: &[
            ("bootstrap", "Test the cluster at these addresses"),
            ("compose", "Test the running containers of a Compose file"),
            ("driver", "Test a cluster that your own commands control"),
            ("client-config-file", "TLS, SASL and other client settings"),
        ],
        others: &["client-config", "prefix", "topic"],
    },
    Section {
        heading: "Simulation only",
        common: &[],
        others: &[
            "ambush", "request-timeout", "offset-reset", "fetch-wait", "seek-by-time", "zombies",
        ],
    },
];

pub fn examples() -> String {
    let lines = EXAMPLES.map(|(command, purpose)| format!("  {command:41}# {purpose}"));
    format!("Examples:\n{}", lines.join("\n"))
}

pub fn order(command: Command) -> Command {
    let first = FIRST.iter().position(|name| *name == command.get_name());
    let place = first.unwrap_or(FIRST.len() + command.get_display_order());
    command.display_order(place)
}

/// Puts a flag of `run` under its heading, and shortens or hides it in `-h`.
pub fn arrange(flag: Arg) -> Arg {
    for section in &SECTIONS {
        let common = section
            .common
            .iter()
            .map(|&(name, text)| (name, Some(text)));
        let all = common.chain(section.others.iter().map(|&name| (name, None)));
        let mut all = all.enumerate();
        let Some((place, (_, brief))) = all.find(|(_, it)| flag.get_long() == Some(it.0)) else {
            continue;
        };
        let flag = flag.help_heading(section.heading).display_order(place);
        let full = flag.get_long_help().or(flag.get_help()).cloned();
        return match brief.zip(full) {
            Some((brief, full)) => flag.help(brief).long_help(full),
            None => flag.hide_short_help(true),
        };
    }
    flag
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn the_short_help_fits_on_two_screens_and_begins_with_examples() {
        let help = Cli::command().term_width(100).render_help().to_string();
        assert!(help.lines().count() <= 90, "{help}");
        assert!(help.lines().all(|line| line.len() <= 100), "{help}");
        assert_eq!(help.lines().nth(2), Some("Examples:"), "{help}");
        for section in SECTIONS.iter().filter(|it| !it.common.is_empty()) {
            assert!(
                help.contains(&format!("\n{}:\n", section.heading)),
                "{help}"
            );
        }
    }

    #[test]
    fn every_flag_of_a_run_has_a_heading_and_is_in_the_long_help() {
        let mut command = Cli::command();
        let flags = Vec::from_iter(command.get_arguments().cloned());
        let help = command.render_long_help().to_string();
        for flag in &flags {
            let name = flag.get_long().expect("a run has only flags");
            assert!(flag.get_help_heading().is_some(), "add {name} to SECTIONS");
            assert!(help.contains(&format!("\n      --{name}")), "{name}");
        }
        let listed = SECTIONS.iter().map(|it| it.common.len() + it.others.len());
        assert_eq!(listed.sum::<usize>(), flags.len());
    }

    #[test]
    fn the_examples_are_understood() {
        for (example, _) in EXAMPLES {
            let parsed = Cli::command().try_get_matches_from(example.split(' '));
            assert!(parsed.is_ok(), "{example}: {parsed:?}");
        }
    }
}
