//! What the clients of a hunt did. It says nothing about bugs that need what they never did.

use std::collections::{BTreeMap, BTreeSet};

use broker_rules::config::topic::TOPIC_SETTINGS;
use checker_history::random_reads::{FETCH_AT, OFFSET_FOR_EPOCH, OFFSET_FOR_TIME};
use checker_history::{Function, History, Op, Outcome};
use harness_base::flag::Definition;
use harness_options::flags::*;
use harness_run::MIN_ISR;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::Ran;

/// Something that clients can do, and how a history shows it.
struct Action(&'static str, fn(&History) -> bool);

/// Each is counted only if a workload had a message acknowledged.
#[rustfmt::skip]
const ACTIONS: [Action; 23] = [
    Action("varied keys, values, headers and timestamps", |run| is_set(run, &RANDOM_RECORDS)),
    Action("compressed their batches", |run| is_set(run, &COMPRESSION)),
    Action("drew the versions of their requests", |run| is_set(run, &RANDOM_VERSIONS)),
    Action("drew the free fields of their requests", |run| is_set(run, &RANDOM_ARGUMENTS)),
    Action("fetched at random offsets", |run| succeeded(run, FETCH_AT)),
    Action("searched by time", |run| succeeded(run, OFFSET_FOR_TIME)),
    Action("asked for the end of a leader epoch", |run| succeeded(run, OFFSET_FOR_EPOCH)),
    Action("used a topic with a short segment.ms", has_short_segments),
    Action("saw retention move a log start offset", saw_retention),
    Action("used a compacted topic", History::compacts),
    Action("deleted records", deleted_records),
    Action("left offsets and a producer idle", |run| is_set(run, &IDLE_CLIENTS)),
    Action("committed transactions", |run| successes(run).any(|op| op.transactional)),
    Action("consumed as a group", subscribed),
    Action("emptied, rewound and resumed a group", |run| is_set(run, &GROUP_CHURN)),
    Action("were static members", |run| is_set(run, &STATIC_MEMBERS)),
    Action("deleted a group", |run| deleted_offsets(run).any(|count| count > 1)),
    Action("deleted one offset of a group", |run| deleted_offsets(run).any(|count| count == 1)),
    Action("changed a topic's settings", |run| changed_settings(run).next().is_some()),
    Action("changed min.insync.replicas", |run| changed_settings(run).any(|name| name == MIN_ISR)),
    Action("used added partitions", |run| has_key_ending(run, ".grown-2")),
    Action("used a topic that was deleted and re-created", |run| {
        has_key_ending(run, ".recreated-0")
    }),
    Action("read everything after a restart", |run| run.restarts().next().is_some()),
];

fn is_set(history: &History, flag: &Definition) -> bool {
    history.config.contains_key(flag.name)
}

fn successes(history: &History) -> impl Iterator<Item = &Op> {
    history.ops().iter().filter(|op| op.outcome == Outcome::Ok)
}

fn succeeded(history: &History, operation: &str) -> bool {
    let mut requests = history.observed(operation);
    requests.any(|request| request.op.outcome == Outcome::Ok)
}

fn has_short_segments(history: &History) -> bool {
    let settings = history.config.get("topic-config");
    settings.is_some_and(|settings| settings.get("segment.ms").is_some())
}

fn saw_retention(history: &History) -> bool {
    let has_log_start_moved = (history.samples.iter()).any(|sample| sample.log_start > Some(0));
    history.deletions().next().is_none() && history.expires_records() && has_log_start_moved
}

fn deleted_records(history: &History) -> bool {
    let mut deletions = history.deletions();
    deletions.any(|deletion| deletion.op.outcome == Outcome::Ok)
}

fn subscribed(history: &History) -> bool {
    let mut ops = history.ops().iter();
    ops.any(|op| op.function == Function::Subscribe)
}

/// For each deletion of a group or of offsets, their number. It is recorded as a commit of none.
fn deleted_offsets(history: &History) -> impl Iterator<Item = usize> {
    let commits = history.group_offsets.iter().filter(|recorded| {
        let op = history.op(recorded.op);
        op.function == Function::CommitOffsets && op.outcome == Outcome::Ok
    });
    commits.map(|commit| {
        commit
            .offsets
            .iter()
            .filter(|(_, offset)| offset.is_none())
            .count()
    })
}

fn changed_settings(history: &History) -> impl Iterator<Item = &str> {
    let changes = successes(history).filter(|op| op.function == Function::ChangeTopic);
    let changes = changes.filter_map(|op| history.topic_state(op));
    changes.flat_map(|change| change.settings.keys().map(String::as_str))
}

fn has_key_ending(history: &History, end: &str) -> bool {
    let keys = history.keys();
    keys.iter().any(|key| keys.name(key).ends_with(end))
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Clients {
    /// Several share a run on a real cluster.
    pub workloads: u64,
    /// The workloads in which clients did each thing.
    pub actions: BTreeMap<String, u64>,
    /// The advertised APIs that the harness's own client never used. librdkafka is not counted.
    pub unused_apis: Vec<String>,
    /// The same for the versions of the other APIs.
    pub unused_versions: BTreeMap<String, Vec<i16>>,
    /// By API, the fields that the own client's requests had with at most one value.
    pub unvaried_fields: BTreeMap<String, Vec<String>>,
    /// Kafka's topic settings that no workload changed, and in which no two topics differed.
    pub unvaried_topic_settings: Vec<String>,
    /// The value of each in the first workload.
    #[serde(skip)]
    first_topic_settings: Option<BTreeMap<&'static str, Json>>,
    /// The settings that were not drawn again, each with the reason.
    pub refused: BTreeMap<String, String>,
}

impl Clients {
    pub(super) fn count(&mut self, ran: &Ran) {
        let outcome = &ran.outcome;
        // A simulation has its history in memory, and a real run in its folder.
        let file = (outcome.folder.as_ref()).map(|folder| folder.file("history.jsonl"));
        let from_file = file.and_then(|file| checker_history::read::read_path(&file).ok());
        let in_memory = outcome.history.as_ref().map(|history| &history.parsed);
        let history = from_file.as_ref().or(in_memory);
        let history = history.filter(|_| outcome.summary.acknowledged > 0);

        self.workloads += 1;
        for Action(name, is_shown) in ACTIONS {
            *self.actions.entry(name.to_owned()).or_default() +=
                u64::from(history.is_some_and(is_shown));
        }
        if let Some(history) = history {
            self.note_topic_settings(history);
        }
    }

    fn note_topic_settings(&mut self, history: &History) {
        let value_of = |name: &str| match name {
            MIN_ISR => json!(history.min_isr()),
            _ => json!(
                history
                    .config
                    .get("topic-config")
                    .and_then(|all| all.get(name))
            ),
        };
        let first = self.first_topic_settings.get_or_insert_with(|| {
            let names = TOPIC_SETTINGS.iter().map(|setting| setting.name);
            self.unvaried_topic_settings = names.clone().map(str::to_owned).collect();
            names.map(|name| (name, value_of(name))).collect()
        });
        let changed = BTreeSet::from_iter(changed_settings(history));
        self.unvaried_topic_settings.retain(|name| {
            first[name.as_str()] == value_of(name) && !changed.contains(name.as_str())
        });
    }

    /// Keeps as unused and unvaried only what is so for another worker's clients too.
    pub(super) fn narrow_unused(&mut self, mut other: Self, is_first_worker: bool) {
        self.refused.append(&mut other.refused);
        if is_first_worker {
            self.unused_apis = other.unused_apis;
            self.unused_versions = other.unused_versions;
            self.unvaried_fields = other.unvaried_fields;
            self.unvaried_topic_settings = other.unvaried_topic_settings;
            return;
        }
        narrow(
            &mut self.unused_versions,
            &other.unused_versions,
            &other.unused_apis,
        );
        narrow(
            &mut self.unvaried_fields,
            &other.unvaried_fields,
            &other.unused_apis,
        );
        for api in (self.unused_apis).extract_if(.., |api| !other.unused_apis.contains(api)) {
            self.unused_versions
                .extend(other.unused_versions.remove_entry(&api));
            self.unvaried_fields
                .extend(other.unvaried_fields.remove_entry(&api));
        }
        self.unvaried_topic_settings
            .retain(|name| other.unvaried_topic_settings.contains(name));
    }

    pub(super) fn list_unused_versions(&mut self) {
        self.unvaried_fields = harness_kafka::schema::unvaried_fields()
            .into_iter()
            .map(|(api, fields)| (api.to_owned(), fields))
            .collect();
        for (api, (versions, is_used)) in harness_kafka::kafka::unused_versions() {
            if is_used {
                self.unused_versions.insert(api, versions);
            } else {
                self.unused_apis.push(api);
            }
        }
    }
}

/// Keeps what another worker lists too for each API, unless it has not used that API at all.
fn narrow<T: PartialEq>(
    by_api: &mut BTreeMap<String, Vec<T>>,
    of_other: &BTreeMap<String, Vec<T>>,
    unused_by_other: &[String],
) {
    by_api.retain(|api, items| {
        if !unused_by_other.contains(api) {
            items.retain(|item| {
                of_other
                    .get(api)
                    .is_some_and(|listed| listed.contains(item))
            });
        }
        !items.is_empty()
    });
}
