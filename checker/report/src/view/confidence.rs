//! The section "Confidence": what the run exercised, which limits what its verdict proves.

use std::collections::BTreeMap;

use checker_base::text::{axis_number, capitalised, count};
use checker_history::Outcome;
use serde_json::Value as Json;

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
pub struct Confidence {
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
pub fn confidence(facts: &Facts<'_>) -> Confidence {
    let criteria = facts.verdict.iter().flat_map(|verdict| &verdict.criteria);
    Confidence {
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
        runs: facts.folder.power.as_ref().map_or_else(String::new, runs),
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

/// With fewer trials, a 95 % bound is too wide to say anything: 26 % for ten, 95 % for one.
const TRIALS_FOR_A_BOUND: u64 = 10;

/// Describes the runs of `power.json`, with its bound only if there are enough of them.
fn runs(power: &Json) -> String {
    let number = |name: &str| power[name].as_u64().unwrap_or(0);
    let (clean, all) = (
        number("clean"),
        number("clean").saturating_add(number("failed")),
    );
    match all {
        // The verdict already describes the only run.
        0 | 1 => String::new(),
        2..TRIALS_FOR_A_BOUND => format!(
            "Clean runs with this setup: {clean} of {all}. A confidence bound needs at least \
             {TRIALS_FOR_A_BOUND} runs."
        ),
        _ => match power["sentence"].as_str().unwrap_or_default() {
            "" => String::new(),
            sentence => capitalised(sentence) + ".",
        },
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
    fault_bound(effective)
}

fn fault_bound(effective: u64) -> String {
    match effective {
        0 => "No fault took effect, so this run says nothing about faults.".to_owned(),
        1..TRIALS_FOR_A_BOUND => String::new(),
        _ => format!(
            "None of the {} faults that took effect led to a forbidden anomaly. With 95 % \
             confidence, fewer than {:.1} % of such faults would cause an anomaly.",
            count(effective),
            (1.0 - 0.05f64.powf(1.0 / effective as f64)) * 100.0
        ),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_bound_over_runs_needs_ten_of_them() {
        let of = |clean: u64, failed: u64| {
            runs(&json!({"clean": clean, "failed": failed, "sentence": "below 25.9 %"}))
        };
        assert_eq!([of(0, 0), of(1, 0), of(0, 1)], ["", "", ""]);
        assert!(of(8, 1).contains("8 of 9") && !of(8, 1).contains('%'));
        assert_eq!(of(10, 0), "Below 25.9 %.");
    }

    #[test]
    fn a_bound_over_faults_needs_ten_of_them() {
        assert!(fault_bound(0).starts_with("No fault took effect"));
        assert_eq!(fault_bound(9), "");
        assert!(fault_bound(10).contains("fewer than 25.9 %"));
    }
}
