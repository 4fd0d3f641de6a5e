//! Runs the harness and searches for known secrets in its output, in every file that it leaves, and
//! in the process list while it runs.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use harness_base::secrets;
use harness_kafka::security::Authority;

/// A run that is over in seconds.
pub const SHORT: &str = "--messages 400 --batch 50 --time 2 --size 100..3000 --producers 1 --trickles 1 --consumers 1 --partitions 2";

/// Polls until a condition holds.
pub fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(600);
    while !is_so() {
        assert!(Instant::now() < deadline, "never: {what}");
        // The polling interval.
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// A user's working directory.
pub struct Watched {
    dir: tempfile::TempDir,
    /// One of the secrets.
    pub password: String,
    pub secrets: BTreeSet<String>,
    /// Command lines and output.
    seen: BTreeSet<(&'static str, Vec<u8>)>,
}

impl Watched {
    pub fn new() -> Self {
        let (dir, password) = (tempfile::tempdir().unwrap(), secrets::random());
        fs::create_dir(dir.path().join("tmp")).unwrap();
        Self {
            dir,
            secrets: [password.clone()].into(),
            password,
            seen: BTreeSet::new(),
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a file, with the password in place of `{password}`.
    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text.replace("{password}", &self.password)).unwrap();
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// `ca.pem`, and `broker.pem` and `client.pem` with their keys.
    pub fn certify(&mut self, host: &str) {
        let authority = Authority::new().unwrap();
        self.write("ca.pem", &authority.certificate());
        for (file, name) in [("broker.pem", host), ("client.pem", "client")] {
            let issued = authority.issue(name).unwrap();
            self.write(file, &format!("{}{}", issued.key, issued.certificate));
            self.secrets
                .extend(issued.key.lines().nth(2).map(str::to_owned));
        }
    }

    pub fn command(&self, line: &str) -> Command {
        let printed = File::create(self.path("said")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
        command.args(
            line.replace("{password}", &self.password)
                .split_whitespace(),
        );
        command
            .current_dir(&self.dir)
            .env("TMPDIR", self.path("tmp"));
        command.stdout(printed.try_clone().unwrap()).stderr(printed);
        command
    }

    /// Runs the harness, asserts its exit code, and returns its output.
    #[track_caller]
    pub fn run(&mut self, line: &str, code: i32) -> String {
        self.watch(self.command(line).spawn().unwrap(), code)
    }

    /// Runs `line` with an environment variable set, and expects success.
    #[track_caller]
    pub fn run_with(&mut self, (name, value): (&str, &str), line: &str) -> String {
        self.watch(self.command(line).env(name, value).spawn().unwrap(), 0)
    }

    #[track_caller]
    pub fn watch(&mut self, mut harness: Child, code: i32) -> String {
        until("the harness ends", || {
            self.look();
            harness.try_wait().unwrap().is_some()
        });
        let printed = self.read("said");
        assert_eq!(harness.wait().unwrap().code(), Some(code), "{printed}");
        self.seen.insert(("output", printed.clone().into()));
        printed
    }

    /// Records what `ps` would show, and collects the secrets that `--secure` has generated.
    pub fn look(&mut self) {
        let processes = fs::read_dir("/proc").unwrap().flatten();
        let lines = processes.flat_map(|process| fs::read(process.path().join("cmdline")));
        self.seen.extend(lines.map(|line| ("process", line)));
        for path in files(&self.path("tmp")) {
            let text = fs::read_to_string(&path).unwrap_or_default();
            let secret = match path.file_name().unwrap().to_str() {
                Some("users") => text
                    .trim_end_matches([']', '\n'])
                    .rsplit_once('=')
                    .map(|(_, it)| it),
                Some("key.pem") => text.lines().nth(2),
                _ => None,
            };
            self.secrets.extend(secret.map(str::to_owned));
        }
    }

    /// The places in which a secret appears.
    pub fn leaks(&self) -> BTreeSet<String> {
        let leaks = |bytes: &[u8]| {
            self.secrets
                .iter()
                .any(|secret| memchr::memmem::find(bytes, secret.as_bytes()).is_some())
        };
        let seen = self
            .seen
            .iter()
            .filter(|(_, bytes)| leaks(bytes))
            .map(|(what, _)| (*what).to_owned());
        let left = ["results", "tmp"]
            .into_iter()
            .flat_map(|dir| files(&self.path(dir)));
        let left = left.filter(|path| leaks(&fs::read(path).unwrap()));
        seen.chain(left.map(|path| path.file_name().unwrap().display().to_string()))
            .collect()
    }

    #[track_caller]
    pub fn assert_tight(&self) {
        assert_eq!(self.leaks(), BTreeSet::new());
    }

    #[track_caller]
    pub fn assert_tight_with_generated_secrets(&self) {
        let known = self.secrets.len();
        assert_eq!(known, 3, "the run's key and password are known");
        self.assert_tight();
    }
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let each = entries.flat_map(|entry| match entry.path() {
        path if path.is_dir() => files(&path),
        path => vec![path],
    });
    each.collect()
}

#[track_caller]
pub fn assert_contains(printed: &str, expected: &str) {
    assert!(printed.contains(expected), "no `{expected}` in:\n{printed}");
}
