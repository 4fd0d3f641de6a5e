//! The broker's rules, as pure state machines: each takes the time, and returns its effects.
//!
//! * [`replication`]: leaders, followers, the ISR and the high watermark. Start here
//! * [`controller`]: the cluster's metadata, and its elections
//! * [`group`], [`txn`]: the coordinators of groups and transactions
//! * [`config`]: the settings of brokers and topics

pub mod config;
pub mod controller;
pub mod group;
pub mod replication;
pub mod txn;
