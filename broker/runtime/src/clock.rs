//! The wall clock, used only for record timestamps. All waits and timeouts use tokio's clock.

/// Milliseconds since 1970. A simulation uses the machine's clock, which starts on a fixed date.
pub fn unix_millis() -> i64 {
    #[cfg(feature = "simulation")]
    if let Some(world) = crate::sim::world::current() {
        return world.unix_millis();
    }
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    // With a clock before 1970, retention deletes nothing.
    since.map_or(0, |since| {
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    })
}
