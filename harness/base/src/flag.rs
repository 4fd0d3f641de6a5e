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
    /// The default and the maximum of a number; `None` for a switch.
    pub number: Option<(u32, u32)>,
}

impl Flag {
    /// A flag without a value, off by default.
    #[must_use]
    pub const fn switch(name: &'static str, help: &'static str) -> Self {
        let number = None;
        Self { name, help, number }
    }

    /// A flag that takes a number from 0 to `max`.
    #[must_use]
    pub const fn number(name: &'static str, default: u32, max: u32, help: &'static str) -> Self {
        let number = Some((default, max));
        Self { name, help, number }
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
