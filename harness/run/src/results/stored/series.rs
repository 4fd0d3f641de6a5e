//! The record of a series: `series/<time>-<first seed>-<K>of<N>.jsonl` in a folder of runs.
//!
//! The first line lists the planned seeds, each further line has the result of one, and the last
//! says how the series ended. This accounts for seeds that leave no folder, and for seeds that
//! never ran.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::path::Path;

use anyhow::{Context as _, ensure};
use checker_report::digest::Digest;
use checker_verdict::Conclusion::{self, Unknown, Vacuous, Valid};
use harness_base::invocation::program_name;
use harness_base::secrets;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::run::{Run, Setup};
use crate::results::ci::Shard;

pub const FOLDER: &str = "series";
/// The version of the record format.
pub const SCHEMA: u32 = 1;
/// The maximum of `--seeds`.
const MOST_SEEDS: u64 = 100_000_000;

/// The planned seeds and flags: the first line of a record.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub schema: u32,
    /// The first seed of the whole series.
    pub first: u64,
    /// The number of seeds in the whole series; 0 for a hunt, which ends by time.
    pub seeds: u64,
    pub shard: Shard,
    /// The flags that all its shards have in common.
    pub flags: Vec<String>,
    /// The command for the whole series.
    pub command: String,
}

impl Plan {
    /// The plan of a command that has no fixed number of seeds. `name` stands for its flags.
    pub fn open_ended(name: String, command: String) -> Self {
        Self {
            schema: SCHEMA,
            first: 0,
            seeds: 0,
            shard: Shard::WHOLE,
            flags: vec![name],
            command,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Line {
    run: Digest,
    /// Present only if it differs from the previous line's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sort: Option<Json>,
    sample: bool,
    slight: bool,
    /// In a record without an [`Ending`], the series has finished with this run.
    last: bool,
}

/// What a command has to say besides the verdicts of its runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "ending", rename_all = "kebab-case")]
pub enum Ending {
    Finished,
    /// It has finished, but its runs prove nothing. `--fail-on` applies to this verdict.
    Inconclusive {
        verdict: Conclusion,
        sentence: String,
    },
    /// It has not done what was asked, which no `--fail-on` lets pass.
    CutShort {
        verdict: Conclusion,
        sentence: String,
    },
}

impl Ending {
    const LINE_START: &str = r#"{"ending":"#;

    pub fn cut_short(verdict: Conclusion, sentence: &str) -> Self {
        let sentence = sentence.to_owned();
        Self::CutShort { verdict, sentence }
    }

    /// The entry that stands for it among the runs. `command` makes up for what is missing.
    pub fn gap(&self, command: Option<&str>) -> Option<Digest> {
        let (verdict, sentence) = match self {
            Self::Finished => return None,
            Self::Inconclusive { verdict, sentence } | Self::CutShort { verdict, sentence } => {
                (*verdict, sentence.clone())
            }
        };
        let command = command.map_or_else(|| format!("{} index", program_name()), str::to_owned);
        Some(Digest {
            verdict,
            sentence,
            checked: matches!(self, Self::Inconclusive { .. }),
            ..Digest::of("", &json!({"command": command}), None, None)
        })
    }
}

pub struct Writer {
    file: File,
    sort: String,
}

impl Writer {
    pub fn create(out: &Path, plan: &Plan) -> io::Result<Self> {
        let folder = out.join(FOLDER);
        std::fs::create_dir_all(&folder)?;
        let stamp = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.6fZ");
        let (number, of) = plan.shard.into();
        let name = format!("{stamp}-{}-{number}of{of}.jsonl", plan.first);
        Self::begin(File::create_new(folder.join(name))?, plan)
    }

    /// Begins a record in an empty file.
    pub fn begin(file: File, plan: &Plan) -> io::Result<Self> {
        let sort = String::new();
        let mut writer = Self { file, sort };
        writer.write_line(plan)?;
        Ok(writer)
    }

    pub fn append(&mut self, run: &Run) -> io::Result<()> {
        self.write_line(&Line {
            run: run.digest.clone(),
            sort: (run.sort.key != self.sort).then(|| run.sort.json.clone()),
            sample: run.sample,
            slight: run.slight,
            last: false,
        })?;
        self.sort.clone_from(&run.sort.key);
        Ok(())
    }

    pub fn end(&mut self, ending: &Ending) -> io::Result<()> {
        self.write_line(ending)
    }

    /// Takes back a part of a line, as on a full disk, since it would spoil the next one.
    fn write_line(&mut self, value: &impl Serialize) -> io::Result<()> {
        let line = secrets::publishable_json(&serde_json::to_string(value)?) + "\n";
        let start = self.file.stream_position()?;
        let written = self.file.write_all(line.as_bytes());
        if written.is_err() {
            self.file.set_len(start)?;
            self.file.seek(SeekFrom::Start(start))?;
        }
        written
    }
}

pub struct Progress {
    /// The name of its file, which begins with its time.
    pub name: OsString,
    pub plan: Plan,
    pub done: Vec<u64>,
    /// `None` if it is still running, or was killed.
    pub ending: Option<Ending>,
}

/// Earlier hunts recorded some runs as valid, and told them apart only by their sentences.
fn migrate_released_sentence(run: &mut Digest) {
    if run.verdict != Valid {
        return;
    }
    for (beginning, verdict) in [("Vacuous:", Vacuous), ("Unknown:", Unknown)] {
        if run.sentence.starts_with(beginning) {
            run.verdict = verdict;
            run.tolerated = true;
        }
    }
    migrate_released_acceptance(run);
}

/// A released digest shows only by its sentence that its findings were accepted.
pub(crate) fn migrate_released_acceptance(run: &mut Digest) {
    if run.known.is_empty() && run.sentence.starts_with(super::ACCEPTED) {
        run.known.push("not recorded".to_owned());
    }
}

/// Appends a record's runs to `runs`. Ignores a partial last line, which a killed job leaves.
pub fn read(path: &Path, runs: &mut Vec<Run>) -> anyhow::Result<Progress> {
    let bytes = std::fs::read(path)?;
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text
        .split_inclusive('\n')
        .filter(|line| line.ends_with('\n'));
    let plan: Plan =
        serde_json::from_str(lines.next().context("it is empty")?).context("line 1")?;
    ensure!(
        plan.schema == SCHEMA,
        "its schema is {}: use a newer harness",
        plan.schema
    );
    ensure!(
        plan.seeds <= MOST_SEEDS,
        "a series cannot have {} seeds",
        plan.seeds
    );
    let mut progress = Progress {
        name: path.file_name().unwrap_or_default().to_owned(),
        plan,
        done: Vec::new(),
        ending: None,
    };
    let mut sort = Setup::new(Json::Null);
    for (line, number) in lines.zip(2..) {
        let place = || format!("line {number}");
        if line.starts_with(Ending::LINE_START) {
            progress.ending = Some(serde_json::from_str(line).with_context(place)?);
            continue;
        }
        let mut line: Line = serde_json::from_str(line).with_context(place)?;
        migrate_released_sentence(&mut line.run);
        sort = line.sort.map_or(sort, Setup::new);
        progress.done.extend(line.run.seed);
        progress.ending = line.last.then_some(Ending::Finished);
        runs.push(Run {
            digest: line.run,
            sort: sort.clone(),
            sample: line.sample,
            slight: line.slight,
            own_incidents: None,
            folder: None,
        });
    }
    Ok(progress)
}
