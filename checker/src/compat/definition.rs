//! The definition of an anomaly, and the vocabulary of its guarantee.

use checker_analysis::definition::{self as product, Counted, Hint, InLists};
use checker_analysis::promise;
use serde_json::Value as Json;

use super::freeze::frozen_enum;

frozen_enum! {
    Allowed = promise::Allowed, {
        Never, Always, Subscribed, Rebalanced, WriteDependencies, NotIsolated, NotIdempotent,
        ReadUncommitted, LeaderChangedUnread, LeaderChanged, LeaderChangedOrRebalanced, Unread,
        UnlessStrictReads, BeforeKip890,
    }
}

impl Allowed {
    /// The description that `checker profiles` prints.
    #[must_use]
    pub fn says(self) -> &'static str {
        promise::Allowed::from(self).says()
    }
}

frozen_enum! {
    #[derive(PartialOrd, Ord)]
    Guarantee = promise::Guarantee, {
        Durability, UniqueOffsets, Replication, Order, Integrity, Watermarks, TransactionsAndGroups,
        Recovery,
    }
}

frozen_enum! {
    Tag = product::Tag, { Jepsen, Loss, Grave, Liveness, Compaction, Keyless, }
}

frozen_enum! {
    Picture = product::Picture, { Offsets, WrongMessage, Answers, Topic, Recovery, }
}

/// The released form of [`product::Anomaly`].
#[derive(Clone, Copy, Debug)]
pub struct Anomaly {
    pub name: &'static str,
    pub title: &'static str,
    pub meaning: &'static str,
    pub cause: &'static str,
    pub sketch: &'static str,
    pub rank: u16,
    pub describe: Option<fn(&Json) -> String>,
    pub hint: Option<Hint>,
    pub logs: Option<InLogs>,
    pub lists: Option<InLists>,
}

/// The released form of [`product::InLogs`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct InLogs {
    pub guarantee: Option<Guarantee>,
    pub tags: &'static [Tag],
    pub counted: Counted,
    pub picture: Picture,
}

/// The released tags of an anomaly, and their number. Constant code cannot allocate.
pub(super) struct Tags([Tag; 6], usize);

impl Tags {
    pub(super) const fn of(anomaly: &product::Anomaly) -> Tags {
        let (mut tags, mut at) = (Tags([Tag::Jepsen; 6], 0), 0);
        while let Some(logs) = &anomaly.logs
            && at < logs.tags.len()
        {
            if let Some(tag) = Tag::of(logs.tags[at]) {
                tags.0[tags.1] = tag;
                tags.1 += 1;
            }
            at += 1;
        }
        tags
    }
}

impl Anomaly {
    pub(super) const fn of(anomaly: &product::Anomaly, tags: &'static Tags) -> Anomaly {
        let logs = match &anomaly.logs {
            None => None,
            Some(logs) => Some(InLogs {
                guarantee: match logs.guarantee {
                    Some(guarantee) => Guarantee::of(guarantee),
                    None => None,
                },
                tags: tags.0.split_at(tags.1).0,
                counted: logs.counted,
                picture: match Picture::of(logs.picture) {
                    Some(picture) => picture,
                    None => Picture::Offsets,
                },
            }),
        };
        Anomaly {
            name: anomaly.name,
            title: anomaly.title,
            meaning: anomaly.meaning,
            cause: anomaly.cause,
            sketch: anomaly.sketch,
            rank: anomaly.rank,
            describe: anomaly.describe,
            hint: anomaly.hint,
            logs,
            lists: anomaly.lists,
        }
    }
}
