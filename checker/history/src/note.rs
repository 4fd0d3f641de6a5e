//! What the user asked of a run, and the notes of the test bed that say what follows from them.

use serde::{Deserialize, Serialize};

use crate::History;
use crate::observation::NOTE;

/// The setting that holds an [`Asked`].
pub const ASKED: &str = "asked";

/// What follows from a note.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Consequence {
    /// The command does not begin, so no history has such a note.
    Refusal,
    Vacuous,
    Unknown,
    Infrastructure,
    #[default]
    Nothing,
}

impl Consequence {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Refusal => "refusal",
            Self::Vacuous => "vacuous",
            Self::Unknown => "unknown",
            Self::Infrastructure => "infrastructure",
            Self::Nothing => "nothing",
        }
    }
}

/// What must happen for a run to be valid.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Asked {
    /// A fault of each of these kinds must take effect.
    pub faults: Vec<String>,
    /// No note may say that one of these flags was left out.
    pub flags: Vec<String>,
    /// A request fault must take effect on each of these types of request.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub requests: Vec<String>,
}

/// The fields of the observation `note`, besides its message.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Type {
    pub name: String,
    pub consequence: Consequence,
    /// If it is set, the consequence follows only if that flag was [`Asked`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flag: Option<String>,
}

impl Type {
    fn applies_to(&self, asked: &Asked) -> bool {
        self.flag.iter().all(|flag| asked.flags.contains(flag))
    }
}

impl History {
    /// `None` if the history does not say, or says it in another form.
    pub fn asked(&self) -> Option<Asked> {
        Asked::deserialize(self.config.get(ASKED)?).ok()
    }

    /// The messages of the notes from which this follows, as clauses. A note whose type cannot be
    /// read might mean anything, and counts as `unknown`.
    pub fn notes_that_mean(&self, wanted: Consequence) -> Vec<String> {
        let asked = self.asked().unwrap_or_default();
        let mut clauses = Vec::new();
        for note in self.observed(NOTE) {
            let consequence = match Type::deserialize(note.value) {
                Ok(of_note) if of_note.applies_to(&asked) => of_note.consequence,
                Ok(_) => Consequence::Nothing,
                Err(_) => Consequence::Unknown,
            };
            if consequence == wanted {
                clauses.push(checker_base::text::as_clause(note.message()));
            }
        }
        clauses
    }
}
