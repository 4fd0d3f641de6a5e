//! Every kind of fault that a simulation offers, each in a short run of its own.

use checker::verdict::Conclusion;

use super::{arguments, run, run_for_json};

const SMALL: &str = "--time 8 --messages 100 --rate 40 --partitions 1 --producers 1 --consumers 1 \
                     --members 0 --no-restart";

#[test]
fn every_fault_takes_effect_is_survived_and_repeats_itself_byte_by_byte() {
    let (_, listed) = run_for_json("list nemeses --runtime sim");
    let listed = listed.as_array().expect("a list").iter();
    let offered = listed.filter(|kind| kind["available"] == true);
    let kinds = Vec::from_iter(offered.filter_map(|kind| kind["name"].as_str()));
    assert!(kinds.len() > 20, "{kinds:?}");
    for kind in kinds {
        let args = arguments(&format!("{SMALL} --nemesis {kind}"));
        let [first, second] = [(); 2].map(|()| run(&args, 1));
        let sentence = &first.verdict.sentence;
        assert_eq!(
            first.verdict.verdict,
            Conclusion::Valid,
            "{kind}: {sentence}"
        );
        let faults = first.summary.executed.expect("faults");
        let is_healed = faults.iter().any(|fault| fault.verified_ms.is_some());
        assert!(is_healed, "{kind}: {faults:?}");
        let lines = [first.history, second.history].map(|it| it.expect("in memory").lines);
        assert!(lines[0] == lines[1], "{kind} differs from itself");
    }
}
