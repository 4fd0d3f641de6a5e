//! Stored runs, their confidence bounds, and output for CI servers.

pub mod ci;
pub mod confidence;
pub mod stored;
