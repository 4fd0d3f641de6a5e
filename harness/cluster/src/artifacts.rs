//! Finds the programs that nodes run: the broker and the nemesis agent.
//!
//! The harness can act as both ([`executable::Role`]), so it needs no other file. The shipped
//! broker, which has no seeded bugs, is a separate binary and is preferred if it is next to the
//! harness. One left by an older build is recognized by its source hash ([`broker::build`]) and
//! ignored.

pub mod executable;
pub mod image;
pub mod libraries;
pub mod portable;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use memchr::memmem;
use serde_json::{Value as Json, json};

pub use executable::{Executable, Role};

/// The file name of a broker next to the harness.
const BESIDE: &str = "broker";

/// Requirements for the broker.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wanted<'a> {
    /// The value of `--broker-binary`.
    pub named: Option<&'a Path>,
    /// Whether it must support seeded bugs.
    pub seeded_bugs: bool,
}

/// The programs that nodes run.
#[derive(Clone, Debug)]
pub struct Artifacts {
    pub broker: Executable,
    pub agent: Executable,
    /// Whether the broker supports seeded bugs.
    pub seeded_bugs: bool,
    pub choice: Choice,
}

/// How the broker was chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The user named it.
    Named,
    /// It is next to the harness, and from the same build.
    Beside,
    /// The harness itself, with the reason why a broker next to it was rejected, if there is one.
    Itself(Option<String>),
    /// Nodes run a third-party broker, or none.
    Other,
}

/// Why the named broker cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FindError {
    /// It cannot be read.
    #[error("the broker {path:?} cannot be run: {reason}")]
    Unreadable { path: PathBuf, reason: io::Error },
    /// It is not the reference broker.
    #[error("{path:?} is not the reference broker: {found}")]
    NoBroker { path: PathBuf, found: String },
    /// It was built without seeded bugs.
    #[error(
        "--seeded-bug needs a broker built with seeded bugs, and {path:?} has none; omit \
         --broker-binary, or build such a broker: cargo build -p broker --features seeded-bugs"
    )]
    NoSeededBugs { path: PathBuf },
}

impl Artifacts {
    /// For nodes that run a third-party broker, or none.
    pub fn of_agent_alone(harness: &Executable) -> Self {
        let agent = harness.playing(Role::Agent);
        Self {
            broker: agent.clone(),
            agent,
            seeded_bugs: false,
            choice: Choice::Other,
        }
    }

    /// The harness in both roles. `passed_over` is why the broker next to it was rejected.
    pub fn of_itself(harness: &Executable, passed_over: Option<String>) -> Self {
        Self {
            broker: harness.playing(Role::Broker),
            agent: harness.playing(Role::Agent),
            seeded_bugs: true,
            choice: Choice::Itself(passed_over),
        }
    }

    /// For `run.json` and `bench.json`.
    pub fn describe(&self) -> Json {
        json!({
            "program": self.broker.path(),
            "choice": self.choice.word(),
            "seeded-bugs": self.seeded_bugs,
        })
    }
}

impl Choice {
    fn word(&self) -> &'static str {
        match self {
            Self::Named => "--broker-binary",
            Self::Beside => "beside the harness",
            Self::Itself(_) => "the harness itself",
            Self::Other => "none",
        }
    }
}

impl fmt::Display for Artifacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.broker.path().display();
        match &self.choice {
            Choice::Itself(_) => write!(f, "the harness itself")?,
            Choice::Other => return write!(f, "not the reference broker"),
            Choice::Named => write!(f, "{path}")?,
            Choice::Beside => write!(f, "{path}, beside the harness")?,
        }
        let with = if self.seeded_bugs { "with" } else { "without" };
        write!(f, ", built {with} seeded bugs")?;
        if self.seeded_bugs {
            write!(f, " that are off unless chosen")?;
        }
        match &self.choice {
            Choice::Itself(Some(why)) => write!(f, " ({why})"),
            _ => Ok(()),
        }
    }
}

/// Chooses the named broker, else one from the same build next to the harness, else the harness
/// itself. Fails only if the named broker is unusable.
pub fn find(harness: &Executable, wanted: Wanted<'_>) -> Result<Artifacts, FindError> {
    let agent = harness.playing(Role::Agent);
    if let Some(path) = wanted.named {
        let (broker, seeded_bugs) = named(path)?;
        if wanted.seeded_bugs && !seeded_bugs {
            let path = path.to_owned();
            return Err(FindError::NoSeededBugs { path });
        }
        return Ok(Artifacts {
            broker,
            agent,
            seeded_bugs,
            choice: Choice::Named,
        });
    }
    let path = harness.path().with_file_name(BESIDE);
    let passed_over = match Executable::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => Some(error.to_string()),
        Ok(broker) => match has_seeded_bugs(&broker) {
            Ok(Some(seeded_bugs)) if seeded_bugs || !wanted.seeded_bugs => {
                return Ok(Artifacts {
                    broker,
                    agent,
                    seeded_bugs,
                    choice: Choice::Beside,
                });
            }
            Ok(Some(_)) => Some("has no seeded bugs".to_owned()),
            Ok(None) => Some("is from another build".to_owned()),
            Err(error) => Some(error.to_string()),
        },
    };
    let passed_over = passed_over.map(|why| format!("{} {why}", path.display()));
    Ok(Artifacts::of_itself(harness, passed_over))
}

/// Opens a broker of any build, and reports whether it supports seeded bugs.
fn named(path: &Path) -> Result<(Executable, bool), FindError> {
    let unreadable = |reason| FindError::Unreadable {
        path: path.to_owned(),
        reason,
    };
    let broker = Executable::open(path).map_err(unreadable)?;
    if let Some(known) = has_seeded_bugs(&broker).map_err(unreadable)? {
        return Ok((broker, known));
    }
    let output = broker.command().arg("--help").stdin(Stdio::null()).output();
    let help = output.map_err(unreadable)?;
    let text = String::from_utf8_lossy(&help.stdout);
    if !help.status.success() || !text.contains("--min-insync-replicas") {
        return Err(FindError::NoBroker {
            path: path.to_owned(),
            found: format!(
                "its --help ({}) does not list --min-insync-replicas",
                help.status
            ),
        });
    }
    let seeded_bugs = text.contains("--seeded-bug");
    Ok((broker, seeded_bugs))
}

/// Whether this broker was built without consumer groups, judging by its `--help`. An unusable file
/// is left for [`find`] to report.
pub fn lacks_groups(path: &Path) -> bool {
    lacks_flag(path, "--group-")
}

/// Whether this broker's `--help` names no flag that begins with `prefix`.
pub fn lacks_flag(path: &Path, prefix: &str) -> bool {
    let help = Executable::open(path)
        .and_then(|broker| broker.command().arg("--help").stdin(Stdio::null()).output());
    help.is_ok_and(|help| memmem::find(&help.stdout, prefix.as_bytes()).is_none())
}

/// Whether the broker supports seeded bugs; `None` if it was built from other sources.
fn has_seeded_bugs(broker: &Executable) -> io::Result<Option<bool>> {
    let content = broker.mapped()?;
    let contains = |text: &str| memmem::find(&content, text.as_bytes()).is_some();
    Ok(if contains(broker::build::WITHOUT_SEEDED_BUGS) {
        Some(false)
    } else {
        contains(broker::build::WITH_SEEDED_BUGS).then_some(true)
    })
}

#[cfg(test)]
#[path = "artifacts/artifacts_test.rs"]
mod tests;
