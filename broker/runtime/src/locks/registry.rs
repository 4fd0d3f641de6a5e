//! The registry of locks, with each one's rank and purpose. A thread acquires locks in ascending
//! rank only.

/// A lock's name; [`REGISTRY`] describes each. Many locks may share one (one per peer, for
/// example).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Lock {
    /// The controller connection to one peer.
    PeerConnection,
    /// The reserved block of producer ids.
    ProducerIds,
    /// A store's table of partition logs.
    LogPartitions,
    /// The committer's side of the WAL.
    WalWriter,
    /// The appenders' side of the WAL.
    WalQueue,
    /// WAL files that are open for reading.
    WalOpened,
    /// Raft's log in memory.
    RaftMemory,
    /// The metadata store, when it has no thread.
    MetaWriter,
    /// The disk-full state.
    DiskRoom,
    /// Broker sessions, renewed by heartbeats.
    RaftSessions,
    /// The last contact from the Raft leader.
    RaftContact,
    /// The bootstrap state of a voter with a new store.
    RaftYouth,
    /// In-flight calls to a peer.
    PeerCalls,
    /// The last message from a peer.
    PeerHeard,
    /// The last response from a peer as a Raft follower.
    PeerFollowed,
    /// Connections to the controller port.
    ControllerConnections,
    /// The rate limit on logging faulty connections.
    ListenerComplaints,
    /// The topic id generator.
    TopicIds,
    /// Whose turn it is to change a partition's index.
    WalRelocations,
}

/// The description of one lock.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// The lock.
    pub lock: Lock,
    /// Its name in metrics.
    pub name: &'static str,
    /// Its rank in the lock order.
    pub rank: u16,
    /// The file under `broker/` that creates it.
    pub file: &'static str,
    /// What it guards, who takes it, and what is done under it.
    pub guards: &'static str,
}

impl Lock {
    /// Returns the lock's registry entry.
    pub fn entry(self) -> &'static Entry {
        &REGISTRY[self as usize]
    }
}

const fn entry(
    lock: Lock,
    (rank, name): (u16, &'static str),
    file: &'static str,
    guards: &'static str,
) -> Entry {
    Entry {
        lock,
        name,
        rank,
        file,
        guards,
    }
}

/// All locks, in the order of [`Lock`].
pub const REGISTRY: &[Entry] = &[
    entry(
        Lock::PeerConnection,
        (10, "peer-connection"),
        "meta/src/raft_net.rs",
        "The controller connection to one peer. Held by a task while it connects, so that callers \
         share the attempt.",
    ),
    entry(
        Lock::ProducerIds,
        (15, "producer-ids"),
        "server/src/api/producer_ids.rs",
        "The rest of a block of producer ids. Held while another block is reserved, so that \
         callers share the reservation.",
    ),
    entry(
        Lock::LogPartitions,
        (20, "log-partitions"),
        "log/src/store.rs",
        "The table of partitions' logs. Taken to open, close and delete a partition and for the \
         checkpoint; never to append or to read.",
    ),
    entry(
        Lock::WalWriter,
        (30, "wal-writer"),
        "log/src/committer.rs",
        "The end of the WAL. Only the committer's thread takes it, for a group's write and \
         fdatasync.",
    ),
    entry(
        Lock::WalQueue,
        (40, "wal-queue"),
        "log/src/committer.rs",
        "Frames that wait for the next group. Appenders push one frame, the committer takes all; \
         no IO under it.",
    ),
    entry(
        Lock::WalOpened,
        (50, "wal-opened"),
        "log/src/wal_files.rs",
        "Which WAL files readers have open. Taken once for each opening of a file; reads of open \
         files take none.",
    ),
    entry(
        Lock::RaftMemory,
        (60, "raft-memory"),
        "meta/src/raft_store.rs",
        "Raft's log, vote and snapshot in memory, and the order of their writes. No IO under it, \
         except in simulations.",
    ),
    entry(
        Lock::MetaWriter,
        (70, "meta-writer"),
        "meta/src/store_writer.rs",
        "The metadata database in simulations, where it has no thread of its own.",
    ),
    entry(
        Lock::DiskRoom,
        (80, "disk-room"),
        "runtime/src/storage/room.rs",
        "Whether writes are waiting for free space. Taken with each write of the metadata \
         database.",
    ),
    entry(
        Lock::RaftSessions,
        (90, "raft-sessions"),
        "meta/src/raft.rs",
        "The brokers' sessions, on the active controller. Taken for each heartbeat.",
    ),
    entry(
        Lock::RaftContact,
        (100, "raft-contact"),
        "meta/src/raft.rs",
        "The time of the last message from the Raft leader.",
    ),
    entry(
        Lock::RaftYouth,
        (105, "raft-youth"),
        "meta/src/raft.rs",
        "The recovery of a voter with an empty disk: what the other voters have reported. Used \
         only at the start.",
    ),
    entry(
        Lock::PeerCalls,
        (110, "peer-calls"),
        "meta/src/raft_net.rs",
        "The calls that wait for a peer's response.",
    ),
    entry(
        Lock::PeerHeard,
        (120, "peer-heard"),
        "meta/src/raft_net.rs",
        "The time of the last message on a connection.",
    ),
    entry(
        Lock::PeerFollowed,
        (130, "peer-followed"),
        "meta/src/raft_net.rs",
        "The time at which a peer last responded as a follower.",
    ),
    entry(
        Lock::ControllerConnections,
        (140, "controller-connections"),
        "meta/src/rpc_server.rs",
        "The newest connection of each peer. Read for each call.",
    ),
    entry(
        Lock::ListenerComplaints,
        (150, "listener-complaints"),
        "runtime/src/net/listener.rs",
        "The rate limit of log lines about faulty connections.",
    ),
    entry(
        Lock::TopicIds,
        (160, "topic-ids"),
        "server/src/api/mod.rs",
        "The generator of topic ids. Taken for each new topic.",
    ),
    entry(
        Lock::WalRelocations,
        (35, "wal-relocations"),
        "log/src/relocation.rs",
        "Whether a partition's writer or the WAL cleaner changes its index. Never taken to append \
         or to read; no IO under it.",
    ),
];
