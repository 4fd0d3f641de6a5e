//! Offset lookup by timestamp. The index locates the extent and the batch headers locate the batch,
//! so only that batch is decompressed.

use broker_base::records::batch::BatchHeader;
use broker_base::records::parse;
use broker_base::records::parse::UNPACKED_MAX;
use broker_base::seeded_bug::SeededBug;
use broker_base::types::Offset;

use crate::error::ReadError;
use crate::extent::Extent;
use crate::snapshot::cursor::Cursor;
use crate::snapshot::{LogSnapshot, TimestampOffset};

impl LogSnapshot {
    /// Returns the first record at or after `timestamp` (KIP-79), among the batches that end at or
    /// below `up_to`.
    ///
    /// # Errors
    /// A batch cannot be read from disk.
    pub fn find_timestamp(
        &self,
        timestamp: i64,
        up_to: Offset,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let strict = self.bugs.has(SeededBug::TimeIndexStrict);
        self.first_reaching(timestamp.saturating_add(i64::from(strict)), up_to)
    }

    /// Returns the first record with the largest timestamp (KIP-734), among the batches that end at
    /// or below `up_to`.
    ///
    /// # Errors
    /// A batch cannot be read from disk.
    pub fn max_timestamp(&self, up_to: Offset) -> Result<Option<TimestampOffset>, ReadError> {
        let (mut extents, mut largest) = (self.extents(self.log_start()), 0);
        while let Some(extent) = next_reaching(&mut extents, largest, up_to)? {
            for header in self.headers_of(extent) {
                let header = header?;
                if !self.is_readable(&header, up_to) {
                    continue;
                }
                if header.base_offset >= self.log_start() {
                    largest = largest.max(header.max_timestamp);
                } else {
                    // The header's maximum may belong to a deleted record.
                    self.times_of(&header, |record| largest = largest.max(record.timestamp))?;
                }
            }
        }
        self.first_reaching(largest, up_to)
    }

    fn first_reaching(
        &self,
        timestamp: i64,
        up_to: Offset,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let (mut extents, mut found) = (self.extents(self.log_start()), None);
        while let Some(extent) = next_reaching(&mut extents, timestamp, up_to)? {
            for header in self.headers_of(extent) {
                let header = header?;
                if self.is_readable(&header, up_to) && header.max_timestamp >= timestamp {
                    self.times_of(&header, |record| {
                        if record.timestamp >= timestamp {
                            found.get_or_insert(record);
                        }
                    })?;
                }
                if found.is_some() {
                    return Ok(found);
                }
            }
        }
        Ok(None)
    }

    fn is_readable(&self, header: &BatchHeader, up_to: Offset) -> bool {
        let next = header.next_offset();
        self.log_start() < next && next <= up_to.min(self.end()) && header.record_count > 0
    }

    /// Visits the records of one batch that are still in the log. A batch that was stored
    /// unvalidated and cannot be decoded counts as one record at its first offset, so nothing is
    /// skipped.
    fn times_of(
        &self,
        header: &BatchHeader,
        mut visit: impl FnMut(TimestampOffset),
    ) -> Result<(), ReadError> {
        let first = header.base_offset.max(self.log_start());
        let batch = self
            .read(first, header.next_offset(), 0, true)?
            .into_bytes();
        let leader_epoch = header.leader_epoch;
        let mut show = |timestamp, offset| {
            if offset >= first {
                visit(TimestampOffset {
                    timestamp,
                    offset,
                    leader_epoch,
                });
            }
        };
        let mut room = UNPACKED_MAX;
        let decoded = batch.len() == header.size
            && parse::unpack(header, &batch, &mut room).is_ok_and(|plain| {
                parse::walk(header, &plain, |record| {
                    show(record.timestamp, record.offset)
                })
                .is_ok()
            });
        if !decoded {
            show(header.max_timestamp, first);
        }
        Ok(())
    }
}

/// The next batches below `up_to` with a record at or after `timestamp`. Reads no page without one.
fn next_reaching(
    extents: &mut Cursor<'_>,
    timestamp: i64,
    up_to: Offset,
) -> Result<Option<Extent>, ReadError> {
    let reaches = |extent: &Extent| extent.max_timestamp >= timestamp && extent.base < up_to;
    while let Some(extent) = extents.next_opening(reaches).transpose()?
        && extent.base < up_to
    {
        if reaches(&extent) {
            return Ok(Some(extent));
        }
    }
    Ok(None)
}
