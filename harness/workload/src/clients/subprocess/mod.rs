//! Clients in subprocesses: the adapters of other libraries, and librdkafka's. A client that
//! crashes, hangs or meets a fault is killed like a real one, with its requests in flight.
//!
//! * [`protocol`]: the commands and responses; [`config`] and [`outcomes`]: what they stand for
//! * [`child`]: librdkafka's adapter (`harness client`)
//! * [`connection`]: the pipes to a process; [`parent`]: the workload's handle of a client in it
//! * [`librdkafka`]: the start of librdkafka's process, and its crashes and deadlocks
//! * [`slot`]: replacing clients, and the nemesis's faults on them

mod child;
mod config;
mod connection;
mod librdkafka;
mod outcomes;
mod parent;
mod protocol;
mod slot;
mod work;

pub use child::serve;
pub use connection::announced_features;
pub(super) use outcomes::killed;
pub use parent::SubprocessClient;
pub use slot::{ClientSlot, ClientSlots, SlotOccupant};
pub(crate) use work::Work;
