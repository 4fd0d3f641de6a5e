//! The harness as a user starts it, on real clusters: its own, a driver's, a compose project's,
//! pods; and the broker's image. One program, so that tests that wait do so side by side.

mod compose;
mod driver;
mod end_to_end;
mod image;
mod kernel;
mod kubernetes;
#[path = "../skipped/mod.rs"]
mod skipped;
mod support;
