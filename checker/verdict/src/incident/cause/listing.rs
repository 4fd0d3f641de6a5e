//! The rules as other crates see them.

use std::collections::BTreeSet;

use super::{CLIENT_LIBRARY, NO_RULE, all_rules};

/// A rule that leads from conditions in a history to a likely cause.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rule {
    /// Rules that describe one mechanism share it.
    pub name: &'static str,
    /// The anomalies to which it applies.
    pub anomalies: Vec<&'static str>,
    /// The names of its conditions.
    pub conditions: Vec<&'static str>,
    /// The likely cause, or the candidates.
    pub says: &'static str,
    /// Whether its conditions show a broken invariant and who broke it. That is then a fact about
    /// the incident, whichever rule gives its likely cause.
    pub is_invariant: bool,
}

impl Rule {
    /// The rules of this release.
    pub fn all() -> Vec<Self> {
        let listed = all_rules().map(|rule| {
            let conditions = rule.conditions.iter().chain(rule.distinctions);
            Self {
                name: rule.name,
                anomalies: rule.kinds.iter().map(|kind| kind.name()).collect(),
                conditions: conditions.map(|condition| condition.name).collect(),
                says: rule.says,
                is_invariant: rule.is_invariant,
            }
        });
        let special = [NO_RULE, CLIENT_LIBRARY].map(|name| Self {
            name,
            ..Self::default()
        });
        listed.chain(special).collect()
    }

    /// The names of the invariants.
    pub fn invariants() -> BTreeSet<&'static str> {
        let invariants = all_rules().filter(|rule| rule.is_invariant);
        invariants.map(|rule| rule.name).collect()
    }
}
