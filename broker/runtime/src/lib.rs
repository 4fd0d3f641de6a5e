//! What the broker takes from its machine besides files and sockets: tasks, threads, locks and the
//! time of day. With the feature `simulation`, `sim` stands in for the machine.

pub mod clock;
pub mod contain;
pub mod exec;
pub mod locks;
mod moment;
pub mod moments;
#[cfg(feature = "simulation")]
pub mod sim;
