//! Consistency models, the anomalies that they forbid, and what follows from either.
//!
//! `models/table.rs` defines the models, and `models/phenomena.rs` says which anomaly implies
//! which. Their entries cite these works:
//! * Adya, "Weak Consistency: A Generalized Theory and Optimistic Implementations for Distributed
//!   Transactions", 1999.
//! * Bailis et al., "Highly Available Transactions: Virtues and Limitations", 2013.
//! * Berenson et al., "A Critique of ANSI SQL Isolation Levels", 1995.
//! * Bernstein et al., "Concurrency Control and Recovery in Database Systems", 1987.
//! * Cerone, Bernardi and Gotsman, "A Framework for Transactional Consistency Models with Atomic
//!   Visibility", 2015.
//! * Cerone and Gotsman, "Analysing Snapshot Isolation", 2016.
//! * Daudjee and Salem, "Lazy Database Replication with Ordering Guarantees", 2004, and "Lazy
//!   Database Replication with Snapshot Isolation", 2006.
//! * Herlihy and Wing, "Linearizability: A Correctness Condition for Concurrent Objects", 1990.
//! * Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations",
//!   2020.
//! * Terry et al., "Session Guarantees for Weakly Consistent Replicated Data", 1994.
//! * Viotti and Vukolić, "Consistency in Non-Transactional Distributed Storage Systems", 2016.

mod phenomena;
mod table;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use checker_base::{CheckError, suggest};

use crate::kind::Kind;
use phenomena::{ALIASES, Implication};
use table::{Check, MODELS, Model};

type Names = BTreeSet<&'static str>;

static IMPLICATIONS: LazyLock<Vec<Implication>> = LazyLock::new(phenomena::implications);

/// What each model prohibits, in the order of [`MODELS`].
static PROHIBITED: LazyLock<Vec<Names>> = LazyLock::new(|| {
    let prohibited_by = |model: &Model| prohibited(&[model.name]);
    MODELS.iter().map(prohibited_by).collect()
});

impl Model {
    fn spellings(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.aliases.iter().copied())
    }

    /// What it forbids by its own entry.
    fn anomalies(&self) -> impl Iterator<Item = &'static str> {
        let cycle_type = self.cycle_type.map(Kind::name);
        self.forbids.iter().copied().chain(cycle_type)
    }
}

/// All model names, including aliases.
pub fn names() -> Vec<&'static str> {
    let sorted: Names = MODELS.iter().flat_map(Model::spellings).collect();
    sorted.into_iter().collect()
}

/// Resolves a model's name or alias to its canonical name.
pub fn model(name: &str) -> Option<&'static str> {
    let is_meant = |model: &&Model| model.spellings().any(|spelling| spelling == name);
    MODELS.iter().find(is_meant).map(|model| model.name)
}

/// The stronger model that must hold to prove this one, if its own anomalies cannot.
pub(crate) fn proof_of(name: &str) -> Option<&'static str> {
    match MODELS.iter().find(|model| model.name == name)?.check {
        Check::ImpliedBy(stronger) => Some(stronger),
        Check::Complete | Check::SameAsIncluded => None,
    }
}

/// Each `*-cycle-exists` type with the model that it rules out, weaker models first.
#[doc(hidden)]
pub fn with_cycle_type() -> impl Iterator<Item = (Kind, &'static str)> {
    let pair = |model: &Model| Some((model.cycle_type?, model.name));
    MODELS.iter().filter_map(pair)
}

/// The model that a `*-cycle-exists` type rules out; `None` for other types.
#[doc(hidden)]
pub fn of_cycle_type(kind: Kind) -> Option<&'static str> {
    with_cycle_type().find_map(|(other, model)| (other == kind).then_some(model))
}

/// Anomalies that may not occur if all these models hold.
pub fn prohibited(models: &[&'static str]) -> Names {
    let holding = with_weaker(models.iter().copied().filter_map(model).collect());
    implying(&entries(&holding).flat_map(Model::anomalies).collect())
}

/// Looks up an anomaly by name: a reported type, or the name of a group of them (`G1`).
///
/// # Errors
/// [`CheckError::Usage`] if there is none.
pub fn anomaly(name: &str) -> Result<&'static str, CheckError> {
    let mut known: Names = Kind::ALL.iter().map(|kind| kind.name()).collect();
    known.extend(MODELS.iter().flat_map(Model::anomalies));
    known.extend(
        IMPLICATIONS
            .iter()
            .flat_map(|rule| [rule.special, rule.general]),
    );
    known.extend(ALIASES.iter().map(|&(alias, _)| alias));
    match known.get(name) {
        Some(name) => Ok(name),
        None => {
            let message = suggest::unknown("anomaly", name, &Vec::from_iter(known));
            Err(CheckError::Usage(message))
        }
    }
}

/// These anomalies, and every one whose occurrence would imply one of them.
pub(crate) fn implying(anomalies: &Names) -> Names {
    let special = |rule: &Implication, name| (rule.general == name).then_some(rule.special);
    closure(anomalies.clone(), special)
}

/// Everything that the occurrence of an anomaly implies, itself included.
pub fn implied(anomaly: &'static str) -> Names {
    let general = |rule: &Implication, name| (rule.special == name).then_some(rule.general);
    closure([anomaly].into(), general)
}

/// These anomalies, and all that `follow` leads to from them in any number of steps.
fn closure(
    mut anomalies: Names,
    follow: impl Fn(&Implication, &'static str) -> Option<&'static str>,
) -> Names {
    for &(alias, name) in ALIASES {
        if anomalies.contains(alias) {
            anomalies.insert(name);
        }
    }
    let mut pending = Vec::from_iter(anomalies.iter().copied());
    while let Some(name) = pending.pop() {
        let next = IMPLICATIONS.iter().filter_map(|rule| follow(rule, name));
        pending.extend(next.filter(|&next| anomalies.insert(next)));
    }
    anomalies
}

/// Models that cannot hold where this one does not, itself included.
pub fn stronger(model: &'static str) -> Names {
    with_stronger([model].into())
}

/// Models that cannot hold where these anomalies occur: the weakest of them, and the others.
pub fn ruled_out(anomalies: impl IntoIterator<Item = &'static str>) -> (Names, Names) {
    let occurring: Names = anomalies.into_iter().flat_map(implied).collect();
    let is_violated = |model: &&Model| model.anomalies().any(|name| occurring.contains(name));
    let violated = MODELS.iter().filter(is_violated).map(|model| model.name);
    let all = with_stronger(violated.collect());
    let weakest = entries(&all).filter(|model| !includes_any(model, &all));
    let weakest: Names = weakest.map(|model| model.name).collect();
    let others = &all - &weakest;
    (weakest, others)
}

/// The strongest models that hold when these are ruled out. All their anomalies must have been
/// `tested`.
pub(crate) fn standing_of(ruled_out: &Names, tested: impl Fn(&str) -> bool) -> Vec<String> {
    let mut strongest = Names::new();
    let mut covered = Names::new();
    for (model, anomalies) in MODELS.iter().zip(PROHIBITED.iter()).rev() {
        if covered.contains(model.name) {
            covered.extend(model.includes);
            continue;
        }
        let is_candidate = !ruled_out.contains(model.name) && model.check == Check::Complete;
        if is_candidate && anomalies.iter().copied().all(&tested) {
            strongest.insert(model.name);
            covered.extend(model.includes);
        }
    }
    entries(&strongest)
        .map(|model| model.name.to_owned())
        .collect()
}

fn entries(names: &Names) -> impl Iterator<Item = &'static Model> {
    MODELS.iter().filter(|model| names.contains(model.name))
}

fn includes_any(model: &Model, names: &Names) -> bool {
    model.includes.iter().any(|weaker| names.contains(weaker))
}

/// One pass is enough, because the table has each model after those that it includes.
fn with_stronger(mut names: Names) -> Names {
    for model in MODELS {
        if includes_any(model, &names) {
            names.insert(model.name);
        }
    }
    names
}

fn with_weaker(mut names: Names) -> Names {
    for model in MODELS.iter().rev() {
        if names.contains(model.name) {
            names.extend(model.includes);
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cycles::class::FORWARD;
    use crate::list_append::ALL_CLASSES;

    #[test]
    fn each_model_comes_after_those_that_it_includes() {
        let mut earlier = Names::new();
        for model in MODELS {
            for weaker in model.includes {
                assert!(earlier.contains(weaker), "{weaker} of {}", model.name);
            }
            assert!(earlier.insert(model.name), "{} twice", model.name);
        }
    }

    #[test]
    fn no_class_is_implied_by_a_later_one() {
        for classes in [FORWARD, ALL_CLASSES] {
            let mut earlier = Names::new();
            for name in classes.iter().map(|class| class.kind.name()) {
                assert!(implied(name).is_disjoint(&earlier), "{name}");
                earlier.insert(name);
            }
        }
    }

    #[test]
    fn an_anomaly_rules_out_exactly_the_models_that_prohibit_it() {
        for anomaly in Kind::of_lists().map(Kind::name) {
            let (weakest, others) = ruled_out([anomaly]);
            let models = MODELS.iter().map(|model| model.name);
            let against = models.filter(|&model| prohibited(&[model]).contains(anomaly));
            assert_eq!(&weakest | &others, against.collect(), "{anomaly}");
        }
    }

    #[test]
    fn write_skew_leaves_snapshot_isolation_standing() {
        let (weakest, others) = ruled_out(["G2-item"]);
        assert_eq!(weakest, ["repeatable-read"].into());
        let remaining = standing_of(&(&weakest | &others), |_| true);
        assert_eq!(remaining, ["strong-snapshot-isolation"]);
    }

    #[test]
    fn aliases_are_understood() {
        assert_eq!(model("PL-SS"), Some("strong-serializable"));
        let alias = anomaly("GSIb").expect("a known name");
        assert!(implying(&[alias].into()).contains("G-single-item"));
        assert!(anomaly("G3").is_err());
    }

    #[test]
    fn a_predicate_read_miss_rules_out_nothing_below_serializable() {
        let (weakest, _) = ruled_out(["predicate-read-miss"]);
        assert_eq!(weakest, ["serializable"].into());
    }

    #[test]
    fn write_skew_need_not_be_on_items_but_a_lost_update_is() {
        assert!(implied("write-skew").contains("G2"));
        assert!(!implied("write-skew").contains("G2-item"));
        assert!(implied("lost-update").contains("write-skew"));
        assert!(implied("lost-update").contains("G2-item"));
    }

    #[test]
    fn a_model_is_proved_only_by_a_stronger_one_that_is_checked() {
        for model in MODELS {
            if let Some(proof) = proof_of(model.name) {
                assert!(stronger(model.name).contains(proof), "{}", model.name);
                assert_eq!(proof_of(proof), None);
            }
        }
    }
}
