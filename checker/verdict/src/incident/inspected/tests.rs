//! One symptom with different evidence, and the cause that each must get.

use checker_base::Options;
use checker_history::script::script;
use serde_json::{Value as Json, json};

use crate::Incident;

const MS: i64 = 1_000_000;

fn observed(ms: i64, kind: &str, mut value: Json) -> Json {
    value["kind"] = json!(kind);
    json!({"time": ms * MS, "process": "sampler", "type": "ok", "f": "observation", "value": value})
}

/// An operation from one time to another. `more` has its further fields.
fn operation(
    (from, to): (i64, i64),
    process: i64,
    f: &str,
    values: [Json; 2],
    more: &Json,
) -> [Json; 2] {
    let [asked, told] = values;
    [(from, "invoke", asked), (to, "ok", told)].map(|(ms, stage, value)| {
        let mut event = more.clone();
        event["time"] = json!(ms * MS);
        event["process"] = json!(process);
        event["type"] = json!(stage);
        event["f"] = json!(f);
        event["value"] = value;
        event
    })
}

fn first_incident(mut events: Vec<Json>) -> Incident {
    events.sort_by_key(|event| event["time"].as_i64());
    let lines = Vec::from_iter(events.iter().map(Json::to_string));
    let verdict = crate::check(&script(&lines.join("\n")), &Options::default());
    verdict.expect("a verdict").incidents.remove(0)
}

fn coordinator(ms: i64, topic: &str, leader: i64, epoch: i64, isr: &[i64]) -> Json {
    let change = json!([0, leader, epoch, isr, [1, 2, 3]]);
    let value = json!({"topic": topic, "partitions": 1, "changes": [change]});
    observed(ms, "coordinators", value)
}

/// A commit between 1 s and 2 s wrote offset 0 of two partitions, and `t-0` hangs.
struct Hanging {
    /// The partitions of the coordinator's decision.
    decided_keys: Json,
    is_completed: bool,
    /// The producer epoch of a record after the marker of `t-1`, in transaction version 2.
    epoch_after_marker: Option<i64>,
    moves_at: i64,
    isr: Vec<i64>,
    silent: Vec<i64>,
}

impl Default for Hanging {
    fn default() -> Self {
        Self {
            decided_keys: json!(["t-0", "t-1"]),
            is_completed: true,
            epoch_after_marker: None,
            moves_at: 1_200,
            isr: vec![1, 2, 3],
            silent: Vec::new(),
        }
    }
}

impl Hanging {
    fn symptom() -> Vec<Json> {
        let config = json!({"transaction-timeout-ms": 1_000, "min-isr": 2});
        let mut events = vec![
            json!({"time": 0, "process": "sampler", "type": "ok", "f": "config", "value": config}),
        ];
        let sends = [
            json!([["send", "t-0", 1], ["send", "t-1", 2]]),
            json!([["send", "t-0", [0, 1]], ["send", "t-1", [0, 2]]]),
        ];
        let producer = json!({"transactional-id": "x", "producer": [7, 0]});
        events.extend(operation((1_000, 2_000), 0, "txn", sends, &producer));
        for ms in [3_000, 200_000] {
            let offsets = json!({"t-0": {"lso": 0, "high-watermark": 1, "leader": 1, "epoch": 0}});
            let mut sample = operation(
                (ms, ms + 1),
                0,
                "list-offsets",
                [Json::Null, offsets],
                &json!({}),
            );
            sample
                .iter_mut()
                .for_each(|event| event["process"] = json!("sampler"));
            events.extend(sample);
        }
        events
    }

    fn incident(&self) -> Incident {
        let mut events = Self::symptom();
        let topic = "__transaction_state";
        events.push(coordinator(500, topic, 1, 0, &[1, 2, 3]));
        events.push(coordinator(self.moves_at, topic, 2, 1, &self.isr));
        let record = json!([[0, 0], 0, [7, 0], 0, "transactional"]);
        let marker = json!([[1, 1], 0, [7, 0], -1, "commit"]);
        let mut ended = vec![record.clone(), marker];
        if let Some(epoch) = self.epoch_after_marker {
            events[0]["value"]["transaction-version"] = json!(2);
            ended.push(json!([[2, 2], 0, [7, epoch], 0, "transactional"]));
        }
        for (key, batches) in [("t-0", vec![record]), ("t-1", ended)] {
            let log = json!({"key": key, "broker": 1, "log-start": 0, "read-to-end": true,
                "batches": batches});
            events.push(observed(201_000, "log-batches", log));
        }
        let mut states = vec![(1_300, "Ongoing"), (1_900, "PrepareCommit")];
        states.extend(self.is_completed.then_some((1_950, "CompleteCommit")));
        let row =
            |(offset, (ms, state))| json!([offset, 1, ms, "x", [state, [7, 0], self.decided_keys]]);
        let records = Vec::from_iter((0..).zip(states.clone()).map(row));
        let log = json!({"key": "__transaction_state-0", "complete": true, "records": records});
        events.push(observed(201_000, "coordinator-records", log));
        for (ms, start) in [(201_000, json!(0)), (205_000, Json::Null)] {
            let producers = json!([{"id": 7, "epoch": 0, "transaction-start": start}]);
            let keys = match self.epoch_after_marker {
                Some(_) => self.decided_keys.clone(),
                None => json!([]),
            };
            let state = json!({
                "after-restart": start.is_null(),
                "silent": self.silent,
                "partitions": [{"key": "t-0", "leader": 1, "replicas": [1], "isr": [1],
                    "producers": producers}],
                "transactions": [{"id": "x", "coordinator": 2, "producer": [7, 0], "keys": keys,
                    "state": states.last().unwrap().1}],
            });
            events.push(observed(ms, "cluster-state", state));
        }
        first_incident(events)
    }
}

#[test]
fn a_marker_that_was_never_written_is_told_with_the_logs_and_the_state() {
    let incident = Hanging::default().incident();
    assert!(
        incident.likely_cause.contains("had not stored its marker"),
        "{incident:#?}"
    );
    assert_eq!(
        incident.stored,
        "The transaction's records are followed in partition 1 by a commit marker (offset 1); in \
         partition 0 by no marker. The coordinator's log has PrepareCommit at 1.90 s (leader epoch \
         1) with all those partitions, and then its completion."
    );
    assert_eq!(
        incident.reported,
        "At 201.00 s, the ISR of partition 0 was complete; producer id 7 (epoch 0) had a \
         transaction open from offset 0 on; broker 2 had transactional id x in the state \
         CompleteCommit (epoch 0), with no partition. After the restart of all brokers, that \
         transaction had ended."
    );
    let moved = "Broker 2 replaced broker 1 as the coordinator (leader epoch 1).";
    assert!(incident.story.iter().any(|step| step.says == moved));
    assert!(
        incident
            .subjects
            .contains(&"__transaction_state-0".to_owned())
    );
    assert_eq!(
        incident.superseded,
        first_incident(Hanging::symptom()).likely_cause
    );
}

#[test]
fn a_partition_is_said_to_be_forgotten_only_if_the_coordinator_changed_meanwhile() {
    for (moves_at, is_forgotten) in [(1_200, true), (600, false), (2_800, false)] {
        let hanging = Hanging {
            decided_keys: json!(["t-1"]),
            moves_at,
            ..Hanging::default()
        };
        let incident = hanging.incident();
        assert!(
            incident.stored.contains("without partition 0"),
            "{incident:#?}"
        );
        let cause = &incident.likely_cause;
        assert_eq!(cause.contains("lost a partition"), is_forgotten, "{cause}");
        assert!(!cause.contains("had not stored its marker"), "{cause}");
    }
}

#[test]
fn a_coordinator_that_cannot_write_is_not_said_to_have_stopped_by_itself() {
    for (isr, can_write) in [(vec![2], false), (vec![2, 3], true)] {
        let hanging = Hanging {
            is_completed: false,
            isr,
            ..Hanging::default()
        };
        let incident = hanging.incident();
        let is_blamed = incident.likely_cause.contains("does not finish");
        assert_eq!(is_blamed, can_write, "{incident:#?}");
        assert!(
            incident.coordinator.contains("From 1.20 s until the end"),
            "{incident:#?}"
        );
    }
}

#[test]
fn a_completion_is_said_to_be_forgotten_only_if_the_next_transaction_has_begun() {
    for (epoch, cause) in [(0, "sends the old marker again"), (1, "does not finish")] {
        let hanging = Hanging {
            is_completed: false,
            epoch_after_marker: Some(epoch),
            ..Hanging::default()
        };
        let incident = hanging.incident();
        assert!(incident.likely_cause.contains(cause), "{incident:#?}");
    }
}

#[test]
fn a_coordinator_is_not_blamed_for_waiting_while_a_broker_is_down() {
    for isr in [vec![2], vec![2, 3]] {
        let hanging = Hanging {
            is_completed: false,
            isr,
            silent: vec![1],
            ..Hanging::default()
        };
        let incident = hanging.incident();
        assert_eq!(incident.superseded, "", "{incident:#?}");
        assert!(incident.reported.contains("broker 1 did not respond"));
    }
}

#[test]
fn a_refused_sequence_number_is_compared_with_the_log() {
    for (refused, log_start, stored, cause) in [
        (0, 0, [2, 4], "overtook the first one"),
        (0, 9, [2, 4], ""),
        (2, 0, [2, 4], "does not recognise"),
        (6, 0, [2, 4], ""),
        (8, 0, [2, 4], ""),
    ] {
        let sends = [
            json!([["send", "t-0", 1]]),
            json!([["send", "t-0", [0, 1]]]),
        ];
        let mut events = Vec::from(operation((1, 2), 0, "send", sends, &json!({})));
        let refusal = json!({"key": "t-0", "producer": [7, 0], "sequence": refused, "retry": true,
            "broker": 1, "message": "partition 0: refused"});
        events.push(observed(3, "sequence-refused", refusal));
        let batches =
            stored.map(|first| json!([[first, first + 1], 0, [7, 0], first, "idempotent"]));
        let log = json!({"key": "t-0", "broker": 1, "log-start": log_start, "read-to-end": true,
            "batches": batches});
        events.push(observed(4, "log-batches", log));
        let incident = first_incident(events);
        assert!(
            incident
                .stored
                .contains("from 2 (offset 2) to 5 (offset 5)"),
            "{incident:#?}"
        );
        assert!(incident.likely_cause.contains(cause), "{incident:#?}");
        assert_eq!(
            incident.likely_cause.is_empty(),
            cause.is_empty(),
            "{incident:#?}"
        );
    }
}

#[test]
fn a_fetch_of_an_aborted_record_is_blamed_on_catching_up_only_at_a_former_follower() {
    for (asked, is_former_follower) in [(2, true), (1, false)] {
        let offsets = json!({"t-0": {"high-watermark": 0, "leader": 1, "epoch": 0, "asked": 1}});
        let sample = [Json::Null, offsets];
        let mut events = Vec::from(operation((1, 2), 0, "list-offsets", sample, &json!({})));
        for event in &mut events {
            event["process"] = json!("sampler");
        }
        let sends = [
            json!([["send", "t-0", 1]]),
            json!([["send", "t-0", [0, 1]]]),
        ];
        let producer = json!({"transactional-id": "x", "producer": [7, 0]});
        let [begun, mut aborted] = operation((3, 4), 0, "txn", sends, &producer);
        aborted["type"] = json!("fail");
        events.extend([begun, aborted]);
        let request = json!({"key": "t-0", "at": 0, "asked": asked, "read-committed": true});
        let mut response = request.clone();
        response["offset"] = json!(1);
        response["records"] = json!([[0, 1, 0, 0]]);
        let fetch = [request, response];
        events.extend(operation((5, 6), 1, "fetch-at", fetch, &json!({})));
        let record = json!([[0, 0], 0, [7, 0], 0, "transactional"]);
        let marker = json!([[1, 1], 0, [7, 0], -1, "abort"]);
        let log = json!({"key": "t-0", "broker": 1, "log-start": 0, "read-to-end": true,
            "batches": [record, marker]});
        events.push(observed(7, "log-batches", log));

        let incident = first_incident(events);
        let fingerprint = incident.fingerprint.as_ref().expect("a fingerprint");
        assert_eq!(fingerprint.anomaly, "wrong-fetch");
        assert_eq!(
            fingerprint.rule == "abort-unlisted-by-former-follower",
            is_former_follower,
            "{incident:#?}"
        );
    }
}

#[test]
fn without_an_audit_the_batches_show_that_a_lost_transaction_is_stored() {
    for (producer_of_batch, is_stored) in [(7, true), (8, false)] {
        let sends = [
            json!([["send", "t-0", 1]]),
            json!([["send", "t-0", [0, 1]]]),
        ];
        let producer = json!({"transactional-id": "x", "producer": [7, 0]});
        let mut events = Vec::from(operation((1, 2), 0, "txn", sends, &producer));
        let sends = [
            json!([["send", "t-0", 2]]),
            json!([["send", "t-0", [2, 2]]]),
        ];
        events.extend(operation((3, 4), 1, "send", sends, &json!({})));
        let polls = [json!([["poll"]]), json!([["poll", {"t-0": [[2, 2]]}]])];
        events.extend(operation((5, 6), 2, "poll", polls, &json!({})));
        let record = json!([[0, 0], 0, [producer_of_batch, 0], 0, "transactional"]);
        let marker = json!([[1, 1], 0, [producer_of_batch, 0], -1, "abort"]);
        let log = json!({"key": "t-0", "broker": 1, "log-start": 0, "read-to-end": true,
            "batches": [record, marker]});
        events.push(observed(7, "log-batches", log));

        let incident = first_incident(events);
        let names_marker = incident.stored.contains("by an abort marker");
        assert_eq!(names_marker, is_stored, "{incident:#?}");
    }
}

#[test]
fn a_marker_counts_after_its_removal_but_a_removed_record_is_not_stored() {
    let history = include_str!("../../../../tests/trials/rules/aborted-left-out.jsonl");
    let mut events: Vec<Json> = Vec::from_iter(history.lines().flat_map(serde_json::from_str));
    let expected = first_incident(events.clone());
    assert!(expected.stored.contains("by an abort marker"));
    let remove_batches = |events: &mut [Json]| {
        for event in events
            .iter_mut()
            .filter(|it| it["value"]["kind"] == "log-batches")
        {
            event["value"]["earlier"] = event["value"]["batches"].take();
            event["value"]["batches"] = json!([]);
        }
    };
    remove_batches(&mut events);
    assert_eq!(first_incident(events).stored, expected.stored);

    let history =
        include_str!("../../../../tests/trials/rules/committed-after-a-late-marker.jsonl");
    let mut events: Vec<Json> = Vec::from_iter(history.lines().flat_map(serde_json::from_str));
    assert!(
        first_incident(events.clone())
            .headline
            .contains("not served")
    );
    remove_batches(&mut events);
    assert!(!first_incident(events).headline.contains("not served"));
}

#[test]
fn the_replicas_epochs_are_those_after_the_election_that_lost_the_record() {
    let mut events = Vec::new();
    for (ms, leader, epoch, end) in [(3, 1, 0, 1), (10, 2, 1, 0)] {
        let offsets = json!({"t-0": {"high-watermark": end, "leader": leader, "epoch": epoch}});
        let sample = [Json::Null, offsets];
        for mut event in operation((ms, ms + 1), 0, "list-offsets", sample, &json!({})) {
            event["process"] = json!("sampler");
            events.push(event);
        }
    }
    for (ms, value) in [(1, 1), (12, 2)] {
        let sends = [
            json!([["send", "t-0", value]]),
            json!([["send", "t-0", [0, value]]]),
        ];
        events.extend(operation((ms, ms + 1), 0, "send", sends, &json!({})));
    }
    for (ms, epoch) in [(20, 1), (30, 2)] {
        let replicas = json!([[1, [[0, 1]]], [2, [[0, 0], [epoch, 1]]]]);
        let election = json!({"key": "t-0", "epoch": epoch, "replicas": replicas});
        events.push(observed(ms, "replica-epochs", election));
    }
    assert_eq!(
        first_incident(events).election,
        "At 0.02 s, in leader epoch 1, broker 1 had epoch 0 until offset 1; broker 2 had epoch 0 \
         until offset 0 and epoch 1 until offset 1."
    );
}

#[test]
fn a_stale_offset_is_looked_up_in_the_coordinators_log() {
    for (stored, epoch, is_complete, cause) in [
        (&[5][..], 0, true, "has not loaded"),
        (&[3], 0, true, "before its log had committed it"),
        // Compaction may have removed it, or a member may have committed it again.
        (&[3], 0, false, ""),
        (&[5], 1, true, ""),
        // A tombstone has removed it.
        (&[5, -1], 0, true, ""),
    ] {
        let offsets = |offset| json!({"group": "g", "offsets": {"t-0": offset}});
        let none = json!({});
        let mut events = vec![coordinator(1, "__consumer_offsets", 1, 0, &[1, 2, 3])];
        events.extend(operation(
            (2, 3),
            0,
            "commit-offsets",
            [offsets(3), offsets(3)],
            &none,
        ));
        events.extend(operation(
            (4, 5),
            0,
            "commit-offsets",
            [offsets(5), offsets(5)],
            &none,
        ));
        events.push(coordinator(6, "__consumer_offsets", 2, 1, &[1, 2, 3]));
        events.extend(operation(
            (7, 8),
            1,
            "fetch-offsets",
            [json!({"group": "g"}), offsets(3)],
            &none,
        ));
        let row = |(offset, stored)| json!([offset, epoch, 4, "g", ["t-0", stored]]);
        let records = Vec::from_iter((0..).zip(stored).map(row));
        let log =
            json!({"key": "__consumer_offsets-0", "complete": is_complete, "records": records});
        events.push(observed(9, "coordinator-records", log));
        let incident = first_incident(events);
        assert!(
            incident
                .coordinator
                .starts_with("At that time brokers 1 and 2"),
            "{incident:#?}"
        );
        assert!(incident.likely_cause.contains(cause), "{incident:#?}");
        assert_eq!(
            incident.stored.is_empty(),
            cause.is_empty(),
            "{incident:#?}"
        );
    }
}

#[test]
fn a_stopped_service_comes_before_the_stall_that_follows_from_it() {
    let mut events = Hanging::symptom();
    for (ms, step) in [(1_500, "effective"), (1_600, "healed"), (1_700, "verified")] {
        let fault = json!({"fault": "kill", "id": 4, "step": step, "targets": ["zookeeper"]});
        events.push(
            json!({"time": ms * MS, "process": "nemesis", "type": "info", "f": "kill",
            "value": fault}),
        );
    }
    let state = json!({"stopped-services": ["zookeeper"]});
    events.push(observed(201_000, "cluster-state", state));
    let incident = first_incident(events);
    let headline = &incident.headline;
    assert!(
        headline.starts_with("zookeeper was not running, and "),
        "{headline}"
    );
    assert!(headline.ends_with("after fault 4 (kill)."), "{headline}");
    assert_eq!(incident.ended_process.as_deref(), Some("zookeeper"));
}

#[test]
fn malformed_evidence_changes_nothing() {
    let mut events = Hanging::symptom();
    for kind in [
        "coordinators",
        "cluster-state",
        "log-batches",
        "coordinator-records",
    ] {
        let value = json!({"key": 3, "topic": [], "partitions": "many", "records": [[1]]});
        events.push(observed(201_000, kind, value));
    }
    assert_eq!(first_incident(events), first_incident(Hanging::symptom()));
}
