//! What the clients of a hunt did. It says nothing about bugs that need what they never did.

use std::collections::BTreeMap;

use checker_history::random_reads::{FETCH_AT, OFFSET_FOR_EPOCH, OFFSET_FOR_TIME};
use checker_history::{Function, History, Op, Outcome};
use harness_base::flag::Definition;
use harness_options::flags::*;
use serde::Serialize;

use crate::Ran;

/// Something that clients can do, and how a history shows it.
struct Action(&'static str, fn(&History) -> bool);

/// Each is counted only if a workload had a message acknowledged.
#[rustfmt::skip]
const ACTIONS: [Action; 19] = [
    Action("varied keys, values, headers and timestamps", |run| is_set(run, &RANDOM_RECORDS)),
    Action("compressed their batches", |run| is_set(run, &COMPRESSION)),
    Action("drew the versions of their requests", |run| is_set(run, &RANDOM_VERSIONS)),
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
    Action("deleted a group", deleted_group),
    Action("changed a topic's settings", changed_settings),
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

/// The deletion of a group is recorded as a commit of no offset.
fn deleted_group(history: &History) -> bool {
    history.group_offsets.iter().any(|recorded| {
        let op = history.op(recorded.op);
        let lacks_offset = recorded.offsets.iter().any(|(_, offset)| offset.is_none());
        lacks_offset && op.function == Function::CommitOffsets && op.outcome == Outcome::Ok
    })
}

/// A change that neither creates nor deletes its topic alters its settings.
fn changed_settings(history: &History) -> bool {
    let mut changes = successes(history).filter_map(|op| history.topic_state(op));
    changes.any(|change| change.exists.is_none())
}

fn has_key_ending(history: &History, end: &str) -> bool {
    let keys = history.keys();
    keys.iter().any(|key| keys.name(key).ends_with(end))
}

#[derive(Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Clients {
    /// Several share a run on a real cluster.
    pub workloads: u64,
    /// The workloads in which clients did each thing.
    pub actions: BTreeMap<&'static str, u64>,
    /// The advertised APIs that the harness's own client never used. librdkafka is not counted.
    pub unused_apis: Vec<String>,
    /// The same for the versions of the other APIs.
    pub unused_versions: BTreeMap<String, Vec<i16>>,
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
            *self.actions.entry(name).or_default() += u64::from(history.is_some_and(is_shown));
        }
    }

    pub(super) fn list_unused_versions(&mut self) {
        for (api, (versions, is_used)) in harness_kafka::kafka::unused_versions() {
            if is_used {
                self.unused_versions.insert(api, versions);
            } else {
                self.unused_apis.push(api);
            }
        }
    }
}
