//! Our programs' own parsers accept every command line and flag that the manual shows.

use std::ffi::OsString;
use std::sync::LazyLock;

use clap::CommandFactory as _;
use clap::error::ErrorKind;
use harness_options::settings::without_switches;

use super::page::{Page, enforce, is_tracked};
use super::{cargo, shell};

static PROGRAMS: LazyLock<[clap::Command; 3]> = LazyLock::new(|| {
    [
        harness::Cli::command(),
        checker::command_line::Cli::command(),
        broker::cli::command(),
    ]
});

/// Flags that sentences name and our programs do not declare.
const OTHER_FLAGS: &[&str] = &[
    "--help",
    "--mode",
    "--record",
    "--unsafe-no-fsync",
    "--unsafe-bypass-fsync=false",
    "--password",
    "--bootstrap-server",
    "--producer.config",
    "--throughput",
    "--throttle",
    "--value-prefix",
    "--consumer.config",
    "--group-id",
    "--reset-policy",
    "--verbose",
    "--session-timeout",
    "--test-threads",
    "--retries",
    "--build-arg",
    "--user",
    "--entrypoint",
    "--network",
    "--device",
    "--cap-add",
    "--security-opt",
];

/// Commands that only the changelog may name.
const REMOVED: [&str; 4] = [
    "harness matrix",
    "harness power-loss",
    "harness man",
    "harness power",
];

fn wrong_commands(page: &Page) -> Vec<String> {
    let (mut breaches, mut folder) = (Vec::new(), String::new());
    for command in shell::commands(page) {
        if page.path == "CHANGELOG.md" && REMOVED.contains(&command.words.join(" ").as_str()) {
            continue;
        }
        if let [cd, to] = &command.words[..]
            && cd == "cd"
        {
            folder = format!("{to}/");
        }
        let scripts = command
            .words
            .iter()
            .filter_map(|one| one.strip_prefix("./"));
        let gone = scripts
            .filter(|script| !command.in_prose && !is_tracked(format!("{folder}{script}")))
            .map(|script| format!("there is no {folder}{script}"));
        let wrong = gone.chain(check(&command.words, command.in_prose).err());
        breaches.extend(wrong.map(|why| page.breach(command.line, &why)));
    }
    breaches
}

fn check(words: &[String], in_prose: bool) -> Result<(), String> {
    let Some(first) = words.first() else {
        return Ok(());
    };
    if first == "cargo" {
        return cargo::check(words)?.map_or(Ok(()), |line| check(&line, in_prose));
    }
    // Tables and workflows give a run by its flags alone.
    if first == "--nemesis" || first.starts_with("--") && !in_prose {
        return check(&[&["harness".to_owned()], words].concat(), in_prose);
    }
    if first.starts_with("--") {
        let mut flags = words.iter().filter(|word| word.starts_with("--"));
        return flags.try_for_each(|flag| known_flag(flag));
    }
    let name = first.rsplit('/').next();
    let program = PROGRAMS.iter().find(|one| Some(one.get_name()) == name);
    program.map_or(Ok(()), |program| parse(program, words, in_prose))
}

fn parse(program: &clap::Command, words: &[String], in_prose: bool) -> Result<(), String> {
    let words: Vec<&String> = words.iter().filter(|word| *word != "...").collect();
    let mut arguments = Vec::from_iter(words.iter().map(OsString::from));
    if program.get_name() == "harness" {
        (arguments, _) = without_switches(program, arguments);
    }
    let Err(error) = program.clone().try_get_matches_from(arguments) else {
        // The broker reads its settings' values itself, after clap.
        if program.get_name() == "broker" && !in_prose {
            broker::cli::parse(words, []).map_err(|error| error.to_string())?;
        }
        return Ok(());
    };
    let excused = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => in_prose,
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
            let value = error.get(clap::error::ContextKind::InvalidValue);
            let value = value.map(ToString::to_string).unwrap_or_default();
            in_prose && value.chars().all(char::is_uppercase)
        }
        _ => false,
    };
    if excused {
        return Ok(());
    }
    let error = error.to_string();
    Err(error.lines().next().unwrap_or_default().to_owned())
}

/// `--group-*` stands for the flags that begin so.
fn known_flag(word: &str) -> Result<(), String> {
    let name = word[2..].split('=').next().unwrap_or_default();
    let subcommands = || PROGRAMS.iter().flat_map(clap::Command::get_subcommands);
    let nested = subcommands().flat_map(clap::Command::get_subcommands);
    let known = (PROGRAMS.iter().chain(subcommands()).chain(nested))
        .flat_map(clap::Command::get_arguments)
        .filter_map(clap::Arg::get_long)
        .any(|long| shell::matches(name, long));
    if known || OTHER_FLAGS.contains(&word) {
        return Ok(());
    }
    Err(format!("{word} is neither ours nor in OTHER_FLAGS"))
}

#[test]
fn commands_and_flags_are_understood() {
    enforce(wrong_commands);
}

#[test]
fn planted_mistakes_are_found() {
    let found = |text: &str| wrong_commands(&Page::new("a.md", text)).len();
    assert_eq!(found("`harness --seed N`, `checker check`, `--tls-*`"), 0);
    for wrong in [
        "harness --nemesys kill",
        "--nemesis kil",
        "--no-such-flag",
        "A=1 cargo run --release -p checker -- judge h.jsonl",
        "cargo test -p gone",
        "cargo test -p harness --test tidy renamed_long_ago",
        "cargo test -p checker --test tidy",
        "cargo run -p broker --example gone",
    ] {
        assert_eq!(found(&format!("`{wrong}`")), 1, "{wrong}");
        assert_eq!(found(&format!("```sh\n{wrong}\n```")), 1, "{wrong}");
    }
    for wrong in ["checker check", "broker --durability some", "./gone"] {
        assert_eq!(found(&format!("```sh\n{wrong}\n```")), 1, "{wrong}");
    }
}
