//! Names that a flag takes, for the parser and for whoever completes a word: completion scripts and
//! manual pages are made from them and from the definition of the command line.

use std::ffi::OsStr;

use clap::builder::{PossibleValue, TypedValueParser};
use clap::{Arg, Command};

/// A parser of names that it can also tell.
#[derive(Clone)]
pub struct Names<T> {
    /// Reads a name, or several.
    pub parse: fn(&str) -> Result<T, String>,
    /// All of them.
    pub all: fn() -> Vec<&'static str>,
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
