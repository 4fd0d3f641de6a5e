//! Notes and warnings. Each has a [`Kind`], which says what follows from it.
//!
//! Only a kind from which nothing follows can be merely printed, with [`note!`] or [`warning!`].
//! A refusal is the error of its command, and is made with [`refusal!`]. The others go into the
//! history as a [`Note`], where the checker draws their consequences.

mod kinds;

use checker_history::note::Type;

pub use checker_history::note::Consequence;
pub use kinds::Kind;

use crate::flag::Definition;

/// Formats a text, and compiles only if its kind has that consequence.
#[macro_export]
macro_rules! typed_text {
    ($consequence:ident, $kind:ident, $($text:tt)*) => {{
        use $crate::note::{Consequence, Kind};
        const { assert!(matches!(Kind::$kind.consequence(), Consequence::$consequence)) };
        format!($($text)*)
    }};
}

/// Prints something that the user may want to know.
#[macro_export]
macro_rules! note {
    ($kind:ident, $($text:tt)*) => {
        $crate::notice!("note: {}", $crate::typed_text!(Nothing, $kind, $($text)*))
    };
}

/// Prints something that the user may want to change.
#[macro_export]
macro_rules! warning {
    ($kind:ident, $($text:tt)*) => {
        $crate::notice!("warning: {}", $crate::typed_text!(Nothing, $kind, $($text)*))
    };
}

/// The message of a refusal.
#[macro_export]
macro_rules! refusal {
    ($kind:ident, $($text:tt)*) => {
        $crate::typed_text!(Refusal, $kind, $($text)*)
    };
}

/// A sentence for a run's verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a note counts only once it is recorded"]
pub struct Note {
    kind: Kind,
    flag: Option<&'static str>,
    pub text: String,
}

impl Note {
    pub fn new(kind: Kind, text: impl ToString) -> Self {
        Self {
            kind,
            flag: None,
            text: text.to_string(),
        }
    }

    /// Lets the consequence follow only if the user has asked for this flag.
    pub fn of_flag(self, flag: &Definition) -> Self {
        self.of_flag_named(flag.name)
    }

    /// [`Note::of_flag`] for a flag that a higher crate defines.
    pub fn of_flag_named(self, name: &'static str) -> Self {
        Self {
            flag: Some(name),
            ..self
        }
    }

    /// Shows it while the run goes on.
    pub fn print(&self) {
        notice!("note: {}", self.text);
    }

    pub(crate) fn recorded_type(&self) -> Type {
        Type {
            name: self.kind.name(),
            consequence: self.kind.consequence(),
            flag: self.flag.map(str::to_owned),
        }
    }
}
