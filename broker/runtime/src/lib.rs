//! The broker's access to tasks, threads, locks and the wall clock. With the feature `simulation`,
//! `sim` replaces the machine.

pub mod clock;
pub mod contain;
pub mod exec;
pub mod locks;
mod moment;
pub mod moments;
#[cfg(feature = "simulation")]
pub mod sim;
