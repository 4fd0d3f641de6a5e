//! The report and the verdict agree on faults and leaders.

use checker::api::{Options, check};
use checker_analysis::timeline::Timeline;
use checker_history::script::script;
use checker_history::{History, KeyId};
use checker_report::data::faults::{OnAxis, faults};

#[test]
fn a_deposed_leader_without_an_epoch_starts_no_term() {
    let history = script(
        "sample x hw=5 asked=1 leader=1
         sample x hw=9 asked=2 leader=2
         sample x hw=5 asked=1 leader=1
         sample x hw=9 asked=2 leader=2",
    );
    let verdict = check(&history, &Options::default()).expect("a verdict");
    let timeline = Timeline::of(&history);
    let terms = &timeline.leaders(KeyId(0)).terms;
    assert_eq!(Vec::from_iter(terms.iter().map(|term| term.broker)), [1, 2]);
    assert_eq!(verdict.counts.leader_changes, 1);
}

#[test]
fn a_fault_that_is_healed_twice_lasts_until_the_second_time() {
    let steps = (1..).zip(["asked", "effective", "healed", "healed", "verified"]);
    let lines = steps.map(|(time, step)| {
        let value = format!(r#"{{"fault":"kill","id":"1","step":"{step}","targets":[2]}}"#);
        format!(r#"{{"time":{time},"process":"nemesis","type":"info","f":"kill","value":{value}}}"#)
    });
    let history = script(&Vec::from_iter(lines).join("\n"));
    let verdict = check(&history, &Options::default()).expect("a verdict");
    assert_eq!(verdict.faults[0].healed, Some(4));
    for history in [&history, &History::default()] {
        let drawn = &faults(&Timeline::of(history), Some(&verdict))[0];
        assert_eq!(
            (drawn.until(9), &*drawn.targets_in_words()),
            (4, "broker 2")
        );
    }
}
