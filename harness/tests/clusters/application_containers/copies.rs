//! Compares the copy of a Compose project with the original. Each seed combines some of the files
//! in `keys/`, and a probe must see the same files, variables and names in both.
//!
//! `COMPOSE_SEEDS=1..20` chooses the seeds. Seed 0 combines all files.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::process::Command;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use test_needs::needs;

use super::{User, WITHOUT_FAULTS};
use crate::project::{compose_program, engine, output_of};
use crate::support::{assert_exit, harness, stored_text};

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/project/copied");
/// Compose has had hooks since 2.30.
const NOT_IN_OLD_COMPOSE: &str = "keys/hooks.yaml";

/// A project of the user's, which is taken down on drop.
struct Original<'a> {
    folder: &'a Path,
    files: &'a [String],
}

impl Original<'_> {
    fn compose(&self, words: &str) -> Command {
        let program = compose_program();
        let mut command = Command::new(program[0]);
        command.args(&program[1..]).current_dir(self.folder);
        command.args(self.files.iter().map(|file| format!("--file={file}")));
        command.args(words.split(' '));
        command
    }

    fn probe(self) -> String {
        output_of(&mut self.compose("up --detach"));
        let container = output_of(&mut self.compose("ps --all --quiet app"));
        engine(&["logs", "--follow", &container])
    }
}

impl Drop for Original<'_> {
    fn drop(&mut self) {
        // A failure here must not hide the test's own.
        let _ = self.compose("down --volumes --timeout=0").output();
    }
}

fn seeds() -> Range<u64> {
    let text = std::env::var("COMPOSE_SEEDS").unwrap_or("0..3".to_owned());
    let (first, end) = text.split_once("..").expect("COMPOSE_SEEDS is FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
}

/// The files of `keys/` that the installed Compose understands.
fn keys(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder.join("keys")).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut keys = Vec::from_iter(names.map(|name| format!("keys/{name}")));
    keys.sort();
    let files = &["compose.yaml", NOT_IN_OLD_COMPOSE].map(str::to_owned);
    let checked = Original { folder, files }.compose("config").output();
    let has_hooks = checked.unwrap().status.success();
    keys.retain(|key| has_hooks || key != NOT_IN_OLD_COMPOSE);
    keys
}

#[needs(docker, compose, kcat)]
#[test]
fn a_probe_sees_the_same_in_a_copy_as_in_the_original() {
    let user = User::new();
    let folder = &user.dir().join("project");
    output_of(Command::new("cp").args(["-r", FILES]).arg(folder));
    let name = &user.name;
    let variables = format!(
        "COMPOSE_PROJECT_NAME={name}\nCOMPOSE_PROFILES=main\nIMAGE={name}\nHERE={}\nWORD=abc\n",
        folder.display()
    );
    fs::write(folder.join(".env"), variables).unwrap();
    user.in_volume("echo certificate >/rows/outside");
    let keys = keys(folder);

    for seed in seeds() {
        let mut random = StdRng::seed_from_u64(seed);
        let drawn = keys.iter().filter(|_| seed == 0 || random.random_bool(0.5));
        let mut files = vec!["compose.yaml".to_owned()];
        files.extend(drawn.cloned());
        let files = &files;
        let expected = Original { folder, files }.probe();
        let is_complete = expected.ends_with("end") && !expected.contains("never came");
        assert!(is_complete, "seed {seed}, {files:?}: {expected}");

        let file = format!("container = {{ compose = {files:?}, service = 'app' }}");
        fs::write(folder.join("application.toml"), file).unwrap();
        // From another folder, which has another `.env`.
        let words = super::EXEC.replace("application.toml", "project/application.toml");
        let mut command = harness(&format!("{words} {WITHOUT_FAULTS}"));
        let output = command.current_dir(user.dir()).output().unwrap();
        assert_exit(&output, 0, "replaces kafka\n");
        let seen = stored_text(user.dir(), "application.log");
        let lines = |text: &str| Vec::from_iter(text.lines().map(str::to_owned));
        assert_eq!(lines(&seen), lines(&expected), "seed {seed}, {files:?}");
    }
}
