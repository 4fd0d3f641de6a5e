//! Files and templates beyond their limits are refused, with little memory to spare.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use tempfile::tempdir;

use crate::support::{HARNESS, assert_exit};

const HUGE_TEXT: &str = "{{ 'x' | indent(99999999999, true) }}";
const EXEC: &str = "exec --application a.toml --runtime local --brokers 1 --nemesis none";

/// Runs the harness with 2 GB of address space.
fn capped(dir: &Path, words: &str) -> Output {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"ulimit -v 2000000; exec "$0" "$@""#, HARNESS]);
    shell.args(words.split_whitespace()).current_dir(dir);
    shell.output().unwrap()
}

fn write_application(dir: &Path, condition: &str, text: &str) {
    let file = format!(
        "input.topic = 'in'\noutput.topic = 'out'\n\
         input.value = \"{{{{ id }}}}{{% if {condition} %}}{text}{{% endif %}}\""
    );
    fs::write(dir.join("a.toml"), file).unwrap();
}

#[test]
fn a_huge_or_endless_file_is_refused() {
    let dir = tempdir().unwrap();
    let huge = fs::File::create(dir.path().join("huge.toml")).unwrap();
    huge.set_len(1 << 30).unwrap();
    for file in ["huge.toml", "/dev/zero"] {
        for (flags, code) in [
            ("--target kafka --broker-config-file", 64),
            ("--runtime local --client-config-file", 64),
            ("--schedule", 64),
            ("--target", 65),
            ("--driver", 65),
            ("--exec true --application", 65),
        ] {
            let output = capped(dir.path(), &format!("--dry-run {flags} {file}"));
            assert_exit(&output, code, "it is larger than the limit of");
        }
    }
}

#[test]
fn a_pipe_without_a_writer_is_refused() {
    let dir = tempdir().unwrap();
    let made = Command::new("mkfifo").arg(dir.path().join("pipe")).status();
    assert!(made.unwrap().success());
    for flags in [
        "--target kafka --broker-config-file",
        "--runtime local --client-config-file",
    ] {
        let output = capped(dir.path(), &format!("--dry-run {flags} pipe"));
        assert_exit(&output, 64, "name a regular file");
    }
}

#[test]
fn a_template_that_is_too_large_for_a_later_broker_is_refused() {
    let dir = tempdir().unwrap();
    let target = format!(
        "ports.client = 9092\ncommand = ['true', \"{{% if id == 3 %}}{HUGE_TEXT}{{% endif %}}\"]"
    );
    fs::write(dir.path().join("target.toml"), target).unwrap();
    let output = capped(dir.path(), "--target target.toml --dry-run");
    assert_exit(&output, 64, "more than the limit of");
}

#[test]
fn a_template_that_is_too_large_for_a_later_input_is_refused_before_the_run() {
    let dir = tempdir().unwrap();
    for (condition, input) in [("id == 7", "(in input 7)"), ("id > 500", "(in input 1000)")] {
        write_application(dir.path(), condition, HUGE_TEXT);
        let output = capped(dir.path(), &format!("{EXEC} --dry-run -- true"));
        assert_exit(&output, 65, input);
    }
}

#[test]
fn an_input_that_no_trial_foresaw_ends_the_run_with_a_verdict() {
    let dir = tempdir().unwrap();
    // The trials have round timestamps.
    let condition = "id > 5 and timestamp % 100000000000";
    for (text, why) in [
        (HUGE_TEXT, "more than the limit of"),
        ("{{ 'x' * 9000000 }}", "input 6 is larger than the limit of"),
    ] {
        write_application(dir.path(), condition, text);
        let output = capped(dir.path(), &format!("{EXEC} -- sleep 600"));
        assert_exit(&output, 5, why);
    }
}
