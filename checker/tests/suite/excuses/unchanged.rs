//! What cannot matter does not change a verdict.

use checker::api::{Conclusion, Verdict};
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};

use super::{SECOND, Sample, generated, handwritten, rng};

/// What a verdict says about the broker. Whether a run is vacuous depends on any fault.
fn judgement(verdict: &Verdict) -> String {
    let lacks_evidence = verdict.explained.iter().any(|it| it.reason.lacks.is_some());
    let conclusion = match verdict.verdict {
        Conclusion::Vacuous if lacks_evidence => Conclusion::Unknown,
        Conclusion::Vacuous => Conclusion::Valid,
        other => other,
    };
    let anomalies = Vec::from_iter(verdict.anomalies.keys());
    format!("{conclusion:?} {anomalies:?} {:?}", verdict.messages)
}

/// `change` returns false for a history to which it does not apply.
fn assert_same_verdicts(change: impl Fn(&mut Sample, &mut ChaCha8Rng) -> bool) {
    let (mut changed, mut different) = (0, Vec::new());
    for (mut sample, seed) in handwritten().into_iter().chain(generated()).zip(0..) {
        let before = judgement(&sample.check());
        if change(&mut sample, &mut rng(seed)) {
            changed += 1;
            let after = judgement(&sample.check());
            if before != after {
                different.push(format!("{}: {before} became {after}", sample.name));
            }
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
    assert!(changed > 60, "only {changed} histories were changed");
}

#[test]
fn the_origin_of_the_clock_does_not_matter() {
    assert_same_verdicts(|sample, rng| {
        let days = *[1, 9, 20, 20_800].choose(rng).expect("not empty");
        let shift = days * 86_400 * SECOND + rng.random_range(0..SECOND);
        sample.change_times(|time| time + shift);
        true
    });
}

#[test]
fn equivalent_names_of_faults_do_not_matter() {
    assert_same_verdicts(|sample, rng| {
        let choice = rng.random_range(0..3);
        let renamed = sample.faults().filter_map(|event| {
            let names = match event["f"].as_str()? {
                "kill" => ["kill-partition-leader", "kill-broker", "crash"],
                "stop" => [
                    "stop-partition-leader",
                    "graceful-shutdown",
                    "restart-broker",
                ],
                "lose-unsynced" => ["power-loss", "cut-power-of-partition-leader", "reboot"],
                "clock" => ["clock-skew", "bump-clock", "clock_jump"],
                "reassign" => [
                    "reassign-partition",
                    "move-replica",
                    "partition-reassignment",
                ],
                _ => return None,
            };
            event["f"] = names[choice].into();
            event["value"]["fault"] = names[choice].into();
            Some(())
        });
        renamed.count() > 0
    });
}

fn records_faults(sample: &mut Sample) -> bool {
    sample.faults().count() > 0 || sample.config().is_some_and(|it| it["nemesis"].is_string())
}

fn fault(name: &str, mut value: Json) -> Vec<Json> {
    (value["fault"], value["id"]) = (name.into(), 9_999.into());
    let event = |step: &str| {
        value["step"] = step.into();
        json!({"process": "nemesis", "type": "info", "f": name, "value": value})
    };
    ["asked", "effective", "healed", "verified"]
        .map(event)
        .into()
}

#[test]
fn faults_that_are_over_before_the_first_send_do_not_matter() {
    for name in [
        "kill",
        "lose-unsynced",
        "clock",
        "reassign",
        "partition",
        "unheard-of",
    ] {
        assert_same_verdicts(|sample, rng| {
            // In a history that says nothing about faults, the first one rules out any others.
            let applies = records_faults(sample);
            // Most handwritten histories begin with broker 1 as the leader.
            let targets = json!({"targets": [1, rng.random_range(1..4)]});
            sample.name += &format!(" after {name}");
            sample.prepend(fault(name, targets), 60 * SECOND);
            applies
        });
    }
}

#[test]
fn a_fault_of_a_client_or_a_move_of_another_partition_does_not_matter() {
    assert_same_verdicts(|sample, rng| {
        // Any fault prolongs the time for which brokers may not know that a setting has changed.
        let changes_settings = sample
            .events
            .iter()
            .any(|event| event["f"] == "change-topic");
        // A crashed member may leave a JoinGroup request in transit, and any move may be that of a
        // coordinator's partition. Both justify some fatal errors.
        let has_fatal_error = sample.check().anomalies.contains_key("fatal-error");
        let applies = records_faults(sample) && !changes_settings && !has_fatal_error;
        let mut steps = match rng.random() {
            true => fault("client-crash", json!({"targets": []})),
            false => fault(
                "reassign",
                json!({"targets": [1, 2], "partition": "elsewhere"}),
            ),
        };
        // It ends with the other faults, so that the time for the recovery is the same.
        let last = sample
            .events
            .iter()
            .rposition(|it| it["process"] == "nemesis");
        let Some(last) = last.filter(|&at| sample.events[at]["value"]["step"] == "verified") else {
            return false;
        };
        let mut ending = steps.split_off(2);
        if let Some(time) = sample.events[last].get("time") {
            ending.iter_mut().for_each(|it| it["time"] = time.clone());
        }
        sample.events.splice(last + 1..last + 1, ending);
        sample.prepend(steps, SECOND / 100);
        applies
    });
}

#[test]
fn limits_that_are_never_reached_do_not_matter() {
    assert_same_verdicts(|sample, rng| {
        let has_times = sample.times().count() > 0;
        // A clock may have jumped by any amount, unless its fault says otherwise.
        let has_wild_clock = sample
            .faults()
            .any(|it| it["f"] == "clock" && it["value"]["skew"].is_null());
        let config = sample.config();
        let Some(topic) = config.and_then(|it| it.get_mut("topic-config")?.as_object_mut()) else {
            return false;
        };
        let (name, limit): (_, i64) = match rng.random() {
            true if has_times && !has_wild_clock => ("retention.ms", 7 * 86_400_000),
            _ => ("retention.bytes", 1 << 40),
        };
        topic.insert(name.to_owned(), limit.into()).is_none()
    });
}

#[test]
fn another_unit_of_time_never_makes_a_history_invalid() {
    let mut wrong = Vec::new();
    // Handwritten operations take up to seconds, which in microseconds is a plausible time.
    let coarse = handwritten()
        .into_iter()
        .map(|it| (it, &[1_000_000, SECOND][..]));
    let any = generated().map(|it| (it, &[1_000, 1_000_000, SECOND][..]));
    for (sample, units) in coarse.chain(any) {
        if sample.check().verdict == Conclusion::Invalid {
            continue;
        }
        for unit in units {
            let mut converted = sample.clone();
            converted.change_times(|time| time / unit);
            if converted
                .try_check()
                .is_ok_and(|it| it.verdict == Conclusion::Invalid)
            {
                wrong.push(format!("{} in units of {unit} ns", sample.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
