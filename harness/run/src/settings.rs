//! The settings of a run as recorded in its history. Those that the cluster decides are queried
//! from it, and are `null` or `"unknown"` if it does not report them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use checker_analysis::retention::UNKNOWN;
use checker_base::suggest::nearest;
use checker_history::LATE_INVOCATIONS;
use checker_history::client_library::TRUSTED_BROKERS;
use checker_history::limits::LIMITS;
use checker_history::note::ASKED;
use checker_history::transactions::TIMEOUT_MS;
use serde_json::{Map, Value as Json, json};

use crate::alarms::OnlineChecker;
use harness_base::history::{FINAL_PHASE, Recorder, Watcher};
use harness_base::note::{self, Note};
use harness_base::secrets;
use harness_cluster::target::Setting;
use harness_kafka::secure::concealed;
use harness_workload::workloads::{
    SLOW_CONSUMERS, TRANSACTION_VERSION, VERIFIABLE_CONSUMER, VERIFIABLE_PRODUCER, Workload,
};

use crate::config::{Config, MIN_ISR, NO_RESTART};
use crate::flags;
use crate::hints::{self, WRITE_CACHING};
use crate::source::ClusterSource;
use crate::testbed::{Testbed, Topic};

/// The settings of a topic that let a broker delete records.
pub const RETENTION: [&str; 3] = ["retention.ms", "retention.bytes", "cleanup.policy"];
/// The field for a `min.insync.replicas` that the cluster has accepted for the topic, but does not
/// report. The checker would take a name with `min-isr` in it for a misspelling of that field.
pub(crate) const ACCEPTED_MIN_ISR: &str = "accepted-min-insync-replicas";
const RESPONSE_WITHIN: Duration = Duration::from_secs(5);

/// The settings that are known before the cluster starts.
pub fn planned(config: &Config, source: Option<&ClusterSource>, faults: usize) -> Json {
    let spec = &config.workload;
    let simulated = config.is_simulated();
    let runtime = if simulated { "sim" } else { "external" };
    let can_restart = simulated || source.is_some_and(ClusterSource::can_restart);
    let bugs = Vec::from_iter(config.get(&flags::SEEDED_BUG).iter().map(|bug| bug.name()));
    let mut all = json!({
        "profile": config.profile(),
        "final-phase": FINAL_PHASE,
        "workload": spec.get(&flags::WORKLOAD).name(),
        "nemesis": config.nemesis.to_string(),
        // The checker reports a run as vacuous if it falls short of these two.
        "faults": faults,
        "passes": if can_restart && !spec.get(&NO_RESTART) { 2 } else { 1 },
        "runtime": source.map_or(runtime, ClusterSource::runtime_name),
        "seed": config.seed,
        "acks": spec.get(&flags::ACKS).to_string(),
        "idempotence": spec.is_idempotent(),
        "isolation": spec.isolation_level(),
        "min-isr": config.resolved(&flags::MIN_INSYNC_REPLICAS),
        "replication-factor": config.resolved(&flags::REPLICATION_FACTOR),
        "sub-via": spec.get(&flags::SUB_VIA).name(),
        "brokers": config.get(&flags::BROKERS),
        "partitions": config.resolved(&flags::PARTITIONS),
        "producers": spec.get(&flags::PRODUCERS),
        "trickles": spec.get(&flags::TRICKLES),
        "consumers": spec.get(&flags::CONSUMERS),
        "transactions": spec.get(&flags::TRANSACTIONS),
        "slow-consumers": spec.get(&SLOW_CONSUMERS),
        "hot": spec.get(&flags::HOT),
        "batch": spec.get(&flags::BATCH),
        "messages": spec.resolved(&flags::MESSAGES),
        "rate": spec.resolved(&flags::RATE),
        "time-seconds": spec.get(&flags::TIME).as_secs_f64(),
        "size": [spec.get(&flags::SIZE).start(), spec.get(&flags::SIZE).end()],
        "durability": config.resolved(&flags::DURABILITY).name(),
        "target": config.broker().name(),
        "broker-config": masked(&config.get(&flags::BROKER_CONFIG)),
        "topic-config": masked(&config.get(&flags::TOPIC_CONFIG)),
        "simulation": config.simulation,
        "seeded-bug": (!bugs.is_empty()).then(|| bugs.join(",")),
        // Every commit is a recorded operation, except those of a verifiable consumer.
        "auto-commit": spec.text(&VERIFIABLE_CONSUMER).is_some(),
        "recovery-limit-seconds": spec.get(&flags::RECOVERY_LIMIT).as_secs_f64(),
    });
    all[ASKED] = json!(config.asked);
    all[LIMITS] = config.limits().to_json();
    if let Some(file) = source.and_then(ClusterSource::target_file) {
        all["target"] = json!(file.name());
        if file.durability().is_none() && !file.uses("durability") {
            all["durability"] = Json::Null;
        }
    }
    if config.is_external() {
        for name in ["min-isr", "replication-factor", "brokers", "durability"] {
            all[name] = Json::Null;
        }
        all["target"] = json!("external");
        let declared = std::mem::replace(&mut all["broker-config"], json!({}));
        if !config.get(&flags::BROKER_CONFIG).is_empty() {
            all["declared-broker-config"] = declared;
        }
    }
    if config.explicit.contains("durability") {
        all["durability"] = json!(config.resolved(&flags::DURABILITY).name());
    }
    let clients = &config.access.source;
    let file = clients.file.as_ref().map(|file| file.to_string_lossy());
    let program = source
        .and_then(ClusterSource::broker)
        .map(ToString::to_string);
    // A simulation records it among its own flags.
    let pipeline = config.workload.client_options().pipeline;
    let is_unchanged_reference = config.is_reference_broker()
        && bugs.is_empty()
        && config.get(&flags::BROKER_BINARY).is_none()
        && config.oddities().is_empty();
    if is_unchanged_reference && spec.has_client_library() {
        all[TRUSTED_BROKERS] = json!(true);
    }
    if pipeline > 1 && !simulated {
        all["pipeline"] = json!(pipeline);
    }
    if spec.resolved(&flags::MEMBERS) > 0 {
        all["members"] = json!(spec.resolved(&flags::MEMBERS));
    }
    if spec.text(&VERIFIABLE_PRODUCER).is_some() {
        all[LATE_INVOCATIONS] = json!(true);
    }
    if config.get(&flags::SECURE) {
        all["secure"] = json!(true);
    }
    if file.is_some() {
        all["client-config-file"] = json!(file);
    }
    if !clients.settings.is_empty() {
        all["client-config"] = masked(&clients.settings);
    }
    for (name, value) in spec.flags.recorded() {
        all[name] = value.clone();
    }
    if spec.get(&flags::TRANSACTIONS) {
        let version = config.transaction_version();
        all[TRANSACTION_VERSION.name] = json!(version.map(|it| it.level()));
        all[TIMEOUT_MS] = json!(spec.transaction_timeout().as_millis());
    }
    if !config.oddities().is_empty() {
        all["odd"] = config.oddities().iter().map(|odd| odd.name()).collect();
    }
    if let Some(program) = program {
        all["broker-program"] = json!(program);
    }
    if spec.get(&flags::WORKLOAD) == Workload::LargeBatch {
        for name in ["trickles", "slow-consumers", "rate"] {
            all[name] = json!(0);
        }
        all["producers"] = json!(1);
        all["batch"] = json!(spec.resolved(&flags::MESSAGES));
    }
    all
}

/// Creates the checker for events as they are recorded. It uses the final verdict's profile.
pub fn online_checker(config: &Config) -> Box<dyn Watcher> {
    let options = checker_base::Options::default().with_profile(config.profile());
    let checker = OnlineChecker::watching(
        options,
        usize::try_from(config.resolved(&flags::PARTITIONS)).unwrap_or(1),
    );
    match config.get(&flags::FAIL_FAST) {
        true => Box::new(checker.with_full_checks()),
        false => Box::new(checker),
    }
}

/// The settings as JSON, with secrets masked. The last value of a repeated name wins.
fn masked(settings: &[Setting]) -> Json {
    let is_stray_secret = |key: &str, value: &str| {
        secrets::is_confidential(key, value) && secrets::may_be_stray_secret(key, value)
    };
    let named = settings
        .iter()
        .filter(|(key, value)| !is_stray_secret(key, value))
        .map(|(key, value)| (key.clone(), json!(concealed::value(key, value))));
    Json::Object(named.collect())
}

/// Replaces the settings that the cluster decides with those it reports for `topic`. Returns a
/// warning for each flag that the cluster accepted but did not apply.
pub async fn query(
    settings: &mut Json,
    config: &Config,
    testbed: &Testbed,
    topic: &Topic,
) -> Vec<Note> {
    let given = config.get(&flags::TOPIC_CONFIG);
    let given = given.iter().map(|(name, _)| name.as_str());
    let names: Vec<&str> = given.chain(RETENTION).chain([MIN_ISR]).collect();
    let reported = testbed
        .direct
        .topic_settings(&topic.name, &names, RESPONSE_WITHIN);
    let reported = reported.await;
    settings["brokers"] = json!(testbed.brokers.ids().len());
    let mut notes = Vec::new();
    // The reference broker refuses a setting that it does not know.
    if !config.is_external()
        && !config.is_reference_broker()
        && !config.get(&flags::BROKER_CONFIG).is_empty()
    {
        let of_broker = testbed.direct.broker_settings(RESPONSE_WITHIN).await;
        for text in set_aside_unreported(settings, &of_broker) {
            notes.push(Note::new(note::Kind::BrokerSettingUnreported, text));
        }
    }
    if !config.is_reference_broker() && config.may_lose_unsynced() {
        // A broker may refuse a whole request for one name that it does not know.
        let caching = testbed
            .direct
            .topic_settings(&topic.name, &[WRITE_CACHING], RESPONSE_WITHIN)
            .await;
        let hint = hints::of_write_caching(&caching);
        notes.extend(hint.map(|text| Note::new(note::Kind::ClusterDiffers, text)));
    }
    notes.extend(in_force(settings, config, topic, reported));
    notes
}

/// Records the broker settings that the cluster does not report back as merely declared, and
/// returns a warning for each.
fn set_aside_unreported(settings: &mut Json, reported: &BTreeMap<String, String>) -> Vec<String> {
    let given = settings["broker-config"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    if reported.is_empty() {
        let names = Vec::from_iter(given.keys().cloned()).join(", ");
        return vec![format!(
            "The cluster reports no broker settings, so these may not be in force: {names}."
        )];
    }
    // Nobody reports a secret.
    let (in_force, others): (Map<_, _>, Map<_, _>) = given
        .into_iter()
        .partition(|(name, _)| reported.contains_key(name) || secrets::is_secret(name));
    let warning = |name: &String| {
        let near = nearest(name, reported.keys().map(String::as_str));
        let end = near.map_or(".".to_owned(), |it| format!("; did you mean {it}?"));
        format!(
            "The cluster does not report the broker setting {name}, so it may not be in force{end}"
        )
    };
    let warnings = Vec::from_iter(others.keys().map(warning));
    if !others.is_empty() {
        settings["broker-config"] = in_force.into();
        settings["declared-broker-config"] = others.into();
    }
    warnings
}

/// The `min.insync.replicas` with which this run has created the topic, if it has.
fn accepted_min_isr(topic: &Topic) -> Option<u64> {
    if topic.auto_created || topic.was_found {
        return None;
    }
    let (_, settings) = &topic.created_with;
    let (_, value) = settings.iter().rfind(|(name, _)| name == MIN_ISR)?;
    value.parse().ok()
}

fn in_force(
    settings: &mut Json,
    config: &Config,
    topic: &Topic,
    mut reported: BTreeMap<String, String>,
) -> Vec<Note> {
    let min_isr = reported.get(MIN_ISR).and_then(|it| it.parse::<i64>().ok());
    settings["partitions"] = json!(topic.partitions);
    settings["replication-factor"] = json!(topic.replicas);
    settings["min-isr"] = json!(min_isr);
    if let (None, Some(accepted)) = (min_isr, accepted_min_isr(topic)) {
        settings[ACCEPTED_MIN_ISR] = json!(accepted);
    }
    let mut ignored = Vec::new();
    let mut compare = |flag: &'static str, key: &str, asked: &str, actual: Option<String>| {
        let why = match actual {
            Some(actual) if !is_same_value(&actual, asked) => format!("reports {actual}"),
            None if topic.auto_created => "has no CreateTopics".to_owned(),
            _ => return,
        };
        let text = format!("--{flag} {key}{asked} was not applied: the cluster {why}.");
        ignored.push(Note::new(note::Kind::TopicSettingNotApplied, text).of_flag_named(flag));
    };
    let partitions = config.resolved(&flags::PARTITIONS);
    let replicas = config.resolved(&flags::REPLICATION_FACTOR);
    let minimum = config.resolved(&flags::MIN_INSYNC_REPLICAS);
    let numbers: [(_, i32, _); 3] = [
        ("partitions", partitions, Some(topic.partitions.into())),
        ("replication-factor", replicas.into(), topic.replicas),
        ("min-insync-replicas", minimum, min_isr),
    ];
    for (flag, asked, actual) in numbers {
        if config.explicit.contains(flag) {
            let actual = actual.map(|number| number.to_string());
            compare(flag, "", &asked.to_string(), actual);
        }
    }
    let mut all = BTreeMap::new();
    for (name, asked) in BTreeMap::from_iter(config.get(&flags::TOPIC_CONFIG)) {
        let actual = reported.remove(&name);
        let shown = |value: &str| concealed::value(&name, value).to_owned();
        compare(
            "topic-config",
            &format!("{name}="),
            &shown(&asked),
            actual.as_deref().map(shown),
        );
        // Assume that a setting accepted by CreateTopics applies, unless another value is reported.
        let value = actual.or((!topic.auto_created).then_some(asked));
        all.extend(value.map(|value| (name, value)));
    }
    let mut declared = BTreeMap::from_iter(config.get(&flags::BROKER_CONFIG));
    declared.retain(|name, _| !settings["declared-broker-config"][name].is_null());
    if config.is_external() && !declared.is_empty() {
        let text = "--broker-config does not change an external cluster. It only declares the \
             log.retention.ms, log.retention.bytes and log.cleanup.policy that the cluster does \
             not report.";
        ignored.push(Note::new(note::Kind::NeedlessSetting, text));
    }
    for name in RETENTION {
        let value = reported.remove(name);
        let value = value.or_else(|| declared.get(&format!("log.{name}")).cloned());
        let value = value.unwrap_or_else(|| UNKNOWN.to_owned());
        all.entry(name.to_owned()).or_insert(value);
    }
    settings["topic-config"] = masked(&Vec::from_iter(all));
    ignored
}

/// Brokers report a value in their own spelling, such as `0.5` for `0.50`, and lists in any order.
fn is_same_value(reported: &str, asked: &str) -> bool {
    let items = |value: &str| -> BTreeSet<String> {
        let canonical = |item: &str| match item.parse::<f64>() {
            Ok(number) => number.to_string(),
            Err(_) => item.to_lowercase(),
        };
        value.split(',').map(str::trim).map(canonical).collect()
    };
    items(reported) == items(asked)
}

/// The `config` event of a real run. It is the first event, but is complete only once the topic
/// exists. Call [`ConfigEvent::recorded`] before recording anything earlier than that.
#[derive(Clone)]
pub struct ConfigEvent {
    recorder: Recorder,
    pub planned: Json,
    recorded: Arc<OnceLock<Json>>,
}

impl ConfigEvent {
    pub fn new(recorder: Recorder, planned: Json) -> Self {
        Self {
            recorder,
            planned,
            recorded: Arc::default(),
        }
    }

    /// Records these settings, unless some were recorded already. Returns the recorded ones.
    pub fn record(&self, config: Json) -> &Json {
        self.recorded.get_or_init(|| {
            self.recorder.begin(config.clone());
            config
        })
    }

    /// Returns the recorded settings. If there are none yet, it records the planned ones.
    pub fn recorded(&self) -> &Json {
        self.record(self.planned.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `name=value name=value`.
    fn pairs(text: &str) -> impl Iterator<Item = Setting> {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned()))
    }

    fn recorded(config: &mut Config, auto_created: bool, reported: &str) -> (Json, Vec<String>) {
        config.derive(
            &flags::RUNTIME,
            harness_cluster::runtime::RuntimeName::External,
        );
        let topic = Topic {
            name: "t".into(),
            partitions: 4,
            replicas: Some(1),
            auto_created,
            ..Topic::default()
        };
        let mut settings = planned(config, None, 0);
        let notes = in_force(&mut settings, config, &topic, pairs(reported).collect());
        (settings, notes.into_iter().map(|note| note.text).collect())
    }

    #[test]
    fn another_spelling_is_the_same_value() {
        assert!(is_same_value("0.5", "0.50"));
        assert!(is_same_value("compact,delete", "delete, compact"));
        assert!(is_same_value("true", "TRUE"));
        assert!(!is_same_value("delete", "compact,delete"));
        assert!(!is_same_value("5000", "500"));
    }

    #[test]
    fn inherited_settings_are_recorded_and_the_unreported_are_unknown() {
        let (config, ignored) = recorded(&mut Config::usual(), false, "retention.bytes=2000000");
        assert_eq!(config["topic-config"]["retention.bytes"], "2000000");
        assert_eq!(config["topic-config"]["retention.ms"], UNKNOWN);
        assert_eq!(config["replication-factor"], 1);
        assert!(config["min-isr"].is_null() && config["durability"].is_null());
        assert_eq!(ignored, [""; 0]);
    }

    #[test]
    fn an_accepted_minimum_is_recorded_apart_unless_the_cluster_reports_one() {
        let recorded_minimums = |auto_created, reported| {
            let config = Config::usual();
            let topic = Topic {
                auto_created,
                created_with: (3, pairs("min.insync.replicas=2").collect()),
                ..Topic::default()
            };
            let mut settings = planned(&config, None, 0);
            in_force(&mut settings, &config, &topic, pairs(reported).collect());
            ["min-isr", ACCEPTED_MIN_ISR].map(|name| settings[name].as_u64())
        };
        assert_eq!(recorded_minimums(false, ""), [None, Some(2)]);
        assert_eq!(recorded_minimums(true, ""), [None, None]);
        let reported = "min.insync.replicas=1";
        assert_eq!(recorded_minimums(false, reported), [Some(1), None]);
    }

    #[test]
    fn declared_settings_of_brokers_stand_in_only_for_the_unreported() {
        let mut given = Config::usual();
        given.derive(
            &flags::BROKER_CONFIG,
            pairs("log.retention.ms=5 log.retention.bytes=6").collect(),
        );
        let (config, notes) = recorded(&mut given, false, "retention.ms=7");
        assert_eq!(config["topic-config"]["retention.ms"], "7");
        assert_eq!(config["topic-config"]["retention.bytes"], "6");
        assert_eq!(config["broker-config"], json!({}));
        assert!(notes[0].contains("does not change an external cluster"));
    }

    #[test]
    fn a_misspelt_broker_setting_is_named_and_not_recorded_as_in_force() {
        let given = json!({"unclean.leader.election.enabled": "true", "num.io.threads": "4"});
        let mut config = json!({"broker-config": given});
        assert!(
            set_aside_unreported(&mut config, &BTreeMap::new())[0].contains("no broker settings")
        );
        assert_eq!(config["broker-config"], given);
        let reported = pairs("num.io.threads=4 unclean.leader.election.enable=false").collect();
        let notes = set_aside_unreported(&mut config, &reported);
        assert_eq!(
            (notes.len(), &config["broker-config"]),
            (1, &json!({"num.io.threads": "4"}))
        );
        assert!(notes[0].ends_with("did you mean unclean.leader.election.enable?"));
    }

    #[test]
    fn a_flag_that_the_cluster_did_not_apply_is_named_and_not_recorded() {
        let mut given = Config::usual();
        given.derive(&flags::TOPIC_CONFIG, pairs("retention.ms=5").collect());
        given.explicit.insert("replication-factor".to_owned());
        let (config, ignored) = recorded(&mut given, true, "");
        assert_eq!(config["topic-config"]["retention.ms"], UNKNOWN);
        assert!(ignored[0].starts_with("--replication-factor 3 was not applied"));
        assert!(ignored[1].starts_with("--topic-config retention.ms=5 was not applied"));
        given.explicit.clear();
        let (config, ignored) = recorded(&mut given, false, "");
        assert_eq!(config["topic-config"]["retention.ms"], "5");
        assert_eq!(ignored, [""; 0]);
    }
}
