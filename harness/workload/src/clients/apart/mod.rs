//! librdkafka clients in subprocesses, so that they can be killed and paused like real ones: with
//! requests in flight, and without a graceful shutdown.
//!
//! * [`protocol`]: the commands and responses between parent and child
//! * [`child`]: the subprocess (`harness client`); [`parent`]: the workload's handle of it
//! * [`slot`]: replacing clients, and the nemesis's faults on them
//!
//! The child encodes and decodes payloads; only values and offsets cross the pipe.

mod child;
mod line;
mod place;
mod talk;
mod work;

pub use child::{serve, serve as obey_orders};
pub use line::Apart;
pub use place::{Place, Places, Tenant};
