//! A run is vacuous if something that its user asked for did not happen.

use checker_analysis::timeline::Fault;
use checker_base::text::{clip, visible};
use checker_history::History;
use checker_history::note::Consequence;

use crate::Criterion;

/// An unmet criterion for each kind of fault and each flag that was asked for in vain.
pub(super) fn criteria(history: &History, faults: &[Fault]) -> Vec<Criterion> {
    let left_out = history.notes_that_mean(Consequence::Vacuous);
    let mut all = Vec::new();
    // The other criteria already say why a run had no effective fault at all.
    if faults.is_empty() || faults.iter().any(|fault| !fault.skipped) {
        all.extend(missed_kinds(history, faults));
        all.extend(missed_requests(history, faults));
        all.extend(missed_triggers(history, faults));
    }
    all.extend(left_out);
    let unmet = |says| Criterion::unmet("asked-for", says);
    all.into_iter().map(unmet).collect()
}

fn missed_kinds(history: &History, faults: &[Fault]) -> Vec<String> {
    let mut missed = Vec::new();
    let mut absent = Vec::new();
    for kind in history.asked().unwrap_or_default().faults {
        let mut of_kind = faults.iter().filter(|fault| fault.kind == kind);
        if of_kind.clone().any(|fault| fault.took_effect()) {
            continue;
        }
        let kind = visible(&kind);
        match of_kind.next().map(|fault| fault.why_skipped()) {
            Some(Some(why)) => {
                missed.push(format!("no {kind} fault took effect ({})", clip(why, 300)))
            }
            Some(None) => missed.push(format!("no {kind} fault took effect")),
            None => absent.push(kind),
        }
    }
    if !absent.is_empty() {
        let kinds = absent.join(" or ");
        missed.push(format!(
            "no {kinds} fault was started, which needs a longer run (--time)"
        ));
    }
    missed
}

fn missed_requests(history: &History, faults: &[Fault]) -> Vec<String> {
    let effective = faults.iter().filter(|fault| fault.took_effect());
    let steps = effective.flat_map(|fault| fault.steps.iter());
    let affected: Vec<&str> = steps
        .filter_map(|step| request_of(&step.value["wire"]))
        .collect();
    let asked = history.asked().unwrap_or_default().requests;
    asked
        .iter()
        .filter(|request| !affected.contains(&request.as_str()))
        .map(|request| {
            let request = visible(request);
            format!("no fault affected {request} requests, which may need a longer run (--time)")
        })
        .collect()
}

/// The type of request that a fault of the wire affects. Three kinds need not name theirs.
fn request_of(wire: &serde_json::Value) -> Option<&str> {
    let implied = match wire["wire"].as_str()? {
        "duplicate-request" | "delay-request" => Some("produce"),
        "stale-metadata" => Some("metadata"),
        _ => None,
    };
    wire["request"].as_str().or(implied)
}

/// A chain goes on after its timeout, but its fault then hits another moment than was asked for.
fn missed_triggers(history: &History, faults: &[Fault]) -> Vec<String> {
    let asked = history.asked().unwrap_or_default().faults;
    let missed = |fault: &Fault| {
        let mut chains = fault.steps.iter().map(|step| &step.value["chain"]);
        let chain = chains.find(|chain| chain["triggered"] == false)?;
        let (label, trigger) = (fault.label(), visible(chain["when"].as_str()?));
        Some(format!("the trigger {trigger} of {label} never came"))
    };
    faults
        .iter()
        .filter(|fault| asked.contains(&fault.kind))
        .filter_map(missed)
        .collect()
}

#[cfg(test)]
mod tests {
    use checker_base::Options;
    use checker_history::script::script;
    use serde_json::{Value as Json, json};

    use crate::{Conclusion, Verdict, check};

    fn event(process: &str, f: &str, value: Json) -> String {
        let outcome = if process == "nemesis" { "info" } else { "ok" };
        json!({"process": process, "type": outcome, "f": f, "value": value}).to_string()
    }

    /// The verdict on a correct run that has these events around its send.
    fn judged(asked: Json, before: &[String], after: &[String]) -> Verdict {
        let config = event("sampler", "config", json!({"asked": asked}));
        let before = before.join("\n");
        let after = after.join("\n");
        let text = format!("{config}\n{before}\n0 ok send x=1@0\n{after}\n1 ok poll x:1@0");
        check(&script(&text), &Options::default()).expect("a verdict")
    }

    fn note(mut fields: Json) -> String {
        fields["kind"] = json!("note");
        fields["message"] = json!("The run leaves out --processors.");
        event("sampler", "observation", fields)
    }

    #[test]
    fn each_kind_of_fault_that_was_asked_for_must_take_effect() {
        let step = |id: u32, kind: &str, step: &str| {
            let value = json!({"fault": kind, "id": id, "step": step});
            event("nemesis", kind, value)
        };
        let before = [step(1, "latency", "asked"), step(1, "latency", "effective")];
        let after = [
            step(1, "latency", "verified"),
            step(2, "memory", "asked"),
            step(2, "memory", "skipped"),
        ];
        let with = |kinds: &[&str]| judged(json!({"faults": kinds}), &before, &after);

        assert_eq!(with(&["latency"]).verdict, Conclusion::Valid);
        let missed = with(&["latency", "memory", "pause"]);
        assert_eq!(missed.verdict, Conclusion::Vacuous);
        assert!(missed.sentence.contains("no memory fault took effect"));
        assert!(missed.sentence.contains("no pause fault was started"));
    }

    #[test]
    fn a_flag_may_be_left_out_only_if_nobody_asked_for_it() {
        let left_out = [note(
            json!({"consequence": "vacuous", "flag": "processors"}),
        )];
        let with = |flags: &[&str]| judged(json!({"flags": flags}), &left_out, &[]);

        assert_eq!(with(&["transactions"]).verdict, Conclusion::Valid);
        assert_eq!(
            with(&["processors"]).sentence,
            "Vacuous: nothing wrong was found, but the run proves little: the run leaves out \
             --processors. The one acknowledged message was read back."
        );
    }

    #[test]
    fn the_type_of_a_note_decides_the_verdict() {
        for (fields, expected) in [
            (json!({}), Conclusion::Valid),
            (json!({"consequence": "nothing"}), Conclusion::Valid),
            (json!({"consequence": "vacuous"}), Conclusion::Vacuous),
            (json!({"consequence": "unknown"}), Conclusion::Unknown),
            (json!({"consequence": "misspelt"}), Conclusion::Unknown),
            (
                json!({"consequence": "infrastructure"}),
                Conclusion::Infrastructure,
            ),
        ] {
            let verdict = judged(json!({}), &[note(fields.clone())], &[]);
            assert_eq!(verdict.verdict, expected, "{fields}");
        }
    }

    #[test]
    fn a_history_with_messages_that_were_not_read_is_not_valid() {
        let unknown = |value: Json| {
            json!({"process": 2, "type": "ok", "f": "produce", "value": value}).to_string()
        };
        let with = |value: Json| judged(json!({}), &[unknown(value)], &[]).verdict;
        assert_eq!(with(json!([["send", "x", [5, 2]]])), Conclusion::Unknown);
        assert_eq!(with(json!([["sleep", 5]])), Conclusion::Valid);

        let mut history = script("0 ok send x=1@0\n1 ok poll x:1@0");
        history.truncated = true;
        let verdict = check(&history, &Options::default()).expect("a verdict");
        assert_eq!(verdict.verdict, Conclusion::Unknown);
    }

    #[test]
    fn a_setting_that_cannot_be_read_spares_nothing() {
        let verdict = judged(json!({"fault": ["kill"]}), &[], &[]);
        assert_eq!(verdict.verdict, Conclusion::Unknown);
        assert!(verdict.sentence.contains("`asked`"), "{}", verdict.sentence);
    }
}
