//! Every kind of fault that a simulation offers, each in a short run of its own.

use checker_history::fault_effects::FaultEffect;
use checker_history::script::script;
use checker_verdict::Conclusion;
use nemesis_core::FaultKind;
use serde_json::{Value as Json, json};

use super::{arguments, run, run_for_json};

const SMALL: &str = "--time 8 --messages 100 --rate 40 --partitions 1 --producers 1 --consumers 1 \
                     --members 0 --no-restart";

#[test]
fn every_fault_is_survived_and_repeats_itself_byte_by_byte() {
    let (_, listed) = run_for_json("list nemeses --runtime sim");
    let listed = listed.as_array().expect("a list").iter();
    let offered = listed.filter(|kind| kind["available"] == true);
    let kinds = Vec::from_iter(offered.filter_map(|kind| kind["name"].as_str()));
    assert!(kinds.len() > 20, "{kinds:?}");
    let mut skipped = Vec::<&&str>::new();
    for kind in &kinds {
        let args = arguments(&format!("{SMALL} --nemesis {kind}"));
        let [first, second] = [(); 2].map(|()| run(&args, 1));
        let (verdict, sentence) = (first.verdict.verdict, &first.verdict.sentence);
        let is_survived = matches!(verdict, Conclusion::Valid | Conclusion::Vacuous);
        assert!(is_survived, "{kind}: {sentence}");
        let faults = first.summary.executed.expect("faults");
        // A fault of requests or reads may find nothing to act on in so small a run.
        let is_skipped = faults[0].skipped.is_some();
        assert!(is_skipped || faults[0].verified_ms.is_some(), "{faults:?}");
        skipped.extend(is_skipped.then_some(kind));
        let lines = [first.history, second.history].map(|it| it.expect("in memory").lines);
        assert!(lines[0] == lines[1], "{kind} differs from itself");
    }
    assert!(skipped.len() * 4 < kinds.len(), "{skipped:?}");
}

/// The nemesis and the checker do not depend on each other, so each has its own type for effects.
#[test]
fn the_checker_reads_each_kinds_effects_and_guesses_the_same_for_older_histories() {
    let effects_in = |name: &str, value: Json| {
        let event = json!({"process": "nemesis", "type": "info", "f": name, "value": value});
        script(&event.to_string()).nemesis[0].effects()
    };
    for kind in FaultKind::every() {
        let name = kind.name();
        let recorded = json!({"fault": "x", "id": 1, "step": "asked", "effects": kind.effects()});
        let recorded = effects_in("x", recorded);
        assert!(!recorded.has(FaultEffect::Unknown), "{name}");
        let guessed = effects_in(name, json!({"fault": name, "id": 1, "step": "asked"}));
        assert_eq!(recorded, guessed, "{name}");
    }
}
