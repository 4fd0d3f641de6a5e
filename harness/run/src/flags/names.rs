//! Flag values from a fixed set of names, which also appear in shell completions and man pages.

use std::ffi::OsStr;

use clap::builder::{PossibleValue, TypedValueParser};
use clap::{Arg, Command};

/// A value parser that can also list its possible values.
#[derive(Clone)]
pub struct Names<T> {
    /// Parses one name or a list of names.
    pub parse: fn(&str) -> Result<T, String>,
    pub all: fn() -> Vec<&'static str>,
}

impl<T: Clone + Send + Sync + 'static> Names<T> {
    /// Makes `arg` take these names. They are too many for the help.
    pub fn listed(self, arg: Arg) -> Arg {
        arg.value_parser(self).hide_possible_values(true)
    }
}

impl<T: Clone + Send + Sync + 'static> TypedValueParser for Names<T> {
    type Value = T;

    fn parse_ref(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
    ) -> Result<T, clap::Error> {
        self.parse.parse_ref(command, arg, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new((self.all)().into_iter().map(PossibleValue::new)))
    }
}
