//! Keeps the values of a run's `--broker-config-file` out of its bundle.
//!
//! A run masks them itself, but earlier releases did not, and their folders are bundled too.

use std::path::{Path, PathBuf};

use harness_base::secrets::{HIDDEN, may_be_stray_secret};
use harness_cluster::target::Setting;
use harness_kafka::security::harmless::{is_harmless, is_number_or_switch};
use serde_json::Value as Json;

use harness_options::{BrokerConfigFile, conceal_unless_harmless};

/// The fields of a history's settings that hold broker settings.
const FIELDS: [&str; 2] = ["broker-config", "declared-broker-config"];

/// What a run's brokers got from a file.
#[derive(Default)]
pub(super) struct BrokerSettings {
    /// `None` if the run had no file.
    path: Option<PathBuf>,
    /// The settings that the run has stored, although they are not known to be harmless.
    exposed: Vec<Setting>,
}

impl BrokerSettings {
    /// `run` is the contents of `run.json`, and `moved_to` the file's present place.
    pub(super) fn of(run: &Json, moved_to: Option<&Path>) -> Self {
        let flags = run["flags"].as_array().into_iter().flatten();
        let flags = Vec::from_iter(flags.filter_map(Json::as_str));
        let directory = Path::new(run["directory"].as_str().unwrap_or_default());
        let stored_path = flags
            .iter()
            .find_map(|flag| flag.strip_prefix("--broker-config-file="))
            .map(|path| directory.join(path));
        let Some(path) = moved_to.map(Path::to_owned).or(stored_path) else {
            return Self::default();
        };
        let mut exposed = Vec::new();
        let stored = FIELDS
            .iter()
            .filter_map(|field| run["config"][field].as_object());
        for (key, value) in stored.flatten() {
            let value = value.as_str().unwrap_or(HIDDEN);
            let is_of_flag = flags.contains(&format!("--broker-config={key}={value}").as_str());
            if value != HIDDEN && !is_of_flag && !is_harmless(key, value) {
                exposed.push((key.clone(), value.to_owned()));
            }
        }
        Self {
            path: Some(path),
            exposed,
        }
    }

    pub(super) fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// Masks the exposed values in a history's settings.
    pub(super) fn mask(&self, settings: &mut Json) {
        for field in FIELDS {
            let Some(stored) = settings.get_mut(field).and_then(Json::as_object_mut) else {
                continue;
            };
            for (key, value) in &self.exposed {
                if stored.remove(key).is_some() && !may_be_stray_secret(key, value) {
                    stored.insert(key.clone(), HIDDEN.into());
                }
            }
        }
    }

    /// Registers the values, so that they are masked in logs. Returns what the user may want to
    /// know about that.
    pub(super) fn remember(&self) -> Vec<String> {
        let Some(path) = &self.path else {
            return Vec::new();
        };
        let mut warnings = Vec::new();
        for (key, value) in &self.exposed {
            conceal_unless_harmless(key, value);
        }
        // A target's aging settings are stored too, and are all numbers.
        if !self
            .exposed
            .iter()
            .all(|(_, value)| is_number_or_switch(value))
        {
            warnings.push(format!(
                "an earlier release has stored values of {} in the run's report, history and logs; \
                 they are masked in the bundle, but not in the run's folder",
                path.display()
            ));
        }
        match BrokerConfigFile::read(path) {
            Ok(file) => {
                for (key, value) in file.settings() {
                    conceal_unless_harmless(&key, &value);
                }
            }
            Err(why) => warnings.push(format!(
                "the logs were not searched again for the values of the brokers' settings: {why}"
            )),
        }
        warnings
    }
}
