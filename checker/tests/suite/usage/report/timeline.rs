//! The report and the verdict agree on faults and leaders.

use checker::api::{Options, check};
use checker_history::script::script;
use checker_report::data::{faults::faults, leaders::leaders};

#[test]
fn a_deposed_leader_without_an_epoch_starts_no_term() {
    let history = script(
        "sample x hw=5 asked=1 leader=1
         sample x hw=9 asked=2 leader=2
         sample x hw=5 asked=1 leader=1
         sample x hw=9 asked=2 leader=2",
    );
    let verdict = check(&history, &Options::default()).expect("a verdict");
    let drawn = leaders(&history, 0);
    let brokers = Vec::from_iter(drawn.keys[0].iter().map(|term| term.leader));
    assert_eq!(brokers, [Some(1), Some(2)]);
    assert_eq!(drawn.changes_in_all(), verdict.counts.leader_changes);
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
    for drawn in [faults(Some(&history), None), faults(None, Some(&verdict))] {
        assert_eq!((drawn[0].healed, &*drawn[0].targets), (Some(4), "broker 2"));
    }
}
