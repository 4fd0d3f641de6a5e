//! The broker as a process: startup, shutdown, restart, and hostile clients.

#[path = "../cluster/admin.rs"]
pub mod admin;
#[path = "../cluster/authority.rs"]
mod authority;
#[path = "../wire/batch.rs"]
mod batch;
#[path = "../cluster/client.rs"]
pub mod client;
mod full_disk;
mod groups;
#[path = "../wire/hex.rs"]
mod hex;
mod hostile;
mod lifecycle;
mod mutual_tls;
#[path = "../cluster/transactions/producer.rs"]
pub mod producer;
#[path = "../wire/raw.rs"]
mod raw;
#[path = "../cluster/transactions/reader.rs"]
pub mod reader;
mod requests;
mod running;
mod secured;
mod transactions;

/// Timeout of every wait of `client`.
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(60);
