//! Reads the `history.txt` next to a `history.edn`, which has more accurate results for some
//! operations.
//!
//! If an operation has extra fields (`:poll-ms`, `:seek-to-beginning?`), Jepsen writes it to
//! `history.edn` with its invocation's value, whatever it returned. `history.txt` has the same
//! operations line by line, with their completion values.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use checker_base::text::plural;

use super::printed::Printed;
use crate::compression::decompressed;
use crate::edn::Edn;

/// Fields that every operation has.
const USUAL: [&str; 6] = ["index", "time", "type", "process", "f", "value"];

/// The `history.txt` that accompanies a `history.edn`.
pub(super) struct Companion {
    path: PathBuf,
    printed: Option<Printed<Box<dyn Read>>>,
    /// The number of operations read so far.
    passed: u64,
    /// The number of values corrected.
    corrected: u64,
    /// The reason why the file is unusable, if it is.
    useless: Option<String>,
}

impl Companion {
    /// Finds the companion file of a history, if there is one.
    pub fn of(history: &Path) -> Option<Companion> {
        let name = history.file_name()?.to_str()?;
        let name = name.strip_suffix(".gz").unwrap_or(name);
        let stem = name
            .strip_suffix(".zst")
            .unwrap_or(name)
            .strip_suffix(".edn")?;
        let all = ["", ".zst", ".gz"].map(|end| history.with_file_name(format!("{stem}.txt{end}")));
        let path = all.into_iter().find(|path| path.is_file())?;
        Some(Companion {
            path,
            printed: None,
            passed: 0,
            corrected: 0,
            useless: None,
        })
    }

    /// Sets the value of the operation at position `place` to its completion value.
    pub fn correct(&mut self, place: u64, op: &mut Edn) {
        if self.useless.is_none()
            && may_have_invocation_value(op)
            && let Err(why) = self.look_up(place, op)
        {
            self.useless = Some(why);
        }
    }

    fn look_up(&mut self, place: u64, op: &mut Edn) -> Result<(), String> {
        let printed = match &mut self.printed {
            Some(printed) => printed,
            None => {
                let file = File::open(&self.path).and_then(decompressed);
                let file = file.map_err(|error| error.to_string())?;
                let name = self.path.display().to_string();
                self.printed.insert(Printed::new(file, &name))
            }
        };
        let mut parts = None;
        while self.passed <= place {
            parts = printed.next_line().map_err(|error| error.to_string())?;
            self.passed += 1;
        }
        let parts = parts.ok_or_else(|| format!("it ends before operation {place}"))?;
        let same = [
            ("process", &parts.process),
            ("type", &parts.kind),
            ("f", &parts.function),
        ];
        let same = same.iter().all(|(name, part)| {
            let printed = &printed.text(0)[(*part).clone()];
            op.get(name)
                .is_some_and(|form| form.to_string().as_bytes() == printed)
        });
        if !same {
            return Err(format!(
                "its line {} is not operation {place} of the history",
                printed.number
            ));
        }
        let value = printed.form(&parts.value);
        let value = value.map_err(|error| error.to_string())?;
        if let Some(known) = value_of(op).filter(|known| **known != value) {
            *known = value;
            self.corrected += 1;
        }
        Ok(())
    }

    /// A note for the user about how the file was used.
    pub fn remark(&self) -> Option<String> {
        let path = self.path.display();
        if let Some(why) = &self.useless {
            return Some(format!("{path} was not used: {why}."));
        }
        (self.corrected > 0).then(|| {
            let many = plural(
                self.corrected,
                "operation returned is taken from",
                "operations returned is taken from",
            );
            format!("What {many} {path}, because the other file has only the invocations' values.")
        })
    }
}

/// Whether a client's completion has extra fields, and so may carry its invocation's value.
fn may_have_invocation_value(op: &Edn) -> bool {
    let entries = match op {
        Edn::Map(entries) => entries,
        Edn::Tagged(_, form) => return may_have_invocation_value(form),
        _ => return false,
    };
    let ended = op.get("type") != Some(&Edn::keyword("invoke"));
    let further = |key: &Edn| !matches!(key, Edn::Keyword(name) if USUAL.contains(&&**name));
    ended && matches!(op.get("process"), Some(Edn::Int(_))) && {
        let mut keys = entries.iter().map(|(key, _)| key);
        keys.any(further)
    }
}

fn value_of(op: &mut Edn) -> Option<&mut Edn> {
    match op {
        Edn::Map(entries) => {
            let mut entries = entries.iter_mut();
            let value = entries.find(|(key, _)| *key == Edn::keyword("value"));
            value.map(|(_, value)| value)
        }
        Edn::Tagged(_, form) => value_of(form),
        _ => None,
    }
}
