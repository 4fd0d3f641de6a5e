//! The broker as a process: startup, shutdown, restart, and hostile clients.

#[path = "../wire/batch.rs"]
mod batch;
mod full_disk;
mod groups;
#[path = "../wire/hex.rs"]
mod hex;
mod hostile;
mod lifecycle;
#[path = "../wire/raw.rs"]
mod raw;
mod requests;
mod running;
mod secured;
