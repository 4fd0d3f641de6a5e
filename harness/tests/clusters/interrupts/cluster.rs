//! A driver's cluster whose commands can be held, and a harness that is interrupted on it.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

use crate::addresses::own_address;
use crate::support::{HARNESS, until};

/// The name needs quoting in a printed command.
pub const OUT: &str = "the results";

/// Logs a step, and blocks while `hold.STEP` exists. It waits in a process group of its own.
const STEP: &str = r#"echo "$1" >>steps
if [ -e "hold.$1" ]; then
  timeout 600 sh -c 'echo $$ >>held; while [ -e "$0" ]; do sleep 0.05; done' "hold.$1"
fi
"#;

pub struct Cluster {
    dir: tempfile::TempDir,
    pub bootstrap: String,
}

impl Cluster {
    /// Starts three reference brokers.
    pub fn start() -> Self {
        let hosts = [(); 3].map(|()| own_address());
        let host = |node: usize| hosts[node - 1].as_str();
        let voters = [1, 2, 3].map(|node| format!("{node}@{}:9094", host(node)));
        // A broker closes its ports before it unlocks its data, so the next one waits for its end.
        let start = format!(
            "flock --no-fork $NODE_ID.lock \
             '{HARNESS}' broker --id=$NODE_ID --voters={} --data-dir=data-$NODE_ID \
             --client-listen=$NODE_HOST:9092 --replication-listen=$NODE_HOST:9093 \
             --controller-listen=$NODE_HOST:9094 --admin-listen=$NODE_HOST:9095 \
             >>$NODE_ID.log 2>&1 &\necho $! >$NODE_ID.pid\n",
            voters.join(",")
        );
        // The logs are also read before a run has any topic. Only the later reads can be held.
        let mut driver = "keeps-data = true
            [commands]
            start = 'sh step start-$NODE_ID; sh start'
            stop = 'kill $(cat $NODE_ID.pid)'
            kill = 'kill -9 $(cat $NODE_ID.pid)'
            pause = 'kill -STOP $(cat $NODE_ID.pid); sh step pause'
            resume = 'sh step resume; kill -CONT $(cat $NODE_ID.pid)'
            logs = 'if grep -qs topics */.journal/*.claim; then sh step logs; fi'
            upgrade = 'sh step upgrade-$NODE_ID'
            downgrade = 'sh step downgrade-$NODE_ID'
            finish-upgrade = 'sh step finish; sh step finished'\n"
            .to_owned();
        let cluster = Self {
            dir: tempfile::tempdir().expect("temp dir"),
            bootstrap: format!("{}:9092", host(1)),
        };
        cluster.write("step", STEP);
        cluster.write("start", &start);
        for node in 1..=3 {
            driver += &format!("[[node]]\nid = {node}\naddress = '{}:9092'\n", host(node));
            let mut command = Command::new("sh");
            command.arg("start").current_dir(cluster.dir());
            command.env("NODE_ID", node.to_string());
            command.env("NODE_HOST", host(node));
            assert!(command.status().expect("sh runs").success());
        }
        cluster.write("driver.toml", &driver);
        until("healthy brokers", || (1..=3).map(host).all(is_healthy));
        cluster
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.dir().join(name), text).expect("written");
    }

    fn lines(&self, name: &str) -> Vec<String> {
        let text = fs::read_to_string(self.dir().join(name)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    pub fn steps(&self) -> Vec<String> {
        self.lines("steps")
    }

    pub fn hold(&self, step: &str) {
        self.write(&format!("hold.{step}"), "");
    }

    pub fn release(&self, step: &str) {
        fs::remove_file(self.dir().join(format!("hold.{step}"))).expect("it was held");
    }

    /// The number of commands that are being held.
    pub fn held(&self) -> usize {
        self.lines("held")
            .iter()
            .filter_map(|pid| state(pid))
            .count()
    }

    /// The kernel's state letter for a broker's process; `None` if there is no process.
    pub fn state(&self, node: u8) -> Option<char> {
        state(self.lines(&format!("{node}.pid")).first()?)
    }

    /// The journals and claims that `harness heal` would find.
    pub fn records(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.dir().join(OUT).join(".journal"));
        entries
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
            .collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in (1..=3).filter(|node| self.state(*node).is_some()) {
            let pid = self.lines(&format!("{node}.pid"))[0].parse();
            // It may have just exited.
            let _ = kill(Pid::from_raw(pid.expect("a PID")), Signal::SIGKILL);
        }
    }
}

fn is_healthy(host: &str) -> bool {
    let mut response = String::new();
    let asked = TcpStream::connect((host, 9095)).and_then(|mut stream| {
        stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut response)
    });
    asked.is_ok() && response.split(' ').nth(1) == Some("200")
}

pub fn state(pid: &str) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let letter = stat.rsplit_once(") ")?.1.chars().next()?;
    (letter != 'Z').then_some(letter)
}

/// A harness in a process group of its own, as a shell starts it.
pub struct Running {
    pub process: Child,
    log: PathBuf,
}

impl Running {
    /// Starts the harness in `dir`. The word `OUT` stands for its results folder.
    pub fn start(dir: &Path, words: &str) -> Self {
        let mut command = Command::new(HARNESS);
        let words = words.split_whitespace();
        command.args(words.map(|word| if word == "OUT" { OUT } else { word }));
        Self::of(dir, command)
    }

    pub fn of(dir: &Path, mut command: Command) -> Self {
        let log = dir.join("printed");
        let file = File::create(&log).expect("a file");
        command.stdout(file.try_clone().expect("a handle"));
        command.stderr(file).stdin(Stdio::piped());
        command.current_dir(dir).env_remove("CARGO");
        let process = command.process_group(0).spawn().expect("it starts");
        Self { process, log }
    }

    pub fn printed(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).expect("a file")).into_owned()
    }

    /// Waits for a condition that must come before the harness ends.
    #[track_caller]
    pub fn until(&mut self, mut holds: impl FnMut(&Self) -> bool) {
        until("the awaited state", || {
            let ended = self.process.try_wait().expect("a child");
            let holds = holds(self);
            assert!(holds || ended.is_none(), "{ended:?}: {}", self.printed());
            holds
        });
    }

    /// Whether it has used a second of CPU time.
    pub fn is_busy(&self) -> bool {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid())).unwrap_or_default();
        let (_, fields) = stat.rsplit_once(") ").unwrap_or_default();
        let user_ticks = fields
            .split(' ')
            .nth(11)
            .and_then(|ticks| ticks.parse().ok());
        user_ticks >= Some(100_u64)
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(self.process.id().cast_signed())
    }

    /// Signals the process alone, as `kill` does.
    pub fn signal(&self, signal: Signal) {
        kill(self.pid(), signal).expect("it is running");
    }

    pub fn press_ctrl_c(&self) {
        killpg(self.pid(), Signal::SIGINT).expect("it is running");
    }

    /// Calls `interrupt` twice, and asserts that the harness ends within ten seconds of
    /// the second call.
    #[track_caller]
    pub fn interrupt_twice(&mut self, interrupt: impl Fn(&mut Self)) -> ExitStatus {
        let mut calls = Vec::new();
        loop {
            if let Some(status) = self.process.try_wait().expect("a child") {
                return status;
            }
            let since_second = calls.get(1).map(Instant::elapsed).unwrap_or_default();
            assert!(since_second < Duration::from_secs(10), "{}", self.printed());
            if calls.len() < 2 {
                calls.push(Instant::now());
                interrupt(self);
            }
            // The pause of this poll is also that between the two interrupts.
            std::thread::sleep(Duration::from_millis(300));
        }
    }

    #[track_caller]
    pub fn press_ctrl_c_twice(&mut self) -> ExitStatus {
        self.interrupt_twice(|harness| harness.press_ctrl_c())
    }

    #[track_caller]
    pub fn assert_printed(&self, text: &str) {
        let printed = self.printed();
        assert!(printed.contains(text), "no `{text}` in {printed}");
    }

    /// Runs the last `harness heal` command that it has printed, in another directory.
    #[track_caller]
    pub fn heal_as_printed(&self) -> Output {
        let printed = self.printed();
        let mut commands = printed
            .lines()
            .filter_map(|line| line.strip_prefix("run: "));
        let command = commands.next_back();
        let command = command.unwrap_or_else(|| panic!("no command in {printed}"));
        let mut shell = Command::new("sh");
        shell.args(["-c", command]).current_dir("/");
        shell.output().expect("sh runs")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
