//! The help of `harness hunt`. `-h` has examples and the common flags, and `--help` has all.

use clap::Arg;
use harness_base::flag::{Definition, InHunts, Scope, Section};
use harness_options::flags;

use crate::dry_run;

pub const EXAMPLES: &str = "\
Examples:
  harness hunt --target my.toml --for 20m           # search your broker
  harness hunt --target my.toml --baseline image=v1 # fail only if it is worse than that build
  harness hunt --compose compose.yaml --no-restart  # search a running cluster
  harness hunt --application app.toml -- ./app      # search for faults that break an application";

pub const FOOTER: &str = "\
These are the common flags; --help lists all flags, what is drawn, and the exit codes.
To keep a switch off in every run, add =false, as in --transactions=false.
Exit codes: 0 no finding, 1 invalid, 2 inconclusive, 3 vacuous, 4 stalled, 5 infrastructure.";

pub const EXIT_CODES: &str = "\
Exit codes:
   0  no finding: drawn plans were run, and nothing was found that is not accepted;
      with --baseline, only a regression counts as a finding
   1  invalid: a run has a forbidden anomaly, or a conformance case fails
   2  inconclusive: the hunt was interrupted, ran no drawn plan, or could not judge most runs
   3  vacuous: no drawn plan exercised enough, or a named kind of fault never took effect
   4  stalled: nothing is proven lost, but progress stopped in a run, or a broker exited
   5  infrastructure: there was no cluster, the test bed failed in most runs, or a result is lost
  64  usage: the command line is wrong
  65  bad input: a file is malformed
  70  internal error: a bug in the harness";

/// The flags of `run` that `-h` shows.
const COMMON: [&str; 16] = [
    "accepted",
    "nemesis",
    "dry-run",
    "seed",
    "jobs",
    "json",
    "out",
    "target",
    "runtime",
    "bootstrap",
    "compose",
    "kubernetes",
    "selector",
    "driver",
    "client-config-file",
    "no-restart",
];

/// Adapts the help of a flag of `run` to a hunt.
pub fn arrange(flag: &Definition, arg: Arg) -> Arg {
    if flag.in_hunts == InHunts::Nowhere || flag.name == flags::EXEC.name {
        return arg.hide(true);
    }
    let as_for_run = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let long_help = match (own_help(flag), flag.drawn_range) {
        (Some(own), _) => flag.help_with_unit(own),
        (None, Some(range)) => format!("{} [drawn: {range}]", without_default(&as_for_run)),
        (None, None) => as_for_run,
    };
    arg.help_heading(heading(flag))
        .help(short_help(flag).unwrap_or(&long_help).to_owned())
        .long_help(long_help)
        .hide_default_value(flag.drawn_range.is_some() && !flag.is_switch())
        .hide_short_help(!COMMON.contains(&flag.name))
}

fn heading(flag: &Definition) -> &'static str {
    match flag.scope {
        Scope::Invocation => "The job",
        Scope::Cluster => "The cluster",
        Scope::Run if flag.section == Section::Application => "An application, after --",
        Scope::Run if flag.drawn_range.is_some() || flag.name == flags::NEMESIS.name => {
            "Settings that are drawn unless given"
        }
        Scope::Run => "Further settings of every run",
    }
}

/// The help of a flag that means something else in a hunt.
fn own_help(flag: &Definition) -> Option<&'static str> {
    Some(match flag.name {
        "seed" => "The seed of the first run [default: a fresh one]",
        "shard" => "Run the K-th of every N seeds (3/16, auto or auto/16); needs --seed",
        "nemesis" => "The fault kinds to draw from [default: all that the cluster must survive]",
        "time" => {
            "The length of each run's main phase, which is extended if its faults take longer. \
             --for is the length of the hunt [drawn: as long as the faults of the plan take]"
        }
        "json" => "One JSON object on standard output",
        "dry-run" => dry_run::HELP,
        _ => return None,
    })
}

fn short_help(flag: &Definition) -> Option<&'static str> {
    match flag.name {
        "nemesis" => Some("The fault kinds to draw from [default: all]"),
        "no-restart" => Some("Never restart all brokers at the end of a run"),
        "seed" => Some("The seed of the first run"),
        "jobs" => Some("The most clusters at once [default: as many as fit]"),
        "dry-run" => Some("Say what the hunt may do, and do nothing"),
        _ => flag.brief,
    }
}

/// A help text without the default of a single run, which clap's convention puts at its end.
fn without_default(help: &str) -> &str {
    help.split_once(" [default:").map_or(help, |(text, _)| text)
}
