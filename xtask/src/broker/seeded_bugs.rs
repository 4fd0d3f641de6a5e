//! The catalogue of seeded bugs: for each, the rule it removes and where, the invariants it breaks,
//! the anomalies a black-box checker should report, the faults that expose it, and its tests.
//! The entries are generated from `broker/base/src/seeded_bug/list.rs`.
//!
//! A bug is [`Status::Found`] only if a test sees the wrong outcome with it and the right one
//! without.

use std::fmt::Write;

use broker_base::seeded_bug::SeededBug;

use super::invariants::{Link, link};

/// The durability mode in which a bug is visible to users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Either mode.
    Any,
    /// Only fsync mode.
    Fsync,
    /// Only replicated mode: fsync mode hides the bug.
    Replicated,
}

/// Whether a bug is implemented and detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The tests in [`Entry::shown`] find it.
    Found,
    /// Not implemented, because removing the rule changes nothing. Holds the explanation.
    Equivalent(&'static str),
    /// Not implemented, because there is no rule to remove. Holds the explanation.
    NotBuilt(&'static str),
}

/// The description of one seeded bug.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// Number in the catalogue.
    pub number: u8,
    /// The bug, if it is implemented.
    pub bug: Option<SeededBug>,
    /// The rule that the bug removes.
    pub rule: &'static str,
    /// File under `broker/` where the rule is decided.
    pub decided: &'static str,
    /// Invariants (I1 ..) and liveness properties (L1 ..) that it breaks.
    pub breaks: &'static [&'static str],
    /// Anomalies that a checker of histories should report, by name.
    pub anomalies: &'static [&'static str],
    /// Names of the faults that expose it; `none` if load alone does.
    pub nemeses: &'static [&'static str],
    /// The durability mode that exposes it.
    pub needs: Needs,
    /// Whether it is implemented and detected.
    pub fate: Status,
    /// Tests that demonstrate it, or that show why it is harmless here.
    pub shown: &'static [Link],
}

impl Entry {
    /// The id, such as `M01`.
    pub fn id(&self) -> String {
        format!("M{:02}", self.number)
    }
}

/// The settings that `cargo xtask matrix` needs to reproduce a bug, in addition to its [`Entry`].
#[derive(Clone, Copy, Debug)]
pub struct Reproduction {
    /// Whether the workload needs a consumer group.
    pub with_group: bool,
    /// Extra flags of `harness run`, on every runtime.
    pub flags: &'static [&'static str],
    /// Extra flags in a simulation: the timing or the clients that expose the bug.
    pub sim_flags: &'static [&'static str],
    /// Faults that replace [`Entry::nemeses`] in a simulation.
    pub sim_nemeses: Option<&'static [&'static str]>,
    /// The reason, if only a simulation can expose the bug.
    pub sim_only: Option<&'static str>,
    /// The reason, if the bug is hard to observe from outside although its own tests find it.
    pub why_hidden: Option<&'static str>,
}

impl Reproduction {
    const DEFAULT: Reproduction = Reproduction {
        with_group: false,
        flags: &[],
        sim_flags: &[],
        sim_nemeses: None,
        sim_only: None,
        why_hidden: None,
    };
}

macro_rules! define_catalogue {
    ($($(#[$doc:meta])* $number:literal $bug:ident $name:literal {
        rule: $rule:literal,
        decided: $decided:literal, breaks: $breaks:expr, needs: $needs:ident,
        anomalies: $anomalies:expr, nemeses: $nemeses:expr,
        shown: [$($file:literal: $symbol:literal),+],
        $($field:ident: $value:expr,)*
    })*) => {
        /// Returns the catalogue entry of `bug`.
        pub fn entry(bug: SeededBug) -> &'static Entry {
            match bug {
                $(SeededBug::$bug => &const {
                    Entry {
                        number: $number,
                        bug: Some(SeededBug::$bug),
                        rule: $rule,
                        decided: $decided,
                        breaks: &$breaks,
                        anomalies: &$anomalies,
                        nemeses: &$nemeses,
                        needs: Needs::$needs,
                        fate: Status::Found,
                        shown: &const { [$(link($file, $symbol)),+] },
                    }
                },)*
            }
        }

        /// Returns the settings that reproduce `bug`.
        pub fn reproduction(bug: SeededBug) -> Reproduction {
            match bug {
                $(SeededBug::$bug => Reproduction { $($field: $value,)* ..Reproduction::DEFAULT },)*
            }
        }
    };
}
broker_base::with_seeded_bugs!(define_catalogue);

/// Catalogue entries that have no [`SeededBug`], each with the reason.
const NOT_IMPLEMENTED: &[Entry] = &[
    Entry {
        number: 6,
        bug: None,
        rule: "acks=all waits for the last record of a batch.",
        decided: "server/src/replica/actor.rs",
        breaks: &["I17"],
        anomalies: &[],
        nemeses: &["kill"],
        needs: Needs::Any,
        fate: Status::Equivalent(
            "A Produce request holds one batch, which is appended, fetched and truncated as a \
                whole, so no high watermark lies within it.",
        ),
        shown: &[link(
            "server/src/replica/actor_test.rs",
            "m06_is_no_bug_here_because_a_watermark_never_lies_within_a_batch",
        )],
    },
    Entry {
        number: 47,
        bug: None,
        rule: "A broker acts on committed metadata only.",
        decided: "meta/src/raft_machine.rs",
        breaks: &["I14"],
        anomalies: &["dual-leader"],
        nemeses: &["partition", "kill"],
        needs: Needs::Any,
        fate: Status::NotBuilt(
            "openraft applies only committed entries, so this bug would need a second way into \
                the state machine.",
        ),
        shown: &[],
    },
];

/// Returns all entries, ordered by number.
pub fn entries() -> Vec<&'static Entry> {
    let implemented = SeededBug::ALL.iter().map(|&bug| entry(bug));
    let mut all: Vec<_> = implemented.chain(NOT_IMPLEMENTED).collect();
    all.sort_by_key(|entry| entry.number);
    all
}

/// The catalogue as a Markdown table.
pub fn markdown() -> String {
    let mut out = String::from(
        "| id | name | rule removed | decided in | breaks | anomalies | faults | shown by |\n\
         |---|---|---|---|---|---|---|---|\n",
    );
    for entry in entries() {
        let name = entry.bug.map_or("-", SeededBug::name);
        let why = match entry.fate {
            Status::Found => String::new(),
            Status::Equivalent(why) => format!(" *Equivalent:* {why}"),
            Status::NotBuilt(why) => format!(" *Not built:* {why}"),
        };
        let shown: Vec<_> = entry.shown.iter().map(Link::to_string).collect();
        let row = [
            entry.id(),
            name.to_owned(),
            format!("{}{why}", entry.rule),
            format!("`{}`", entry.decided),
            entry.breaks.join(", "),
            entry.anomalies.join(", "),
            entry.nemeses.join(", "),
            shown.join("<br>"),
        ];
        // Writing into a string cannot fail.
        let _ = writeln!(out, "| {} |", row.join(" | "));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::links;

    #[test]
    fn numbers_are_unique_consecutive_and_listed_in_order() {
        let numbers: Vec<u8> = entries().iter().map(|entry| entry.number).collect();
        let expected: Vec<u8> = (1..).take(numbers.len()).collect();
        assert_eq!(numbers, expected);
        assert!(SeededBug::ALL.is_sorted());
    }

    #[test]
    fn implemented_bugs_have_tests_and_the_others_a_reason() {
        for entry in entries() {
            let id = entry.id();
            match entry.fate {
                Status::Found => {
                    assert!(entry.bug.is_some() && !entry.shown.is_empty(), "{id}");
                    assert!(!entry.anomalies.is_empty(), "{id}");
                }
                Status::Equivalent(why) | Status::NotBuilt(why) => {
                    assert!(entry.bug.is_none() && why.len() > 40, "{id}");
                }
            }
            assert!(
                !entry.breaks.is_empty() && !entry.nemeses.is_empty(),
                "{id}"
            );
        }
    }

    #[test]
    fn every_bug_has_one_branch_in_the_file_that_its_entry_names() {
        for entry in entries() {
            let Some(bug) = entry.bug else { continue };
            let switch = format!("has(SeededBug::{bug:?})");
            let mut decided: Vec<_> = links::sources()
                .into_iter()
                .filter(|(path, text)| {
                    !path.contains("test") && !path.starts_with("model/") && text.contains(&switch)
                })
                .map(|(path, text)| (path, production(&text, &switch)))
                .filter(|(_, times)| *times > 0)
                .collect();
            decided.sort();
            let expected = vec![(entry.decided.to_owned(), 1)];
            assert_eq!(decided, expected, "{} {bug:?}", entry.id());
        }
    }

    #[test]
    fn every_link_leads_to_a_test() {
        for entry in entries() {
            for link in entry.shown {
                assert!(links::exists(link), "{}: {link}", entry.id());
            }
        }
    }

    /// Counts `switch` in code, excluding comments and the tests at the end of a file.
    fn production(text: &str, switch: &str) -> usize {
        let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or(text);
        let lines = code.lines().map(str::trim_start);
        let lines = lines.filter(|line| !line.starts_with("//"));
        lines.map(|line| line.matches(switch).count()).sum()
    }
}
