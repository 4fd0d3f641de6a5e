//! `digest.json`, which spares an index the reading of every history. It names the history and the
//! release that it was made from, and holds only for those.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use checker_history::read::history_file;
use serde::{Deserialize, Serialize};

use crate::ci::junit;
use crate::digest::{Digest, FILE, SCHEMA};
use crate::{RenderError, folder, overwrite, stored, view};

const RELEASE: &str = env!("CARGO_PKG_VERSION");

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Source {
    release: String,
    history_bytes: u64,
    history_crc32c: u32,
}

#[derive(Serialize)]
struct Written<'a> {
    #[serde(flatten)]
    digest: &'a Digest,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<Source>,
}

#[derive(Deserialize)]
struct SourceField {
    source: Source,
}

impl Source {
    fn of(history: &Path) -> io::Result<Self> {
        let mut checksum = crc32c::Crc32cWriter::new(io::sink());
        let history_bytes = io::copy(&mut File::open(history)?, &mut checksum)?;
        Ok(Self {
            release: RELEASE.to_owned(),
            history_bytes,
            history_crc32c: checksum.crc32c(),
        })
    }

    fn is(&self, history: &Path, digest: &Path) -> io::Result<bool> {
        let read = fs::metadata(history)?;
        let written = fs::metadata(digest)?;
        if self.release != RELEASE || self.history_bytes != read.len() {
            return Ok(false);
        }
        Ok(is_untouched(&read, &written)
            || Self::of(history)?.history_crc32c == self.history_crc32c)
    }
}

/// Unlike the time of modification, the time of change cannot be set back.
#[cfg(unix)]
fn is_untouched(history: &fs::Metadata, digest: &fs::Metadata) -> bool {
    use std::os::unix::fs::MetadataExt as _;
    (history.ctime(), history.ctime_nsec()) < (digest.mtime(), digest.mtime_nsec())
}

/// Without a time of change, only the checksum can tell.
#[cfg(not(unix))]
fn is_untouched(_history: &fs::Metadata, _digest: &fs::Metadata) -> bool {
    false
}

fn is_made_from(digest: &Path, history: &Path) -> bool {
    let Ok(Some(SourceField { source })) = stored::json(digest) else {
        return false;
    };
    source.is(history, digest).unwrap_or(false)
}

impl Digest {
    /// Stores it in `dir`, as the digest of the history that is there now.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn store(&self, dir: &Path) -> Result<(), RenderError> {
        let history = history_file(dir).ok();
        let written = Written {
            digest: self,
            source: history.and_then(|history| Source::of(&history).ok()),
        };
        let text = serde_json::to_string(&written).expect("a digest is JSON");
        crate::write(&dir.join(FILE), &(text + "\n"))
    }

    /// The digest of a run's folder. Its history is checked again unless the stored digest was made
    /// from it, and its report is drawn again if the verdict has changed. Returns `None` if the run
    /// has not ended, or has neither a digest nor a history.
    pub fn current(dir: &Path) -> Option<Self> {
        let path = dir.join(FILE);
        let cached = stored::json::<Self>(&path).unwrap_or_default();
        let cached = cached.filter(|cached| cached.schema == SCHEMA && cached.checked);
        let Ok(history) = history_file(dir) else {
            return cached;
        };
        let earlier = match cached {
            Some(cached) if is_made_from(&path, &history) => return Some(cached),
            None if !dir.join(stored::VERDICT_FILE).exists() => return None,
            cached => cached.map(|cached| cached.verdict),
        };
        let folder = folder::read(dir).unwrap_or_default();
        let digest = folder.digest();
        let is_report_wrong = earlier != Some(digest.verdict) && dir.join(junit::FILE).exists();
        // A folder that cannot be written is merely checked again next time.
        if overwrite::refuse_report(dir, dir).is_ok() {
            let _ = match is_report_wrong {
                true => crate::write_report(&folder, dir, view::MOST_BYTES).map(drop),
                false => digest.store(dir),
            };
        }
        Some(digest)
    }
}
