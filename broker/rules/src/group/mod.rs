//! Consumer groups and their committed offsets.
//!
//! A group belongs to one partition of `__consumer_offsets`, whose leader is its coordinator. The
//! logic is pure: [`groups::Groups`] takes a request and a [`turn::Turn`], and adds records and
//! responses to the turn. `broker_server::coordinator` is the shell that runs it.

mod assignor;
mod classic;
mod consumer;
mod embedded;
pub mod groups;
mod member;
mod membership;
mod migration;
pub mod offsets;
mod pending;
pub mod record;
pub mod turn;

pub use member::{Client, Identity, Joiner};
