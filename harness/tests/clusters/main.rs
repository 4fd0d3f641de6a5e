//! The harness as a user starts it, on real clusters: its own, a driver's, a compose project's,
//! pods; the broker's image; and the clients on mock clusters. One program, so that tests that wait
//! do so side by side.

mod compose;
mod driver;
mod end_to_end;
mod image;
mod kernel;
mod kubernetes;
mod librdkafka;
#[path = "../skipped/mod.rs"]
mod skipped;
mod support;
mod throttling;
mod verdicts;
