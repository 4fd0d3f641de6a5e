//! The tests of whole brokers. They are one program, so that those that wait overlap with those
//! that compute.

mod cluster;
mod meta;
mod process;
mod replication;
mod support;
mod upgrade;
mod wire;
