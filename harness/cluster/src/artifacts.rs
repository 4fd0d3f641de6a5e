//! The programs that nodes run: the broker, and the agent beside it.
//!
//! This harness is both, in roles of its own ([`executable::Role`]): nothing else has to be there,
//! wherever it is installed. A broker without switches of seeded bugs, the one that is shipped, is
//! a program of its own, which may lie beside the harness; one that was left there by an older
//! build is known by its sources ([`broker::build`]) and passed over.

pub mod executable;
pub mod libraries;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use memchr::memmem;
use serde_json::{Value as Json, json};

pub use executable::{Executable, Role};

/// The name of a broker that lies beside the harness.
const BESIDE: &str = "broker";

/// What the broker has to be.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wanted<'a> {
    /// The file that the user names.
    pub named: Option<&'a Path>,
    /// With switches of seeded bugs.
    pub seeded_bugs: bool,
}

/// What nodes run.
#[derive(Clone, Debug)]
pub struct Artifacts {
    /// The broker.
    pub broker: Executable,
    /// The agent.
    pub agent: Executable,
    /// Whether the broker has switches of seeded bugs.
    pub seeded_bugs: bool,
    /// Why it is this broker.
    pub choice: Choice,
}

/// How the broker was chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The user named it.
    Named,
    /// It lies beside the harness, and is of the same build.
    Beside,
    /// It is the harness; and why not the one beside it, if there is one.
    Itself(Option<String>),
    /// Nodes run somebody else's broker, or none.
    Other,
}

/// Why there is no broker to run.
#[derive(Debug, thiserror::Error)]
pub enum FindError {
    /// It cannot be read.
    #[error("the broker {path:?} cannot be run: {reason}")]
    Unreadable {
        /// Which.
        path: PathBuf,
        /// Why.
        reason: io::Error,
    },
    /// It is another program.
    #[error("{path:?} is no broker of ours: {found}")]
    NoBroker {
        /// Which.
        path: PathBuf,
        /// What it did instead.
        found: String,
    },
    /// Its rules cannot be switched off.
    #[error(
        "--seeded-bug needs a broker with switches of seeded bugs, and {path:?} has none: leave \
         --broker-binary away (the harness has them), or build one: cargo build -p broker \
         --features seeded-bugs"
    )]
    NoSeededBugs {
        /// Which.
        path: PathBuf,
    },
}

impl Artifacts {
    /// What is needed beside brokers that are somebody else's, or none.
    #[must_use]
    pub fn of_agent_alone(harness: &Executable) -> Self {
        let agent = harness.playing(Role::Agent);
        Self {
            broker: agent.clone(),
            agent,
            seeded_bugs: false,
            choice: Choice::Other,
        }
    }

    /// The harness in both roles; `passed_over` says why not the broker beside it.
    #[must_use]
    pub fn of_itself(harness: &Executable, passed_over: Option<String>) -> Self {
        Self {
            broker: harness.playing(Role::Broker),
            agent: harness.playing(Role::Agent),
            seeded_bugs: true,
            choice: Choice::Itself(passed_over),
        }
    }

    /// For `run.json` and `bench.json`.
    #[must_use]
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
            Choice::Other => return write!(f, "none of ours"),
            Choice::Named => write!(f, "{path}")?,
            Choice::Beside => write!(f, "{path}, which lies beside the harness")?,
        }
        let with = if self.seeded_bugs { "with" } else { "without" };
        write!(f, ", {with} switches of seeded bugs")?;
        match &self.choice {
            Choice::Itself(Some(why)) => write!(f, " ({why})"),
            _ => Ok(()),
        }
    }
}

/// Finds what nodes are to run: the broker that is named, else one of the same build beside the
/// harness, else the harness.
///
/// # Errors
/// Where the broker that is named will not do.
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
            Ok(Some(_)) => Some("has none".to_owned()),
            Ok(None) => Some("is of another build".to_owned()),
            Err(error) => Some(error.to_string()),
        },
    };
    let passed_over = passed_over.map(|why| format!("{} {why}", path.display()));
    Ok(Artifacts::of_itself(harness, passed_over))
}

/// The broker in a file that the user names, of whatever build, and whether it has switches of
/// seeded bugs.
fn named(path: &Path) -> Result<(Executable, bool), FindError> {
    let unreadable = |reason| FindError::Unreadable {
        path: path.to_owned(),
        reason,
    };
    let broker = Executable::open(path).map_err(unreadable)?;
    if let Some(known) = has_seeded_bugs(&broker).map_err(unreadable)? {
        return Ok((broker, known));
    }
    let asked = broker.command().arg("--help").stdin(Stdio::null()).output();
    let help = asked.map_err(unreadable)?;
    let text = String::from_utf8_lossy(&help.stdout);
    if !help.status.success() || !text.contains("--min-insync-replicas") {
        return Err(FindError::NoBroker {
            path: path.to_owned(),
            found: format!(
                "its --help ({}) knows no --min-insync-replicas",
                help.status
            ),
        });
    }
    let seeded_bugs = text.contains("--seeded-bug");
    Ok((broker, seeded_bugs))
}

/// Whether the broker in that file is of a build without consumer groups: it has no setting for
/// them. What is wrong with a file that cannot be asked, [`find`] says.
#[must_use]
pub fn lacks_groups(path: &Path) -> bool {
    let help = Executable::open(path)
        .and_then(|broker| broker.command().arg("--help").stdin(Stdio::null()).output());
    help.is_ok_and(|help| memmem::find(&help.stdout, b"--group-").is_none())
}

/// Whether a broker from the sources of this harness has switches of seeded bugs; `None`: it is
/// from others.
fn has_seeded_bugs(broker: &Executable) -> io::Result<Option<bool>> {
    let content = broker.mapped()?;
    let says = |text: &str| memmem::find(&content, text.as_bytes()).is_some();
    Ok(if says(broker::build::WITHOUT_SEEDED_BUGS) {
        Some(false)
    } else {
        says(broker::build::WITH_SEEDED_BUGS).then_some(true)
    })
}

#[cfg(test)]
#[path = "artifacts/artifacts_test.rs"]
mod tests;
