//! What one hunt has covered: `coverage/<name>.json` in a folder of runs.
//!
//! A hunt's summary only counts these lists, and the index shows them.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::ensure;
use serde::{Deserialize, Serialize};

pub const FOLDER: &str = "coverage";
/// The version of the format.
pub const SCHEMA: u32 = 1;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct Coverage {
    pub schema: u32,
    /// When the hunt ended, or last wrote this, in UTC.
    pub ended: String,
    /// The seed of its first run.
    pub seed: u64,
    pub runs: u64,
    /// The faults of each kind that took effect.
    pub faults: BTreeMap<String, u64>,
    /// The runs that reached each situation.
    pub situations: BTreeMap<String, u64>,
    pub workloads: u64,
    /// The workloads in which clients did each thing.
    pub actions: BTreeMap<String, u64>,
    /// The advertised APIs that the harness's own client never used.
    pub unused_apis: Vec<String>,
    /// The same for the versions of the other APIs.
    pub unused_versions: BTreeMap<String, Vec<i16>>,
    /// By API, the fields that the own client's requests never varied.
    pub unvaried_fields: BTreeMap<String, Vec<String>>,
    pub unvaried_topic_settings: Vec<String>,
    /// The settings that were not drawn again, each with the reason.
    pub refused: BTreeMap<String, String>,
    /// The runs that each accepted finding occurred in, by its reason.
    pub accepted: BTreeMap<String, u64>,
    /// Its findings and suspicions as text, including those for which its summary had no room.
    pub findings: Vec<String>,
}

impl Coverage {
    /// Writes it atomically into the folder of runs `out`.
    pub fn write(&self, out: &Path, name: &str) -> anyhow::Result<()> {
        let folder = out.join(FOLDER);
        std::fs::create_dir_all(&folder)?;
        let unfinished = folder.join(format!(".{name}.half"));
        let written = std::fs::write(&unfinished, serde_json::to_vec_pretty(self)?);
        written.inspect_err(|_| _ = std::fs::remove_file(&unfinished))?;
        std::fs::rename(unfinished, folder.join(format!("{name}.json")))?;
        Ok(())
    }

    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let coverage: Self = serde_json::from_slice(&std::fs::read(path)?)?;
        ensure!(
            coverage.schema == SCHEMA,
            "its schema is {}, and this harness reads only schema {SCHEMA}",
            coverage.schema
        );
        Ok(coverage)
    }
}
