//! Where the settings of a parsed command came from.

use std::collections::BTreeMap;

use checker_base::duration::Limits;
use harness_cluster::runtime::namespaces;

use super::{NONE, Origin, Setting};

#[derive(Debug, Default)]
pub struct Origins {
    /// The settings that the command takes, by the names of their flags.
    pub taken: BTreeMap<String, Setting>,
    pub unapplied: Vec<Unapplied>,
}

/// A setting that the command does not apply.
#[derive(Debug)]
pub struct Unapplied {
    pub flag: String,
    pub origin: Origin,
    pub why: String,
}

impl Origins {
    /// Notes that a setting is not applied, for [`Origins::warn`].
    pub fn leave_out(&mut self, flag: &str, origin: Origin, why: impl Into<String>) {
        self.unapplied.push(Unapplied {
            flag: flag.to_owned(),
            origin,
            why: why.into(),
        });
    }

    /// Prints a warning for each setting that was left out.
    pub fn warn(&self) {
        for Unapplied { flag, origin, why } in &self.unapplied {
            origin.warn(flag, why);
        }
    }

    /// Warns of each duration whose number was probably meant in another unit. `limits_of` knows
    /// the flags that take one.
    pub fn warn_of_units(&self, limits_of: impl Fn(&str) -> Option<Limits>) {
        // The harness that started this process has warned already.
        if namespaces::inside() || std::env::var_os(NONE).is_some() {
            return;
        }
        for (flag, setting) in &self.taken {
            let Some(limits) = limits_of(flag) else {
                continue;
            };
            for value in &setting.values {
                if let Some(doubt) = limits.doubt(value) {
                    warning!(
                        UnusualValue,
                        "{}: --{flag} {value}: {doubt}",
                        setting.origin
                    );
                }
            }
        }
    }

    /// The file or the variable that set a flag; `None` if neither did.
    pub fn stored(&self, flag: &str) -> Option<&Origin> {
        let origin = &self.taken.get(flag)?.origin;
        origin.is_stored().then_some(origin)
    }

    /// Whether the user has turned this switch off, rather than left it at its default.
    pub fn is_turned_off(&self, flag: &str) -> bool {
        self.taken.get(flag).is_some_and(Setting::is_turned_off)
    }

    /// Says where the flags in a refusal were set, if the user did not type them.
    pub fn explain(&self, refusal: &str) {
        let words = refusal.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
        let named = Vec::from_iter(words.filter_map(|word| word.strip_prefix("--")));
        for flag in self
            .taken
            .keys()
            .filter(|flag| named.contains(&flag.as_str()))
        {
            if let Some(origin) = self.stored(flag) {
                note!(FailureDetail, "--{flag} comes from {origin}");
            }
        }
    }
}
