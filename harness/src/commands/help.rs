//! The layout of the help. The program's has examples, the commands and the common flags, and fits
//! on two screens. `run --help` has every flag, under the same headings.

use std::ffi::OsString;

use clap::{Arg, Command};
use harness_base::flag::{Definition, Registry, Section};

use harness_options::flags;

use super::manual;

pub const TEMPLATE: &str =
    "{about-with-newline}\n{before-help}{usage-heading} {usage}\n\n{all-args}{after-help}";

pub const FOOTER: &str = "\
These are the common flags. `harness run --help` has all flags and exit codes.
Exit codes: 0 valid, 1 invalid, 2 unknown, 3 vacuous, 4 stalled, 5 infrastructure.";

/// Each command, and its purpose.
const EXAMPLES: [(&str, &str); 4] = [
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
        "harness explain results/latest",
        "what went wrong in the last run",
    ),
];

pub fn examples() -> String {
    let lines = EXAMPLES.map(|(command, purpose)| format!("  {command:41}# {purpose}"));
    format!("Examples:\n{}", lines.join("\n"))
}

/// The subcommands by task.
#[rustfmt::skip]
const TASKS: [(&str, &[&str]); 4] = [
    ("Commands that test", &["conform", "hunt", "test", "run", "bench", "exec", "fault"]),
    ("Commands for a failed run", &["explain", "replay", "shrink", "cause", "bundle"]),
    ("Commands for stored runs", &["check", "report", "diff", "index", "confidence", "collect"]),
    ("Commands for your setup", &["doctor", "heal", "image", "config", "list", "completions"]),
];

/// The same program for printing its help. clap knows only one list of subcommands, so that list is
/// hidden, and one for each task stands before the flags.
pub fn with_commands_by_task(program: Command) -> Command {
    let heading = *program.get_styles().get_header();
    let literal = *program.get_styles().get_literal();
    let mut lists = String::new();
    for (task, names) in TASKS {
        lists += &format!("{heading}{task}:{heading:#}\n");
        for name in names {
            let command = program.find_subcommand(name).expect("a subcommand");
            let about = command.get_about().cloned().unwrap_or_default();
            lists += &format!("  {literal}{name:12}{literal:#} {about}\n");
        }
        lists += "\n";
    }
    let manual = manual::paragraph();
    let (_, exit_codes) = FOOTER.split_once('\n').expect("two lines");
    let arranged = |command| ending_with(with_workload_together(command), &manual);
    program
        .mut_args(for_newcomers)
        .after_help(format!("{exit_codes}\n\n{manual}"))
        .mut_subcommands(|command| arranged(command).hide(true))
        .override_usage("harness [COMMAND] [OPTIONS]")
        .help_template(TEMPLATE.replace("{all-args}", &format!("{lists}{{all-args}}")))
}

/// Leaves only the flags of a first run in the program's own help, under one heading.
fn for_newcomers(arg: Arg) -> Arg {
    use flags::{BOOTSTRAP, DRY_RUN, NEMESIS, OUT, RUNTIME, TARGET, TIME};
    let first = [
        TARGET.name,
        BOOTSTRAP.name,
        NEMESIS.name,
        TIME.name,
        RUNTIME.name,
        OUT.name,
        DRY_RUN.name,
    ];
    let takes_values = arg.get_action().takes_values();
    match first.iter().position(|name| arg.get_id() == name) {
        Some(place) => arg
            .help_heading("Flags of a first run (`harness run --help` has all)")
            .hide_possible_values(takes_values)
            .display_order(place),
        None => arg.hide_short_help(true),
    }
}

/// The arguments that ask for the same help. That of the whole program is always the short one.
pub fn with_short_help_of_program(program: &Command, arguments: &[OsString]) -> Vec<OsString> {
    let names_command = |word: &OsString| program.find_subcommand(word).is_some();
    match &arguments[1..] {
        [first, ..] if names_command(first) => arguments.to_vec(),
        [help, _, ..] if help == "help" => arguments.to_vec(),
        _ => vec![arguments[0].clone(), "-h".into()],
    }
}

/// Appends a paragraph to the command's `--help`, if that has more to say than its `-h`.
fn ending_with(command: Command, paragraph: &str) -> Command {
    let Some(ending) = command.get_after_long_help().map(ToString::to_string) else {
        return command;
    };
    command.after_long_help(format!("{}\n\n{paragraph}", ending.trim_end()))
}

/// The heading of the workload's flags that [`WORKLOAD_PARTS`] does not name.
const LOAD: &str = "Workload: load";

#[rustfmt::skip]
static WORKLOAD_PARTS: [(&str, Registry); 4] = {
    use flags::*;
    [
        ("Workload: topics", &[
            &COMPACTION, &ADMINISTER, &CHANGE_TOPICS, &DELETE_RECORDS, &CHANGE_SETTINGS,
        ]),
        ("Workload: clients and their requests", &[
            &RANDOM_RECORDS, &COMPRESSION, &RANDOM_VERSIONS, &RANDOM_ARGUMENTS, &RANDOM_READS,
            &CLIENT_LIBRARY, &NO_IDEMPOTENCE, &PIPELINE, &NEW_PRODUCER_EVERY, &DELIVERY_TIMEOUT,
            &REQUEST_TIMEOUT, &SEEK_BY_TIME, &OFFSET_RESET, &FETCH_WAIT, &CONFORM, &MAX_VERSIONS,
            &IGNORE_ACKED_OFFSETS,
        ]),
        ("Workload: transactions", &[
            &TRANSACTIONS, &TRANSACTION_VERSION, &TRANSACTION_KINDS, &TRANSACTION_TIMEOUT,
            &PROCESSORS, &ZOMBIES,
        ]),
        ("Workload: consumer groups", &[
            &SUB_VIA, &MEMBERS, &GROUP_PROTOCOL, &STATIC_MEMBERS, &GROUP_CHURN, &IDLE_CLIENTS,
        ]),
    ]
};

fn workload_heading(flag: &Definition) -> &'static str {
    let mut parts = WORKLOAD_PARTS.iter();
    let part = parts.find(|(_, members)| members.iter().any(|member| member.name == flag.name));
    part.map_or(LOAD, |(heading, _)| heading)
}

/// clap prints each heading where its first flag is, and the order of the flags is that in which a
/// hunt draws them. So this moves the flags that stand among those of the workload to the end.
fn with_workload_together(command: Command) -> Command {
    let is_of_workload =
        |heading: &str| heading == LOAD || WORKLOAD_PARTS.iter().any(|(part, _)| *part == heading);
    let from_workload = command
        .get_arguments()
        .skip_while(|arg| arg.get_help_heading() != Some(LOAD));
    let others = from_workload.filter(|arg| {
        let heading = arg.get_help_heading();
        heading.is_some_and(|heading| !is_of_workload(heading))
    });
    let others = Vec::from_iter(others.map(|arg| arg.get_id().clone()));
    // clap appends an argument that it has changed.
    let append = |command: Command, id| command.mut_arg(id, |arg| arg);
    others.into_iter().fold(command, append)
}

/// Puts a flag of `run` under its heading, the common ones first, and shortens or hides it in `-h`.
pub fn arrange(arg: Arg) -> Arg {
    let Some(flag) = flags::named(arg.get_id().as_str()) else {
        return arg;
    };
    let place = arg.get_display_order() + flag.brief.map_or(flags::ALL.len(), |_| 0);
    let arg = arg.display_order(place).help_heading(match flag.section {
        Section::Faults => "Faults",
        Section::Workload => workload_heading(flag),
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
        let program = with_commands_by_task(Cli::command());
        let help = program.term_width(100).render_help().to_string();
        assert!(help.lines().count() <= 60, "{help}");
        assert!(help.lines().all(|line| line.len() <= 100), "{help}");
        assert_eq!(help.lines().nth(2), Some("Examples:"), "{help}");
        assert!(
            help.contains("--nemesis") && !help.contains("--acks"),
            "{help}"
        );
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
    fn the_long_help_has_the_parts_of_the_workload_in_a_row_and_ends_with_the_manual() {
        let mut program = with_commands_by_task(Cli::command());
        let run = program.find_subcommand_mut("run").expect("a command");
        let help = run.render_long_help().to_string();
        let parts = WORKLOAD_PARTS.iter().map(|(heading, _)| *heading);
        let headings = ["Faults", LOAD].into_iter().chain(parts);
        let headings = headings.chain(["Cluster", "Exit codes", "Manual"]);
        let position = |heading| help.find(&format!("\n{heading}:\n")).expect(heading);
        assert!(headings.map(position).is_sorted(), "{help}");
    }

    #[test]
    fn every_subcommand_is_listed_under_one_task() {
        let program = Cli::command();
        let visible = program
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        let mut names = Vec::from_iter(visible.map(Command::get_name));
        let mut listed = TASKS.map(|(_, names)| names).concat();
        names.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, names);
    }

    #[test]
    fn the_examples_are_understood() {
        let all = [
            &examples(),
            crate::hunt::help::EXAMPLES,
            crate::commands::conform::EXAMPLES,
        ];
        for line in all.iter().flat_map(|examples| examples.lines().skip(1)) {
            let (example, _) = line.split_once('#').expect("a purpose");
            let parsed = Cli::command().try_get_matches_from(example.split_whitespace());
            assert!(parsed.is_ok(), "{example}: {parsed:?}");
        }
    }
}
