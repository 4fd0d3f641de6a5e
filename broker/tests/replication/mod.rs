//! Replication between real brokers in one process, with real logs, sockets and metadata state
//! machine. Only the controller is scripted, so a test controls fencing, leadership and links.

mod client;
mod cluster;
mod failover;
mod flow;
mod protocol;
mod reading;
