//! Simulated machines: processes and the network between them.
//!
//! Everything runs on one thread under tokio's paused clock, which jumps to the next timer when all
//! tasks are idle, so idle time is free. All randomness comes from one seeded generator, in an
//! order that the seed determines, so a run is exactly reproducible. The seams lead here: `exec`
//! spawns tasks in the calling process, and `net` connects machines. Files are `storage::memory`.
//!
//! Why not turmoil:
//! * Its network faults apply to pairs of hosts; ours name ports (a partition that spares the
//!   controller port, a delay on the replication port).
//! * It has no retransmission, so a healed partition leaves connections dead. TCP would revive them
//!   and deliver the old messages, which is the hazard that epochs guard against.
//! * It cannot pause a process (SIGSTOP).
//! * Its crash runs destructors before the disk drops unsynced data.
//! * It does work for every simulated millisecond.
//!
//! Compiled only with the feature `simulation`, which release builds of the broker lack.

pub mod net;
mod pipe;
pub mod process;
pub mod world;

pub use process::{Process, ProcessStatus};
pub use world::{Cut, Delay, Links, RuleCount, Watcher, World};
