//! The progress of compaction, as replicas tell each other in their fetches.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_base::types::{BrokerId, Offset};
use bytes::{Buf, BufMut, Bytes};

/// The tag of [`Cleaned`] in a partition of a replica's Fetch request and response. Kafka's own
/// tags count up from 0.
const TAG: i32 = 10_000;

/// How far a replica has compacted a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cleaned {
    /// Its log is durably cleaned below this offset.
    pub here: Offset,
    /// It knows that every replica's is below this one.
    pub everywhere: Offset,
}

impl Cleaned {
    /// Reads it from a message's tagged fields. Without the field, nothing is cleaned.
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
    pub fn is_ahead_of(self, other: Self) -> bool {
        self.here > other.here || self.everywhere > other.everywhere
    }
}

/// The reports of this leader epoch: the followers' on a leader, and the leader's on a follower.
pub(crate) type Reports = BTreeMap<BrokerId, Cleaned>;

/// What a published view knows of it.
pub(crate) struct CleaningView {
    pub own: Cleaned,
    /// What the reports show now. `own` has it once the log cleaner has had it stored.
    pub everywhere: Offset,
    pub reports: Arc<Reports>,
}
