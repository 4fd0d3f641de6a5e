//! A history's clock. Its origin is arbitrary, so only differences between times mean anything.

use crate::{Acks, Function, History, Op, Outcome};

/// No broker responds in fewer nanoseconds than this. In milli- or microseconds, most do.
const SHORTEST_ROUND_TRIP: i64 = 100_000;
/// The same where the settings name a runtime of the harness, whose brokers share its machine.
const SHORTEST_LOCAL_ROUND_TRIP: i64 = 20_000;
/// Nor does a whole run take fewer.
const SHORTEST_RUN: i64 = 1_000_000;
/// The number of operations, at either end of the history, whose times are examined.
const EXAMINED: usize = 1_000;

impl History {
    /// The times of the first and the last operation, if they are recorded.
    #[doc(hidden)]
    pub fn time_span(&self) -> Option<(i64, i64)> {
        let times = |op: &Op| [op.invoked.time, op.completed.time];
        let first = self.ops.iter().take(EXAMINED).flat_map(times);
        let last = self.ops.iter().rev().take(EXAMINED).flat_map(times);
        let first = first.filter(|time| *time >= 0).min()?;
        Some((first, last.max()?.max(first)))
    }

    /// Whether the times can be compared with settings such as `retention.ms`: they are recorded,
    /// and not so close together that they must be in a coarser unit than nanoseconds.
    #[doc(hidden)]
    pub fn has_nanosecond_times(&self) -> bool {
        let Some((first, last)) = self.time_span() else {
            return false;
        };
        let sends_wait = self.acks() != Some(Acks::Nobody);
        let is_round_trip = |op: &&Op| match op.function {
            Function::Send => sends_wait && op.outcome == Outcome::Ok,
            Function::ListOffsets => op.outcome == Outcome::Ok,
            _ => false,
        };
        let requests = self.ops.iter().take(EXAMINED).filter(is_round_trip);
        let durations = requests.map(|op| op.completed.time.saturating_sub(op.invoked.time));
        // A coarse clock, or a missing invocation, gives a duration of zero.
        let mut durations = Vec::from_iter(durations.filter(|it| *it > 0));
        durations.sort_unstable();
        let quick = durations.get(durations.len() / 4);
        let shortest = match self.config.contains_key("runtime") {
            true => SHORTEST_LOCAL_ROUND_TRIP,
            false => SHORTEST_ROUND_TRIP,
        };
        last - first >= SHORTEST_RUN && quick.is_none_or(|it| *it >= shortest)
    }

    /// The first event that completes an operation at that time or later; `u32::MAX` if none does.
    #[doc(hidden)]
    pub fn first_event_from(&self, time: i64) -> u32 {
        let is_earlier = |op: &Op| op.outcome != Outcome::Open && op.completed.time < time;
        let next = self.ops.get(self.ops.partition_point(is_earlier));
        next.map_or(u32::MAX, |op| op.completed.seq)
    }
}
