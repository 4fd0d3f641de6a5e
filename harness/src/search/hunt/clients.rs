//! What the clients of a hunt did. It says nothing about bugs that need what they never did.

use std::collections::BTreeMap;
use std::fmt;

use checker_history::random_reads::{FETCH_AT, OFFSET_FOR_EPOCH, OFFSET_FOR_TIME};
use checker_history::{Function, History, Outcome};
use serde::Serialize;

use crate::options::flags::*;
use crate::search::executor::Ran;

type Test = fn(&History) -> bool;

/// Each is counted only if a workload had a message acknowledged.
const ACTIONS: [(&str, Test); 19] = [
    ("varied keys, values, headers and timestamps", |it| {
        is_set(it, RANDOM_RECORDS.name)
    }),
    ("compressed their batches", |it| {
        is_set(it, COMPRESSION.name)
    }),
    ("drew the versions of their requests", |it| {
        is_set(it, RANDOM_VERSIONS.name)
    }),
    ("fetched at random offsets", |it| succeeded(it, FETCH_AT)),
    ("searched by time", |it| succeeded(it, OFFSET_FOR_TIME)),
    ("asked for the end of a leader epoch", |it| {
        succeeded(it, OFFSET_FOR_EPOCH)
    }),
    ("used a topic with a short segment.ms", |it| {
        it.config
            .get("topic-config")
            .is_some_and(|all| all.get("segment.ms").is_some())
    }),
    ("saw retention move a log start offset", |it| {
        it.deletions().next().is_none()
            && it.expires_records()
            && it.samples.iter().any(|one| one.log_start > Some(0))
    }),
    ("used a compacted topic", History::compacts),
    ("deleted records", |it| {
        it.deletions().any(|one| one.op.outcome == Outcome::Ok)
    }),
    ("left offsets and a producer idle", |it| {
        is_set(it, IDLE_CLIENTS.name)
    }),
    ("committed transactions", |it| {
        it.ops()
            .iter()
            .any(|op| op.transactional && op.outcome == Outcome::Ok)
    }),
    ("consumed as a group", |it| {
        it.ops().iter().any(|op| op.function == Function::Subscribe)
    }),
    ("emptied, rewound and resumed a group", |it| {
        is_set(it, GROUP_CHURN.name)
    }),
    ("deleted a group", deleted_group),
    ("changed a topic's settings", |it| {
        it.ops().iter().any(|op| {
            op.outcome == Outcome::Ok
                && it
                    .topic_state(op)
                    .is_some_and(|state| state.exists.is_none())
        })
    }),
    ("used added partitions", |it| has_key(it, ".grown-2")),
    ("used a topic that was deleted and re-created", |it| {
        has_key(it, ".recreated-0")
    }),
    ("read everything after a restart", |it| {
        it.restarts().next().is_some()
    }),
];

fn is_set(history: &History, flag: &str) -> bool {
    history.config.contains_key(flag)
}

fn succeeded(history: &History, operation: &str) -> bool {
    history
        .observed(operation)
        .any(|it| it.op.outcome == Outcome::Ok)
}

fn has_key(history: &History, end: &str) -> bool {
    history
        .keys()
        .iter()
        .any(|it| history.keys().name(it).ends_with(end))
}

fn deleted_group(history: &History) -> bool {
    let mut empty = history
        .group_offsets
        .iter()
        .filter(|it| it.offsets.iter().any(|one| one.1.is_none()));
    empty.any(|it| {
        (history.op(it.op).function, history.op(it.op).outcome)
            == (Function::CommitOffsets, Outcome::Ok)
    })
}

#[derive(Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Clients {
    /// Several share a run on a real cluster.
    pub workloads: u64,
    /// The workloads in which clients did each thing.
    actions: BTreeMap<&'static str, u64>,
    /// The advertised APIs that the harness's own client never used. librdkafka is not counted.
    unused_apis: Vec<String>,
    /// The same for the versions of the other APIs.
    unused_versions: BTreeMap<String, Vec<i16>>,
    /// The settings that were not drawn again, each with the reason.
    pub refused: BTreeMap<String, String>,
}

impl Clients {
    pub fn count(&mut self, ran: &Ran) {
        let file = ran
            .outcome
            .folder
            .as_ref()
            .map(|it| it.file("history.jsonl"));
        let read = file.and_then(|it| checker_history::read::read_path(&it).ok());
        let history = read
            .as_ref()
            .or(ran.outcome.history.as_ref().map(|it| &it.parsed));
        let history = history.filter(|_| ran.outcome.summary.acknowledged > 0);
        self.workloads += 1;
        for (name, test) in ACTIONS {
            *self.actions.entry(name).or_default() += u64::from(history.is_some_and(test));
        }
    }

    pub fn list_unused_versions(&mut self) {
        for (api, (versions, is_used)) in harness_kafka::kafka::unused_versions() {
            match is_used {
                true => self.unused_versions.extend([(api, versions)]),
                false => self.unused_apis.push(api),
            }
        }
    }
}

/// A table with the highest count first.
pub(super) fn write_counts<'a>(
    f: &mut fmt::Formatter<'_>,
    counts: impl Iterator<Item = (&'a str, u64)>,
) -> fmt::Result {
    let mut all = Vec::from_iter(counts);
    all.sort_by_key(|it| std::cmp::Reverse(it.1));
    all.into_iter().try_for_each(|(name, count)| match count {
        0 => writeln!(f, "  never  {name}"),
        _ => writeln!(f, "{count:>7}  {name}"),
    })
}

impl fmt::Display for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "What clients did, in {}:",
            checker_base::text::plural(self.workloads, "workload", "workloads")
        )?;
        write_counts(f, self.actions.iter().map(|(name, count)| (*name, *count)))?;
        let versions = self.unused_versions.iter().map(|(api, versions)| {
            let ranges = versions.chunk_by(|a, b| a + 1 == *b).map(|it| match it {
                [first, .., last] => format!(" v{first}-{last}"),
                _ => format!(" v{}", it[0]),
            });
            format!("{api}{}", String::from_iter(ranges))
        });
        for (what, list) in [
            ("APIs", &self.unused_apis),
            ("versions", &versions.collect()),
        ] {
            if !list.is_empty() {
                writeln!(
                    f,
                    "Advertised {what} that the harness's own client never used: {}.",
                    list.join(", ")
                )?;
            }
        }
        (self.refused.iter())
            .try_for_each(|(setting, why)| writeln!(f, "Not drawn again: {setting}: {why}"))
    }
}
