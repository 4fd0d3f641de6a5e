//! `--accepted`: the findings that a user knows, and that no longer fail a hunt.

use std::path::Path;

use checker_base::suggest::nearest;
use checker_report::glossary;
use harness_base::flag::Settings;
use harness_base::source::{self, Text};
use harness_search::Plan;
use nemesis_core::FaultKind;
use serde::Deserialize;
use toml::Spanned;

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    accepted: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    anomalies: Spanned<Vec<Spanned<String>>>,
    /// The entry holds only for plans that have all these fault kinds,
    #[serde(default)]
    faults: Vec<Spanned<String>>,
    /// and all these settings: `transactions`, `acks=1`, or `pipeline` with any value.
    #[serde(default)]
    settings: Vec<String>,
    reason: String,
}

#[derive(Default)]
pub struct Accepted(Vec<Entry>);

impl Accepted {
    /// Reads the file. An error names its line.
    pub fn read(path: &Path) -> Result<Self, String> {
        let name = &path.display().to_string();
        let text = &source::read(path).map_err(|why| format!("{name} cannot be read: {why}"))?;
        let wrong = |at, what: String| Text { name, text }.error_at(at, what).to_string();
        let file = toml::from_str::<File>(text);
        let file = file.map_err(|it| wrong(it.span().unwrap_or(0..0), it.message().to_owned()))?;
        let unknown = |word: &Spanned<String>, list: &str, known: Vec<&str>| {
            let fix = match nearest(word.get_ref(), known) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("see `harness list {list}`"),
            };
            wrong(word.span(), format!("unknown name `{word}`; {fix}"))
        };
        for entry in &file.accepted {
            let anomalies = entry.anomalies.get_ref();
            if anomalies.is_empty() {
                return Err(wrong(
                    entry.anomalies.span(),
                    "name at least one anomaly".to_owned(),
                ));
            }
            if let Some(word) = anomalies
                .iter()
                .find(|it| glossary::anomaly(it.get_ref()).is_none())
            {
                let known = glossary::ANOMALIES.iter().map(|it| it.name).collect();
                return Err(unknown(word, "anomalies", known));
            }
            let is_unknown = |it: &&Spanned<String>| it.get_ref().parse::<FaultKind>().is_err();
            if let Some(word) = entry.faults.iter().find(is_unknown) {
                let known = FaultKind::every().map(FaultKind::name).collect();
                return Err(unknown(word, "nemeses", known));
            }
        }
        Ok(Self(file.accepted))
    }

    /// The reason why this anomaly is accepted under this plan and the hunt's flags, if it is.
    pub fn reason(&self, anomaly: &str, plan: &Plan, given: &Settings) -> Option<&str> {
        let kinds = plan.kinds();
        let has_setting = |wanted: &String| {
            let wanted = wanted.trim_start_matches("--");
            let mut all = plan.settings.iter().chain(given.iter());
            all.any(|it| it.flag.name == wanted || it.to_string() == format!("--{wanted}"))
        };
        let holds = |entry: &&Entry| {
            (entry.anomalies.get_ref().iter()).any(|it| it.get_ref() == anomaly)
                && (entry.faults.iter())
                    .all(|it| kinds.iter().any(|kind| kind.name() == it.get_ref()))
                && entry.settings.iter().all(has_setting)
        };
        self.0.iter().find(holds).map(|entry| entry.reason.as_str())
    }

    pub fn reasons(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|entry| entry.reason.as_str())
    }
}

/// An entry that accepts these anomalies under these faults.
pub fn entry(anomalies: &[String], faults: &[FaultKind]) -> String {
    let (anomalies, faults) = (serde_json::json!(anomalies), serde_json::json!(faults));
    format!("[[accepted]]\nanomalies = {anomalies}\nfaults = {faults}\nreason = \"\"")
}
