//! The layout of the help. `-h` has examples, the commands and the common flags, and fits on two
//! screens. `--help` has every flag, under the same headings.

use clap::Arg;
use harness_base::flag::Section;

use crate::options::flags;

pub const TEMPLATE: &str =
    "{about-with-newline}\n{before-help}{usage-heading} {usage}\n\n{all-args}{after-help}";

pub const FOOTER: &str = "\
These are the common flags; --help lists all flags and exit codes.
Exit codes: 0 valid, 1 invalid, 2 unknown, 3 vacuous, 4 stalled, 5 infrastructure.";

/// Each command, and its purpose.
const EXAMPLES: [(&str, &str); 6] = [
    (
        "harness conform --target my.toml",
        "check your broker's protocol",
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

pub fn examples() -> String {
    let lines = EXAMPLES.map(|(command, purpose)| format!("  {command:41}# {purpose}"));
    format!("Examples:\n{}", lines.join("\n"))
}

/// Puts a flag of `run` under its heading, the common ones first, and shortens or hides it in `-h`.
pub fn arrange(arg: Arg) -> Arg {
    let Some(flag) = flags::named(arg.get_id().as_str()) else {
        return arg;
    };
    let place = arg.get_display_order() + flag.brief.map_or(flags::ALL.len(), |_| 0);
    let arg = arg.display_order(place).help_heading(match flag.section {
        Section::Faults => "Faults",
        Section::Workload => "Workload",
        Section::Application => "Your application or client",
        Section::Cluster => "Cluster",
        Section::Results => "Runs and results",
        Section::External => "External clusters and client settings",
        Section::Simulation => "Simulation only",
    });
    match flag.brief.zip(arg.get_help().cloned()) {
        Some((brief, full)) => arg.help(brief).long_help(full),
        None => arg.hide_short_help(true),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::commands::Cli;

    #[test]
    fn the_short_help_fits_on_two_screens_and_begins_with_examples() {
        let help = Cli::command().term_width(100).render_help().to_string();
        assert!(help.lines().count() <= 90, "{help}");
        assert!(help.lines().all(|line| line.len() <= 100), "{help}");
        assert_eq!(help.lines().nth(2), Some("Examples:"), "{help}");
        for heading in ["Faults", "Workload", "Cluster", "Runs and results"] {
            assert!(help.contains(&format!("\n{heading}:\n")), "{help}");
        }
    }

    #[test]
    fn every_flag_of_a_run_has_a_heading_and_is_in_the_long_help() {
        let mut command = Cli::command();
        let flags = Vec::from_iter(command.get_arguments().cloned());
        let help = command.render_long_help().to_string();
        for flag in &flags {
            let name = flag.get_long().expect("a run has only flags");
            assert!(flag.get_help_heading().is_some(), "{name}");
            assert!(help.contains(&format!("\n      --{name}")), "{name}");
        }
    }

    #[test]
    fn the_examples_are_understood() {
        for (example, _) in EXAMPLES {
            let parsed = Cli::command().try_get_matches_from(example.split(' '));
            assert!(parsed.is_ok(), "{example}: {parsed:?}");
        }
    }
}
