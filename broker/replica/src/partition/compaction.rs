//! The part of a partition's handle that serves compaction, and the progress that replicas
//! exchange.

use std::collections::BTreeMap;

use broker_base::types::{BrokerId, LeaderEpoch, Offset};
use broker_log::LogSnapshot;
use bytes::{Buf, BufMut, Bytes};
use tokio::sync::oneshot;

use super::{Message, Partition};
use crate::cleaner::pass::Input;

/// The tag of [`Cleaned`] in a partition of a replica's Fetch request and response. Kafka's own
/// tags count up from 0.
const TAG: i32 = 10_000;

/// How far a replica has compacted a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cleaned {
    /// Its log is durably cleaned below this offset.
    pub here: Offset,
    /// It knows that every replica's is below this one.
    pub everywhere: Offset,
}

impl Cleaned {
    /// Reads it from a message's tagged fields. Without the field, nothing is cleaned.
    #[must_use]
    pub fn of(tagged: &BTreeMap<i32, Bytes>) -> Self {
        let parse = |mut field: &[u8]| {
            Some(Self {
                here: Offset(field.try_get_i64().ok()?),
                everywhere: Offset(field.try_get_i64().ok()?),
            })
        };
        let field = tagged.get(&TAG);
        field.and_then(|field| parse(field)).unwrap_or_default()
    }

    /// Encodes it as tagged fields.
    #[must_use]
    pub fn tagged(self) -> BTreeMap<i32, Bytes> {
        if self == Self::default() {
            return BTreeMap::new();
        }
        let mut field = Vec::with_capacity(16);
        field.put_i64(self.here.get());
        field.put_i64(self.everywhere.get());
        BTreeMap::from([(TAG, field.into())])
    }

    /// Whether either offset is above that of `other`.
    #[must_use]
    pub fn is_ahead_of(self, other: Self) -> bool {
        self.here > other.here || self.everywhere > other.everywhere
    }
}

/// The reports of this leader epoch: the followers' on a leader, and the leader's on a follower.
pub(crate) type Reports = BTreeMap<BrokerId, Cleaned>;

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

/// A result of a cleaning pass.
pub(crate) enum Step {
    /// What is left of some batches.
    Replace(Vec<u8>),
    Finish {
        cleaned: Offset,
        first_expiring: Option<Offset>,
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
