use harness_base::record::Record;
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::*;
use crate::kafka::{Batch, Codec, Sequence};

const PARTIES: Parties<'static> = Parties {
    client: "producer-1",
    address: "kafka:9092",
};
const TOPIC_ID: &str = "00000000000000000000000000000007";

struct Stage {
    log: Arc<RequestLog>,
    origin: Instant,
}

impl Stage {
    fn new() -> Self {
        let (log, origin) = (Arc::default(), Instant::now());
        Self { log, origin }
    }

    /// A response of null stands for none.
    fn exchange(&self, api: ApiKey, version: i16, request: &Json, response: &Json) {
        let [of_request, of_response] = Message::of(api as i16).unwrap();
        let body = of_request.encode(version, request);
        let pending = self.log.request(PARTIES, api as i16, version, &body);
        if let Some(pending) = pending.filter(|_| !response.is_null()) {
            pending.response(&of_response.encode(version, response));
        }
    }

    fn requests(&self) -> Requests {
        self.log.since(self.origin, |_| None, Some)
    }

    /// The lines without their times.
    fn lines(&self) -> Vec<Json> {
        let untimed = |line| {
            let mut line = json!(line);
            let fields = line.as_object_mut().unwrap();
            fields.retain(|name, _| !["time", "responded"].contains(&name.as_str()));
            line
        };
        self.requests().lines.into_iter().map(untimed).collect()
    }
}

fn batch_of_two(value: &str) -> String {
    let record = || Record {
        value: Some(value.as_bytes().to_vec()),
        ..Record::default()
    };
    let sequence = Sequence {
        producer: 5,
        epoch: 2,
        first: 10,
    };
    let records = [record(), record()];
    hex::encode(Batch::encode(&records, (sequence, true), Codec::None, 0))
}

#[test]
fn a_produce_request_has_a_line_for_each_partition_and_no_payload() {
    let stage = Stage::new();
    let metadata = json!({
        "brokers": [{"node_id": 3, "host": "kafka", "port": 9092}],
        "topics": [{"name": "orders", "topic_id": TOPIC_ID}],
    });
    stage.exchange(ApiKey::Metadata, 12, &json!({}), &metadata);
    let data = [0, 1].map(|index| json!({"index": index, "records": batch_of_two("hunter2")}));
    let topic = json!({"topic_id": TOPIC_ID, "partition_data": data});
    let request = json!({"transactional_id": "txn", "topic_data": [topic]});
    let leader = json!({"leader_id": 1, "leader_epoch": 9});
    let responses = json!([
        {"index": 1, "error_code": 6, "base_offset": -1, "current_leader": leader},
        {"index": 0, "base_offset": 120},
    ]);
    let response = json!({"responses": [{"topic_id": TOPIC_ID, "partition_responses": responses}]});
    stage.exchange(ApiKey::Produce, 13, &request, &response);

    let line = |key, response| {
        json!({
            "client": "producer-1", "broker": 3, "api": "Produce", "version": 13, "key": key,
            "transactional-id": "txn", "response": response,
            "request": {"producer-id": 5, "producer-epoch": 2, "sequence": 10, "records": 2},
        })
    };
    let stored = line("orders-0", json!({"offset": 120}));
    let refused = line("orders-1", json!({"error": "NOT_LEADER_OR_FOLLOWER"}));
    assert_eq!(stage.lines(), [stored, refused]);
    assert_eq!(stage.requests().omitted.routine, 1);
}

#[test]
fn a_fetch_is_logged_only_for_the_partitions_that_return_something() {
    let stage = Stage::new();
    let asked = json!([{"partition": 0, "fetch_offset": 1}]);
    let request = json!({"topics": [{"topic": "t", "partitions": asked}]});
    let aborted = json!([{"producer_id": 5, "first_offset": 0}]);
    let told = json!([
        {"partition_index": 0, "high_watermark": 1},
        {"partition_index": 4, "high_watermark": 2, "last_stable_offset": 2,
         "aborted_transactions": aborted, "records": batch_of_two("x")},
    ]);
    let response = json!({"responses": [{"topic": "t", "partitions": told}]});
    stage.exchange(ApiKey::Fetch, 12, &request, &response);
    let [line] = &stage.lines()[..] else {
        panic!("{:?}", stage.lines());
    };
    let expected =
        json!({"offset": 0, "last-offset": 1, "lso": 2, "high-watermark": 2, "aborted": [[5, 0]]});
    assert_eq!(
        (&line["key"], &line["response"]),
        (&json!("t-4"), &expected)
    );
}

#[test]
fn requests_to_coordinators_name_their_group_or_transactional_id() {
    let stage = Stage::new();
    let find = json!({"key": "txn", "key_type": 1});
    stage.exchange(ApiKey::FindCoordinator, 3, &find, &json!({"node_id": 2}));
    let end = json!({"transactional_id": "txn", "producer_id": 5, "committed": true});
    stage.exchange(ApiKey::EndTxn, 3, &end, &Json::Null);
    let heartbeat = json!({"group_id": "g", "generation_id": 4});
    stage.exchange(ApiKey::Heartbeat, 4, &heartbeat, &json!({}));
    stage.exchange(ApiKey::Heartbeat, 4, &heartbeat, &json!({"error_code": 22}));

    let [found, ended, beaten] = &stage.requests().lines[..] else {
        panic!("{:?}", stage.lines());
    };
    assert_eq!(found.transactional_id.as_deref(), Some("txn"));
    assert_eq!((found.response.coordinator, &found.group), (Some(2), &None));
    assert_eq!((ended.request.commit, ended.responded), (Some(true), None));
    assert_eq!(beaten.group.as_deref(), Some("g"));
    assert_eq!(beaten.response.error.as_deref(), Some("ILLEGAL_GENERATION"));
}

#[test]
fn no_credential_or_setting_is_kept() {
    let stage = Stage::new();
    let login = json!({"auth_bytes": hex::encode("hunter2")});
    stage.exchange(ApiKey::SaslAuthenticate, 2, &login, &json!({}));
    let configs = json!([{"name": "hunter2", "value": "hunter2"}]);
    let change = json!({"resources": [{"resource_name": "1", "configs": configs}]});
    let refusal = json!({"responses": [{"error_code": 40, "error_message": "hunter2"}]});
    stage.exchange(ApiKey::IncrementalAlterConfigs, 1, &change, &refusal);
    let text = json!(stage.lines()).to_string();
    assert!(text.contains("INVALID_CONFIG"), "{text}");
    assert!(!text.contains("hunter2"), "{text}");
}

#[test]
fn what_cannot_be_decoded_is_counted() {
    let stage = Stage::new();
    for (key, version) in [(0, 9), (0, 99), (9_999, 0)] {
        assert!(stage.log.request(PARTIES, key, version, &[5]).is_none());
    }
    let [schema, _] = Message::of(ApiKey::EndTxn as i16).unwrap();
    let body = schema.encode(3, &json!({}));
    let pending = stage.log.request(PARTIES, ApiKey::EndTxn as i16, 3, &body);
    pending.unwrap().response(&[1]);
    assert_eq!(stage.requests().omitted.undecodable, 4);
    assert_eq!(stage.lines().len(), 1);
}

proptest! {
    #[test]
    fn no_bytes_make_the_log_panic(
        key in 0_i16..70,
        version in -1_i16..20,
        bytes in proptest::collection::vec(0_u8..4, 0..128),
    ) {
        let stage = Stage::new();
        if let Some(pending) = stage.log.request(PARTIES, key, version, &bytes) {
            pending.response(&bytes);
        }
        let Requests { omitted, lines, .. } = stage.requests();
        prop_assert!(omitted.routine + omitted.undecodable + lines.len() as u64 > 0);
    }
}
