//! One broker of the model: the core under test, and a list for a log.

use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{BrokerEpoch, BrokerId, Durability, LeaderEpoch, Offset, PartitionEpoch};
use broker_rules::replication::assignment::must_discard;
use broker_rules::replication::core::{ReplicaCore, Settings};
use broker_rules::replication::log_facts::{EpochEnd, LogFacts, end_offset_in};

/// A record: its leader epoch and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Record {
    pub epoch: i32,
    pub value: u8,
}

/// A log whose writes are immediately durable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ListLog(pub Vec<Record>);

impl LogFacts for ListLog {
    fn log_start(&self) -> Offset {
        Offset(0)
    }

    fn log_end(&self) -> Offset {
        Offset(i64::try_from(self.0.len()).expect("a model's log is short"))
    }

    fn held_end(&self) -> Offset {
        self.log_end()
    }

    fn is_settled(&self) -> bool {
        true
    }

    fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.0.last().map(|record| LeaderEpoch(record.epoch))
    }

    fn end_offset_for(&self, epoch: LeaderEpoch) -> EpochEnd {
        let mut starts: Vec<(LeaderEpoch, Offset)> = Vec::new();
        for (at, record) in self.0.iter().enumerate() {
            if starts
                .last()
                .is_none_or(|(last, _)| last.get() != record.epoch)
            {
                let at = Offset(i64::try_from(at).expect("a model's log is short"));
                starts.push((LeaderEpoch(record.epoch), at));
            }
        }
        end_offset_in(starts.into_iter(), self.log_end(), epoch)
    }
}

impl ListLog {
    pub fn truncate(&mut self, to: Offset) {
        self.0.truncate(index(to));
    }

    /// The first `to` records.
    pub fn below(&self, to: Offset) -> &[Record] {
        &self.0[..index(to).min(self.0.len())]
    }
}

pub fn index(offset: Offset) -> usize {
    usize::try_from(offset.get()).expect("offsets are not negative")
}

/// One broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    pub core: ReplicaCore,
    pub log: ListLog,
    /// The assignment epoch that is stored with the log.
    pub assignment: Option<PartitionEpoch>,
    /// How many of the controller's images it has adopted.
    pub images: usize,
}

impl Replica {
    /// Starts a replica on `log`, without a high watermark checkpoint.
    pub fn new(
        (id, broker_epoch): (BrokerId, BrokerEpoch),
        (log, durability): (ListLog, Durability),
        bugs: BugSet,
    ) -> Self {
        let settings = Settings {
            me: id,
            broker_epoch,
            durability,
            // Events happen at time 0 and ticks one second later, so a tick treats every follower
            // that is behind as having lagged for too long.
            lag_time_max: Duration::ZERO,
            bugs,
        };
        Self {
            core: ReplicaCore::new(settings, Offset(0), &log),
            log,
            assignment: Some(PartitionEpoch(0)),
            images: 0,
        }
    }

    /// Starts over if the broker's assignment has changed. Returns whether it has.
    pub fn assign(&mut self, assigned: Option<PartitionEpoch>) -> bool {
        let stored = std::mem::replace(&mut self.assignment, assigned);
        if must_discard(stored, assigned, self.core.settings().bugs) {
            self.log = ListLog::default();
        }
        if stored != assigned {
            self.core = ReplicaCore::new(self.core.settings().clone(), Offset(0), &self.log);
        }
        stored != assigned
    }
}
