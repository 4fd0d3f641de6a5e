//! The wire protocol, byte by byte: one broker with the real dispatch, log and replica, and an
//! in-process controller. Expected bytes are written by hand from Kafka's message definitions, not
//! produced by the library that the broker encodes with.

mod broker;
mod data;
mod discovery;
mod order;
mod topics;
