//! What a launcher and its pods tell each other, and where a pod keeps it. Both must be of one
//! release, which a pod checks first.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use harness_base::exit::Exit;
use harness_cluster::runtime::in_image::ImageDefaults;
use harness_hunt::hunt::divided::Report;
use nemesis_core::journal::unix_ms;
use serde::{Deserialize, Serialize};

use super::relocation::Relocation;

/// The number after the version is raised whenever these types change.
pub const RELEASE: &str = concat!(env!("CARGO_PKG_VERSION"), "+1");

/// A pod's writable volume. These names begin like the directory of the harness's programs, which
/// makes them visible to the nodes of a cluster.
pub const WORK: &str = "/.harness-work";
pub const RESULTS: &str = "/.harness-work/results";
pub const INPUTS: &str = "/.harness-work/inputs";
/// The Job's ConfigMap and its Secret, with one file for each key.
pub const SETTINGS: &str = "/.harness-job";

/// The keys of the ConfigMap: the [`Assignment`], the next seed of each pod, and the ledger.
pub const ASSIGNMENT: &str = "assignment.json";
pub const NEXT_SEEDS: &str = "next-seeds.json";
pub const LEDGER: &str = "ledger.json";
/// The key of the Secret, which has the compressed [`CommandLine`].
pub const COMMAND_LINE: &str = "command.json.gz";

/// Begins the lines of a pod's log that hold its results. A name and Base64 follow.
pub const LOG_MARK: &str = "harness-results";
/// The name of the journal in those lines. The others are those of folders.
pub const JOURNAL: &str = "messages.jsonl";

/// Kubernetes ends a Job this long after the time of its command is up.
pub const OVERTIME: Duration = Duration::from_secs(3_600);
/// The time that an evicted pod has to end its run, and to hand over its results.
pub const EVICTION_GRACE: Duration = Duration::from_secs(180);
/// The seeds of all pods together. The manual keeps those of different nights this far apart.
pub const SEEDS: u64 = 1_000_000_000;

/// What a Job is for. It has no secret, and lets a second launcher take over.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Assignment {
    pub release: String,
    pub began_unix_ms: u64,
    pub time: Duration,
    /// How long a pod may wait for a node.
    pub scheduling_timeout: Duration,
    pub relocation: Relocation,
    /// `None` for a command that runs unchanged in one pod.
    pub hunt: Option<DividedHunt>,
    /// `None` for a divided hunt, and for a command without `--out`.
    pub publication: Option<Publication>,
}

/// What `harness collect` needs to finish the index for a forwarded command.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Publication {
    /// That of the launcher's placeholder.
    pub name: String,
    pub fail_on: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct DividedHunt {
    pub pods: u64,
    pub first_seed: u64,
    /// `--runs`, for all pods together.
    pub plans: Option<u64>,
    pub shrinks: bool,
    pub stops_at_first_failure: bool,
    pub is_simulated: bool,
    pub fail_on: Option<String>,
    pub ledger_file: Option<PathBuf>,
    /// The launcher's command, without secrets.
    pub command: String,
}

impl Assignment {
    pub fn pods(&self) -> u64 {
        self.hunt.as_ref().map_or(1, |hunt| hunt.pods)
    }

    pub fn elapsed(&self) -> Duration {
        Duration::from_millis(unix_ms().saturating_sub(self.began_unix_ms))
    }

    pub fn time_left(&self) -> Duration {
        self.time.saturating_sub(self.elapsed())
    }

    /// A launcher that has not read a pod's journal for this long is taken to be gone.
    pub(crate) fn longest_silence(&self) -> Duration {
        Duration::from_secs(60 + self.pods() / 2)
    }
}

impl DividedHunt {
    /// The seeds of the pod with this index. They are consecutive, because neighbouring seeds share
    /// the brokers' settings, and so a running cluster.
    pub fn seeds_of(&self, index: u64) -> Range<u64> {
        let room = 10_u64.pow((SEEDS / self.pods).ilog10());
        let share = |plans: u64| plans / self.pods + u64::from(index < plans % self.pods);
        let first = self.first_seed + index * room;
        first..first + self.plans.map_or(room, share).min(room)
    }
}

/// The command that each pod runs, with all that it reads.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct CommandLine {
    pub arguments: Vec<String>,
    pub variables: BTreeMap<String, String>,
    /// The contents of files as Base64, by their paths in the pod.
    pub files: BTreeMap<PathBuf, String>,
    /// Set if the pod has the broker's image.
    pub image: Option<ImageDefaults>,
    /// The name of a stored run that the command needs. It is too large for a Secret, so the
    /// launcher uploads it.
    pub stored_run: Option<String>,
}

/// A line of a pod's journal.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Message {
    Hunt(Report),
    /// A line that a forwarded command has printed.
    Stdout(String),
    Stderr(String),
    /// A forwarded command has written this entry of its results.
    Stored(String),
    /// The last message.
    Exited(Ending),
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct Ending {
    /// `None` if a signal has ended the command.
    pub code: Option<i32>,
    pub was_evicted: bool,
    /// Whether a hunt was evicted or killed before its time was up.
    pub needs_replacement: bool,
    /// Whether the launcher has asked for the end.
    pub was_stopped: bool,
    /// Whether the command was interrupted, because it went on for too long after its time.
    pub was_overdue: bool,
    /// The end of what a hunt has printed, or why the command could not be started.
    pub last_words: String,
    /// The run to which `latest` points.
    pub latest: Option<String>,
}

impl Ending {
    pub fn exit(&self) -> Exit {
        let mut all = Exit::ALL.iter().copied();
        let exit = all.find(|exit| Some(exit.code().into()) == self.code);
        exit.unwrap_or(Exit::Internal)
    }
}

impl Message {
    /// The entries of the pod's results that it names.
    pub fn folders(&self) -> Vec<String> {
        match self {
            Self::Hunt(report) => report.folders(),
            Self::Stored(name) => vec![name.clone()],
            _ => Vec::new(),
        }
    }
}

/// A message, and the position after it in its journal.
#[derive(Serialize, Deserialize)]
pub struct Line {
    pub end: u64,
    pub message: Message,
}

/// The whole lines of a part of a journal that begins at `position`.
pub fn parse_journal(part: &[u8], mut position: u64) -> serde_json::Result<Vec<Line>> {
    let lines = part.split_inclusive(|byte| *byte == b'\n');
    let parsed = lines.filter(|line| line.ends_with(b"\n")).map(|line| {
        position += line.len() as u64;
        let message = serde_json::from_slice(line)?;
        Ok(Line {
            end: position,
            message,
        })
    });
    parsed.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_share_out_the_plans_and_have_no_seed_in_common() {
        for pods in [1, 3, 10, 999, 1_000] {
            let mut hunt = DividedHunt {
                pods,
                ..DividedHunt::default()
            };
            assert!(hunt.seeds_of(0).end <= hunt.seeds_of(1).start);
            assert!(hunt.seeds_of(pods - 1).end <= SEEDS);
            hunt.plans = Some(1_234);
            let seeds = (0..pods).flat_map(|index| hunt.seeds_of(index));
            assert_eq!(seeds.count(), 1_234);
        }
    }

    #[test]
    fn a_released_journal_names_its_failed_run() {
        let journal = include_bytes!("../../tests/released/16bfaa7/pod-journal.jsonl");
        let lines = parse_journal(journal, 0).unwrap();
        assert_eq!(lines[1].message.folders(), ["20270102T134534Z-1"]);
        assert!(matches!(lines[3].message, Message::Hunt(Report::Ended(_))));
    }

    #[test]
    fn a_line_that_was_cut_off_is_left_for_the_next_read() {
        let lines = parse_journal(b"{\"stdout\":\"a\"}\n{\"stdout\":\"b\"}", 100).unwrap();
        assert_eq!(Vec::from_iter(lines.iter().map(|line| line.end)), [115]);
    }
}
