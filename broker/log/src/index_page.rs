//! The encoding of a list of extents: in an index page, a splice's directory, or a checkpoint.
//!
//! All integers are varints, and signed ones zigzag-encoded. The list begins with its length and
//! its first offset. Each extent then has: its number of offsets; its LSN and its largest
//! timestamp, as signed differences from the previous extent's; its length, batches and leader
//! epoch; and its depth, which is 0 for batches. An index page adds the bytes of its batches and
//! their lowest LSN.

use std::sync::Arc;

use broker_base::records::batch::{self, HEADER_LEN};
use broker_base::records::compaction::envelope;
use broker_base::types::{LeaderEpoch, Lsn, Offset};
use bytes::{Buf, BufMut, Bytes};

use crate::extent::{Cached, Extent, Subtree};

/// Marks a position within a splice's frame.
pub(super) const IN_FRAME: u64 = 1 << 63;

/// Encodes contiguous extents as a batch without records.
pub(super) fn seal(extents: &[Extent]) -> Bytes {
    let mut body = Vec::with_capacity(16 * extents.len());
    put_extents(&mut body, extents.len(), extents);
    envelope(extents.first().map_or(Offset::ZERO, |it| it.base), &body)
}

/// Verifies and decodes the output of [`seal`].
pub(super) fn open(page: &[u8]) -> Result<Vec<Extent>, String> {
    let header = batch::check(page).map_err(|error| error.to_string())?;
    let mut body = &page[HEADER_LEN..header.size];
    let extents = get_extents(&mut body).filter(|all| body.is_empty() && !all.is_empty());
    extents.ok_or_else(|| "an index page is malformed".to_owned())
}

/// The extents that a splice lists. `content` follows its partition, and is stored at `lsn`.
pub(super) fn directory(
    lsn: Lsn,
    content: &[u8],
    cached: Option<&Arc<Cached>>,
) -> Result<Vec<Extent>, String> {
    let last = batch::headers(content).last().ok_or("an empty splice")?;
    let data = content.len() - last.map_err(|error| error.to_string())?.size;
    let mut extents = open(&content[data..])?;
    for extent in extents.iter_mut().filter(|it| it.lsn.get() >= IN_FRAME) {
        let at = extent.lsn.get() - IN_FRAME;
        if at + u64::from(extent.len) > data as u64 {
            return Err(format!("a splice lacks offset {}", extent.base));
        }
        extent.lsn = Lsn(lsn.get() + at);
        extent.cached = cached.cloned();
        extent.cached_at = u32::try_from(at).expect("payloads are below 1 GiB");
    }
    Ok(extents)
}

/// Encodes `count` contiguous extents.
pub(super) fn put_extents<'a>(
    out: &mut impl BufMut,
    count: usize,
    extents: impl IntoIterator<Item = &'a Extent>,
) {
    let mut extents = extents.into_iter().peekable();
    put(out, count as u64);
    put_signed(out, extents.peek().map_or(0, |first| first.base.get()));
    let (mut lsn, mut timestamp) = (0, 0);
    for extent in extents {
        put_signed(out, extent.next.get() - extent.base.get());
        put_signed(out, extent.lsn.get().wrapping_sub(lsn).cast_signed());
        put_signed(out, extent.max_timestamp.wrapping_sub(timestamp));
        (lsn, timestamp) = (extent.lsn.get(), extent.max_timestamp);
        put(out, extent.len.into());
        put(out, extent.batches.into());
        put_signed(out, extent.epoch.get().into());
        put(out, extent.depth().into());
        if let Some(subtree) = &extent.subtree {
            put(out, subtree.bytes);
            put(out, subtree.lowest.get());
        }
    }
}

/// Decodes the output of [`put_extents`] from the front of `from`; `None` if it is malformed.
pub(super) fn get_extents(from: &mut &[u8]) -> Option<Vec<Extent>> {
    let count = usize::try_from(get(from)?).ok()?;
    let mut extents = Vec::with_capacity(count.min(from.len()));
    let (mut base, mut lsn, mut max_timestamp) = (get_signed(from)?, 0u64, 0i64);
    for _ in 0..count {
        let next = base.checked_add(get_signed(from).filter(|offsets| *offsets > 0)?)?;
        lsn = lsn.wrapping_add(get_signed(from)?.cast_unsigned());
        max_timestamp = max_timestamp.wrapping_add(get_signed(from)?);
        extents.push(Extent {
            base: Offset(std::mem::replace(&mut base, next)),
            next: Offset(next),
            lsn: Lsn(lsn),
            max_timestamp,
            len: get(from)?.try_into().ok()?,
            batches: get(from)?.try_into().ok()?,
            epoch: LeaderEpoch(get_signed(from)?.try_into().ok()?),
            subtree: match get(from)?.try_into().ok()? {
                0 => None,
                depth => Some(Arc::new(Subtree {
                    depth,
                    bytes: get(from)?,
                    lowest: Lsn(get(from)?),
                })),
            },
            cached: None,
            cached_at: 0,
        });
    }
    Some(extents)
}

fn put(out: &mut impl BufMut, mut value: u64) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

fn put_signed(out: &mut impl BufMut, value: i64) {
    put(out, ((value << 1) ^ (value >> 63)).cast_unsigned());
}

fn get(from: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = from.try_get_u8().ok()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

fn get_signed(from: &mut &[u8]) -> Option<i64> {
    get(from).map(|value| (value >> 1).cast_signed() ^ -(value & 1).cast_signed())
}
