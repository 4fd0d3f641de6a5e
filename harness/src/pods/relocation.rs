//! Turns the paths of a pod into those of the user's machine, so that printed commands work there.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use harness_base::program::quoted;
use harness_run::results::stored::{RunFile, SHRUNK};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::archive;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Relocation {
    /// The launcher's working directory.
    directory: PathBuf,
    /// The first that matches is applied.
    places: Vec<Place>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Place {
    /// It has no character that a shell or a file format would escape.
    in_pod: String,
    here: String,
}

impl Relocation {
    pub fn add(&mut self, in_pod: &str, here: &Path) {
        self.move_to_working_directory();
        self.places.push(Place {
            in_pod: in_pod.to_owned(),
            here: here.components().as_path().display().to_string(),
        });
    }

    /// A second launcher may be in another directory, or in a checkout on another machine.
    fn move_to_working_directory(&mut self) {
        let directory = std::env::current_dir().unwrap_or_default();
        for place in &mut self.places {
            let absolute = self.directory.join(&place.here);
            if directory != self.directory && absolute.exists() {
                place.here = absolute.display().to_string();
            }
        }
        self.directory = directory;
    }

    fn replace(&self, text: &str, escape: fn(&str) -> String) -> String {
        let mut text = text.to_owned();
        for place in &self.places {
            text = text.replace(&place.in_pod, &escape(&place.here));
        }
        text
    }

    pub fn of_path(&self, path: &str) -> String {
        self.replace(path, str::to_owned)
    }

    /// A shell joins the quoted part of a word with the rest of it.
    pub fn of_command(&self, line: &str) -> String {
        self.replace(line, quoted)
    }

    /// For a line that a command has printed, which may be the object of `--json`.
    pub fn of_output(&self, line: &str) -> String {
        match serde_json::from_str(line) {
            Ok(mut object @ Json::Object(_)) => {
                self.change_json(&mut object, "");
                object.to_string()
            }
            _ => self.of_command(line),
        }
    }

    fn change_json(&self, value: &mut Json, key: &str) {
        match value {
            Json::String(text) => {
                *text = match key {
                    "command" | "replay" | "hunt" => self.of_command(text),
                    "directory" => self.directory.display().to_string(),
                    _ => self.of_path(text),
                };
            }
            Json::Array(items) => items.iter_mut().for_each(|item| self.change_json(item, "")),
            Json::Object(fields) => {
                for (key, field) in fields {
                    self.change_json(field, key);
                }
            }
            _ => {}
        }
    }

    /// Unpacks the entry `name` of a pod's results to `place`, and draws its reports.
    pub fn unpack(&self, packed: &[u8], name: &str, place: &Path) -> anyhow::Result<()> {
        let unwritable = || format!("{} cannot be written", place.display());
        let parent = place.parent().with_context(unwritable)?;
        let unpacked = tempfile::tempdir_in(parent).with_context(unwritable)?;
        archive::unpack(packed, unpacked.path()).with_context(unwritable)?;
        let entry = unpacked.path().join(name);
        if entry.join(SHRUNK).exists() && place.join(SHRUNK).exists() {
            fs::remove_dir_all(place.join(SHRUNK)).with_context(unwritable)?;
        }
        if entry.exists() {
            self.move_entry(&entry, place).with_context(unwritable)?;
        }
        for run in [place.join(SHRUNK), place.to_owned()] {
            if run.join(RunFile::NAME).exists()
                && let Err(error) = checker_report::render(&run)
            {
                warning!(
                    IllustrationMissing,
                    "the report of {} is missing: {error}",
                    run.display()
                );
            }
        }
        Ok(())
    }

    fn move_entry(&self, from: &Path, to: &Path) -> anyhow::Result<()> {
        if from.is_dir() {
            fs::create_dir_all(to)?;
            for entry in fs::read_dir(from)? {
                let entry = entry?;
                self.move_entry(&entry.path(), &to.join(entry.file_name()))?;
            }
            return Ok(());
        }
        // The history and the logs are evidence, and stay as they are.
        match from.extension().and_then(|extension| extension.to_str()) {
            Some("json") if !from.ends_with("verdict.json") => {
                if let Ok(mut value) = serde_json::from_slice(&fs::read(from)?) {
                    self.change_json(&mut value, "");
                    fs::write(from, format!("{value:#}\n"))?;
                }
            }
            Some("jsonl") if !from.ends_with("history.jsonl") => {
                let text = fs::read_to_string(from)?;
                let lines = text.lines().map(|line| self.of_output(line) + "\n");
                fs::write(from, String::from_iter(lines))?;
            }
            Some("toml") => {
                let escape = |path: &str| path.replace('\\', "\\\\").replace('"', "\\\"");
                fs::write(from, self.replace(&fs::read_to_string(from)?, escape))?;
            }
            _ => {}
        }
        Ok(fs::rename(from, to)?)
    }
}

#[cfg(test)]
mod tests {
    use harness_base::program::words;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_path_is_quoted_in_a_command_and_nowhere_else() {
        let mut relocation = Relocation::default();
        relocation.add("/pod/results", Path::new("Ann's runs/"));
        let printed = json!({"replay": "harness replay /pod/results/1", "at": "/pod/results/1"});
        let here: Json = serde_json::from_str(&relocation.of_output(&printed.to_string())).unwrap();
        assert_eq!(here["at"], "Ann's runs/1");
        let command = words(here["replay"].as_str().unwrap()).unwrap();
        assert_eq!(command, ["harness", "replay", "Ann's runs/1"]);
    }
}
