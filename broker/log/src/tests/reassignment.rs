//! Logs that are emptied for a reassignment. `crashes` has them among its operations too.

use std::path::Path;
use std::sync::Arc;

use broker_base::types::{Durability, LeaderEpoch, Lsn, Offset, PartitionEpoch};
use broker_runtime::storage::Storage;
use broker_runtime::storage::memory::{Crash, MemoryStorage};
use bytes::Bytes;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::support::{batch, config, healthy, open, produced, read_all, take, tp};
use crate::dump::{Found, scan_log_on};
use crate::wal_state::WalState;
use crate::{LogConfig, LogStore, PartitionLog, checkpoint};

fn fill(store: &LogStore, log: &mut PartitionLog, batches: u64) {
    for serial in 0..batches {
        let bytes = batch(serial, 2, 300);
        log.append(LeaderEpoch(0), &produced(&bytes)).unwrap();
        while store.commit_pending() {}
    }
}

#[test]
fn a_removed_log_frees_its_files_and_is_in_no_dump() {
    let disk = MemoryStorage::new();
    let store = healthy(&disk);
    let (mut stays, mut leaves) = (take(&store, tp(1, 0)), take(&store, tp(1, 1)));
    fill(&store, &mut stays, 1);
    fill(&store, &mut leaves, 200);
    let (kept, files) = (read_all(&stays.snapshot(), 1000), disk.files().len());
    leaves.reassign(None).unwrap();
    while store.commit_pending() {}
    assert!(disk.files().len() < files / 4, "{:?}", disk.files());
    drop((stays, leaves, store));

    let store = healthy(&disk);
    assert_eq!(read_all(&take(&store, tp(1, 0)).snapshot(), 1000), kept);
    let left = take(&store, tp(1, 1));
    assert_eq!(
        (left.assignment_epoch(), left.written_end()),
        (None, Offset(0))
    );
    let (storage, mut dumped) = (Arc::new(disk) as Arc<dyn Storage>, Vec::new());
    let mut note = |found: Found<'_>| {
        if let Found::Partition { tp, .. } = found {
            dumped.push(tp);
        }
    };
    scan_log_on(&storage, Path::new("log"), &mut note).unwrap();
    assert_eq!(dumped, [tp(1, 0)]);
}

#[test]
fn a_reset_survives_a_power_loss_in_replicated_mode() {
    let disk = MemoryStorage::new();
    let settings = LogConfig {
        durability: Durability::Replicated,
        ..config(1 << 20)
    };
    let (store, _) = open(&disk, settings.clone()).unwrap();
    let mut log = take(&store, tp(1, 0));
    fill(&store, &mut log, 3);
    log.reassign(Some(PartitionEpoch(4))).unwrap();
    let producers = Bytes::from_static(b"who");
    log.restart_with(Offset(9), producers.clone()).unwrap();
    while store.commit_pending() {}
    drop((log, store));
    disk.crash(Crash::LoseUnsynced, &mut ChaCha8Rng::seed_from_u64(0));

    let log = take(&open(&disk, settings).unwrap().0, tp(1, 0));
    assert_eq!(log.assignment_epoch(), Some(PartitionEpoch(4)));
    assert!(log.snapshot().producers().eq([(Offset(9), &producers)]));
}

#[test]
fn a_checkpoint_keeps_its_old_version_until_a_log_is_reassigned() {
    let mut state = WalState::default();
    for (assignment, version) in [(0, 3), (5, 4), (-1, 4)] {
        let assignment = PartitionEpoch(assignment);
        state.partitions.entry(tp(1, 0)).or_default().assignment = assignment;
        let encoded = checkpoint::encode(&state, Lsn(0), true);
        assert_eq!(encoded[0], version);
        let (decoded, _) = checkpoint::decode(&encoded).unwrap();
        assert_eq!(decoded.partitions[&tp(1, 0)].assignment, assignment);
    }
}
