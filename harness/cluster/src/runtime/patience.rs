//! Applies the limits of a run to the nemesis and to probes.

use std::time::Duration;

use harness_base::limits::{Limit, Limits};
use nemesis_core::{TimeLimit, TimeLimits};

/// A probe may take this fraction of the time for which a response has been awaited.
const LENGTHENING: u32 = 4;

pub fn for_nemesis(limits: &Limits) -> TimeLimits {
    let named = |limit: Limit| TimeLimit::new(limit.time(), limit.to_string());
    let mut times = TimeLimits::default();
    times.start = named(limits.start());
    times.stop = named(limits.stop());
    times.recovery = named(limits.recovery());
    times.probe = limits.probe_timeout(Duration::ZERO);
    times.response = limits.response().time();
    times.effect = limits.least_client_timeout();
    times
}

/// The timeout of a repeated probe. It is `short` at first, so that a port that never responds
/// delays little, and grows to the response limit.
pub fn lengthened(limits: &Limits, short: Duration, waited: Duration) -> Duration {
    let grown = limits.response().time().min(waited / LENGTHENING);
    limits.probe_timeout(short).max(grown)
}
