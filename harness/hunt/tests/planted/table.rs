//! What became of the planted errors, by kind.

use std::collections::BTreeMap;
use std::fmt;

use checker_verdict::Conclusion;

use crate::blind_spots::BlindSpot;
use crate::errors;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The verdict is `invalid`.
    Reported,
    /// The verdict is `unknown` or `stalled`, which fails a job too.
    Suspected,
    Hidden(BlindSpot),
    Survived,
}

#[derive(Default)]
pub struct Table {
    runs: BTreeMap<Conclusion, usize>,
    errors: Vec<(&'static str, Fate)>,
    /// The survivors, and the false alarms on histories without an error.
    failures: Vec<String>,
}

impl Table {
    pub fn count_run(&mut self, conclusion: Conclusion) {
        *self.runs.entry(conclusion).or_default() += 1;
    }

    pub fn count_error(&mut self, kind: &'static str, fate: Fate) {
        self.errors.push((kind, fate));
    }

    pub fn fail(&mut self, why: String) {
        self.failures.push(why);
    }

    pub fn add(&mut self, other: Self) {
        for (conclusion, count) in other.runs {
            *self.runs.entry(conclusion).or_default() += count;
        }
        self.errors.extend(other.errors);
        self.failures.extend(other.failures);
    }

    pub fn failures(&self) -> String {
        self.failures.join("\n")
    }

    pub fn kinds_never_reported(&self) -> Vec<&'static str> {
        let names = errors::ALL.iter().map(|kind| kind.name);
        let is_reported = |name: &'static str| self.errors.contains(&(name, Fate::Reported));
        names.filter(|name| !is_reported(name)).collect()
    }

    pub fn share_in_blind_spots(&self) -> f64 {
        let hidden = self.count(None, |fate| matches!(fate, Fate::Hidden(_)));
        hidden as f64 / self.errors.len().max(1) as f64
    }

    /// Counts the errors of one kind, or else of all kinds, that met such a fate.
    fn count(&self, kind: Option<&str>, is_wanted: impl Fn(Fate) -> bool) -> usize {
        let of_kind = |name: &str| kind.is_none_or(|kind| kind == name);
        let errors = self.errors.iter();
        errors
            .filter(|(name, fate)| of_kind(name) && is_wanted(*fate))
            .count()
    }

    fn write_row(&self, f: &mut fmt::Formatter<'_>, kind: Option<&str>) -> fmt::Result {
        writeln!(
            f,
            "| {} | {} | {} | {} | {} | {} |",
            kind.unwrap_or("all"),
            self.count(kind, |_| true),
            self.count(kind, |fate| fate == Fate::Reported),
            self.count(kind, |fate| fate == Fate::Suspected),
            self.count(kind, |fate| matches!(fate, Fate::Hidden(_))),
            self.count(kind, |fate| fate == Fate::Survived),
        )
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Runs without an error: {:?}\n", self.runs)?;
        let outcomes = "`invalid` | `unknown` or `stalled` | in a blind spot | survived";
        writeln!(f, "| error | planted | {outcomes} |")?;
        writeln!(f, "|---|---:|---:|---:|---:|---:|")?;
        for kind in errors::ALL {
            self.write_row(f, Some(kind.name))?;
        }
        self.write_row(f, None)?;
        writeln!(f, "\n| blind spot | errors |\n|---|---:|")?;
        for blind_spot in BlindSpot::ALL {
            let count = self.count(None, |fate| fate == Fate::Hidden(*blind_spot));
            writeln!(f, "| {} | {count} |", blind_spot.name())?;
        }
        writeln!(f, "\n{}", self.failures())
    }
}
