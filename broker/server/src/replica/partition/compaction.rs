//! The part of a partition's handle that serves compaction.

use std::collections::BTreeSet;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{BrokerId, LeaderEpoch, Offset, ProducerId};
use broker_log::LogSnapshot;
use broker_rules::txn::aborted::AbortedIndex;
use tokio::sync::oneshot;

use super::{Message, Partition};
use crate::replica::cleaned::Cleaned;

/// The state of a partition at the start of a cleaning pass.
pub(crate) struct Input {
    pub log: LogSnapshot,
    pub revision: u64,
    /// The last stable offset.
    pub stable: Offset,
    pub aborted: AbortedIndex,
    /// The base offsets of the batches and markers that the producer state consists of.
    pub retained: BTreeSet<Offset>,
    /// The producers whose sequence numbers are known.
    pub producers: BTreeSet<ProducerId>,
    pub bugs: BugSet,
}

/// A result of a cleaning pass.
pub(crate) enum Step {
    /// What is left of some batches.
    Replace(Vec<u8>),
    Finish {
        cleaned: Offset,
        first_expiring: Option<Offset>,
    },
}

/// A message about compaction to a partition's actor.
pub struct CompactionRequest(pub(crate) Request);

pub(crate) enum Request {
    Report(LeaderEpoch, BrokerId, Cleaned),
    /// Records, with the wall-clock time, how far every replica is cleaned.
    Advance {
        delete_retention_ms: i64,
        now: i64,
    },
    /// The response is dropped if the log cannot be cleaned now.
    Begin(oneshot::Sender<Input>),
    /// The response is dropped unless the log is still at `revision`, and the step succeeds.
    Apply {
        revision: u64,
        step: Step,
        reply: oneshot::Sender<LogSnapshot>,
    },
}

impl Partition {
    /// Notes what another replica has reported in `epoch`. A leader must call this before it serves
    /// the fetch with the report, whose records may need cleaning.
    pub fn report_cleaned(&self, epoch: LeaderEpoch, replica: BrokerId, cleaned: Cleaned) {
        let view = self.view();
        if view.cleaned_by(replica) != cleaned {
            self.send_compaction(Request::Report(epoch, replica, cleaned));
        }
    }

    pub(crate) fn send_compaction(&self, request: Request) {
        self.send(Message::Compaction(CompactionRequest(request)));
    }
}
