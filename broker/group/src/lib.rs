//! Consumer groups and their committed offsets.
//!
//! A group belongs to one partition of `__consumer_offsets`, and that partition's leader is its
//! coordinator. The rules are pure: [`groups::Groups`] takes a request and a [`turn::Turn`], and
//! leaves records and answers in the turn. `broker-coordinator` is the shell around them.

mod assignor;
mod classic;
mod codec;
mod consumer;
mod embedded;
pub mod groups;
mod member;
mod membership;
mod migration;
pub mod offsets;
pub mod record;
pub mod turn;

pub use member::{Client, Identity, Joiner};
