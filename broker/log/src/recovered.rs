//! Read-only recovery of a log directory, shared by `LogStore::open` and `dump`.
//!
//! Replay starts from the checkpoint in the pointer file. Without that, it starts from an empty
//! state, or, if the oldest WAL files are gone, from the newest checkpoint found by scanning the
//! WAL.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use broker_base::seeded_bug::BugSet;
use broker_base::types::{BrokerEpoch, Lsn};
use broker_runtime::storage::Storage;

use crate::checkpoint;
use crate::checkpoint::CheckpointPointer;
use crate::error::OpenError;
use crate::frame::Record;
use crate::recovery::{ReplayRange, ReplayResult, read_checkpoint, replay, wal_files};
use crate::wal_files::kept_among;
use crate::wal_state::WalState;

/// The recovered content of a log directory: all partitions of one broker.
pub(super) struct RecoveredLog {
    pub dir: PathBuf,
    pub wal_state: WalState,
    /// Where the newest known checkpoint ends.
    pub checkpoint: Lsn,
    pub clean_shutdown: Option<BrokerEpoch>,
    pub wal: ReplayResult,
    /// Files that are kept for the batches that were set aside.
    pub kept: BTreeSet<Lsn>,
}

/// The initial state for replay.
struct Start {
    wal_state: WalState,
    /// `wal_state` covers the frames below this LSN.
    as_of: Lsn,
    /// The checkpoint's frame ends here.
    end: Lsn,
}

impl RecoveredLog {
    /// Replays `dir`. `marker` is the content of the clean-shutdown marker, if any. The last
    /// `verify` bytes before the checkpoint are verified as well.
    pub fn recover(
        storage: &dyn Storage,
        dir: &Path,
        marker: Option<(BrokerEpoch, Lsn)>,
        (verify, bugs): (u64, BugSet),
    ) -> Result<Self, OpenError> {
        let files = wal_files(storage, dir)?;
        let pointer =
            CheckpointPointer::read(storage, dir).map_err(|error| OpenError::io(dir, error))?;
        let closed_at = marker.map(|(_, end)| end);
        let claims = (closed_at, pointer.map(|pointer| pointer.end));
        let named = match pointer {
            Some(pointer) => read_checkpoint(storage, &files, pointer.lsn)?,
            None => None,
        };
        let named = named.and_then(|bytes| checkpoint::decode(&bytes).ok());
        let start = match (named, pointer, files.first()) {
            (Some((wal_state, as_of)), Some(CheckpointPointer { end, .. }), _) => Start {
                wal_state,
                as_of,
                end,
            },
            (_, _, Some((first, _))) if first.get() > 0 => search(storage, &files, (claims, bugs))?,
            _ => Start {
                wal_state: WalState::default(),
                as_of: Lsn(0),
                end: Lsn(0),
            },
        };
        let mut wal_state = start.wal_state;
        let origin = ReplayRange {
            from: start.as_of,
            verify,
            claims,
        };
        let wal = replay(storage, &files, (origin, bugs), |lsn, record| {
            wal_state.fold(lsn, record, None)
        })?;
        // The checkpoint may name files whose batches were copied or deleted after it.
        if let (Some(lowest), Some((first, path))) = (wal_state.lowest(), files.first())
            && lowest < *first
        {
            return Err(missing(path, *first));
        }
        let claimed = claims.0.max(claims.1).max(Some(start.end));
        if let Some(end) = claimed.filter(|end| *end > wal.end) {
            // There are no WAL files, so replay could not detect this.
            let known = match claims.0 == Some(end) {
                true => "it was closed cleanly at",
                false => "it was durable up to",
            };
            return Err(OpenError::Corrupt {
                file: dir.display().to_string(),
                position: wal.end.get(),
                reason: format!("the WAL ends there, but {known} {end}"),
            });
        }
        Ok(Self {
            kept: kept_among(
                &storage
                    .list(dir)
                    .map_err(|error| OpenError::io(dir, error))?,
            ),
            dir: dir.to_owned(),
            wal_state,
            checkpoint: start.end,
            clean_shutdown: marker.map(|(epoch, _)| epoch),
            wal,
        })
    }
}

/// Finds the newest checkpoint in a WAL whose oldest files are gone.
fn search(
    storage: &dyn Storage,
    files: &[(Lsn, PathBuf)],
    (claims, bugs): ((Option<Lsn>, Option<Lsn>), BugSet),
) -> Result<Start, OpenError> {
    let (first, path) = files.first().expect("the caller saw it");
    tracing::info!("no file names a checkpoint: the WAL is searched for one");
    let origin = ReplayRange {
        from: *first,
        verify: 0,
        claims,
    };
    let mut newest = None;
    replay(storage, files, (origin, bugs), |lsn, record| {
        if let Record::Checkpoint(bytes) = record {
            let (wal_state, as_of) = checkpoint::decode(bytes)?;
            let end = Lsn(lsn.get() + super::frame::frame_len(bytes.len()));
            newest = Some(Start {
                wal_state,
                as_of,
                end,
            });
        }
        Ok(())
    })?;
    newest.ok_or_else(|| missing(path, *first))
}

fn missing(path: &Path, first: Lsn) -> OpenError {
    let reason = format!("it begins at WAL position {first}: the files before it are missing");
    OpenError::corrupt(path, 0, reason)
}
