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
pub use slot::{ClientSlot, ClientSlots, SlotOccupant};

#[doc(hidden)]
#[deprecated = "renamed to `SubprocessClient`"]
pub type Apart = SubprocessClient;
#[doc(hidden)]
#[deprecated = "renamed to `ClientSlot`"]
pub type Place = ClientSlot;
#[doc(hidden)]
#[deprecated = "renamed to `ClientSlots`"]
pub type Places = ClientSlots;
#[doc(hidden)]
#[deprecated = "renamed to `SlotOccupant`"]
pub type Tenant = SlotOccupant;
