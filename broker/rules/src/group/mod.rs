//! Consumer groups and their committed offsets.
//!
//! A group belongs to one partition of `__consumer_offsets`, whose leader is its coordinator. The
//! logic is pure: [`groups::Groups`] takes a request and a [`turn::Turn`], and adds records and
//! responses to the turn. `broker_server::coordinator` is the shell that runs it.
//!
//! The partition is `abs(hashCode(id)) % partitions`, as in Kafka. The promises rest on these
//! rules:
//!
//! * No response is sent before its records are below the high watermark, so no commit is lost.
//! * A new coordinator responds only when it has read its whole partition. Before it answers
//!   OffsetFetch, it proves that it still leads by committing a tombstone for partition -1 of the
//!   empty topic name. So no committed offset decreases.
//! * A commit is checked by member id, instance id, and generation or member epoch. As in Kafka 4.3
//!   (KIP-1251), an older member epoch may commit the partitions that it has owned since.
//! * Classic members get only the assignment of their generation. Under KIP-848, a partition is
//!   assigned only when its former owner has revoked it or was removed.
//!
//! A heartbeat writes nothing, so a coordinator that is cut off keeps answering its members. Such a
//! member reads on until it commits or the network heals. A coordinator that meets an unknown
//! record serves nothing of that partition, so that compaction cannot delete what it does not
//! understand.

mod assignor;
mod classic;
mod consumer;
mod embedded;
pub mod groups;
mod member;
mod membership;
mod migration;
pub mod offsets;
mod pending;
pub mod record;
pub mod turn;

pub use member::{Client, Identity, Joiner};
