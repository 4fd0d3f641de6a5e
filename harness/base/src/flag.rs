//! A flag of `harness run`, declared beside the code that reads it.
//!
//! The list in `harness/src/args/flags.rs` puts it on the command line. Configuration files,
//! environment variables, `replay`, the history and the grouping of runs follow from that.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// The declaration of a flag.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Flag {
    /// The name, without dashes in front.
    pub name: &'static str,
    /// The text in `--help`.
    pub help: &'static str,
    /// The default and the maximum of a number; `None` for a switch or a text.
    pub number: Option<(u32, u32)>,
    /// The name of a text's value in `--help`, and its check; `None` for a switch or a number.
    pub text: Option<(&'static str, Check)>,
}

/// Validates the value of a text flag. The error says what is wrong, and how to fix it.
pub type Check = fn(&str) -> Result<(), String>;

impl Flag {
    /// A flag without a value, off by default.
    #[must_use]
    pub const fn switch(name: &'static str, help: &'static str) -> Self {
        Self {
            name,
            help,
            number: None,
            text: None,
        }
    }

    /// A flag that takes a number from 0 to `max`.
    #[must_use]
    pub const fn number(name: &'static str, default: u32, max: u32, help: &'static str) -> Self {
        Self {
            number: Some((default, max)),
            ..Self::switch(name, help)
        }
    }

    /// A flag that takes one text that passes `check`. It has no default.
    #[must_use]
    pub const fn text(
        name: &'static str,
        value_name: &'static str,
        check: Check,
        help: &'static str,
    ) -> Self {
        Self {
            text: Some((value_name, check)),
            ..Self::switch(name, help)
        }
    }

    fn default(&self) -> u32 {
        self.number.map_or(0, |(default, _)| default)
    }
}

/// The flags that differ from their defaults, as the history records them. Leaving out defaults
/// means that a new flag changes neither existing histories nor the setup of existing runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Flags(pub BTreeMap<String, Json>);

impl Flags {
    /// Sets a flag. A switch is on for any value but 0.
    pub fn set(&mut self, flag: &Flag, value: u32) {
        let name = flag.name.to_owned();
        match flag.number {
            _ if value == flag.default() => self.0.remove(&name),
            Some(_) => self.0.insert(name, value.into()),
            None => self.0.insert(name, true.into()),
        };
    }

    /// Sets a text.
    pub fn set_text(&mut self, flag: &Flag, value: &str) {
        self.0.insert(flag.name.to_owned(), value.into());
    }

    /// The value of a text, if it was given.
    #[must_use]
    pub fn text(&self, flag: &Flag) -> Option<&str> {
        self.0.get(flag.name).and_then(Json::as_str)
    }

    /// Whether a switch is on.
    #[must_use]
    pub fn is_on(&self, flag: &Flag) -> bool {
        self.0.contains_key(flag.name)
    }

    /// The value of a number.
    #[must_use]
    pub fn number(&self, flag: &Flag) -> u32 {
        let given = self.0.get(flag.name).and_then(Json::as_u64);
        given.map_or(flag.default(), |value| value as u32)
    }
}
