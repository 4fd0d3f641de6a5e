//! librdkafka clients in subprocesses, so that they can be killed and paused like real ones: with
//! requests in flight, and without a graceful shutdown.
//!
//! * [`protocol`]: the commands and responses between parent and child
//! * [`child`]: the subprocess (`harness client`); [`parent`]: the workload's handle of it
//! * [`slot`]: replacing clients, and the nemesis's faults on them
//!
//! The child encodes and decodes payloads; only values and offsets cross the pipe.

mod child;
mod parent;
mod protocol;
mod slot;
mod work;

pub use child::{serve, serve as obey_orders};
pub use parent::SubprocessClient;
pub(super) use protocol::killed;
pub use slot::{ClientSlot, ClientSlots, SlotOccupant};
pub(crate) use work::Work;

#[doc(hidden)]
#[deprecated = "renamed to the name that it stands for"]
pub use {
    ClientSlot as Place, ClientSlots as Places, SlotOccupant as Tenant, SubprocessClient as Apart,
};
