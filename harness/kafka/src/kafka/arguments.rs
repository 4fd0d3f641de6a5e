//! Draws the fields of requests whose values a client may choose freely.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use harness_base::seed::mix;
use kafka_protocol::protocol::StrBytes;

/// The leader epoch of an offset that was committed without one.
const NO_EPOCH: i32 = -1;
/// A broker may refuse a leader epoch that the partition has not reached. Every partition has this.
const FIRST_EPOCH: i32 = 0;

/// The source of a client's choices. By default it makes the usual ones. Clones share their state.
#[derive(Clone, Default)]
pub struct Arguments(Option<Arc<Random>>);

struct Random {
    next: AtomicU64,
    on_wrong_metadata: Box<dyn Fn(String) + Send + Sync>,
}

/// What is committed beside an offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OffsetMetadata {
    pub text: StrBytes,
    pub leader_epoch: i32,
}

impl Arguments {
    /// `on_wrong_metadata` is told of an offset that comes back without what was committed with it.
    /// So every client that commits offsets for a group must have random arguments, or none.
    pub fn random(seed: u64, on_wrong_metadata: impl Fn(String) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(Random {
            next: mix(seed).into(),
            on_wrong_metadata: Box::new(on_wrong_metadata),
        })))
    }

    /// One of the `unusual` values in this percentage of the calls, and otherwise the usual one.
    pub fn choose<T: Clone>(&self, usual: T, percent: u64, unusual: &[T]) -> T {
        let Some(random) = &self.0 else {
            return usual;
        };
        let number = mix(random.next.fetch_add(1, Relaxed));
        match number % 100 < percent {
            true => unusual[(number / 100) as usize % unusual.len()].clone(),
            false => usual,
        }
    }

    /// Whether to do something unusual, which is so in this percentage of the calls.
    pub fn sometimes(&self, percent: u64) -> bool {
        self.choose(false, percent, &[true])
    }

    /// The text for an optional field that only describes something, such as a rack.
    pub fn label(&self, text: &'static str) -> Option<StrBytes> {
        self.sometimes(30).then(|| StrBytes::from_static_str(text))
    }

    /// It follows from the offset, so that any client can check it.
    pub(super) fn metadata_of(&self, offset: i64) -> OffsetMetadata {
        let is_random = self.0.is_some();
        let has_epoch = is_random && offset % 2 == 0;
        OffsetMetadata {
            text: match is_random {
                true => format!("offset {offset}").into(),
                false => StrBytes::default(),
            },
            leader_epoch: if has_epoch { FIRST_EPOCH } else { NO_EPOCH },
        }
    }

    /// Reports metadata that does not belong to its offset. `place` names group and partition.
    pub(super) fn check_metadata(&self, place: &str, offset: i64, fetched: &OffsetMetadata) {
        let Some(random) = &self.0 else {
            return;
        };
        let committed = self.metadata_of(offset);
        if fetched.text != committed.text {
            (random.on_wrong_metadata)(format!(
                "offset {offset} of {place} was committed with the metadata {:?}, and came back \
                 with {:?}",
                committed.text.as_str(),
                checker_base::text::clip(&fetched.text, 100),
            ));
        // Old versions of OffsetCommit and OffsetFetch have no leader epoch.
        } else if fetched.leader_epoch >= 0 && fetched.leader_epoch != committed.leader_epoch {
            (random.on_wrong_metadata)(format!(
                "offset {offset} of {place} was committed with leader epoch {}, and came back \
                 with {}",
                committed.leader_epoch, fetched.leader_epoch
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn only_random_arguments_depart_from_the_usual_value() {
        let values = |arguments: Arguments| {
            let draws = (0..200).map(|_| arguments.choose(0, 50, &[1, 2]));
            std::collections::BTreeSet::from_iter(draws).len()
        };
        assert_eq!(values(Arguments::default()), 1);
        assert_eq!(values(Arguments::random(1, drop)), 3);
    }

    #[test]
    fn metadata_must_be_that_of_its_offset_but_may_lack_the_leader_epoch() {
        let reports = Arc::new(Mutex::new(Vec::new()));
        let shared = reports.clone();
        let arguments = Arguments::random(1, move |what| shared.lock().unwrap().push(what));
        let is_reported = |offset, text: &'static str, leader_epoch| {
            let text = text.into();
            arguments.check_metadata("x", offset, &OffsetMetadata { text, leader_epoch });
            reports.lock().unwrap().pop().is_some()
        };
        assert!(!is_reported(4, "offset 4", 0));
        assert!(!is_reported(4, "offset 4", -1));
        assert!(is_reported(4, "offset 2", 0));
        assert!(is_reported(4, "", 0));
        assert!(is_reported(5, "offset 5", 0));
    }
}
