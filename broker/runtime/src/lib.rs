//! The broker's access to tasks, threads, locks, the wall clock, the [`net`] and [`storage`]. With
//! the feature `simulation`, `sim` replaces the machine.

pub mod clock;
pub mod contain;
pub mod exec;
pub mod locks;
mod moment;
pub mod moments;
pub mod net;
#[cfg(feature = "simulation")]
pub mod sim;
pub mod storage;
