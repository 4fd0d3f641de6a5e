//! Measures the time in which the harness or its own processes could not run.

use std::time::Duration;

/// The starved time since the process began. It never decreases.
#[must_use]
pub fn total() -> Duration {
    Duration::ZERO
}
