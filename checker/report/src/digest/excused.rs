//! The findings that did not fail their runs, summed up for every output of several runs.

use std::collections::BTreeMap;

use checker_base::text::{clip, plural};
use serde::Serialize;

use super::Digest;
use crate::glossary;

/// The most runs that are named.
const NAMED: usize = 5;

/// The excused and the accepted findings of some runs.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Excused {
    runs: u64,
    findings: BTreeMap<String, u64>,
    #[serde(skip)]
    named: Vec<String>,
    #[serde(skip)]
    accepted: BTreeMap<String, u64>,
}

impl Excused {
    /// Sums up these runs.
    pub fn of<'a>(runs: impl IntoIterator<Item = &'a Digest>) -> Self {
        let mut all = Self::default();
        runs.into_iter().for_each(|run| all.add(run));
        all
    }

    /// Counts one more run.
    pub fn add(&mut self, run: &Digest) {
        for (name, count) in &run.excused {
            let total = self.findings.entry(name.clone()).or_default();
            *total = total.saturating_add(*count);
        }
        for reason in &run.accepted {
            *self.accepted.entry(clip(reason, 300)).or_default() += 1;
        }
        if !run.excused.is_empty() {
            self.runs += 1;
            self.named
                .extend((self.named.len() < NAMED).then(|| run.label()));
        }
    }

    /// `Excused by the settings or the protocol, in 1 run (seed 5): 20 lost-write findings.`
    pub fn sentence(&self) -> Option<String> {
        let mut findings = Vec::from_iter(&self.findings);
        findings.sort_by_key(|(name, _)| glossary::severity(name));
        let findings = findings.iter().map(|&(name, &count)| {
            let noun = if count == 1 { "finding" } else { "findings" };
            format!("{count} {name} {noun}")
        });
        (self.runs > 0).then(|| {
            format!(
                "Excused by the settings or the protocol, in {} ({}{}): {}.",
                plural(self.runs, "run", "runs"),
                self.named.join(", "),
                if self.runs > NAMED as u64 {
                    ", …"
                } else {
                    ""
                },
                Vec::from_iter(findings).join(", ")
            )
        })
    }

    /// [`Excused::sentence`], and a line for each reason for which findings were accepted.
    pub fn lines(&self) -> Vec<String> {
        let accepted = self.accepted.iter().map(|(reason, runs)| {
            format!("Accepted, in {}: {reason}", plural(*runs, "run", "runs"))
        });
        self.sentence().into_iter().chain(accepted).collect()
    }
}
