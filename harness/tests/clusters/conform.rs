//! `harness conform` on the reference broker, and on brokers that a proxy gives the bugs of others.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicI16, AtomicU32, Ordering};

use bytes::Bytes;
use harness_kafka::schema::Message;
use harness_kafka::wire::KafkaProxy;
use harness_kafka::wire::{RequestHead, Rewriter};
use kafka_protocol::ResponseError::{
    InvalidRequest, RequestTimedOut, TopicDeletionDisabled, UnknownLeaderEpoch,
};
use kafka_protocol::messages::ApiKey::{self, *};
use serde_json::{Value as Json, json};
use test_needs::needs;

use crate::addresses::free_port;
use crate::support::{assert_exit, assert_runs, harness, run, stored, stored_text};
use crate::verdicts::Broker;

/// It gets the API, the version and the request, and edits the response, both as
/// [`harness_kafka::schema`] decodes them. Or it returns the bytes of another body.
pub type Script = fn(ApiKey, i16, &Json, &mut Json) -> Option<Vec<u8>>;

struct Player(Script);

impl Rewriter for Player {
    fn rewritten(&self, head: RequestHead, request: &Bytes, response: &Bytes) -> Option<Bytes> {
        let (api, version) = (head.api()?, head.version);
        let ([of_request, of_response], (header, body)) = (
            Message::of(api as i16)?,
            response.split_at_checked(head.response_header_len()?)?,
        );
        let (request, _) = of_request
            .decode(version, &request[head.body_at(request)?..])
            .ok()?;
        let (mut response, _) = of_response
            .decode(version, body)
            .ok()
            .filter(|it| it.1 == 0)?;
        let body = self.0(api, version, &request, &mut response);
        Some(
            [
                header,
                &body.unwrap_or_else(|| of_response.encode(version, &response)),
            ]
            .concat()
            .into(),
        )
    }
}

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
            .block_on(async { KafkaProxy::failing(behind, Player(script)) })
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
            "finds the offset 12, even after the response limit of 10s (--response-limit)",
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
            "conform --response-limit 10s --only offsets/fetch,{}",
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
    let junit = stored_text(&out, "junit.xml");
    let is_case = |line: &&str| line.contains(r#"name="produce/acknowledges/v9""#);
    assert!(junit.lines().find(is_case).unwrap().contains("<failure"));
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
        let words = format!(
            "conform --response-limit 2s --bootstrap {}",
            listener.local_addr().unwrap()
        );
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

/// The bugs of several young brokers, each of which a script can show.
fn common_bugs(api: ApiKey, version: i16, request: &Json, response: &mut Json) -> Option<Vec<u8>> {
    let asked = &request["topics"][0]["partitions"][0];
    match api {
        ListOffsets if asked["timestamp"].as_i64() > Some(0) => set(response, "offset", &json!(4)),
        Fetch if asked["fetch_offset"] == 5 => set(response, "records", &json!("")),
        Fetch => set(response, "aborted_transactions", &json!([])),
        OffsetFetch if version == 1 => return Some(vec![0]),
        OffsetCommit if request["member_id"] == "unknown" => set(response, "error_code", &json!(0)),
        _ => {}
    }
    None
}

#[needs(python)]
#[test]
fn the_script_of_a_failure_fails_on_that_broker_and_passes_on_a_correct_one() {
    let faulty = Scripted::start(common_bugs);
    let correct = Scripted::start(|_, _, _, _| None);
    let cases = [
        "list-offsets/time-inside-a-batch",
        "fetch/inside-a-batch",
        "transactions/abort",
        "offsets/fetch/v1",
        "groups/unknown-member-commit",
    ];
    let output = faulty.run(&format!(
        "conform --response-limit 10s --only {}",
        cases.join(",")
    ));
    assert_exit(&output, 1, "[[bug]]");
    let verdict = stored(&faulty.broker.out(), "verdict.json");
    let first = verdict["incidents"][0]["headline"].to_string();
    assert!(first.contains("lost or wrong records"), "{first}");

    let scripts = faulty.broker.out().join("latest/scripts");
    std::thread::scope(|scope| {
        for case in cases {
            let script = scripts.join(format!("{}.py", case.replace('/', "_")));
            let addresses = [faulty.proxy.address, correct.proxy.address];
            scope.spawn(move || {
                let python = |address: SocketAddr| {
                    let mut command = Command::new("python3");
                    command.arg(&script).arg(address.to_string());
                    command
                };
                assert_runs(&mut python(addresses[0]), 1, "FAILS");
                assert_runs(&mut python(addresses[1]), 0, "PASSES");
            });
        }
    });

    let cannot_commit = Scripted::start(|api, _, _, _| (api == OffsetCommit).then(|| vec![0]));
    let mut python = Command::new("python3");
    python.arg(scripts.join("offsets_fetch_v1.py"));
    python.arg(cannot_commit.proxy.address.to_string());
    assert_runs(&mut python, 2, "The check was not reached");

    let cannot_sync = Scripted::start(|api, _, _, response| {
        const ILLEGAL_GENERATION: i16 = 22;
        if api == SyncGroup {
            set(response, "error_code", &json!(ILLEGAL_GENERATION));
        }
        None
    });
    let mut python = Command::new("python3");
    python.arg(scripts.join("groups_unknown-member-commit.py"));
    python.arg(cannot_sync.proxy.address.to_string());
    assert_runs(&mut python, 2, "The check was not reached: SyncGroup");
}

#[test]
fn a_fenced_producer_gets_the_error_code_of_its_version() {
    let broker = Scripted::start(|_, _, _, _| None);
    let cases = [
        "transactions/fenced-commit",
        "transactions/fenced-epoch-bump",
    ];
    for versions in ["EndTxn=1,InitProducerId=3", "EndTxn=2,InitProducerId=4"] {
        let flags = format!(
            "conform --only {} --max-versions {versions}",
            cases.join(",")
        );
        assert_exit(&broker.run(&flags), 0, "Valid");
        for case in cases {
            assert_eq!(broker.case(case)["status"], "passes", "{versions}");
        }
    }
}

#[test]
fn a_search_differs_only_within_its_declared_tolerance() {
    let broker = Scripted::start(common_bugs);
    // It finds the record that is two seconds older.
    for (tolerance, code, status) in [("2s", 0, "differs"), ("1999ms", 1, "fails")] {
        let case = "list-offsets/time-inside-a-batch";
        let flags =
            format!("conform --only {case} --search-tolerance {tolerance} --response-limit 10s");
        assert_exit(&broker.run(&flags), code, "As declared");
        assert_eq!(broker.case(case)["status"], status);
    }
}

#[test]
fn a_case_that_is_worse_than_in_the_baseline_fails_the_job() {
    let broker = Scripted::start(early_tag);
    let only = "conform --only produce/acknowledges";
    assert_exit(&broker.run(only), 1, "1 fails");
    let first = broker.broker.out().join("latest").canonicalize().unwrap();
    let again = format!("{only} --baseline {}", first.display());
    assert_exit(&broker.run(&again), 0, "it fails in the baseline too");
    let limited = format!("{again} --max-versions Produce=7");
    assert_exit(&broker.run(&limited), 1, "1 is worse than in the baseline");
    assert_exit(
        &broker.run("conform --baseline nowhere"),
        65,
        "give the folder",
    );
}

#[test]
fn a_case_ends_alone_as_in_the_full_run_although_the_newest_version_is_broken() {
    let broker = Scripted::start(early_tag);
    assert_exit(&broker.run("conform --only records/keys"), 0, "1 passes");
}

#[test]
fn a_quota_a_compacted_default_and_a_low_transaction_timeout_fail_no_case() {
    static FETCHES: AtomicU32 = AtomicU32::new(0);
    let broker = Scripted::start(|api, _, request, response| {
        match api {
            Fetch if FETCHES.fetch_add(1, Ordering::Relaxed).is_multiple_of(2) => {
                response["throttle_time_ms"] = json!(20);
                response["responses"] = json!([]);
            }
            InitProducerId if request["transaction_timeout_ms"].as_i64() > Some(10_000) => {
                response["error_code"] = json!(50);
            }
            _ => {}
        }
        None
    });
    let flags = "conform --only fetch/at-the-end,transactions/abort \
                 --topic-config cleanup.policy=compact";
    let output = broker.run(flags);
    assert_exit(&output, 0, "2 pass");
    assert_exit(&output, 0, "their topics have cleanup.policy=delete");
}

#[test]
fn a_user_without_rights_is_told_so_before_any_case() {
    let without_any = Scripted::start(|api, _, _, response| {
        if api == CreateTopics {
            set(response, "error_code", &json!(29));
        }
        None
    });
    assert_exit(&without_any.run("conform"), 5, "denies this user Create");

    let without_delete = Scripted::start(|api, _, _, response| {
        if api == Metadata {
            let all_but_delete = 0b1101_1011_1000;
            set(
                response,
                "topic_authorized_operations",
                &json!(all_but_delete),
            );
        }
        None
    });
    assert_exit(&without_delete.run("conform"), 5, "--keep needs no Delete");
    let kept = without_delete.run("conform --only records/keys --keep");
    assert_exit(&kept, 0, "1 passes");
}

#[test]
fn a_timeout_does_not_make_a_feature_unsupported() {
    let broker = Scripted::start(|api, _, request, response| {
        let topic = request["topics"][0]["name"].as_str().unwrap_or_default();
        if api == CreateTopics && topic.ends_with('A') {
            set(response, "error_code", &json!(RequestTimedOut.code()));
        }
        None
    });
    broker.run("conform --only topics/similar-names");
    assert_eq!(broker.case("topics/similar-names")["status"], "skipped");
}

#[test]
fn a_cluster_that_deletes_no_topics_needs_keep() {
    let broker = Scripted::start(|api, _, _, response| {
        if api == DeleteTopics {
            set(response, "error_code", &json!(TopicDeletionDisabled.code()));
        }
        None
    });
    assert_exit(&broker.run("conform"), 5, "TOPIC_DELETION_DISABLED");
    let kept = broker.run("conform --only records/keys --keep");
    assert_exit(&kept, 0, "1 passes");
}

#[test]
fn only_the_refusal_of_a_made_up_leader_epoch_is_harmless() {
    static ERROR: AtomicI16 = AtomicI16::new(0);
    let broker = Scripted::start(|api, _, request, response| {
        let partition = &request["topics"][0]["partitions"][0];
        if api == OffsetCommit && partition["committed_leader_epoch"] == 3 {
            set(
                response,
                "error_code",
                &json!(ERROR.load(Ordering::Relaxed)),
            );
        }
        None
    });
    for (error, status) in [(UnknownLeaderEpoch, "differs"), (InvalidRequest, "fails")] {
        ERROR.store(error.code(), Ordering::Relaxed);
        broker.run("conform --only offsets/leader-epoch");
        assert_eq!(broker.case("offsets/leader-epoch")["status"], status);
    }
}

#[test]
fn a_case_that_fails_like_an_earlier_one_is_skipped_alone_too() {
    let broker = Scripted::start(|api, _, request, response| {
        if api == Fetch && request["isolation_level"] == 1 {
            set(response, "error_code", &json!(InvalidRequest.code()));
        }
        None
    });
    broker.run("conform --only transactions/abort");
    assert_eq!(broker.case("transactions/abort")["status"], "skipped");
}
