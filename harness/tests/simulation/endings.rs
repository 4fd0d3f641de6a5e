//! However a command ends, its exit code, `junit.xml`, `summary.md` and `index.html` agree.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::binary::{HARNESS, NO_ENGINE, assert_exit, harness, run, until};
use crate::search::{CALM, SMALL};

const BUG: &str = "--seeded-bug hw-sync-5s";
const SHORT: &str = "--runtime sim --nemesis none --time 2 --messages 100 --seed 1";
/// Its messages are sent before its fault begins.
const VACUOUS: &str = "--runtime sim --nemesis kill --time 7 --messages 10 --members 0 --seed 1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Colour {
    Green,
    /// The test did not work.
    Yellow,
    Red,
    Absent,
}
use Colour::{Absent, Green, Red, Yellow};

/// Those of `junit.xml`, `summary.md` and `index.html`.
fn colours(out: &Path) -> [Colour; 3] {
    let of = |name: &str, is_green: fn(&str) -> bool, is_red: fn(&str) -> bool| {
        match fs::read_to_string(out.join(name)) {
            Err(_) => Absent,
            Ok(text) if is_green(&text) => Green,
            Ok(text) if is_red(&text) => Red,
            Ok(_) => Yellow,
        }
    };
    [
        of(
            "junit.xml",
            |xml| !xml.contains("<failure") && !xml.contains("<error"),
            |xml| xml.contains("<failure"),
        ),
        of(
            "summary.md",
            |text| text.contains("\n## ✅"),
            |text| text.contains("\n## ❌"),
        ),
        of(
            "index.html",
            |page| page.contains(r#"class="hero valid""#),
            |page| page.contains(r#"class="hero invalid""#),
        ),
    ]
}

#[track_caller]
fn assert_all_say(code: i32, output: &Output, out: &Path) {
    assert_exit(output, code, "");
    let colour = match code {
        0 => Green,
        1 => Red,
        _ => Yellow,
    };
    assert_eq!(colours(out), [colour; 3]);
}

fn index(out: &Path, flags: &str) -> Output {
    let output = harness(&format!("index {flags}")).arg(out).output();
    output.expect("the binary runs")
}

fn hunt(flags: &str) -> String {
    hunt_with_plans_of(2, flags)
}

fn hunt_with_plans_of(seconds: u32, flags: &str) -> String {
    let hunt = "hunt --runtime sim --for 1h --seed 1 --no-shrink --no-conform";
    format!("{hunt} --time {seconds} {SMALL} {CALM} {flags}")
}

/// Starts the harness from a shell, after the commands in `setup`.
fn start(setup: &str, words: &str, out: &Path) -> Child {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{setup}; exec \"$@\""), "sh", HARNESS]);
    command.args(words.split_whitespace()).arg("--out").arg(out);
    command.envs(NO_ENGINE).env_remove("GITHUB_ACTIONS");
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().expect("it starts")
}

fn send(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id().cast_signed()), signal).expect("it is running");
}

/// Stands in for a disk that fills up: no file of the process can grow beyond this size.
fn limit_files(child: &Child, bytes: u64) {
    let limit = libc::rlimit {
        rlim_cur: bytes,
        rlim_max: bytes,
    };
    let pid = child.id().cast_signed();
    // SAFETY: it reads `limit`, and writes nothing.
    let result = unsafe { libc::prlimit(pid, libc::RLIMIT_FSIZE, &limit, std::ptr::null_mut()) };
    assert_eq!(result, 0);
}

/// The lines in the records of all hunts.
fn recorded(out: &Path) -> usize {
    let entries = fs::read_dir(out.join("series")).into_iter().flatten();
    let entries = entries.map(|entry| entry.expect("an entry"));
    let records = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with('2'));
    let texts = records.map(|entry| fs::read_to_string(entry.path()).expect("a record"));
    texts.map(|text| text.lines().count()).sum()
}

#[derive(Clone, Copy, Debug)]
enum Mishap {
    Killed,
    Interrupted(Signal),
    /// It is stopped and continued, and later gets SIGTERM.
    Suspended,
    DiskFull,
}

#[test]
fn a_hunt_that_is_killed_interrupted_or_starved_after_a_green_night_is_never_green() {
    let night = tempfile::tempdir().expect("a folder");
    assert_all_say(0, &run(&hunt("--runs 1"), night.path()), night.path());
    let mut random = StdRng::seed_from_u64(5);
    for mishap in [
        Mishap::Killed,
        Mishap::Interrupted(Signal::SIGINT),
        Mishap::Interrupted(Signal::SIGTERM),
        Mishap::Suspended,
        Mishap::DiskFull,
    ] {
        // Without the bug, the hunt has the flags and the seed of the green night.
        for bug in ["", BUG] {
            let out = tempfile::tempdir().expect("a folder");
            let mut copy = Command::new("cp");
            copy.arg("-a").arg(night.path().join(".")).arg(out.path());
            assert!(copy.status().expect("cp runs").success());
            befall(mishap, bug, &mut random, out.path());
        }
    }
}

fn befall(mishap: Mishap, bug: &str, random: &mut StdRng, out: &Path) {
    let fail_on = ["", "--fail-on any", "--fail-on none"][random.random_range(0..3)];
    let runs = random.random_range(0..3);
    let free_bytes = [0, 500][random.random_range(0..2)];
    println!("{mishap:?} after {runs} runs, with `{bug} {fail_on}`");

    let beginning = recorded(out) + 1;
    let child = start("trap '' XFSZ", &hunt(&format!("{bug} {fail_on}")), out);
    until("its runs", || recorded(out) >= beginning + runs);
    match mishap {
        Mishap::Killed => send(&child, Signal::SIGKILL),
        Mishap::Interrupted(signal) => send(&child, signal),
        Mishap::DiskFull => limit_files(&child, free_bytes),
        Mishap::Suspended => {
            send(&child, Signal::SIGSTOP);
            let (while_stopped, so_far) = (colours(out), recorded(out));
            send(&child, Signal::SIGCONT);
            until("a further run", || recorded(out) > so_far);
            send(&child, Signal::SIGTERM);
            assert!(!while_stopped.contains(&Green), "{while_stopped:?}");
        }
    }
    let output = child.wait_with_output().expect("it ends");

    let counts_findings = !bug.is_empty() && fail_on != "--fail-on none";
    let has_announced = String::from_utf8_lossy(&output.stderr).contains("] Invalid: ");
    let code_or = |code| {
        if counts_findings && has_announced {
            1
        } else {
            code
        }
    };
    match mishap {
        Mishap::Killed => {
            // The index is refreshed after a finding is recorded, and before the next run is.
            if counts_findings && runs > 1 {
                assert_eq!(colours(out), [Red; 3]);
            }
            assert!(!colours(out).contains(&Green), "{:?}", colours(out));
            let later = index(out, fail_on);
            let code = later.status.code().filter(|code| *code != 0);
            assert_all_say(code.expect("it is not green"), &later, out);
        }
        Mishap::DiskFull => {
            assert_exit(&output, code_or(5), "");
            assert!(!colours(out).contains(&Green), "{:?}", colours(out));
            assert!(!index(out, fail_on).status.success());
        }
        Mishap::Interrupted(_) | Mishap::Suspended => {
            assert_all_say(code_or(2), &output, out);
            assert_all_say(code_or(2), &index(out, fail_on), out);
        }
    }
}

#[test]
fn a_finding_that_cannot_be_stored_is_told_and_fails_the_hunt() {
    let out = tempfile::tempdir().expect("a folder");
    // The index fits into these blocks of 512 bytes, and the run's history does not.
    let setup = "trap '' XFSZ; ulimit -f 100";
    let words = hunt_with_plans_of(20, &format!("{BUG} --runs 1"));
    let child = start(setup, &words, out.path());
    let output = child.wait_with_output().expect("it ends");
    for text in ["repeat: ", "could not be stored", "1 finding in 1 run"] {
        assert_exit(&output, 1, text);
    }
    assert_all_say(1, &output, out.path());
}

#[test]
fn a_hunt_under_nohup_outlasts_a_hangup() {
    let out = tempfile::tempdir().expect("a folder");
    let child = start("trap '' HUP", &hunt("--runs 3"), out.path());
    until("its beginning", || recorded(out.path()) > 0);
    send(&child, Signal::SIGHUP);
    assert_all_say(0, &child.wait_with_output().expect("it ends"), out.path());
}

#[test]
fn a_killed_run_or_series_does_not_leave_the_green_of_an_earlier_one() {
    for seeds in [1, 1_000] {
        let out = tempfile::tempdir().expect("a folder");
        let out = out.path();
        assert_all_say(0, &run(SHORT, out), out);
        let words = format!("--runtime sim --nemesis none --time 3000 --seeds {seeds}");
        let mut child = start("true", &words, out);
        until("a new index", || colours(out) == [Yellow; 3]);
        child.kill().expect("it is running");
        child.wait().expect("it ends");
        assert_eq!(colours(out), [Yellow; 3]);
        assert_all_say(2, &index(out, "--fail-on none"), out);
    }
}

#[test]
fn a_command_that_cannot_be_parsed_does_not_leave_the_green_of_an_earlier_one() {
    let out = tempfile::tempdir().expect("a folder");
    let out = out.path();
    for words in ["hunt --runtime sim --fro 1m", "--nemesis partitoin", "hnut"] {
        assert_all_say(0, &run(SHORT, out), out);
        assert_eq!(run(words, out).status.code(), Some(64));
        assert_eq!(colours(out), [Yellow; 3], "{words}");
    }
}

#[test]
fn a_mistaken_command_for_stored_runs_leaves_the_index_alone() {
    let out = tempfile::tempdir().expect("a folder");
    let out = out.path();
    assert_all_say(0, &run(SHORT, out), out);
    assert_eq!(run("chek", out).status.code(), Some(64));
    let report = harness("report").arg(out).output().expect("it runs");
    assert_eq!(report.status.code(), Some(65));
    assert!(!out.join("report.html").exists());
    assert_eq!(colours(out), [Green; 3]);
}

#[test]
fn every_command_has_one_result_under_each_list() {
    let invalid = format!("{SHORT} {BUG}");
    let conform = "conform --runtime sim --seed 1 --seeded-bug time-index-strict \
                   --only list-offsets";
    for (words, fail_on, code) in [
        (VACUOUS, "", 3),
        (&format!("{VACUOUS} --seeds 2"), "", 3),
        (VACUOUS, "--fail-on invalid", 0),
        (conform, "", 1),
        (&invalid, "", 1),
        (&invalid, "--fail-on lost-write", 0),
        (&hunt(&format!("{BUG} --runs 1")), "--fail-on none", 0),
    ] {
        println!("{words} {fail_on}");
        let out = tempfile::tempdir().expect("a folder");
        let out = out.path();
        assert_all_say(code, &run(&format!("{words} {fail_on}"), out), out);
        assert_all_say(code, &index(out, fail_on), out);
    }
}

#[test]
fn output_that_is_lost_fails_a_command_but_a_closed_pipe_does_not() {
    let full = || Stdio::from(File::create("/dev/full").expect("the device"));
    let closed = || Stdio::from(std::io::pipe().expect("a pipe").1);
    for (words, stdout, code) in [
        (hunt("--runs 1"), full(), 5),
        (format!("{SHORT} {BUG}"), full(), 1),
        (SHORT.to_owned(), closed(), 0),
    ] {
        let out = tempfile::tempdir().expect("a folder");
        let mut command = harness(&words);
        command.args(["--json", "--out"]).arg(out.path());
        let output = command.stdout(stdout).output().expect("the binary runs");
        assert_all_say(code, &output, out.path());
    }
}

#[test]
fn a_file_of_the_index_that_cannot_be_written_turns_the_others_yellow() {
    let out = tempfile::tempdir().expect("a folder");
    fs::create_dir(out.path().join("summary.md")).expect("created");
    assert_exit(&run(SHORT, out.path()), 5, "summary.md cannot be written");
    assert_eq!(colours(out.path()), [Yellow, Absent, Yellow]);
}

#[test]
fn a_folder_with_a_page_of_the_user_is_refused_at_the_start() {
    let out = tempfile::tempdir().expect("a folder");
    fs::write(out.path().join("index.html"), "mine").expect("written");
    assert_exit(
        &run(&hunt(""), out.path()),
        64,
        "not written by the harness",
    );
    assert_eq!(out.path().read_dir().expect("a folder").count(), 1);
}
