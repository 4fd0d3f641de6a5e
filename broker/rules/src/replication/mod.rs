//! ISR replication of one partition. Start with [`rules`]; [`core`] is the whole replica, which is
//! a [`leader`] or a [`follower`]. Pure: `broker_server::replica` runs it, and the model checks
//! this code.

pub mod alarm;
pub mod assignment;
pub mod cluster;
pub mod core;
mod effect;
pub mod follower;
pub mod isr;
pub mod leader;
pub mod producers;
pub mod progress;
mod settings;
pub mod unclean_recovery;
pub mod watermark;

pub use broker_base::log_facts;

#[cfg(test)]
mod support_test;
