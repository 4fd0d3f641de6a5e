//! `run.json`: how a run was started, on what, and what it measured beside its history.

use std::path::Path;

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

/// The contents of `run.json`. Every field is optional when it is read, since older runs and runs
/// whose test bed failed lack some.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct RunFile {
    /// When the run began, in RFC 3339.
    pub started: Option<String>,
    /// How long it took on the machine's clock.
    pub seconds: f64,
    pub seed: Option<u64>,
    /// The command that repeats the run.
    pub command: Option<String>,
    /// The flags that `harness replay` parses again.
    pub flags: Option<Vec<String>>,
    /// The command line as it was typed, without secrets.
    pub arguments: Vec<String>,
    /// The working directory, against which paths in the flags are resolved.
    pub directory: Option<String>,
    /// The history's `config` event.
    pub config: Json,
    /// The run's setup. It is absent if the run was stored only because it failed, and so is no
    /// sample for a confidence bound.
    #[serde(rename = "sort")]
    pub setup: Option<Json>,
    /// The program of the reference broker, if that was under test.
    pub broker: Option<Json>,
    /// The id of the brokers' image, or the checksum of their program, if the harness started them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build: Option<String>,
    /// The user's name for that build.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Whether this build repeats a simulated seed exactly; absent for a real run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeats_exactly: Option<bool>,
    pub interrupted: bool,
    /// Software versions and hardware.
    pub environment: Json,
    /// The machine's load `before` and `after` the run.
    pub pressure: Json,
    #[serde(rename = "broken")]
    pub testbed_failures: Vec<String>,
    /// Brokers that exited although no fault stopped them.
    #[serde(rename = "ended")]
    pub exits: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suspicions: Vec<Suspicion>,
    /// Measurements of each phase.
    pub notes: Map<String, Json>,
}

/// A sign of a bug that changes no verdict, such as an exception in a broker's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspicion {
    /// What all its occurrences have in common.
    pub signature: String,
    /// The file in the run's folder and the line of its first occurrence: `brokers/2.log:311`.
    pub place: String,
    /// What stands there.
    pub text: String,
    /// The exception or the panic that begins there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exception: Option<checker_verdict::Exception>,
}

impl Suspicion {
    pub fn new(signature: String, place: String, text: String) -> Self {
        Self {
            signature,
            place,
            text,
            exception: None,
        }
    }
}

impl RunFile {
    pub const NAME: &str = "run.json";

    pub fn read(dir: &Path) -> anyhow::Result<Self> {
        const MIB_MAX: u64 = 256;
        let path = dir.join(Self::NAME);
        let shown = path.display();
        let text = user_file::read_text(&path, MIB_MAX);
        let text = text.with_context(|| format!("{shown} cannot be read"))?;
        serde_json::from_str(&text).with_context(|| format!("{shown} is not a valid run.json"))
    }
}
