//! The controller's state machine: a [`command`] is applied to the [`state`], which elects leaders
//! ([`controller`]) and publishes an immutable [`image`]. Pure: `broker-meta` runs it under Raft,
//! and the model runs it under every order of events.
//!
//! A broker that lost power may have lost the end of its log without knowing it. Three mechanisms,
//! active in both durability modes, keep the cluster from trusting it:
//!
//! * A graceful shutdown syncs and closes the log, and then records the broker epoch in a marker,
//!   which is durably removed before the next registration. Without it, a broker registers as
//!   unclean, and leaves every ISR and ELR until it has caught up (KIP-966). In fsync mode nothing
//!   that it reported can be missing, so a log that recovery accepts counts as clean. The mode is
//!   stored with the registration, so a restart in fsync mode does not make up for a power loss in
//!   replicated mode.
//! * Each registration gets a higher broker epoch, which fetches and ISR proposals carry, so the
//!   fetches of an earlier incarnation never count (KIP-903). A leader that registers again gets
//!   new leader epochs, because it may have lost an unsynced tail (KAFKA-18106).
//! * A replica that leaves an ISR below `min.insync.replicas` stays eligible (the ELR). It has
//!   every committed record, because nothing can be committed meanwhile. A change of that minimum
//!   empties the ELR if the high watermark may move again. It also raises the partition epoch, so
//!   that a leader cannot shrink its ISR before it knows the new minimum.
//!
//! In fsync mode, a power loss therefore never empties both the ISR and the ELR. From metadata
//! format 8 on, a partition that is created on fewer brokers than its minimum starts with the other
//! replicas in its ELR, because it can commit nothing.

pub mod codec;
pub mod command;
pub mod election;
pub mod image;
pub mod placement;
mod reassignment;
pub mod state;
pub mod users;
