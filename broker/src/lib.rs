//! A reference Kafka-compatible broker that never loses an acknowledged write.
//!
//! Each layer is a crate in a folder beside `src`. This crate assembles them into a [`node`] and a
//! [`process`].
//!
//! # The crates
//!
//! * `base` is pure. It has offsets, epochs, assertions, the switches of seeded bugs, record
//!   batches, and the shapes of requests.
//! * `rules` is pure. It has replication (**start here**), the controller, groups, transactions and
//!   settings.
//! * `runtime` has tasks, threads, locks, clocks, sockets and files, real or simulated.
//! * `log` has the WAL, and the partitions' logs in it.
//! * `meta` has the Raft group (openraft on redb) that runs the controller, and the heartbeats.
//! * `server` has the tasks that run the rules, one handler for each Kafka API, TLS and SASL.
//! * `model` has the model and the random walks over the pure crates.
//!
//! # One produce request, to its acknowledgement
//!
//! This is the path of `acks=all` in fsync mode. `cargo xtask invariants` prints the rules R1 to
//! R12.
//!
//! 1. `runtime/src/net/connection.rs` reads a frame, and `server/src/api/dispatch.rs` decodes it.
//!    On a secured port, the connection has passed `server/src/api/login.rs` first.
//! 2. `server/src/api/produce.rs` has each batch validated, and queues it for its partition.
//! 3. The partition's only writer, `server/src/replica/actor.rs`, asks the rules whether this
//!    broker leads and has enough in-sync replicas (R1), and checks the sequence number. It appends
//!    the batch, and parks the request in `server/src/replica/waiters.rs`.
//! 4. `log/src/committer.rs` gathers the appends of all partitions into one write and one
//!    fdatasync.
//! 5. On each follower, `server/src/replica/fetcher.rs` keeps one long poll open, in a fetch
//!    session that omits idle partitions. The follower appends the batch (R12) and syncs it. The
//!    offset of its next fetch tells the leader so (R2 to R4).
//! 6. `rules/src/replication/leader.rs` raises the high watermark to the lowest log end in the ISR
//!    (R5, R6).
//! 7. The actor publishes a new immutable view (`server/src/replica/view.rs`), which is all that
//!    consumers read. Only then does it complete the request. If leadership ends first, the request
//!    fails.
//!
//! Raft is not on this path. It holds the metadata, but no high watermark or other offset.
//!
//! # Who decides what
//!
//! Each decision has one owner, and a fence that makes the cluster reject a former owner's
//! decision.
//!
//! * The controller decides on leaders, leader epochs, eligible leader replicas (ELR), and the
//!   ISR's shrinking when a broker dies. The fence is Raft's commit. It also completes or cancels a
//!   reassignment, which the leader epoch and the epoch of each log's assignment fence.
//! * A partition's leader proposes the ISR's growth, and its shrinking for lag. The fences are the
//!   leader, partition and broker epochs.
//! * The leader computes the high watermark from the fetches of its own epoch, over the maximal
//!   ISR. It also names the epoch at which a follower diverges. The fence is the leader epoch.
//! * If ISR and ELR are empty, the last leader proposes the longest log, or another replica does if
//!   that leader has a new disk. The fences are the leader and broker epochs.
//! * The leader of a partition of an internal topic decides for its groups or transactions. Its
//!   appends succeed only at the log end that it knows. Further fences are generations, member and
//!   producer epochs, and the transaction's number on markers.
//! * The leader decides how far a log is compacted. The fences are the leader epoch and the log's
//!   revision.
//! * Each replica computes sequence numbers, the last stable offset and the aborted transactions
//!   from its log.
//!
//! # Invariants
//!
//! * Pure code uses no runtime, clock, files or network, so the model explores the code that ships.
//! * The rest takes time from tokio's clock, randomness from the seed, sockets from `net`, files
//!   from `storage` and tasks from `exec`. `harness/tests/tidy/guards.rs` checks both rules.
//! * Each quantity has one writer. Only the leader's core computes a high watermark, only the WAL
//!   syncs the log, and only a partition's own task appends to it. That task and the WAL cleaner
//!   take turns at changing its index.
//! * Records leave a log only through a `ReadBound`, which only a published view makes.
//! * Batches are validated once, and stored as they came. Only the base offset and the leader epoch
//!   change, unless the topic asks for append time or another codec, or is compacted.
//! * A coordinator reveals nothing uncommitted. When an append fails, it rereads its log.
//! * A marker is sent only after its decision is committed, so even a deposed coordinator's marker
//!   is right.
//! * New kinds of metadata are written only when every voter can read them.
//! * A metadata command is validated when it is applied, never before it is proposed.
//! * The requests of a connection take effect in order, and their responses leave in that order.
//!   Only consecutive Produce or OffsetCommit requests overlap.
//! * WAL files are removed oldest first, when nothing in them is live and a durable checkpoint
//!   covers them. A file with unreadable batches is kept outside the WAL.
//! * Appends leave the WAL cleaner room to move a file, so a full disk can be reclaimed.
//! * Nothing is derived from bytes whose checksum was not verified. Derived files can be deleted
//!   without loss.
//! * A truncation is synced before it counts, in both durability modes. A failed fsync is fatal.
//! * ISR membership rests on one log's identity. A swapped log is refused, and an empty replacement
//!   claims nothing.
//! * A broker with a new disk does not vote in Raft until every other voter has told it what it may
//!   have promised before. So a new cluster starts only when all its voters are up.
//! * Locks have an order. Fetch, ListOffsets and Metadata take no lock, except to open a WAL file.
//! * A seeded bug is one branch in one place, whose condition is `false` in the shipped broker.

pub mod admin;
pub mod build;
pub mod cli;
mod data_dir;
mod logging;
pub mod node;
pub mod process;
