//! The broker as a process: startup, shutdown, restart, and hostile clients.

mod damage;
mod full_disk;
mod groups;
mod hostile;
mod lifecycle;
mod mutual_tls;
mod offline;
mod requests;
mod running;
mod secured;
mod transactions;
