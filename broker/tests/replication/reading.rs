//! Reading takes no lock.

use std::future::Future;

use broker_runtime::locks;
use broker_server::api::{metadata, offset_for_leader_epoch};
use kafka_protocol::messages::{MetadataRequest, OffsetForLeaderEpochRequest};

use super::client::{Read, list_offsets, produce, read};
use super::cluster::Cluster;
use crate::support::records::{batch, numbered, values};

/// Runs `work` on this thread, and counts the locks that it takes.
async fn locks_of<T>(work: impl Future<Output = T>) -> (T, u64) {
    let before = locks::taken_here();
    let done = work.await;
    (done, locks::taken_here() - before)
}

/// `block_on` polls a test's own future on the test's thread, where nothing else runs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fetch_list_offsets_and_metadata_take_no_lock() {
    let cluster = Cluster::start(1).await;
    let leader = cluster.wait_leader(0).await;
    let ctx = cluster.ctx(leader);
    let (_, taken) =
        locks_of(async { drop(locks::Mutex::new(locks::Lock::TopicIds, ()).lock()) }).await;
    assert_eq!(taken, 1, "the counter counts");
    let appended = produce(ctx, 0, -1, batch(&numbered("a", 50))).await;
    assert_eq!(appended.error_code, 0);

    let at = |offset, max_wait_ms| Read {
        partition: 0,
        offset,
        max_wait_ms,
        max_bytes: 1 << 20,
    };
    let (data, taken) = locks_of(read(ctx, at(0, 0))).await;
    assert_eq!((values(&data).len(), taken), (50, 0), "a fetch");
    // This fetch registers and sleeps until its deadline.
    let (data, taken) = locks_of(read(ctx, at(50, 50))).await;
    assert_eq!((values(&data).len(), taken), (0, 0), "a long poll");
    let (latest, taken) = locks_of(list_offsets(ctx, 7, 0, -1)).await;
    assert_eq!((latest, taken), ((0, 50), 0), "the end");
    let (found, taken) = locks_of(list_offsets(ctx, 7, 0, 1_000)).await;
    assert_eq!((found.0, taken), (0, 0), "by time");
    let all = MetadataRequest::default().with_topics(None);
    let (_, taken) = locks_of(metadata::handle(ctx, 12, all)).await;
    assert_eq!(taken, 0, "metadata");
    let epochs = OffsetForLeaderEpochRequest::default();
    let (_, taken) = locks_of(offset_for_leader_epoch::handle(ctx, 4, epochs)).await;
    assert_eq!(taken, 0, "epochs");
}
