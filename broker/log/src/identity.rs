//! The identity file: a log's id and the broker that owns it. Written when the log is created, and
//! checked before recovery.
//!
//! A broker's ISR memberships are stored in the metadata but depend on its log. A log that was
//! lost, swapped with another broker's, or opened under another broker id must not be mistaken for
//! the one behind those memberships.

use std::io;
use std::path::Path;

use broker_base::types::BrokerId;
use broker_runtime::storage::{Storage, read_small};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::error::OpenError;

/// Name of the identity file in the log directory.
const FILE: &str = "identity";

/// Identity of one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogIdentity {
    /// The broker that owns the log.
    pub broker: BrokerId,
    /// A random id, generated when the log was created.
    pub log: Uuid,
}

/// A log's id and state at the time it was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogFound {
    /// The log's id.
    pub id: Uuid,
    /// The log has no records, and may have just been created.
    pub empty: bool,
}

impl LogIdentity {
    /// Reads the identity in `dir`, if any. Fails if it is another broker's.
    pub(super) fn read(self, storage: &dyn Storage, dir: &Path) -> Result<Option<Self>, OpenError> {
        let path = dir.join(FILE);
        let file = path.display().to_string();
        let text = read_small(storage, &path).map_err(|source| OpenError::Io {
            dir: file.clone(),
            source,
        })?;
        let Some(text) = text else {
            return Ok(None);
        };
        let found: Self = serde_json::from_slice(&text).map_err(|error| OpenError::Corrupt {
            file,
            position: 0,
            reason: format!("it does not say whose log this is: {error}"),
        })?;
        if found.broker != self.broker {
            return Err(OpenError::Foreign {
                dir: dir.display().to_string(),
                owner: found.broker,
                asked: self.broker,
            });
        }
        Ok(Some(found))
    }

    /// Writes the identity into `dir` durably, before any partition's first record.
    pub(super) fn write(self, storage: &dyn Storage, dir: &Path) -> io::Result<()> {
        let text = serde_json::to_vec(&self).expect("a number and an id");
        storage.replace(&dir.join(FILE), &text)
    }
}
