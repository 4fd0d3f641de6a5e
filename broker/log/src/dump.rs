//! Dumps a stopped broker's log as JSON lines: `broker dump-log DIR`.
//!
//! The dump is read-only: it skips a torn tail that recovery would truncate. It prints, in order:
//!
//! * one `{"kind":"wal", "dir", "files", "end", "torn", "clean_shutdown"}`: the WAL's end LSN, the
//!   torn tail if any (`file`, `position`, `bytes`, `reason`), and the broker epoch of the last
//!   clean shutdown, or null;
//! * for each partition `{"kind":"partition", "topic_id", "partition", "log_start", "log_end",
//!   "high_watermark", "last_epoch"}`: the recovered log start and end offsets and the last
//!   checkpointed high watermark; then, unless only partitions were requested,
//!   * for each batch `{"kind":"batch", "topic_id", "partition", "base_offset", "last_offset",
//!     "leader_epoch", "size", "records", "compression", "control", "transactional", "producer_id",
//!     "producer_epoch", "base_sequence", "max_timestamp"}`, plus `"undecoded"` with the reason if
//!     its records cannot be decoded;
//!   * for each of its records `{"kind":"record", "topic_id", "partition", "offset",
//!     "leader_epoch", "timestamp", "key", "value"}`: key and value are strings if valid UTF-8,
//!     null if absent, and otherwise in `"key_base64"` and `"value_base64"`;
//!   * `{"kind":"damage", "topic_id", "partition", "offset", "reason"}` for a corrupt batch; the
//!     dump then continues with the next partition.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use broker_base::records::batch::{BatchHeader, headers};
use broker_base::records::parse;
use broker_base::records::parse::Record;
use broker_base::seeded_bug::BugSet;
use broker_base::types::{LeaderEpoch, Offset, TopicPartition};
use broker_runtime::storage::Storage;
use broker_runtime::storage::disk::Disk;
use serde_json::{Map, Value, json};
use thiserror::Error;

use crate::config::LOG_DIR;
use crate::error::OpenError;
use crate::partition_state::REMOVED;
use crate::recovered::RecoveredLog;
use crate::snapshot::LogSnapshot;
use crate::store::read_marker;
use crate::wal_files::WalFiles;

/// Bytes per read.
const PAGE: usize = 4 << 20;

/// Selects what the dump includes.
#[derive(Clone, Copy, Debug)]
pub struct DumpOptions {
    /// Include batches and records, not only partitions.
    pub records: bool,
}

/// Why a dump ended early.
#[derive(Debug, Error)]
pub enum DumpError {
    /// The log cannot be read.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Writing the output failed.
    #[error("cannot write the dump: {0}")]
    Write(#[from] io::Error),
}

/// Dumps the log in `dir` to `out`. `dir` is a broker's data directory or its log directory.
///
/// # Errors
/// The log is corrupt or unreadable, or writing to `out` fails.
pub fn dump_log(dir: &Path, options: DumpOptions, out: &mut dyn Write) -> Result<(), DumpError> {
    dump(
        &(Arc::new(Disk) as Arc<dyn Storage>),
        &log_dir(dir),
        options,
        out,
    )
}

/// [`dump_log`] on any storage; `dir` is the log directory.
pub(super) fn dump(
    storage: &Arc<dyn Storage>,
    dir: &Path,
    options: DumpOptions,
    out: &mut dyn Write,
) -> Result<(), DumpError> {
    let (recovered, snapshots) = recover(storage, dir)?;
    line(out, &describe(&recovered))?;
    for (snapshot, high_watermark) in snapshots {
        let tp = snapshot.topic_partition();
        let mut fields = of(tp, "partition");
        fields.insert("log_start".to_owned(), json!(snapshot.log_start()));
        fields.insert("log_end".to_owned(), json!(snapshot.end()));
        fields.insert("high_watermark".to_owned(), json!(high_watermark));
        fields.insert("last_epoch".to_owned(), json!(snapshot.last_epoch()));
        line(out, &fields)?;
        if options.records {
            walk(&snapshot, &mut |item| write_item(tp, item, out))?;
        }
    }
    out.flush()?;
    Ok(())
}

/// Replays `dir` read-only. Returns the recovered WAL, and each partition with its checkpointed
/// high watermark.
fn recover(
    storage: &Arc<dyn Storage>,
    dir: &Path,
) -> Result<(RecoveredLog, Vec<(LogSnapshot, Offset)>), OpenError> {
    let marker = read_marker(&**storage, dir)?;
    // Verify the whole WAL.
    let mut recovered = RecoveredLog::recover(&**storage, dir, marker, (u64::MAX, BugSet::NONE))?;
    let files = Arc::new(WalFiles::new(storage.clone(), dir, &recovered.wal.bases));
    files.set_kept(recovered.kept.clone());
    let states = std::mem::take(&mut recovered.wal_state.partitions).into_iter();
    let states = states.filter(|(_, state)| state.assignment != REMOVED);
    let snapshots = states.map(|(tp, state)| {
        let high_watermark = state.high_watermark;
        let files = files.clone();
        let bugs = BugSet::NONE;
        let snapshot = LogSnapshot {
            tp,
            state,
            files,
            bugs,
            relocated: Default::default(),
        };
        (snapshot, high_watermark)
    });
    let snapshots = snapshots.collect();
    Ok((recovered, snapshots))
}

/// An item that [`scan_log`] found in a stopped broker's log, for programs that compare replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found<'a> {
    /// A partition. Its records follow.
    Partition {
        /// The partition.
        tp: TopicPartition,
        /// The log start offset.
        log_start: Offset,
        /// The log end offset.
        log_end: Offset,
        /// The last checkpointed high watermark.
        high_watermark: Offset,
    },
    /// A record of the current partition.
    Record {
        /// Its offset.
        offset: Offset,
        /// Leader epoch of its batch.
        epoch: LeaderEpoch,
        /// Its value, as produced.
        value: Option<&'a [u8]>,
    },
    /// The current partition is corrupt or cannot be decoded from this offset on.
    Damage {
        /// First offset that cannot be read.
        offset: Offset,
    },
}

/// Calls `found` with each item of the log in `dir`, without going through JSON.
///
/// # Errors
/// As [`dump_log`].
pub fn scan_log(dir: &Path, found: &mut dyn FnMut(Found<'_>)) -> Result<(), DumpError> {
    scan_log_on(&(Arc::new(Disk) as Arc<dyn Storage>), &log_dir(dir), found)
}

/// [`scan_log`] on any storage; `dir` is the log directory.
///
/// # Errors
/// As [`dump_log`].
pub fn scan_log_on(
    storage: &Arc<dyn Storage>,
    dir: &Path,
    found: &mut dyn FnMut(Found<'_>),
) -> Result<(), DumpError> {
    for (snapshot, high_watermark) in recover(storage, dir)?.1 {
        found(Found::Partition {
            tp: snapshot.topic_partition(),
            log_start: snapshot.log_start(),
            log_end: snapshot.end(),
            high_watermark,
        });
        walk(&snapshot, &mut |item| {
            report(item, found);
            Ok(())
        })?;
    }
    Ok(())
}

fn report(item: Item<'_>, found: &mut dyn FnMut(Found<'_>)) {
    match item {
        Item::Damage { offset, .. } => found(Found::Damage { offset }),
        Item::Batch(header, Err(_)) => found(Found::Damage {
            offset: header.base_offset,
        }),
        Item::Batch(header, Ok(records)) => {
            for record in records {
                found(Found::Record {
                    offset: record.offset,
                    epoch: header.leader_epoch,
                    value: record.value,
                });
            }
        }
    }
}

/// Resolves a data directory or a log directory to the log directory.
fn log_dir(dir: &Path) -> PathBuf {
    let inside = dir.join(LOG_DIR);
    if inside.is_dir() {
        inside
    } else {
        dir.to_owned()
    }
}

/// One step of a walk through a partition.
enum Item<'a> {
    /// A batch with its records, or the reason why they are not decoded.
    Batch(BatchHeader, Result<Vec<Record<'a>>, &'static str>),
    /// Corruption, which ends the walk.
    Damage { offset: Offset, reason: String },
}

/// Visits every batch of a partition in order.
fn walk(
    snapshot: &LogSnapshot,
    visit: &mut dyn FnMut(Item<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let (mut from, end) = (snapshot.log_start(), snapshot.end());
    while from < end {
        let records = match snapshot.read(from, end, PAGE, true) {
            Ok(records) => records,
            Err(damage) => {
                let reason = damage.to_string();
                return visit(Item::Damage {
                    offset: from,
                    reason,
                });
            }
        };
        from = records.next_offset;
        for chunk in &records.chunks {
            let mut at = 0;
            for header in headers(chunk).map_while(Result::ok) {
                let batch = &chunk[at..at + header.size];
                at += header.size;
                let mut room = parse::UNPACKED_MAX;
                let unpacked = parse::unpack(&header, batch, &mut room);
                let decoded = match &unpacked {
                    Ok(plain) => decode(&header, plain),
                    Err(_) => Err("its records cannot be decompressed"),
                };
                visit(Item::Batch(header, decoded))?;
            }
        }
    }
    Ok(())
}

type Fields = Map<String, Value>;

fn fields(value: Value) -> Fields {
    match value {
        Value::Object(fields) => fields,
        _ => Fields::new(),
    }
}

fn describe(recovered: &RecoveredLog) -> Fields {
    let torn = recovered.wal.torn.as_ref().map(|torn| {
        json!({
            "file": torn.file.display().to_string(),
            "position": torn.position,
            "bytes": torn.bytes,
            "reason": torn.reason,
        })
    });
    fields(json!({
        "kind": "wal",
        "dir": recovered.dir.display().to_string(),
        "files": recovered.wal.bases.len(),
        "end": recovered.wal.end,
        "torn": torn,
        "clean_shutdown": recovered.clean_shutdown,
    }))
}

fn of(tp: TopicPartition, kind: &str) -> Fields {
    fields(json!({ "kind": kind, "topic_id": tp.topic, "partition": tp.partition }))
}

fn line(out: &mut dyn Write, fields: &Fields) -> io::Result<()> {
    serde_json::to_writer(&mut *out, fields)?;
    out.write_all(b"\n")
}

fn write_item(tp: TopicPartition, item: Item<'_>, out: &mut dyn Write) -> io::Result<()> {
    match item {
        Item::Batch(header, decoded) => write_batch(tp, &header, decoded, out),
        Item::Damage { offset, reason } => {
            let mut fields = of(tp, "damage");
            fields.insert("offset".to_owned(), json!(offset));
            fields.insert("reason".to_owned(), json!(reason));
            line(out, &fields)
        }
    }
}

fn write_batch(
    tp: TopicPartition,
    header: &BatchHeader,
    decoded: Result<Vec<Record<'_>>, &'static str>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let codecs = ["none", "gzip", "snappy", "lz4", "zstd"];
    let codec = usize::try_from(header.compression())
        .ok()
        .and_then(|at| codecs.get(at));
    let mut fields = of(tp, "batch");
    fields.extend(self::fields(json!({
        "base_offset": header.base_offset,
        "last_offset": header.last_offset(),
        "leader_epoch": header.leader_epoch,
        "size": header.size,
        "records": header.record_count,
        "compression": codec.unwrap_or(&"unknown"),
        "control": header.is_control(),
        "transactional": header.is_transactional(),
        "producer_id": header.producer_id,
        "producer_epoch": header.producer_epoch,
        "base_sequence": header.base_sequence,
        "max_timestamp": header.max_timestamp,
    })));
    if let Err(reason) = &decoded {
        fields.insert("undecoded".to_owned(), json!(reason));
    }
    line(out, &fields)?;
    for record in decoded.unwrap_or_default() {
        let mut fields = of(tp, "record");
        fields.insert("offset".to_owned(), json!(record.offset));
        fields.insert("leader_epoch".to_owned(), json!(header.leader_epoch));
        fields.insert("timestamp".to_owned(), json!(record.timestamp));
        insert_bytes(&mut fields, "key", record.key);
        insert_bytes(&mut fields, "value", record.value);
        line(out, &fields)?;
    }
    Ok(())
}

fn insert_bytes(fields: &mut Fields, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => fields.insert(name.to_owned(), Value::Null),
        Some((_, Ok(text))) => fields.insert(name.to_owned(), json!(text)),
        Some((bytes, Err(_))) => {
            fields.insert(format!("{name}_base64"), json!(BASE64.encode(bytes)))
        }
    };
}

/// Decodes all decompressed records of a batch, or fails.
fn decode<'a>(header: &BatchHeader, records: &'a [u8]) -> Result<Vec<Record<'a>>, &'static str> {
    let mut decoded = Vec::new();
    parse::walk(header, records, |record| decoded.push(record))?;
    Ok(decoded)
}

#[cfg(test)]
#[path = "dump_test.rs"]
mod tests;
