//! The section that accounts for every acknowledged message, if not all were read back.

use checker_base::text::{capitalised, clip};

use crate::facts::Facts;

/// The missing messages of one partition that share a kind of reason.
pub struct Row {
    /// Which messages, and what became of them.
    pub sentence: String,
    /// The name of the excuse, or of what the history lacks.
    pub name: String,
    /// The reason.
    pub why: String,
}

/// The section.
#[derive(Default)]
pub struct Accounts {
    /// The numbers, which add up.
    pub sentence: String,
    /// Empty if every message was read back.
    pub rows: Vec<Row>,
}

/// Builds the section.
pub fn accounts(facts: &Facts<'_>) -> Accounts {
    let Some((verdict, messages)) = facts.verdict.and_then(|it| Some((it, it.messages?))) else {
        return Accounts::default();
    };
    let rows = verdict.missing.iter().map(|group| {
        let reason = group.reason.as_ref();
        let name = reason.and_then(|it| it.excuse.as_ref().or(it.lacks.as_ref()));
        let why = group.why().unwrap_or("Nothing excuses that.".to_owned());
        Row {
            sentence: group.sentence(),
            name: name.map_or_else(String::new, |it| clip(it, 60)),
            why: clip(&why, 1_000),
        }
    });
    Accounts {
        sentence: capitalised(&messages.clause()) + ".",
        rows: rows.collect(),
    }
}
