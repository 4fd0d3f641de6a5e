//! What a user has changed in the table `[run]` of a stored run's `schedule.toml`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::bail;
use harness_base::flag::Scope;
use harness_options::settings::{self, Origin, Setting};
use harness_options::{RunOptions, defaults_of_programs, flags, repeat};
use harness_run::results::stored::RunFile;
use serde_json::Value as Json;

/// The table has these even if the run was not given them.
const ALWAYS_WRITTEN: [&str; 4] = ["seed", "brokers", "partitions", "time"];

#[derive(Default)]
pub(super) struct Edits {
    changed: BTreeMap<String, Setting>,
    removed: BTreeSet<String>,
}

/// `seed` for `--seed=1`.
pub(super) fn flag_of(word: &str) -> &str {
    let name = word.trim_start_matches("--");
    name.split_once('=').map_or(name, |(name, _)| name)
}

impl Edits {
    /// Compares the table in `path` with what the run has written there. `schedule` is the run's
    /// `schedule.json`. A file without that table changes no setting.
    pub fn read(path: &Path, stored: &RunFile, schedule: &Json) -> anyhow::Result<Self> {
        let layer = settings::schedule_layer(&RunOptions::command(), &path.to_string_lossy())?;
        let mut edits = Self::default();
        if layer.is_empty() {
            return Ok(edits);
        }
        let words = stored.flags.as_deref().unwrap_or_default();
        let written = words.iter().map(|word| flag_of(word)).chain(ALWAYS_WRITTEN);
        let written = written.filter(|flag| repeat::is_for_file(flag));
        edits.removed = written.map(str::to_owned).collect();
        for ((_, flag), setting) in layer {
            edits.removed.remove(&flag);
            if flags::is_allowance(&flag) {
                bail!(
                    "{}: `{flag}` holds for one command only; remove it there, and give --{flag} \
                     on the command line",
                    setting.origin
                );
            }
            let given = words.iter().filter(|word| flag_of(word) == flag);
            if given.eq(&setting.words(&flag)) || is_as_derived(&flag, &setting, stored, schedule) {
                continue;
            }
            let scope = flags::named(&flag).map(|flag| flag.scope);
            if scope == Some(Scope::Invocation) && flag != flags::SEED.name {
                bail!(
                    "{}: `{flag}` is no setting of a stored run; remove it, or pass the file to \
                     `harness run --schedule`",
                    setting.origin
                );
            }
            edits.changed.insert(flag, setting);
        }
        Ok(edits)
    }

    pub fn has(&self, flag: &str) -> bool {
        self.changed.contains_key(flag) || self.removed.contains(flag)
    }

    pub fn value(&self, flag: &str) -> Option<&str> {
        self.changed.get(flag)?.values.first().map(String::as_str)
    }

    pub fn origin(&self, flag: &str) -> Option<Origin> {
        Some(self.changed.get(flag)?.origin.clone())
    }

    /// Applies them to the words of a command line, with the defaults that they bring.
    pub fn apply(&self, words: &mut Vec<String>) {
        words.retain(|word| !self.has(flag_of(word)));
        for (flag, setting) in &self.changed {
            words.extend(setting.words(flag));
        }
        let of_workload = settings::workload_of(&self.changed).unwrap_or_default();
        for ((_, flag), setting) in of_workload
            .iter()
            .chain(&defaults_of_programs(&self.changed))
        {
            if !self.changed.contains_key(flag) && words.iter().all(|word| flag_of(word) != flag) {
                words.extend(setting.words(flag));
            }
        }
    }

    /// Fails if one of them was left out of `run`.
    pub fn check_applied(&self, run: &RunOptions) -> anyhow::Result<()> {
        for (name, setting) in &self.changed {
            let is_given = run.iter().any(|given| given.flag.name == name);
            if !is_given && !setting.is_turned_off() {
                bail!(
                    "{}: `{name}` cannot be applied to this run; remove it",
                    setting.origin
                );
            }
        }
        Ok(())
    }

    /// Each of them in a few words. Values may be secrets, so it has only names.
    pub fn described(&self) -> Vec<String> {
        let changed = self.changed.keys().map(|flag| format!("sets `{flag}`"));
        let removed = self.removed.iter().map(|flag| format!("omits `{flag}`"));
        changed.chain(removed).collect()
    }
}

/// Whether this is the value that the run came to, which need not be among its flags.
fn is_as_derived(flag: &str, setting: &Setting, stored: &RunFile, schedule: &Json) -> bool {
    let spec = &schedule["generated"]["spec"];
    let derived = match flag {
        "seed" => &schedule["generated"]["seed"],
        "brokers" => &spec["nodes"],
        "partitions" if stored.config["topic"].is_null() => &stored.config["partitions"],
        "partitions" => &spec["partitions"],
        "members" => &stored.config["members"],
        "time" => {
            let time = RunOptions::parsed(setting.words(flag)).map(|run| run.get(&flags::TIME));
            return time.is_ok_and(|time| spec["main-ms"] == time.as_millis() as u64);
        }
        _ => return false,
    };
    setting.values == [derived.to_string()]
}
