//! The faults under which a supporting service keeps what it has acknowledged.

use nemesis_core::{FaultKind, Target};

/// A supporting service that faults may aim at.
#[derive(Clone, Debug)]
pub struct Service {
    pub name: String,
    /// The kinds under which it keeps what it has acknowledged.
    pub survives: Vec<FaultKind>,
}

impl Service {
    /// `is_durable` says that it loses nothing when it is killed or loses power.
    pub fn new(name: String, has_disk: bool, is_durable: bool) -> Self {
        let survives = |kind: &FaultKind| match *kind {
            // A ledger has only the points of brokers.
            _ if kind.is_at_points() => false,
            _ if kind.is_of_disks() && !has_disk => false,
            FaultKind::SlowDisk | FaultKind::Pause => true,
            // These destroy what was synced.
            FaultKind::BitFlip | FaultKind::Truncation | FaultKind::NewDisk => false,
            _ if kind.is_of_disks() || kind.stops_brokers() => is_durable,
            _ => true,
        };
        Self {
            name,
            survives: FaultKind::every().filter(survives).collect(),
        }
    }

    pub(crate) fn target(&self) -> Target {
        Target::Service {
            name: self.name.clone(),
            instance: None,
        }
    }
}
