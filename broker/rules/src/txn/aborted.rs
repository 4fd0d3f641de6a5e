//! A partition's aborted transactions (Kafka's transaction index), in the order of their markers.
//!
//! Every published view has a clone, which shares all entries with the original.

use std::sync::Arc;

use broker_base::types::{Offset, ProducerId};
use bytes::{Buf, BufMut};

/// Entries per chunk. An append copies the last chunk, and a new chunk the list of chunks.
const CHUNK: usize = 128;

/// The offsets of one aborted transaction in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AbortedTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// The offset of its first record.
    pub first_offset: Offset,
    pub(crate) marker_offset: Offset,
    /// The last stable offset after its marker. No later entry begins below it.
    pub(crate) last_stable_offset: Offset,
}

impl AbortedTransaction {
    /// The offset of its marker.
    pub const fn marker_offset(&self) -> Offset {
        self.marker_offset
    }

    /// Whether a transactional batch of `producer` at `offset` belongs to it.
    pub fn covers(&self, producer: ProducerId, offset: Offset) -> bool {
        self.producer_id == producer && (self.first_offset..self.marker_offset).contains(&offset)
    }
}

/// The aborted transactions whose markers are committed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct AbortedIndex {
    full: Arc<Vec<Arc<Vec<AbortedTransaction>>>>,
    last: Arc<Vec<AbortedTransaction>>,
}

impl AbortedIndex {
    /// Appends a transaction whose marker follows those of all others.
    pub fn push(&mut self, aborted: AbortedTransaction) {
        Arc::make_mut(&mut self.last).push(aborted);
        if self.last.len() == CHUNK {
            Arc::make_mut(&mut self.full).push(std::mem::take(&mut self.last));
        }
    }

    /// The transactions that overlap `from..to`, however early they began.
    pub fn overlapping(&self, from: Offset, to: Offset) -> Vec<AbortedTransaction> {
        let mut found = Vec::new();
        for aborted in self.ending_from(from) {
            if aborted.first_offset < to {
                found.push(*aborted);
            }
            if aborted.last_stable_offset >= to {
                break;
            }
        }
        found
    }

    /// Frees entries whose markers are below the log start offset.
    pub fn advance_start(&mut self, log_start: Offset) {
        let deleted = self.chunks_below(log_start);
        if deleted > 0 {
            Arc::make_mut(&mut self.full).drain(..deleted);
        }
    }

    /// The number of entries in memory.
    pub fn len(&self) -> usize {
        self.full.len() * CHUNK + self.last.len()
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Serializes the entries whose markers are in `from..to`.
    pub fn store(&self, from: Offset, to: Offset, out: &mut impl BufMut) {
        for one in self
            .ending_from(from)
            .take_while(|one| one.marker_offset < to)
        {
            out.put_i64_le(one.producer_id.get());
            for offset in [one.first_offset, one.marker_offset, one.last_stable_offset] {
                out.put_i64_le(offset.get());
            }
        }
    }

    /// Parses the output of [`Self::store`]; `None` if it is malformed.
    pub fn restore(mut stored: &[u8]) -> Option<Self> {
        let mut index = Self::default();
        while !stored.is_empty() {
            let mut next = || stored.try_get_i64_le().ok();
            index.push(AbortedTransaction {
                producer_id: ProducerId(next()?),
                first_offset: Offset(next()?),
                marker_offset: Offset(next()?),
                last_stable_offset: Offset(next()?),
            });
        }
        Some(index)
    }

    fn chunks_below(&self, offset: Offset) -> usize {
        self.full
            .partition_point(|chunk| chunk[CHUNK - 1].marker_offset < offset)
    }

    /// The entries whose markers are at or above `from`.
    fn ending_from(&self, from: Offset) -> impl Iterator<Item = &AbortedTransaction> {
        let chunks = self.full[self.chunks_below(from)..]
            .iter()
            .chain([&self.last]);
        let all = chunks.flat_map(|chunk| chunk.iter());
        all.skip_while(move |one| one.marker_offset < from)
    }
}
