//! Reads what a run has stored beside its history. A damaged file is an error, and the verdict of a
//! folder is that of its history, whatever its `verdict.json` says.

use std::path::{Path, PathBuf};

use checker_analysis::profile::Profile;
use checker_base::{CheckError, Model, Options};
use checker_verdict::{Conclusion, Verdict, check_path};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::{RenderError, files};

/// The file in which a run has stored its verdict.
pub(crate) const VERDICT_FILE: &str = "verdict.json";

/// Why a stored run cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoredError {
    /// One of its JSON files cannot be parsed.
    #[error("{path} is damaged: {reason}; repair it, or remove it to do without it")]
    Damaged {
        /// Which file.
        path: PathBuf,
        /// The cause.
        reason: serde_json::Error,
    },
    /// One of them cannot be read.
    #[error(transparent)]
    Unreadable(#[from] RenderError),
    /// Its history cannot be checked.
    #[error(transparent)]
    History(#[from] CheckError),
}

/// Reads a JSON file, which may begin with a byte order mark. Returns `None` if there is none.
///
/// # Errors
/// If it cannot be read or parsed.
pub fn json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, StoredError> {
    let parsed = files::text(path)?.map(|text| serde_json::from_str(&text));
    parsed.transpose().map_err(|reason| StoredError::Damaged {
        path: path.to_owned(),
        reason,
    })
}

/// The part of a `verdict.json` that says how an earlier check was made, and how it ended.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct EarlierCheck {
    verdict: Conclusion,
    #[serde(default)]
    sentence: String,
    #[serde(default)]
    profile: String,
    options: Option<Options>,
    /// Only a verdict on lists lacks it.
    worst_realtime_lag: Option<IgnoredAny>,
}

impl EarlierCheck {
    /// Returns `None` unless `path` is a folder with a verdict.
    ///
    /// # Errors
    /// If that is damaged.
    pub fn read(path: &Path) -> Result<Option<Self>, StoredError> {
        let file = path.join(VERDICT_FILE);
        // A shell has emptied it if the output of this check is redirected there.
        match file.metadata().is_ok_and(|file| file.len() > 0) {
            true => json(&file),
            false => Ok(None),
        }
    }

    /// Its options, so that findings keep their numbers. Those that a user has `given` win.
    pub fn options(&self, given: Options) -> Options {
        let mut options = match given.unusual() {
            Some(_) => given.clone(),
            None => self.own_options().with_memory(given.memory),
        };
        options.profile = given.profile;
        // Older histories do not record the profile that their run was checked with.
        if options.profile.is_empty() && Profile::named(&self.profile).is_ok() {
            options.profile.clone_from(&self.profile);
        }
        options
    }

    fn own_options(&self) -> Options {
        if let Some(options) = &self.options {
            return options.clone();
        }
        let has_own_profile = !self.profile.is_empty() && Profile::named(&self.profile).is_err();
        if self.worst_realtime_lag.is_some() || !has_own_profile {
            return Options::default();
        }
        // Older verdicts on lists have what was demanded only in place of a profile.
        let mut options = Options::default().with_model(Model::ListAppend);
        for demand in self.profile.split(", ") {
            match demand.strip_prefix("no ") {
                Some(anomaly) => options.anomalies.push(anomaly.to_owned()),
                None => options.consistency_models.push(demand.to_owned()),
            }
        }
        options
    }

    /// What it said, if that is not the result of today's check.
    pub fn difference(&self, today: &Verdict) -> Option<String> {
        let sentence = &self.sentence;
        (self.verdict != today.verdict)
            .then(|| format!("the stored {VERDICT_FILE} differs: {sentence}"))
    }
}

/// The options for a history file or a run's folder; see [`EarlierCheck::options`].
///
/// # Errors
/// If the stored verdict is damaged.
pub fn options(path: &Path, given: Options) -> Result<Options, StoredError> {
    Ok(match EarlierCheck::read(path)? {
        Some(earlier) => earlier.options(given),
        None => given,
    })
}

/// Checks the history of a run's folder. Only a folder without one gets its stored verdict.
///
/// # Errors
/// If it has neither, or one of them is damaged.
pub fn verdict(dir: &Path) -> Result<Verdict, StoredError> {
    let mut verdict = match check_path(dir, &options(dir, Options::default())?) {
        Err(error @ CheckError::NoHistory { .. }) => json(&dir.join(VERDICT_FILE))?.ok_or(error)?,
        checked => checked?,
    };
    crate::add_quotes(&mut verdict, dir);
    Ok(verdict)
}
