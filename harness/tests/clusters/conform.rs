//! `harness conform` on the reference broker, and on brokers that a proxy gives the bugs of others.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::process::Output;

use harness_kafka::schema::Message;
use harness_kafka::wire::KafkaProxy;
use harness_kafka::wire::gross::{Gross, Script};
use kafka_protocol::messages::ApiKey::{self, *};
use serde_json::{Value as Json, json};

use crate::image::containers::free_port;
use crate::support::{assert_exit, assert_runs, harness, run, stored, stored_text};
use crate::verdicts::Broker;

/// A single broker whose responses a script changes.
pub struct Scripted {
    pub broker: Broker,
    proxy: KafkaProxy,
    _tokio: tokio::runtime::Runtime,
}

impl Scripted {
    pub fn start(script: Script) -> Self {
        let (tokio, port) = (tokio::runtime::Runtime::new().unwrap(), free_port());
        let behind = SocketAddr::from(([127, 0, 0, 1], port));
        let proxy = tokio
            .block_on(async { KafkaProxy::failing(behind, Gross::scripted(script)) })
            .unwrap();
        let flags = format!(
            "--client-advertised={} --group-initial-rebalance-delay-ms=0",
            proxy.address
        );
        Self {
            broker: Broker::start_at(port, &flags),
            proxy,
            _tokio: tokio,
        }
    }

    pub fn run(&self, words: &str) -> Output {
        run(
            &format!("{words} --bootstrap {}", self.proxy.address),
            &self.broker.out(),
        )
    }

    fn case(&self, name: &str) -> Json {
        let cases = stored(&self.broker.out(), "verdict.json")["cases"].take();
        cases
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["name"] == name)
            .expect(name)
            .clone()
    }
}

/// Sets a field wherever it occurs.
pub fn set(message: &mut Json, name: &str, value: &Json) {
    match message {
        Json::Array(all) => all.iter_mut().for_each(|it| set(it, name, value)),
        Json::Object(fields) => {
            for (key, field) in fields {
                if key == name {
                    *field = value.clone()
                } else {
                    set(field, name, value)
                }
            }
        }
        _ => {}
    }
}

/// Produce ends at version 9, and its responses there have a tagged field of version 10.
pub fn early_tag(api: ApiKey, version: i16, _: &Json, response: &mut Json) -> Option<Vec<u8>> {
    match (api, version) {
        (ApiVersions, _) => response["api_keys"][0]["max_version"] = json!(9),
        (Produce, 9) => {
            response["responses"][0]["partition_responses"][0]["current_leader"] =
                json!({"leader_id": 0, "leader_epoch": 0});
            return Some(Message::of(api as i16)?[1].encode(10, response));
        }
        _ => {}
    }
    None
}

#[test]
fn the_reference_broker_fails_no_case_and_keeps_nothing_of_them() {
    let it = Scripted::start(|_, _, _, _| None);
    assert_exit(&it.run("conform"), 0, "Valid: of ");
    let verdict = stored(&it.broker.out(), "verdict.json");
    let count = |status| {
        verdict["cases"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|it| it["status"] == status)
            .count()
    };
    assert!(
        count("passes") > 350 && count("skipped") == 0,
        "{}",
        verdict["sentence"]
    );
    assert!(stored(&it.broker.out(), "run.json")["topics"]["left"].is_null());
    let mut config = rdkafka::ClientConfig::new();
    let client: rdkafka::admin::AdminClient<_> = config
        .set("bootstrap.servers", it.proxy.address.to_string())
        .create()
        .unwrap();
    let within = std::time::Duration::from_secs(30);
    let metadata = client.inner().fetch_metadata(None, within).unwrap();
    assert!(
        metadata
            .topics()
            .iter()
            .all(|it| it.name().starts_with("__"))
    );
}

#[test]
fn each_bug_fails_its_case_and_hides_no_other() {
    let it = Scripted::start(|api, version, request, response| {
        let (asked, fetched) = (
            &request["topics"][0]["partitions"][0],
            response["responses"][0]["partitions"][0].clone(),
        );
        match api {
            ApiVersions if version == 0 => return Some(b"\0\0\x7f\xff\xff\xff".to_vec()),
            ListOffsets if asked["timestamp"].as_i64() > Some(0) => {
                set(response, "offset", &json!(12))
            }
            Fetch if fetched["error_code"] == 1 => set(response, "error_code", &json!(0)),
            Fetch if fetched["records"] == "" => set(response, "records", &Json::Null),
            Produce => set(response, "base_offset", &json!(0)),
            OffsetFetch if version >= 6 => return Some(vec![0]),
            JoinGroup => return Some(vec![0]),
            DeleteRecords => set(response, "error_code", &json!(29)),
            CreatePartitions => set(response, "error_code", &json!(44)),
            _ => {}
        }
        None
    });
    let expected = [
        (
            "connection/api-versions/v0",
            "fails",
            "api_keys has the length 2147483647",
        ),
        ("connection/api-versions/v3", "passes", ""),
        (
            "list-offsets/time-inside-a-batch",
            "fails",
            "finds the offset 12",
        ),
        ("list-offsets/time-after-all", "differs", "offset is 12"),
        ("fetch/beyond-the-end", "fails", "no error"),
        ("fetch/records-are-not-null", "fails", "null"),
        ("produce/base-offset", "fails", "base_offset is 0"),
        ("fetch/inside-a-batch", "passes", ""),
        ("offsets/fetch/v6", "fails", "cut off"),
        ("offsets/commit/v5", "passes", ""),
        ("groups/join/v0", "fails", "error_code is cut off"),
        ("groups/resume", "skipped", "depends on groups/join"),
        (
            "delete-records/everything",
            "skipped",
            "lacks a right (TOPIC_AUTHORIZATION_FAILED)",
        ),
        (
            "topics/add-partitions/v0",
            "unsupported",
            "POLICY_VIOLATION",
        ),
    ];
    assert_exit(
        &it.run(&format!(
            "conform --only offsets/fetch,{}",
            expected.map(|it| it.0).join(",")
        )),
        1,
        "Kafka returns OFFSET_OUT_OF_RANGE",
    );
    for (name, status, message) in expected {
        let case = it.case(name);
        assert!(
            case["status"] == status
                && case["message"]
                    .as_str()
                    .unwrap_or_default()
                    .contains(message),
            "{case}"
        );
    }
}

#[test]
fn a_failure_is_reported_bundled_accepted_and_compared() {
    let it = Scripted::start(early_tag);
    let (out, only) = (
        it.broker.out(),
        "conform --only produce/acknowledges,records/keys",
    );
    assert_exit(
        &it.run(only),
        1,
        "current_leader (tag 0) exists only from version 10 on",
    );
    assert_eq!(it.case("records/keys")["status"], "passes", "in version 8");
    assert!(
        stored_text(&out, "junit.xml")
            .contains(r#"name="produce/acknowledges/v9" time="0"><failure"#)
    );
    assert!(stored_text(&out, "report.html").contains("Produce v9: request and response"));
    assert!(
        std::fs::read_to_string(out.join("index.html"))
            .unwrap()
            .contains("produce/acknowledges/v9")
    );
    let first = out.join("latest").canonicalize().unwrap();
    assert_runs(harness("check").arg(&first), 1, "1 fails");
    assert_runs(harness("bundle").arg(&first), 0, "cases.txt");

    let file = out.join("accepted.toml");
    for (case, code, text) in [
        ("produce/acknowledge", 65, "did you mean"),
        ("produce/acknowledges/v8", 1, "1 fails"),
        ("produce", 0, "accepted: issue 7"),
    ] {
        std::fs::write(
            &file,
            format!("[[accepted]]\ncases = ['{case}']\nreason = 'issue 7'"),
        )
        .unwrap();
        assert_exit(
            &it.run(&format!(
                "{only},records/binary --accepted {}",
                file.display()
            )),
            code,
            text,
        );
    }
    let both = [first, out.join("latest")];
    assert_runs(harness("diff").args(&both), 0, "records/binary: — → passes");
    assert_runs(
        harness("conform --compare")
            .args(&both)
            .arg("--out")
            .arg(&out),
        0,
        "conformance.html",
    );
    assert!(
        std::fs::read_to_string(out.join("conformance.html"))
            .unwrap()
            .contains("2 runs compared")
    );
}

#[test]
fn an_endpoint_that_is_no_broker_is_named_as_such() {
    let endpoints: [(Option<&[u8]>, &str); 4] = [
        (
            Some(b"HTTP/1.1 400 Bad Request\r\n\r\n"),
            "begins with `HTTP`",
        ),
        (
            Some(b"\x7f\xff\xff\xff"),
            "announced a response of 2147483647 bytes",
        ),
        (Some(b""), "did not respond to ApiVersions"),
        (None, "was lost"),
    ];
    for (response, text) in endpoints {
        let (listener, out) = (
            TcpListener::bind("127.0.0.1:0").unwrap(),
            tempfile::tempdir().unwrap(),
        );
        let words = format!("conform --bootstrap {}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                response.map(|it| {
                    client
                        .write_all(it)
                        .and_then(|()| client.read_to_end(&mut Vec::new()))
                });
            }
        });
        assert_exit(&run(&words, out.path()), 5, text);
    }
}
