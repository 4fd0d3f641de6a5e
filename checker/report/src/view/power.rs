//! The section on what the run exercised, which limits what its verdict proves.

use std::collections::BTreeMap;

use checker_base::text::{axis_number, count, plural};
use checker_history::Outcome;

use crate::facts::Facts;

/// One criterion.
pub struct CriterionRow {
    /// Its name.
    pub name: String,
    /// A description.
    pub says: String,
    /// The measured value.
    pub achieved: String,
    /// The required value.
    pub required: String,
    /// Whether it is met.
    pub met: bool,
}

/// Operations of one kind.
pub struct MixRow {
    /// The operation.
    pub function: String,
    /// The number of `ok` operations.
    pub ok: String,
    /// The number of failed operations.
    pub fail: String,
    /// The number of indeterminate operations.
    pub info: String,
}

/// The section.
pub struct Power {
    /// The criteria.
    pub criteria: Vec<CriterionRow>,
    /// Operations by kind.
    pub mix: Vec<MixRow>,
    /// The confidence bound from this run.
    pub bound: String,
    /// The conclusion from all runs with the same setup.
    pub runs: String,
}

/// Builds the section.
#[must_use]
pub fn power(facts: &Facts<'_>) -> Power {
    let criteria = facts.verdict.iter().flat_map(|verdict| &verdict.criteria);
    Power {
        criteria: criteria
            .map(|criterion| CriterionRow {
                name: criterion.name.clone(),
                says: criterion.says.clone(),
                achieved: number(criterion.achieved),
                required: number(criterion.required),
                met: criterion.met,
            })
            .collect(),
        mix: mix(facts),
        bound: bound(facts),
        runs: runs(facts),
    }
}

/// Formats fractions with up to three decimals, and counts as on an axis.
fn number(x: f64) -> String {
    if x.abs() < 10.0 && x.fract() != 0.0 {
        let text = format!("{x:.3}");
        return text.trim_end_matches('0').trim_end_matches('.').to_owned();
    }
    axis_number(x)
}

fn mix(facts: &Facts<'_>) -> Vec<MixRow> {
    let mut rows: BTreeMap<&'static str, [u64; 3]> = BTreeMap::new();
    for op in facts.history.ops() {
        let row = rows.entry(op.function.name()).or_default();
        match op.outcome {
            Outcome::Ok => row[0] += 1,
            Outcome::Fail => row[1] += 1,
            Outcome::Info | Outcome::Open => row[2] += 1,
        }
    }
    let rows = rows.into_iter();
    rows.map(|(function, [ok, fail, info])| MixRow {
        function: function.to_owned(),
        ok: count(ok),
        fail: count(fail),
        info: count(info),
    })
    .collect()
}

/// The sentence of `power.json`.
fn runs(facts: &Facts<'_>) -> String {
    let power = facts.folder.power.as_ref();
    let sentence = power.and_then(|power| power.get("sentence")?.as_str());
    let mut letters = sentence.unwrap_or_default().chars();
    match letters.next() {
        Some(first) => format!("{}{}.", first.to_uppercase(), letters.as_str()),
        None => String::new(),
    }
}

/// With no failure in n trials, the probability of one is below 1 - 0.05^(1/n) with 95 %
/// confidence (Clopper and Pearson, for zero successes).
fn bound(facts: &Facts<'_>) -> String {
    let effective = facts.effective_faults() as u64;
    let clean = facts
        .verdict
        .is_some_and(|verdict| verdict.anomalies.is_empty());
    if !clean {
        return String::new();
    }
    if effective == 0 {
        return "No fault took effect, so this run says nothing about faults.".to_owned();
    }
    let bound = 1.0 - 0.05f64.powf(1.0 / effective as f64);
    format!(
        "None of {} that took effect led to a forbidden anomaly. With 95 % confidence, fewer than \
         {:.1} % of faults like these would; more runs make this number smaller.",
        plural(effective, "fault", "faults"),
        bound * 100.0
    )
}
