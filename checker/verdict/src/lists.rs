//! The verdict on a list-append history: which consistency models are ruled out, and which of those
//! were required.

use std::collections::BTreeMap;

use checker_analysis::list_append::Demand;
use checker_analysis::models;
use checker_analysis::{Findings, Kind};
use checker_history::{History, RunKind};
use serde_json::Value as Json;

use crate::conclude::{client_counts, info_txn_causes, list, notes, totals};
use crate::phrase::grouped;
use crate::{Conclusion, Verdict, hints};

/// Anomaly types that make the result unknown.
const OPEN: [Kind; 2] = [Kind::EmptyTransactionGraph, Kind::NonUniqueWrite];

/// Returns why a type is forbidden under every model, or `None` if that depends on the model.
pub fn under_every_model(kind: Kind) -> Option<&'static str> {
    kind.definition().lists?.under_every_model
}

/// Builds the verdict.
pub fn conclude(history: &History, demand: &Demand, findings: &Findings) -> Verdict {
    let found = |kind: Kind| findings.total(kind) > 0;
    let phantom = found(Kind::UnwrittenRead);
    let broken = findings.forbidden().next().is_some() || phantom;
    let open = OPEN.into_iter().find(|&kind| found(kind));
    let undecided = demand.undecided(findings);
    let verdict = match (broken, open) {
        (_, Some(Kind::NonUniqueWrite)) => Conclusion::Unknown,
        (true, _) => Conclusion::Invalid,
        (false, _) if no_lists(history) => Conclusion::Unknown,
        (false, Some(_)) => Conclusion::Unknown,
        (false, None) if undecided.is_some() => Conclusion::Unknown,
        (false, None) => Conclusion::Valid,
    };
    let all = findings.forbidden().chain(findings.allowed());
    let (weakest, stronger) = models::ruled_out(all.map(|(kind, _)| kind.name()));
    let standing = match verdict {
        Conclusion::Unknown => Vec::new(),
        // No model allows reading an element that was never appended.
        _ if phantom => Vec::new(),
        Conclusion::Invalid
        | Conclusion::Infrastructure
        | Conclusion::Stalled
        | Conclusion::Vacuous
        | Conclusion::Valid => demand.standing(findings),
    };
    let (not, also_not) = match verdict {
        Conclusion::Valid => Default::default(),
        Conclusion::Invalid
        | Conclusion::Infrastructure
        | Conclusion::Stalled
        | Conclusion::Vacuous
        | Conclusion::Unknown => (weakest, stronger),
    };
    let mut anomalies = list(findings.forbidden(), usize::MAX);
    let mut allowed = list(findings.allowed(), usize::MAX);
    for kind in Kind::of_lists().filter(|&kind| under_every_model(kind).is_some()) {
        if let Some(details) = allowed.remove(kind.name()) {
            anomalies.insert(kind.name().to_owned(), details);
        }
    }
    let mut totals = totals(findings);
    let mut clauses = clauses(findings, demand);
    for name in repeated(findings, &anomalies) {
        anomalies.remove(name);
        allowed.remove(name);
        totals.remove(name);
        clauses.remove(name);
    }
    let not: Vec<String> = not.into_iter().map(str::to_owned).collect();
    Verdict {
        schema: 1,
        verdict,
        sentence: match undecided.filter(|_| !broken && open.is_none()) {
            Some(why) => format!("Unknown: {why}."),
            None => sentence(history, demand, verdict, open, phantom, &not),
        },
        clauses,
        anomalies,
        allowed,
        totals,
        counts: client_counts(history),
        info_txn_causes: info_txn_causes(history),
        profile: demand.named(", "),
        not,
        also_not: also_not.into_iter().map(str::to_owned).collect(),
        notes: standing_note(&standing)
            .into_iter()
            .chain(notes(history))
            .chain(hints::hints(history, findings))
            .collect(),
        standing,
        ..Verdict::default()
    }
}

fn standing_note(standing: &[String]) -> Option<String> {
    let models = standing.join(", ");
    (!models.is_empty()).then(|| format!("The strongest models that are not ruled out: {models}."))
}

fn no_lists(history: &History) -> bool {
    let of_logs = |kind| matches!(kind, RunKind::Send | RunKind::Poll);
    let runs = history.ops().iter().flat_map(|op| history.runs(op));
    // Assignments do not indicate the workload.
    let mut runs = runs.filter(|run| run.kind != RunKind::Assign);
    // The first one decides: a mixed history is reported as having an unknown operation.
    runs.next().is_none_or(|run| of_logs(run.kind))
}

/// The `*-cycle-exists` types to hide: those that are allowed, and those whose model another of the
/// `anomalies` rules out.
fn repeated(findings: &Findings, anomalies: &serde_json::Map<String, Json>) -> Vec<&'static str> {
    let shown = anomalies.keys().filter_map(|name| Kind::named(name));
    let specific = shown.filter(|&kind| models::of_cycle_type(kind).is_none());
    let (weakest, stronger) = models::ruled_out(specific.map(Kind::name));
    let hidden = models::with_cycle_type().filter(|&(kind, model)| {
        findings.get(kind).is_none() || weakest.contains(model) || stronger.contains(model)
    });
    hidden.map(|(kind, _)| kind.name()).collect()
}

fn clauses(findings: &Findings, demand: &Demand) -> BTreeMap<String, String> {
    let allowed = findings.allowed();
    let counted = allowed.filter(|&(kind, _)| under_every_model(kind).is_some());
    let found = findings.forbidden().chain(counted);
    found
        .map(|(kind, _)| (kind.name().to_owned(), clause(kind, demand)))
        .collect()
}

/// Explains why a type is forbidden: the required models, and the weakest that rule it out.
pub fn clause(kind: Kind, demand: &Demand) -> String {
    if let Some(why) = under_every_model(kind) {
        return why.to_owned();
    }
    let mut violated = demand.models.clone();
    violated.retain(|&model| models::prohibited(&[model]).contains(kind.name()));
    if demand.models.is_empty() || violated.is_empty() && !demand.allows(kind) {
        return "--anomalies forbids it".to_owned();
    }
    let models = match violated.as_slice() {
        [] => demand.named(", "),
        violated => violated.join(", "),
    };
    let (weakest, _) = models::ruled_out([kind.name()]);
    let weakest: Vec<_> = weakest.into_iter().collect();
    let weakest = weakest.join(", ");
    if weakest.is_empty() || weakest == models {
        format!("violates the required {models}")
    } else {
        format!("{models} was required, and this violates even {weakest}")
    }
}

fn sentence(
    history: &History,
    demand: &Demand,
    verdict: Conclusion,
    open: Option<Kind>,
    phantom: bool,
    not: &[String],
) -> String {
    let models = demand.models.join(" and ");
    let transactions = grouped(history.totals.ok + history.totals.info + history.totals.fail);
    match (verdict, open) {
        (Conclusion::Valid, _) if demand.models.is_empty() => {
            let none = demand.named(" and ");
            format!("Valid: {transactions} transactions, and {none} in them.")
        }
        (Conclusion::Valid, _) => {
            format!("Valid: {transactions} transactions, and nothing in them contradicts {models}.")
        }
        (Conclusion::Invalid, _) if phantom => {
            "Invalid: an element was read that nobody appended.".to_owned()
        }
        (Conclusion::Invalid, _) => {
            let (these, they_are) = match transactions.as_str() {
                "1" => ("this transaction".to_owned(), "it is"),
                many => (format!("these {many} transactions"), "they are"),
            };
            // A required model may itself be the weakest one that is violated.
            let even = not
                .iter()
                .filter(|model| !demand.models.contains(&model.as_str()));
            let even: Vec<&str> = even.map(String::as_str).collect();
            let even = if even.is_empty() {
                String::new()
            } else {
                format!("; {they_are} not even {}", even.join(", nor "))
            };
            let weakest = not.iter().filter_map(|name| models::model(name));
            let ruled_out = Vec::from_iter(weakest.flat_map(models::stronger));
            let mut violated = demand.models.clone();
            violated.retain(|model| ruled_out.contains(model));
            if violated.is_empty() {
                let even = if demand.models.is_empty() { &even } else { "" };
                return format!("Invalid: {these} show what --anomalies forbids{even}.");
            }
            let hold = if violated.len() == 1 { "does" } else { "do" };
            let violated = violated.join(" and ");
            format!("Invalid: {violated} {hold} not hold over {these}{even}.")
        }
        (_, Some(Kind::NonUniqueWrite)) => {
            "Unknown: the workload appended the same element twice, so its appends cannot be told \
             apart."
                .to_owned()
        }
        _ if no_lists(history) => {
            "Unknown: the history has no appends or reads of lists; for a history of logs, omit \
             --model list-append."
                .to_owned()
        }
        _ => "Unknown: no transaction depends on another.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use crate::check;
    use checker_base::{Model, Options};
    use checker_history::read::read_from;

    #[test]
    fn a_log_is_no_list_though_its_consumers_took_keys_first() {
        let text = r#"{"process":1,"type":"ok","f":"assign","value":["x"]}
            {"process":0,"type":"ok","f":"send","value":[["send","x",[0,1]]]}
            {"process":1,"type":"ok","f":"poll","value":[["poll",{"x":[[0,1]]}]]}"#;
        let history = read_from(std::io::Cursor::new(text), "test").expect("a history");
        let options = Options::default().with_model(Model::ListAppend);
        let verdict = check(&history, &options).expect("a verdict");
        assert_eq!(verdict.verdict.word(), "unknown");
    }

    #[test]
    fn a_model_that_holds_is_not_blamed_for_a_named_anomaly() {
        let text = r#"{"process":0,"type":"ok","f":"txn","value":[["append",7,1],["append",8,1]]}
            {"process":1,"type":"ok","f":"txn","value":[["r",7,[1]],["r",8,[]]]}"#;
        let history = read_from(std::io::Cursor::new(text), "test").expect("a history");
        for (model, is_blamed) in [("read-committed", false), ("serializable", true)] {
            let mut options = Options::default().with_model(Model::ListAppend);
            options.consistency_models = vec![model.to_owned()];
            options.anomalies = vec!["G-single".to_owned()];
            let verdict = check(&history, &options).expect("a verdict");
            for text in [&verdict.sentence, &verdict.clauses["G-single-item"]] {
                assert_eq!(text.contains(model), is_blamed, "{text}");
                assert_eq!(text.contains("--anomalies"), !is_blamed, "{text}");
            }
        }
    }

    #[test]
    fn a_model_that_holds_is_not_blamed_beside_one_that_does_not() {
        let text = r#"{"process":0,"type":"ok","f":"txn","value":[["append",7,1],["append",8,1]]}
            {"process":1,"type":"ok","f":"txn","value":[["r",7,[1]],["r",8,[]]]}"#;
        let history = read_from(std::io::Cursor::new(text), "test").expect("a history");
        let mut options = Options::default().with_model(Model::ListAppend);
        options.consistency_models = vec!["read-committed".to_owned(), "serializable".to_owned()];
        let verdict = check(&history, &options).expect("a verdict");
        for text in [&verdict.sentence, &verdict.clauses["G-single-item"]] {
            assert!(text.contains("serializable"), "{text}");
            assert!(!text.contains("read-committed"), "{text}");
        }
    }

    #[test]
    fn events_with_the_same_index_are_numbered_by_position() {
        let event = r#"{"index":3,"process":0,"type":"ok","f":"txn","value":[["append","x",1]]}"#;
        let read = r#"{"index":3,"process":1,"type":"ok","f":"txn","value":[["r","x",[1]]]}"#;
        let text = format!("{event}\n{read}");
        let history = read_from(std::io::Cursor::new(text), "test").expect("a history");
        let indices: Vec<i64> = history.ops().iter().map(|op| op.index).collect();
        assert_eq!((indices, history.renumbered), (vec![0, 1], true));
    }
}
