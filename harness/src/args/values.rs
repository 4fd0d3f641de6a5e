//! Parsers for the values of flags: faults, seeded bugs, durations and sizes.

use std::ops::RangeInclusive;
use std::time::Duration;

use broker::chaos::seeded_bug::SeededBug;
use checker::suggest::nearest;
use harness_base::payload::MIN_BYTES;
use nemesis::FaultKind;

use super::names::Names;

pub(super) const NEMESES: Names<NemesisList> = Names {
    parse: parse_nemesis,
    all: || {
        let kinds = FaultKind::every().map(FaultKind::name);
        kinds.chain(["all", "random", "none"]).collect()
    },
};

pub(crate) const BUGS: Names<SeededBug> = Names {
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

pub(crate) fn parse_seconds(text: &str) -> Result<Duration, String> {
    let number = text.strip_suffix('s').unwrap_or(text);
    match number.parse::<f64>() {
        Ok(seconds) if (1.0..=86_400.0).contains(&seconds) => Ok(Duration::from_secs_f64(seconds)),
        _ => Err(format!(
            "`{text}` is not a number of seconds from 1 to 86400"
        )),
    }
}

pub(super) fn parse_rate(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(rate) if (0.0..=1e9).contains(&rate) => Ok(rate),
        _ => Err(format!("`{text}` is not a number of messages per second")),
    }
}

pub(super) fn parse_share(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(share) if (0.0..=1.0).contains(&share) => Ok(share),
        _ => Err(format!("`{text}` is not a fraction from 0 to 1")),
    }
}

pub(super) fn parse_size(text: &str) -> Result<RangeInclusive<usize>, String> {
    let (min, max) = text.split_once("..").unwrap_or((text, text));
    let max = max.strip_prefix('=').unwrap_or(max);
    let (min, max) = (parse_bytes(min)?, parse_bytes(max)?);
    if min < MIN_BYTES || min > max || max > 900_000 {
        return Err(format!(
            "`{text}` is not a range within {MIN_BYTES} to 900000 bytes, with the smaller size \
             first"
        ));
    }
    Ok(min..=max)
}

fn parse_bytes(text: &str) -> Result<usize, String> {
    let text = text.trim();
    let upper = text.to_ascii_uppercase();
    let (digits, factor) = match (upper.strip_suffix('K'), upper.strip_suffix('M')) {
        (Some(digits), _) => (digits, 1024),
        (_, Some(digits)) => (digits, 1024 * 1024),
        _ => (upper.as_str(), 1),
    };
    let number: usize = digits
        .parse()
        .map_err(|_| format!("`{text}` is not a number of bytes"))?;
    Ok(number.saturating_mul(factor))
}
