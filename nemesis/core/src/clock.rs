//! Clock skew, and readings of a node's clock.
//!
//! Only the wall clock is skewed. The monotonic clock stays correct, so timeouts are unaffected and
//! the fault tests only how a broker handles timestamps.

use std::time::Duration;

use rand::Rng;
use rand::seq::IndexedRandom;
use serde::{Deserialize, Serialize};

/// The jumps to draw from: seconds to hours. All are below `producer.id.expiration.ms` (one day),
/// after which Apache Kafka forgets an idle producer and no longer guarantees idempotence.
const JUMPS_MS: [i64; 5] = [2_000, 30_000, 600_000, 3_600_000, 21_600_000];
/// The drifts to draw from, in parts per million. A real quartz drifts by 100 at worst, which would
/// be invisible during a fault of a few seconds.
const DRIFTS_PPM: [i32; 3] = [20_000, 50_000, 100_000];
/// A smaller jump cannot be distinguished from response latency.
const MIN_JUMP_MS: i64 = 1_000;
/// A year and a day. A larger jump is probably in the wrong unit.
const MAX_JUMP_MS: i64 = 366 * 86_400_000;
/// A smaller drift is not measurable within seconds, and a larger one is not plausible as drift.
const DRIFT_PPM: std::ops::RangeInclusive<u32> = 10_000..=200_000;

/// The error of a wall clock. The default is no error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skew {
    /// The jump when the fault starts, in milliseconds. Negative is backwards.
    #[serde(rename = "jump-ms")]
    pub jump_ms: i64,
    /// Microseconds gained each second from then on. Negative values are lost.
    #[serde(rename = "drift-ppm")]
    pub drift_ppm: i32,
}

impl Skew {
    /// A correct clock.
    pub const NONE: Self = Self {
        jump_ms: 0,
        drift_ppm: 0,
    };

    /// Draws a jump, a drift, or both, in either direction.
    pub fn draw(rng: &mut impl Rng) -> Self {
        let jump_ms = *JUMPS_MS.choose(rng).expect("not empty");
        let jump_ms = if rng.random() { jump_ms } else { -jump_ms };
        let drift_ppm = *DRIFTS_PPM.choose(rng).expect("not empty");
        let drift_ppm = if rng.random() { drift_ppm } else { -drift_ppm };
        match rng.random_range(0..4) {
            0 => Self {
                jump_ms: 0,
                drift_ppm,
            },
            1 => Self { jump_ms, drift_ppm },
            _ => Self {
                jump_ms,
                drift_ppm: 0,
            },
        }
    }

    /// Returns the clock's offset in milliseconds at this time after the fault started.
    pub fn ahead_ms(self, after: Duration) -> i64 {
        let after = i64::try_from(after.as_millis()).unwrap_or(i64::MAX);
        let gained = after.saturating_mul(self.drift_ppm.into()) / 1_000_000;
        self.jump_ms.saturating_add(gained)
    }

    /// Returns the field and an error message if the skew is too large, or too small to measure.
    pub fn invalid_field(self) -> Option<(&'static str, &'static str)> {
        let jumps = self.jump_ms == 0
            || (MIN_JUMP_MS..=MAX_JUMP_MS).contains(&self.jump_ms.saturating_abs());
        let drifts = self.drift_ppm == 0 || DRIFT_PPM.contains(&self.drift_ppm.unsigned_abs());
        if self == Self::NONE {
            let what = "this fault does not change the clock; set `jump-ms` or `drift-ppm` to a \
                        value other than 0";
            return Some(("jump-ms", what));
        }
        if !jumps {
            let what = "`jump-ms` must be from 1_000 ms to a year; a negative value sets the clock \
                        back";
            return Some(("jump-ms", what));
        }
        let what = "`drift-ppm` must be from 10_000 to 200_000; a negative value slows the clock \
                    down";
        (!drifts).then_some(("drift-ppm", what))
    }

    /// Describes it: `3600 s ahead, gains 50 ms a second`.
    pub fn describe(self) -> String {
        let mut words = Vec::new();
        if self.jump_ms != 0 {
            let way = if self.jump_ms > 0 { "ahead" } else { "behind" };
            let seconds = self.jump_ms.unsigned_abs() as f64 / 1_000.0;
            words.push(format!("{seconds} s {way}"));
        }
        if self.drift_ppm != 0 {
            let way = if self.drift_ppm > 0 { "gains" } else { "loses" };
            let millis = f64::from(self.drift_ppm.unsigned_abs()) / 1_000.0;
            words.push(format!("{way} {millis} ms per second"));
        }
        words.join(", ")
    }
}

/// A node's wall clock, compared with the local one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    /// Its offset in milliseconds. Negative is behind.
    pub ahead_ms: i64,
    /// The uncertainty in milliseconds: half of the round-trip time.
    pub within_ms: u64,
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn drawn_skews_are_valid() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let drawn: Vec<Skew> = (0..200).map(|_| Skew::draw(&mut rng)).collect();
        assert!(drawn.iter().all(|skew| skew.invalid_field().is_none()));
        for way in [-1, 1] {
            assert!(drawn.iter().any(|skew| skew.jump_ms.signum() == way));
            assert!(
                drawn
                    .iter()
                    .any(|skew| skew.drift_ppm.signum() == way as i32)
            );
        }
        assert!(drawn.iter().any(|skew| skew.jump_ms == 0));
    }

    #[test]
    fn a_clock_jumps_first_and_drifts_then() {
        let skew = Skew {
            jump_ms: -2_000,
            drift_ppm: 50_000,
        };
        assert_eq!(skew.ahead_ms(Duration::ZERO), -2_000);
        assert_eq!(skew.ahead_ms(Duration::from_secs(10)), -1_500);
        assert_eq!(skew.describe(), "2 s behind, gains 50 ms per second");
        assert_eq!(Skew::NONE.ahead_ms(Duration::from_secs(10)), 0);
    }

    #[test]
    fn skews_out_of_range_are_reported() {
        let skew = |jump_ms, drift_ppm| Skew { jump_ms, drift_ppm };
        for (wrong, named) in [
            (skew(0, 0), "jump-ms"),
            (skew(30, 0), "jump-ms"),
            (skew(i64::MIN, 0), "jump-ms"),
            (skew(5_000, 50), "drift-ppm"),
            (skew(0, -1_000_000), "drift-ppm"),
        ] {
            let (field, _) = wrong.invalid_field().expect("a mistake");
            assert_eq!(field, named, "{wrong:?}");
        }
    }
}
