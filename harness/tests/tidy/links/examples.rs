//! Example files are read by the code that users give them to, and blocks marked `sh run` are run.
//! Those marked `sh slow` are run every night. A block marked `text output` quotes what the block
//! of commands before it prints.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail, ensure};
use checker::command_line::{Cli, Command as Checker};
use clap::Parser as _;
use harness_cluster::runtime::driver::file::DriverFile;
use serde_json::Value;

use super::messages::has_quotation;
use super::page::{Block, PAGES, Page, enforce, is_tracked};
use super::shell;
use crate::source;

/// The blocks of a page share one folder, in their order.
fn broken_examples(page: &Page) -> Vec<String> {
    let dir = tempfile::tempdir().expect("a scratch folder");
    let mut printed = Some(String::new());
    let broken = |block: &Block| {
        let error = try_out(block, dir.path(), &mut printed).err()?;
        Some(page.breach(block.line, &format!("{error:#}")))
    };
    page.blocks.iter().filter_map(broken).collect()
}

/// `printed` is the output of the last block of commands, or `None` if that was too slow to run.
fn try_out(block: &Block, dir: &Path, printed: &mut Option<String>) -> Result<()> {
    match (block.label.as_str(), printed.as_deref()) {
        ("run", _) => {
            let commands = shell::of_block(block);
            let outputs = commands.iter().map(|command| run(command, dir));
            *printed = Some(outputs.collect::<Result<String>>()?);
        }
        ("slow", _) => *printed = None,
        ("output", Some(output)) => compare(&block.text, output)?,
        ("output", None) => {}
        _ => read_file(block, dir)?,
    }
    Ok(())
}

/// A page may break and indent lines as it likes.
fn compare(quotation: &str, output: &str) -> Result<()> {
    let in_one_line = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    let parts = Vec::from_iter(quotation.lines().map(in_one_line));
    let is_quoted = has_quotation(&in_one_line(output), &parts.join(" ... "));
    ensure!(is_quoted, "the commands print this instead:\n{output}");
    Ok(())
}

fn read_file(block: &Block, dir: &Path) -> Result<()> {
    let Block { label, text, .. } = block;
    let file = dir.join(if label.is_empty() { "example" } else { label });
    std::fs::write(&file, text)?;
    match block.language.as_str() {
        "toml" if label == "driver.toml" => _ = DriverFile::read(&file)?,
        "toml" => _ = text.parse::<toml::Table>()?,
        "json" if text.contains("\"invoke\"") => _ = checker_history::read::read_path(&file)?,
        "json" => _ = serde_json::from_str::<Value>(text)?,
        _ => {}
    }
    Ok(())
}

/// Returns what the harness has printed.
fn run(command: &shell::Command, dir: &Path) -> Result<String> {
    let expected = command.exit;
    let line = command.words.join(" ");
    let mut words = command.words.clone();
    if line.starts_with("cargo run -p harness -- ") {
        words.splice(..5, ["harness".to_owned()]);
    }
    let (exit, said) = match words[0].as_str() {
        "harness" => {
            // Without the environment, the settings of whoever runs the tests do not count.
            let output = Command::new(env!("CARGO_BIN_EXE_harness"))
                .args(&words[1..])
                .env_clear()
                .current_dir(dir)
                .output()?;
            let said = String::from_utf8([output.stderr, output.stdout].concat())?;
            (output.status.code(), said)
        }
        "checker" => (Some(run_checker(&words, dir)?), String::new()),
        other => bail!("this test cannot run {other}"),
    };
    ensure!(
        exit == Some(expected),
        "{line}: exit {exit:?}, not {expected}\n{said}"
    );
    Ok(said)
}

/// Through the library: cargo builds no other package's program for a test.
fn run_checker(words: &[String], dir: &Path) -> Result<i32> {
    let place = |path: &Path| match is_tracked(path) {
        true => source::root().join(path),
        false => dir.join(path),
    };
    match Cli::try_parse_from(words)?.command {
        Checker::Check(it) => {
            let verdict = checker_verdict::check_path(&place(&it.path), &it.by.options())?;
            return Ok(verdict.verdict.exit_code());
        }
        Checker::Explain(it) if it.finding == "missing" => {
            let verdict = checker::api::check_path(&place(&it.path), &Default::default())?;
            ensure!(!verdict.missing.is_empty(), "no message is missing");
        }
        Checker::Explain(it) => {
            checker_report::explain::explain_path(
                &place(&it.path),
                &it.by.options(),
                &it.finding.parse()?,
            )?;
        }
        Checker::Trace(it) => {
            checker_report::explain::trace_path(
                &place(&it.path),
                &it.by.options(),
                &it.key,
                &it.value,
            )?;
        }
        other => bail!("this test cannot run {other:?}"),
    }
    Ok(0)
}

#[test]
fn examples_do_what_the_pages_say() {
    enforce(broken_examples);
}

/// Each line goes to a shell as it stands, in a folder that has what a package has.
#[test]
#[ignore = "builds Apache Kafka's image, and hunts on it: ci/nightly tutorial"]
fn the_tutorial_leads_to_a_bug_report() {
    let page = PAGES
        .iter()
        .find(|it| it.path == "docs/tutorial.md")
        .unwrap();
    let dir = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(source::root().join("targets"), dir.path().join("targets")).unwrap();
    let programs = Path::new(env!("CARGO_BIN_EXE_harness")).parent().unwrap();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    let mut printed = String::new();
    let mut of_last_block = None;
    for block in &page.blocks {
        try_out(block, dir.path(), &mut of_last_block).unwrap();
        if block.label != "slow" {
            continue;
        }
        let start = printed.len();
        for (line, command) in block.text.lines().zip(shell::of_block(block)) {
            let mut shell = Command::new("sh");
            shell
                .args(["-c", line])
                .env("PATH", &path)
                .current_dir(&dir);
            let output = shell.output().unwrap();
            printed += &String::from_utf8_lossy(&output.stdout);
            printed += &String::from_utf8_lossy(&output.stderr);
            assert_eq!(
                output.status.code(),
                Some(command.exit),
                "{line}\n{printed}"
            );
        }
        of_last_block = Some(printed[start..].to_owned());
    }
    for expected in ["KAFKA-15591", "README.md", "schedule.toml"] {
        assert!(printed.contains(expected), "no {expected} in\n{printed}");
    }
}

#[test]
fn the_worked_examples_apply() {
    for what in ["an-anomaly", "a-fault", "a-workload"] {
        let applies = |how: &[&str]| {
            let mut git = Command::new("git");
            let patch = format!("docs/patches/add-{what}.patch");
            git.args(["apply", "--check", &patch]);
            let output = git.args(how).current_dir(source::root()).output();
            output.expect("git runs").status.success()
        };
        // A reader may have applied it.
        assert!(applies(&[]) || applies(&["--reverse"]), "regenerate {what}");
    }
}

#[test]
fn planted_broken_examples_are_found() {
    for block in [
        "sh run\nharness list workloads # exit 1",
        "sh run\nharness list workloads\n```\n```text output\nno such workload",
        "text output\nwithout a command",
        "sh run\nchecker check gone.jsonl",
        "toml driver.toml\n[comands]",
        "toml harness.toml\nmesages = 5\n```\n```sh run\nharness config",
        "json\n{\"process\":0,\"type\":\"invoke\",\"f\":\"send\",\"value\":[[\"sent\"]]}",
    ] {
        let page = Page::new("a.md", &format!("```{block}\n```"));
        assert_eq!(broken_examples(&page).len(), 1, "{block}");
    }
}
