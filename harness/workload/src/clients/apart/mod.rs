//! Clients of librdkafka in processes of their own, so that they can be killed and frozen as real
//! ones are: with all that they have under way, and without closing anything.
//!
//! * [`talk`]: what is said to such a process, and what it answers
//! * [`child`]: the process itself (`harness client`)
//! * [`mod@line`]: the client as the workload has it; every call is an order and its answer
//! * [`place`]: whose turn it is in a place of the workload, and what the nemesis does to them
//!
//! Payloads are made and read in the process: what goes over the line are values and offsets.

mod child;
mod line;
mod place;
mod talk;
mod work;

pub use child::{serve, serve as obey_orders};
pub use line::Apart;
pub use place::{Place, Places, Tenant};
