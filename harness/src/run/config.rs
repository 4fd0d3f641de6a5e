//! The settings of a run as its history states them. What the cluster decides is asked of the
//! cluster, and is `null` or `"unknown"` where it does not say.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use checker::analysis::retention::UNKNOWN;
use serde_json::{Value as Json, json};

use super::place::Place;
use super::site::Site;
use super::topic::Topic;
use super::verdict;
use crate::args::{MIN_ISR, RunArgs, RuntimeName, Setting, Workload};
use harness_base::history::{FINAL_PHASE, Recorder};
use harness_kafka::secure::concealed;

/// The settings of a topic that let a broker delete records.
pub(super) const RETENTION: [&str; 3] = ["retention.ms", "retention.bytes", "cleanup.policy"];
const RESPONSE_WITHIN: Duration = Duration::from_secs(5);

/// The settings that are known before there is a cluster.
#[must_use]
pub fn config(args: &RunArgs, seed: u64, place: Option<&Place>, faults: usize) -> Json {
    let simulated = args.runtime() == RuntimeName::Sim;
    let mut config = json!({
        "profile": verdict::profile(args),
        "final-phase": FINAL_PHASE,
        "workload": args.workload.name(),
        "nemesis": args.nemesis().to_string(),
        // What vacuity holds the run to: faults that are scheduled, and complete passes.
        "faults": faults,
        "passes": if simulated || place.is_some_and(Place::restarts) { 2 } else { 1 },
        "runtime": place.map_or(if simulated { "sim" } else { "external" }, Place::name),
        "seed": seed,
        "acks": args.acks.to_string(),
        "idempotence": args.idempotence(),
        "isolation": "read_committed",
        "min-isr": args.min_insync_replicas(),
        "replication-factor": args.replication_factor(),
        "sub-via": args.sub_via.name(),
        "brokers": args.brokers,
        "partitions": args.partitions(),
        "producers": args.producers,
        "trickles": args.trickles,
        "consumers": args.consumers,
        "transactions": args.transactions,
        "slow-consumers": args.slow_consumers,
        "hot": args.hot,
        "batch": args.batch,
        "messages": args.messages(),
        "rate": args.rate(),
        "time-seconds": args.time.as_secs_f64(),
        "size": [args.size.start(), args.size.end()],
        "durability": format!("{:?}", args.durability()).to_lowercase(),
        "target": args.target.target.name(),
        "broker-config": settings(&args.target.broker_config),
        "topic-config": settings(&args.topic_config),
        "simulation": args.sim.flags().trim(),
        "seeded-bug": args.seeded_bug.map(|bug| bug.name()),
        // Offsets are committed by operations of the history, or not at all.
        "auto-commit": false,
        "recovery-limit-seconds": args.recovery_limit.as_secs_f64(),
    });
    if args.runtime() == RuntimeName::External {
        for name in ["min-isr", "replication-factor", "brokers", "durability"] {
            config[name] = Json::Null;
        }
        config["target"] = json!("external");
        let declared = std::mem::replace(&mut config["broker-config"], json!({}));
        if !args.target.broker_config.is_empty() {
            config["declared-broker-config"] = declared;
        }
    }
    if args.workload == Workload::LargeBatch {
        let fixed = [
            ("producers", 1),
            ("trickles", 0),
            ("slow-consumers", 0),
            ("rate", 0),
        ];
        for (name, value) in fixed.into_iter().chain([("batch", args.messages())]) {
            config[name] = json!(value);
        }
    }
    if args.members() > 0 {
        config["members"] = json!(args.members());
    }
    let clients = &args.clients;
    if clients.secure {
        config["secure"] = json!(true);
    }
    if let Some(file) = &clients.client_config_file {
        config["client-config-file"] = json!(file.to_string_lossy());
    }
    if !clients.client_config.is_empty() {
        config["client-config"] = settings(&clients.client_config);
    }
    if args.change_topics {
        config["change-topics"] = json!(true);
    }
    if !args.odd().is_empty() {
        let ways: Vec<&str> = args.odd().iter().map(|odd| odd.name()).collect();
        config["odd"] = json!(ways);
    }
    if let Some(broker) = place.and_then(Place::broker) {
        config["broker-program"] = json!(broker.to_string());
    }
    config
}

/// What was asked for by name, the later one where a name is there twice.
fn settings(settings: &[Setting]) -> Json {
    let named = settings
        .iter()
        .map(|(k, v)| (k.clone(), json!(concealed::value(k, v))));
    Json::Object(named.collect())
}

/// Replaces the settings that the cluster decides by what it reports for `topic`. Returns a
/// sentence for each flag that the cluster accepted and did not apply.
pub(super) async fn ask_cluster(
    config: &mut Json,
    args: &RunArgs,
    site: &Site,
    topic: &Topic,
) -> Vec<String> {
    let given = args.topic_config.iter().map(|(name, _)| name.as_str());
    let names: Vec<&str> = given.chain(RETENTION).chain([MIN_ISR]).collect();
    let reported = site
        .direct
        .topic_settings(&topic.name, &names, RESPONSE_WITHIN);
    let reported = reported.await;
    config["brokers"] = json!(site.brokers.ids().len());
    in_force(config, args, topic, reported)
}

fn in_force(
    config: &mut Json,
    args: &RunArgs,
    topic: &Topic,
    mut reported: BTreeMap<String, String>,
) -> Vec<String> {
    let min_isr = reported.get(MIN_ISR).and_then(|it| it.parse::<i64>().ok());
    config["partitions"] = json!(topic.partitions);
    config["replication-factor"] = json!(topic.replicas);
    config["min-isr"] = json!(min_isr);
    let mut ignored = Vec::new();
    let mut compare = |flag: String, asked: &str, actual: Option<String>| match actual {
        Some(actual) if actual != asked => {
            ignored.push(format!(
                "{flag}{asked} was not applied: the cluster reports {actual}."
            ));
        }
        None if topic.auto_created => {
            ignored.push(format!(
                "{flag}{asked} was not applied: the cluster has no CreateTopics."
            ));
        }
        _ => {}
    };
    let numbers = [
        ("partitions", args.partitions.map(i64::from)),
        ("replication-factor", args.replication_factor.map(i64::from)),
        (
            "min-insync-replicas",
            args.min_insync_replicas.map(i64::from),
        ),
    ];
    let actual = [Some(topic.partitions.into()), topic.replicas, min_isr];
    for ((flag, asked), actual) in numbers.into_iter().zip(actual) {
        if let Some(asked) = asked {
            compare(
                format!("--{flag} "),
                &asked.to_string(),
                actual.map(|n| n.to_string()),
            );
        }
    }
    let mut all = BTreeMap::new();
    for (name, asked) in BTreeMap::from_iter(args.topic_config.iter().cloned()) {
        let actual = reported.remove(&name);
        let shown = |value: &str| concealed::value(&name, value).to_owned();
        compare(
            format!("--topic-config {name}="),
            &shown(&asked),
            actual.as_deref().map(shown),
        );
        // A setting that CreateTopics accepted is taken to hold, unless another is reported.
        let value = actual.or((!topic.auto_created).then_some(asked));
        all.extend(value.map(|value| (name, value)));
    }
    let declared = match args.runtime() {
        RuntimeName::External => BTreeMap::from_iter(args.target.broker_config.iter().cloned()),
        _ => BTreeMap::new(),
    };
    if !declared.is_empty() {
        ignored.push(
            "--broker-config does not change an external cluster. It only declares the \
             log.retention.ms, log.retention.bytes and log.cleanup.policy that the cluster does \
             not report."
                .to_owned(),
        );
    }
    for name in RETENTION {
        let value = reported.remove(name);
        let value = value.or_else(|| declared.get(&format!("log.{name}")).cloned());
        let value = value.unwrap_or_else(|| UNKNOWN.to_owned());
        all.entry(name.to_owned()).or_insert(value);
    }
    config["topic-config"] = settings(&Vec::from_iter(all));
    ignored
}

/// The `config` event of a real run. It is the first event, but is complete only when the run's
/// topic exists: whoever has something to record before then calls [`Opening::recorded`] first.
#[derive(Clone)]
pub(super) struct Opening {
    recorder: Recorder,
    pub planned: Json,
    recorded: Arc<OnceLock<Json>>,
}

impl Opening {
    pub fn new(recorder: Recorder, planned: Json) -> Self {
        Self {
            recorder,
            planned,
            recorded: Arc::default(),
        }
    }

    /// Records these settings, unless some were recorded already. Returns those of the history.
    pub fn record(&self, config: Json) -> &Json {
        self.recorded.get_or_init(|| {
            self.recorder.begin(config.clone());
            config
        })
    }

    /// The settings of the history; the planned ones are recorded now if there are none yet.
    pub fn recorded(&self) -> &Json {
        self.record(self.planned.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(flags: &str, auto_created: bool, reported: &[(&str, &str)]) -> (Json, Vec<String>) {
        let flags = format!("--bootstrap=127.0.0.1:1 {flags}");
        let args = RunArgs::parsed(flags.split_whitespace().map(str::to_owned)).unwrap();
        let topic = Topic {
            name: "t".into(),
            partitions: 4,
            replicas: Some(1),
            auto_created,
        };
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let mut config = config(&args, 1, None, 0);
        let ignored = in_force(
            &mut config,
            &args,
            &topic,
            reported.iter().map(owned).collect(),
        );
        (config, ignored)
    }

    #[test]
    fn inherited_settings_are_recorded_and_the_unreported_are_unknown() {
        let (config, ignored) = told("", false, &[("retention.bytes", "2000000")]);
        assert_eq!(config["topic-config"]["retention.bytes"], "2000000");
        assert_eq!(config["topic-config"]["retention.ms"], UNKNOWN);
        assert_eq!(config["replication-factor"], 1);
        assert!(config["min-isr"].is_null() && config["durability"].is_null());
        assert_eq!(ignored, [""; 0]);
    }

    #[test]
    fn declared_settings_of_brokers_stand_in_only_for_the_unreported() {
        let flags = "--broker-config=log.retention.ms=5 --broker-config=log.retention.bytes=6";
        let (config, notes) = told(flags, false, &[("retention.ms", "7")]);
        assert_eq!(config["topic-config"]["retention.ms"], "7");
        assert_eq!(config["topic-config"]["retention.bytes"], "6");
        assert_eq!(config["broker-config"], json!({}));
        assert!(notes[0].contains("does not change an external cluster"));
    }

    #[test]
    fn a_flag_that_the_cluster_did_not_apply_is_named_and_not_recorded() {
        let flags = "--replication-factor=3 --topic-config=retention.ms=5";
        let (config, ignored) = told(flags, true, &[]);
        assert_eq!(config["topic-config"]["retention.ms"], UNKNOWN);
        assert!(ignored[0].starts_with("--replication-factor 3 was not applied"));
        assert!(ignored[1].starts_with("--topic-config retention.ms=5 was not applied"));
        let (config, ignored) = told("--topic-config=retention.ms=5", false, &[]);
        assert_eq!(config["topic-config"]["retention.ms"], "5");
        assert_eq!(ignored, [""; 0]);
    }
}
