//! Checkpoints: the state of all partitions at one LSN, stored as one WAL record.
//!
//! A checkpoint only summarizes earlier records. It exists so that
//! * recovery need not replay the whole WAL: a small pointer file locates the newest checkpoint;
//! * WAL files without live batches can be removed.
//!
//! The pointer file is derived. Without it, recovery replays the whole WAL, or searches for the
//! newest checkpoint if the oldest files are gone. It is written after the checkpoint's frame is
//! synced, so it also proves that the WAL was durable up to there.
//!
//! Layout, integers little-endian: version (u32, 2 to 4), as-of LSN (u64); number of deleted topics
//! (u32) and their ids (16 bytes each); number of partitions (u32), and for each: topic id,
//! partition (i32), log start offset, log end offset, high watermark (i64 each), producer state at
//! the log start (u32 length and bytes), offset of the later producer snapshot (i64, -1 if none)
//! and that snapshot (u32 length and bytes; version 1 has neither), number of epochs (u32) and each
//! epoch (i32) with its start offset (i64), number of extents (u32) and each extent: base, next
//! (i64), LSN (u64), length, batches (u32), epoch (i32), largest timestamp (i64).
//!
//! Version 3 encodes the extents as `index_page` does, and adds the cleaner checkpoint. It is
//! written only once the log may be compacted, so that an earlier release can open it until then.
//! Version 4 adds each partition's assignment epoch (i32) after its number. It is written only once
//! a reassignment has changed one.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use broker_base::types::{LeaderEpoch, Lsn, Offset, PartitionEpoch, TopicId, TopicPartition};
use broker_runtime::storage::{Storage, read_small};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::cleaner_checkpoint::CleanerCheckpoint;
use crate::epoch_cache::EpochCache;
use crate::extent::{Extent, Index};
use crate::index_page;
use crate::partition_state::PartitionState;
use crate::wal_state::WalState;

const VERSION: u32 = 4;
/// Encoded size of an extent.
const EXTENT_BYTES: usize = 44;
/// Name of the pointer file.
const FILE: &str = "checkpoint";

/// Location of the newest checkpoint; the content of the pointer file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CheckpointPointer {
    /// Start of the checkpoint's frame.
    pub lsn: Lsn,
    /// End of the frame. The WAL was durable up to here.
    pub end: Lsn,
    /// The checkpoint covers the frames below this LSN.
    pub as_of: Lsn,
}

impl CheckpointPointer {
    /// Reads the pointer file in `dir`. An unparsable file counts as missing.
    pub fn read(storage: &dyn Storage, dir: &Path) -> io::Result<Option<Self>> {
        let text = read_small(storage, &dir.join(FILE))?;
        Ok(text.and_then(|text| serde_json::from_slice(&text).ok()))
    }

    /// Writes the pointer file durably. The checkpoint's frame must already be synced.
    pub fn write(self, storage: &dyn Storage, dir: &Path) -> io::Result<()> {
        let text = serde_json::to_vec(&self).expect("three integers");
        storage.replace(&dir.join(FILE), &text)
    }
}

/// Encodes a checkpoint of `wal_state`, which covers the frames below `as_of`. `enabled` tells
/// whether the log may be compacted.
pub(super) fn encode(wal_state: &WalState, as_of: Lsn, enabled: bool) -> BytesMut {
    let extents: usize = wal_state.partitions.values().map(|s| s.index.len()).sum();
    let mut out = BytesMut::with_capacity(64 + extents * EXTENT_BYTES);
    let is_plain = |state: &PartitionState| {
        let mut extents = state.index.iter_from(0);
        *state.cleaner == CleanerCheckpoint::default() && extents.all(|it| it.depth() == 0)
    };
    let states = || wal_state.partitions.values();
    let version = if states().any(|state| state.assignment != PartitionEpoch(0)) {
        VERSION
    } else {
        3 - u32::from(!enabled && states().all(is_plain))
    };
    out.put_u32_le(version);
    out.put_u64_le(as_of.get());
    out.put_u32_le(count(wal_state.deleted.len()));
    for topic in &wal_state.deleted {
        out.put_slice(topic.0.as_bytes());
    }
    out.put_u32_le(count(wal_state.partitions.len()));
    for (tp, state) in &wal_state.partitions {
        put_partition(&mut out, *tp, state, version);
    }
    out
}

fn count(number: usize) -> u32 {
    u32::try_from(number).expect("what fits in memory as records is counted in 32 bits")
}

fn put_partition(out: &mut BytesMut, tp: TopicPartition, state: &PartitionState, version: u32) {
    out.put_slice(tp.topic.0.as_bytes());
    out.put_i32_le(tp.partition);
    if version >= 4 {
        out.put_i32_le(state.assignment.get());
    }
    for offset in [state.log_start, state.end, state.high_watermark] {
        out.put_i64_le(offset.get());
    }
    put_bytes(out, &state.producers);
    let (as_of, known) = match &state.producers_later {
        Some((as_of, known)) => (*as_of, &known[..]),
        None => (Offset(-1), &[][..]),
    };
    out.put_i64_le(as_of.get());
    put_bytes(out, known);
    out.put_u32_le(count(state.epochs.list().len()));
    for (epoch, start) in state.epochs.list() {
        out.put_i32_le(epoch.get());
        out.put_i64_le(start.get());
    }
    if version >= 3 {
        index_page::put_extents(out, state.index.len(), state.index.iter_from(0));
        return state.cleaner.put(out);
    }
    out.put_u32_le(count(state.index.len()));
    for extent in state.index.iter_from(0) {
        out.put_i64_le(extent.base.get());
        out.put_i64_le(extent.next.get());
        out.put_u64_le(extent.lsn.get());
        out.put_u32_le(extent.len);
        out.put_u32_le(extent.batches);
        out.put_i32_le(extent.epoch.get());
        out.put_i64_le(extent.max_timestamp);
    }
}

fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32_le(count(bytes.len()));
    out.put_slice(bytes);
}

/// The reason why a checkpoint is invalid.
type DecodeError = String;

/// Decodes the output of [`encode`] into the state and its as-of LSN.
///
/// # Errors
/// The checkpoint is malformed. Lengths are checked before anything is allocated.
pub(super) fn decode(mut bytes: &[u8]) -> Result<(WalState, Lsn), DecodeError> {
    let from = &mut bytes;
    let version = u32_of(from)?;
    if !(1..=VERSION).contains(&version) {
        return Err(format!("a checkpoint of version {version} is unknown"));
    }
    let as_of = Lsn(u64_of(from)?);
    let deleted: BTreeSet<TopicId> = (0..u32_of(from)?)
        .map(|_| topic(from))
        .collect::<Result<_, _>>()?;
    let partitions: BTreeMap<_, _> = (0..u32_of(from)?)
        .map(|_| partition(from, version))
        .collect::<Result<_, _>>()?;
    match from.is_empty() {
        true => Ok((WalState::of(partitions, deleted), as_of)),
        false => Err(format!("{} bytes too many in a checkpoint", from.len())),
    }
}

fn has(from: &[u8], bytes: usize) -> Result<(), DecodeError> {
    match from.len() >= bytes {
        true => Ok(()),
        false => Err("a checkpoint ends too early".to_owned()),
    }
}

fn u32_of(from: &mut &[u8]) -> Result<u32, DecodeError> {
    has(from, 4).map(|()| from.get_u32_le())
}

fn u64_of(from: &mut &[u8]) -> Result<u64, DecodeError> {
    has(from, 8).map(|()| from.get_u64_le())
}

fn offset(from: &mut &[u8]) -> Result<Offset, DecodeError> {
    u64_of(from).map(|value| Offset(value.cast_signed()))
}

fn topic(from: &mut &[u8]) -> Result<TopicId, DecodeError> {
    has(from, 16)?;
    let mut id = [0; 16];
    from.copy_to_slice(&mut id);
    Ok(TopicId(Uuid::from_bytes(id)))
}

fn bytes_of(from: &mut &[u8]) -> Result<Bytes, DecodeError> {
    let len = u32_of(from)? as usize;
    has(from, len)?;
    let bytes = Bytes::copy_from_slice(&from[..len]);
    from.advance(len);
    Ok(bytes)
}

fn partition(
    from: &mut &[u8],
    version: u32,
) -> Result<(TopicPartition, PartitionState), DecodeError> {
    let tp = TopicPartition {
        topic: topic(from)?,
        partition: u32_of(from)?.cast_signed(),
    };
    let assignment = match version {
        ..4 => PartitionEpoch(0),
        _ => PartitionEpoch(u32_of(from)?.cast_signed()),
    };
    let (log_start, end, high_watermark) = (offset(from)?, offset(from)?, offset(from)?);
    let producers = bytes_of(from)?;
    let later = match version {
        1 => None,
        _ => Some((offset(from)?, bytes_of(from)?)),
    };
    let producers_later = later.filter(|(as_of, _)| log_start <= *as_of && *as_of <= end);
    let epochs: Vec<_> = (0..u32_of(from)?)
        .map(|_| Ok((LeaderEpoch(u32_of(from)?.cast_signed()), offset(from)?)))
        .collect::<Result<_, DecodeError>>()?;
    let epochs = EpochCache::from_list(epochs).ok_or_else(|| format!("{tp}: epochs go back"))?;
    let mut index = Index::default();
    let mut next: Option<Offset> = None;
    let (extents, cleaner) = match version {
        1 | 2 => (
            (0..u32_of(from)?)
                .map(|_| extent(from))
                .collect::<Result<_, _>>()?,
            CleanerCheckpoint::default(),
        ),
        _ => (index_page::get_extents(from)
            .and_then(|all| Some((all, CleanerCheckpoint::get(from)?))))
        .ok_or_else(|| format!("{tp}: its index is malformed"))?,
    };
    for extent in extents {
        let follows = next.is_none_or(|next| next == extent.base);
        if !follows || extent.next <= extent.base {
            return Err(format!("{tp}: extents leave a gap at {}", extent.base));
        }
        next = Some(extent.next);
        index.push(extent);
    }
    let ends = next.is_none_or(|next| next == end);
    let begins = index.get(0).map_or(log_start == end, |first| {
        first.base <= log_start && log_start < first.next
    });
    if !ends || !begins || high_watermark < log_start || high_watermark > end {
        return Err(format!(
            "{tp}: a log from {log_start} to {end} that is none"
        ));
    }
    let state = PartitionState {
        assignment,
        log_start,
        end,
        index,
        epochs,
        high_watermark,
        producers,
        producers_later,
        cleaner: cleaner.into(),
        ..PartitionState::default()
    };
    Ok((tp, state))
}

fn extent(from: &mut &[u8]) -> Result<Extent, DecodeError> {
    has(from, EXTENT_BYTES)?;
    Ok(Extent {
        base: offset(from)?,
        next: offset(from)?,
        lsn: Lsn(u64_of(from)?),
        len: u32_of(from)?,
        batches: u32_of(from)?,
        epoch: LeaderEpoch(u32_of(from)?.cast_signed()),
        max_timestamp: u64_of(from)?.cast_signed(),
        cached: None,
        cached_at: 0,
        subtree: None,
    })
}
