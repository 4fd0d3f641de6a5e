//! The reference pages that are made from the programs. `UPDATE_DOCS=1` writes them.

mod fault_kinds;
mod limits;

use std::fmt::Write as _;
use std::process::Command;

use clap::CommandFactory as _;

use crate::source;

const GENERATED: &str =
    "This page is generated: `UPDATE_DOCS=1 cargo test -p harness --test tidy generated`.";

fn is_current(name: &str, text: &str) {
    let (path, text) = (source::root().join(name), format!("{text}\n{GENERATED}\n"));
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    let stored = std::fs::read_to_string(path).unwrap_or_default();
    assert!(stored == text, "{name} is out of date. {GENERATED}");
}

/// Text for a table's cell.
fn cell(text: &str) -> String {
    let words = Vec::from_iter(text.split_whitespace());
    words.join(" ").replace('|', "\\|").replace('<', "\\<")
}

fn row(flag: &clap::Arg) -> String {
    let value = flag.get_value_names().and_then(<[_]>::first);
    let value = value.filter(|_| flag.get_action().takes_values());
    let name = flag.get_long().map(|it| format!("`--{it}` "));
    let help = flag.get_long_help().or(flag.get_help());
    let mut help = help.map(ToString::to_string).unwrap_or_default();
    help.truncate(help.trim_end_matches('.').len());
    if value.is_some_and(|name| name == "DURATION") {
        assert!(
            help.contains("A bare number counts"),
            "{name:?} must name its unit"
        );
    }
    let choices = flag.get_possible_values();
    if value.is_some() && !flag.is_hide_possible_values_set() && !choices.is_empty() {
        let shown = choices.iter().filter(|it| !it.is_hide_set());
        let names = Vec::from_iter(shown.map(|it| format!("`{}`", it.get_name())));
        write!(help, ". One of {}", names.join(", ")).unwrap();
    }
    if let (Some(_), [default]) = (value, flag.get_default_values()) {
        write!(help, " [default: {}]", default.to_string_lossy()).unwrap();
    }
    let value = value.map_or("", |it| it.as_str());
    format!(
        "| {}{} | {} |\n",
        name.unwrap_or_default(),
        cell(value),
        cell(&help)
    )
}

/// Tables of the command's flags by their headings, without the rows of `known`.
fn tables(command: &clap::Command, known: &str) -> String {
    let mut groups: Vec<(Option<&str>, String)> = Vec::new();
    let mut shares = false;
    for flag in command.get_arguments().filter(|it| !it.is_hide_set()) {
        let (heading, row) = (flag.get_help_heading(), row(flag));
        let is_known = flag.get_help_heading().is_some() && known.contains(&row);
        shares |= is_known;
        match groups.iter_mut().find(|it| it.0 == heading) {
            _ if is_known => {}
            Some((_, rows)) => rows.push_str(&row),
            None => groups.push((heading, row)),
        }
    }
    // As in the help, the parts of the workload stand together.
    let subject = |heading: Option<&str>| heading?.split(':').next().map(str::to_owned);
    let subjects = Vec::from_iter(groups.iter().map(|(heading, _)| subject(*heading)));
    groups.sort_by_key(|(heading, _)| subjects.iter().position(|it| *it == subject(*heading)));
    let mut text = String::new();
    for (heading, rows) in groups {
        let heading = heading.unwrap_or("argument");
        write!(text, "\n| {heading} | meaning |\n|---|---|\n{rows}").unwrap();
    }
    if shares {
        text += "\nIts `--help` also lists the [flags of a run](#harness-run) that it takes.\n";
    }
    text
}

/// A section for each command below this one.
fn commands(name: &str, program: &clap::Command, known: &str) -> String {
    let mut text = String::new();
    for command in program.get_subcommands().filter(|it| !it.is_hide_set()) {
        let name = format!("{name} {}", command.get_name());
        let about = command.get_about().map(ToString::to_string);
        let tables = tables(command, if name == "harness run" { "" } else { known });
        write!(
            text,
            "\n## {name}\n\n{}.\n{tables}",
            about.unwrap_or_default()
        )
        .unwrap();
        text += &commands(&name, command, known);
    }
    text
}

#[test]
fn the_page_of_flags_is_current() {
    let harness = harness::Cli::command();
    let of_run = tables(harness.find_subcommand("run").unwrap(), "");
    let text = [
        "# Commands and flags\n\nEvery flag of a run can also be [kept in a \
         file](runs.md#keep-settings-in-a-file), except `--allow-data-loss` and \
         `--allow-outside-access`.\n",
        &commands("harness", &harness, &of_run),
        &commands("checker", &checker::command_line::Cli::command(), ""),
        "\n## broker\n\nRun the [reference broker](broker/running.md).\n",
        &tables(&broker::cli::command(), ""),
        &commands("broker", &broker::cli::command(), ""),
    ];
    is_current("docs/flags.md", &text.concat());
}

#[test]
fn the_page_of_fault_kinds_is_current() {
    is_current("docs/fault-kinds.md", &fault_kinds::page());
}

#[test]
fn the_page_of_conformance_cases_is_current() {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    let list = harness.args(["conform", "--list"]).env_clear().output();
    let list = String::from_utf8(list.unwrap().stdout).unwrap();
    let lines = Vec::from_iter(list.lines());
    assert!(lines.len() > 400, "{list}");
    let mut text = "# Conformance cases\n\nWhat [`harness conform`](conformance.md) checks, with \
                    the source of each rule.\n"
        .to_owned();
    let mut area = "";
    for case in lines.chunks_exact(2) {
        let (name, versions) = case[0].split_at(case[0].find(',').unwrap_or(case[0].len()));
        if name.split('/').next() != Some(area) {
            area = name.split('/').next().unwrap();
            write!(text, "\n## {area}\n\n| case | rule |\n|---|---|\n").unwrap();
        }
        // The name is no code span, because some begin like a folder of the repository.
        writeln!(text, "| {name}{versions} | {} |", cell(case[1])).unwrap();
    }
    is_current("docs/conformance-cases.md", &text);
}

#[test]
fn the_table_of_limits_is_current() {
    let text = format!(
        "# The limits of a run\n\n[The guide to runs](runs.md#stalled-runs-and-time-limits) \
         explains how they apply.\n\n{}",
        limits::table()
    );
    is_current("docs/limits.md", &text);
}
