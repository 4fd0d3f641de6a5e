//! Parsers for the values of flags: faults, seeded bugs, targets and settings.

use std::path::{Path, PathBuf};

use broker_base::seeded_bug::SeededBug;
use checker_base::suggest::nearest;
use clap::ValueEnum as _;
use harness_cluster::target::{Setting, Target};
use nemesis_core::FaultKind;

use super::names::Names;

pub(super) const NEMESES: Names<NemesisList> = Names {
    parse: parse_nemesis,
    all: || {
        let kinds = FaultKind::every().map(FaultKind::name);
        kinds.chain(["all", "random", "none"]).collect()
    },
};

pub const BUGS: Names<SeededBug> = Names {
    parse: parse_bug,
    all: || SeededBug::ALL.iter().map(|bug| bug.name()).collect(),
};

/// The faults of `--nemesis`; empty is `none`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NemesisList(pub Vec<FaultKind>, pub Choice);

/// How the fault kinds were chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Choice {
    #[default]
    Named,
    /// `all`: every fault that the runtime supports, in turn.
    All,
    /// `random`: a random subset of the supported faults in each period.
    Random,
}

impl std::fmt::Display for NemesisList {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.1 {
            Choice::Named => {}
            Choice::All => return f.write_str("all"),
            Choice::Random => return f.write_str("random"),
        }
        if self.0.is_empty() {
            return f.write_str("none");
        }
        let names: Vec<&str> = self.0.iter().map(|kind| kind.name()).collect();
        f.write_str(&names.join(","))
    }
}

fn parse_nemesis(text: &str) -> Result<NemesisList, String> {
    if text == "none" {
        return Ok(NemesisList::default());
    }
    for (word, choice) in [("all", Choice::All), ("random", Choice::Random)] {
        if text == word {
            return Ok(NemesisList(Vec::new(), choice));
        }
    }
    let alone = |name: &&str| ["none", "all", "random"].contains(name);
    if let Some(word) = text.split(',').map(str::trim).find(alone) {
        return Err(format!("`{word}` cannot be combined with other values"));
    }
    let mut kinds = Vec::new();
    for name in text.split(',').map(str::trim) {
        let kind: FaultKind = name.parse().map_err(|error| {
            let names = FaultKind::every().map(FaultKind::name);
            match nearest(name, names.chain(["none", "all", "random"])) {
                Some(near) => format!("unknown nemesis `{name}`; did you mean `{near}`?"),
                None => format!("{error}"),
            }
        })?;
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }
    Ok(NemesisList(kinds, Choice::Named))
}

fn parse_bug(text: &str) -> Result<SeededBug, String> {
    SeededBug::by_name(text).ok_or_else(|| {
        let names = SeededBug::ALL.iter().map(|bug| bug.name());
        match nearest(text, names) {
            Some(near) => format!("unknown seeded bug `{text}`; did you mean `{near}`?"),
            None => format!("unknown seeded bug `{text}`; `harness list seeded-bugs` lists them"),
        }
    })
}

/// The value of `--target`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Broker {
    Named(Target),
    /// The one that a target file describes.
    File(PathBuf),
}

impl Broker {
    /// Any target file counts as [`Target::Kafka`], which is itself described by one.
    pub fn target(&self) -> Target {
        match self {
            Self::Named(target) => *target,
            Self::File(_) => Target::Kafka,
        }
    }

    pub fn file(self) -> Option<PathBuf> {
        match self {
            Self::File(path) => Some(path),
            Self::Named(_) => None,
        }
    }
}

pub(super) fn parse_broker(text: &str) -> Result<Broker, String> {
    let is_file = text.ends_with(".toml") || text.contains('/') || Path::new(text).is_file();
    match Target::from_str(text, false) {
        Ok(target) => Ok(Broker::Named(target)),
        Err(_) if is_file => Ok(Broker::File(text.into())),
        Err(_) => Err(match nearest(text, ["broker", "kafka"]) {
            Some(near) => format!("did you mean `{near}`?"),
            None => "expected `broker`, `kafka`, or the path of a target file".to_owned(),
        }),
    }
}

pub fn parse_setting(text: &str) -> Result<Setting, String> {
    match text.split_once('=') {
        Some((key, _)) if key.is_empty() || key.contains(char::is_whitespace) => {
            Err(format!("`{text}` has no name before its `=`"))
        }
        // A property must fit on one line.
        Some((_, value)) if value.contains(['\n', '\r']) => {
            Err(format!("the value in `{text}` has more than one line"))
        }
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => Err(format!("`{text}` is not KEY=VALUE")),
    }
}

pub(super) fn parse_prefix(text: &str) -> Result<String, String> {
    /// Leaves room for the rest of a topic's name.
    const BYTES_MAX: usize = 150;
    let legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_legal = (1..=BYTES_MAX).contains(&text.len()) && text.chars().all(legal);
    let why = || format!("a prefix has 1 to {BYTES_MAX} letters, digits, `.`, `_` and `-`");
    is_legal.then(|| text.to_owned()).ok_or_else(why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_has_a_name_and_one_line() {
        let pair = |k: &str, v: &str| (k.to_owned(), v.to_owned());
        assert_eq!(parse_setting("a.b=1"), Ok(pair("a.b", "1")));
        assert_eq!(parse_setting("a=b=c"), Ok(pair("a", "b=c")));
        assert_eq!(parse_setting("a="), Ok(pair("a", "")));
        for wrong in ["a", "=1", "a b=1", "a=1\nprocess.roles=broker"] {
            assert!(parse_setting(wrong).is_err(), "{wrong}");
        }
    }
}
