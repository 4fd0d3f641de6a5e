//! The reference broker in an ordinary Compose project.

#![allow(dead_code, reason = "each test program uses a part")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use harness_cluster::artifacts::{Artifacts, Executable};
use harness_cluster::runtime::docker;

use crate::addresses::free_port;

const PROGRAMS: [&[&str]; 2] = [&["docker", "compose"], &["docker-compose"]];

/// A project in a directory of its own, removed on drop.
pub struct ComposeProject {
    pub dir: tempfile::TempDir,
    program: &'static [&'static str],
}

/// Runs the engine's CLI, which must succeed.
pub fn engine(arguments: &[&str]) -> String {
    output_of(Command::new("docker").args(arguments))
}

/// The labels of the containers, networks and volumes of the runs whose journals are in `dir`.
pub fn leftovers(dir: &Path) -> Vec<String> {
    let listings = [&["ps", "-a"], &["network", "ls"], &["volume", "ls"]];
    let format = ["--filter=label=harness.run", "--format={{.Labels}}"];
    let all = listings.map(|words| engine(&[&words[..], &format].concat()));
    let dir = dir.display().to_string();
    let lines = all.iter().flat_map(|text| text.lines());
    let own = lines.filter(|line| line.contains(&dir));
    own.map(str::to_owned).collect()
}

/// The words that run Compose, found as the harness finds them.
pub fn compose_program() -> &'static [&'static str] {
    let works = |program: &&[&str]| {
        let mut command = Command::new(program[0]);
        let output = command.args(&program[1..]).args(["ls", "--quiet"]).output();
        output.is_ok_and(|it| it.status.success())
    };
    let program = PROGRAMS.into_iter().find(works);
    program.expect("Compose 2 or later is installed")
}

pub fn output_of(command: &mut Command) -> String {
    let output = command.output().expect("it runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {errors}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

impl ComposeProject {
    /// Writes the project, with a seeded bug unless `bug` is empty.
    pub async fn new(bug: &str) -> Self {
        let program = compose_program();
        let harness = Executable::open(Path::new(env!("CARGO_BIN_EXE_harness"))).unwrap();
        let image = docker::broker_image(&Artifacts::of_agent_alone(&harness)).await;
        let (image, name) = (image.unwrap(), uuid::Uuid::new_v4().simple());
        let mut settings = format!("COMPOSE_PROJECT_NAME=test-{name}\nIMAGE={image}\nBUG={bug}\n");
        for number in 1..=3 {
            let port = free_port();
            settings += &format!("PORT{number}={port}\n");
        }
        let dir = tempfile::tempdir().unwrap();
        let at = |name| dir.path().join(name);
        fs::write(at(".env"), settings).unwrap();
        fs::write(at("compose.yaml"), include_str!("compose.yaml")).unwrap();
        fs::create_dir(at("store")).unwrap();
        fs::set_permissions(at("store"), fs::Permissions::from_mode(0o777)).unwrap();
        Self { dir, program }
    }

    pub fn file(&self) -> PathBuf {
        self.dir.path().join("compose.yaml")
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(self.program[0]);
        command.args(&self.program[1..]).args(words.split(' '));
        command.current_dir(self.dir.path());
        command
    }

    /// Runs Compose, which must succeed.
    pub fn compose(&self, words: &str) -> String {
        output_of(&mut self.command(words))
    }

    pub fn leftovers(&self) -> Vec<String> {
        leftovers(self.dir.path())
    }
}

impl Drop for ComposeProject {
    fn drop(&mut self) {
        // A failure here must not hide the test's own.
        let _ = self.command("down --volumes --timeout=0").output();
    }
}
