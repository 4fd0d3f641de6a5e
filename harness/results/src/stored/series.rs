//! The record of a series: `series/<time>-<first seed>-<K>of<N>.jsonl` in a folder of runs.
//!
//! The first line lists the planned seeds, and each further line has the result of one. This
//! accounts for seeds that leave no folder, and for seeds that never ran.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;

use anyhow::{Context as _, ensure};
use checker_report::digest::Digest;
use checker_verdict::Conclusion::{Unknown, Vacuous, Valid};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::run::{Run, Setup};
use crate::ci::Shard;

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

#[derive(Serialize, Deserialize)]
struct Line {
    run: Digest,
    /// Present only if it differs from the previous line's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sort: Option<Json>,
    sample: bool,
    slight: bool,
    /// The series stops at this failure, as requested, or this is the last run of a hunt.
    last: bool,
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
    pub fn begin(mut file: File, plan: &Plan) -> io::Result<Self> {
        file.write_all((serde_json::to_string(plan)? + "\n").as_bytes())?;
        Ok(Self {
            file,
            sort: String::new(),
        })
    }

    /// Appends a run. `last` is true if the series stops at it.
    pub fn append(&mut self, run: &Run, last: bool) -> io::Result<()> {
        let line = Line {
            run: run.digest.clone(),
            sort: (run.sort.key != self.sort).then(|| run.sort.json.clone()),
            sample: run.sample,
            slight: run.slight,
            last,
        };
        self.sort.clone_from(&run.sort.key);
        self.file
            .write_all((serde_json::to_string(&line)? + "\n").as_bytes())
    }
}

pub struct Progress {
    pub plan: Plan,
    pub done: Vec<u64>,
    /// Whether it stopped at a failure, as requested.
    pub stopped: bool,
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
        plan,
        done: Vec::new(),
        stopped: false,
    };
    let mut sort = Setup::new(Json::Null);
    for (line, number) in lines.zip(2..) {
        let mut line: Line =
            serde_json::from_str(line).with_context(|| format!("line {number}"))?;
        migrate_released_sentence(&mut line.run);
        sort = line.sort.map_or(sort, Setup::new);
        progress.done.extend(line.run.seed);
        progress.stopped = line.last;
        runs.push(Run {
            digest: line.run,
            sort: sort.clone(),
            sample: line.sample,
            slight: line.slight,
            folder: None,
        });
    }
    Ok(progress)
}
