//! Skews a broker's wall clock ([`crate::clock`]).
//!
//! The fault is active when the node's clock is off by the configured jump and, with a drift,
//! further off at a later reading. It is healed when the clock is correct and the broker responds.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, InAll, Nesting, Runtimes};
use super::{Action, Clock};
use crate::capability::Capability;
use crate::clock::{ClockReading, Skew};
use crate::effect::process::verify_responsive;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, with_timeout};
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;

pub(super) const CLOCK: Definition = Definition {
    name: "clock",
    about: "a broker's wall clock jumps by seconds to hours, or drifts; its monotonic clock is \
            unaffected",
    effects: &[FaultEffect::Clock],
    needs: &[Capability::Clocks],
    nesting: Nesting::Outer,
    // Whether a real broker's clock can be set depends on the broker.
    in_all: InAll::OnlySimulated,
    runtimes: Runtimes {
        docker: Some(
            "fair: libfaketime shifts the time of Apache Kafka (--target kafka), but not file \
             timestamps; the reference broker's image does not have that library",
        ),
        // It runs only the reference broker, without libfaketime.
        namespaces: None,
        local: None,
        external: None,
        sim: Some("each simulated machine has its own wall clock"),
    },
    draw: |draw| Action::Clock {
        target: draw.target(),
        skew: Skew::draw(&mut draw.rng),
    },
    ..Definition::BASE
};

/// Long enough for a process to reread its clock, and for a drift to become measurable.
const LIMIT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A reading with a round trip of more than twice this is too imprecise.
const MAX_UNCERTAINTY_MS: u64 = 250;
/// The tolerance for a skewed clock.
const SLACK_MS: u64 = 250;
/// The tolerance for a correct clock, which covers rounding to milliseconds.
const CORRECT_MS: u64 = 5;
/// A drift may be applied in steps, so a clock may lag this far behind it.
const STEP: Duration = Duration::from_secs(2);
/// A drift is verified when the offset changed by this much beyond two readings' uncertainty.
const MOVED_MS: u64 = 20;

#[async_trait]
impl Behavior for Clock {
    fn describe(&self) -> String {
        format!("clock of {}: {}", self.target, self.skew.describe())
    }

    fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        self.skew.invalid_field()
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.record("skew", self.skew);
        let (node, skew) = (resolution.node(), self.skew);
        Some(Box::new(ClockEffect { node, skew }))
    }
}

struct ClockEffect {
    node: NodeId,
    skew: Skew,
}

impl ClockEffect {
    async fn set(&self, context: &Context, skew: Skew) -> Result<(), Failure> {
        let setting = context.cluster.set_clock(self.node, skew);
        with_timeout(self.node, "setting the clock", setting).await
    }

    async fn read(&self, context: &Context) -> Result<ClockReading, Failure> {
        let reading = context.cluster.read_clock(self.node);
        let reading = with_timeout(self.node, "reading the clock", reading).await?;
        if reading.within_ms <= MAX_UNCERTAINTY_MS {
            Ok(reading)
        } else {
            Err(Failure::Measured(format!(
                "{:#} took {} ms to report its time",
                self.node,
                reading.within_ms * 2
            )))
        }
    }

    /// Reads the clock until `wanted` accepts a reading. On timeout, returns the last failure.
    async fn until(
        &self,
        context: &Context,
        wanted: impl Fn(&ClockReading, Duration) -> bool,
    ) -> Result<ClockReading, Failure> {
        let began = Instant::now();
        loop {
            let failure = match self.read(context).await {
                Ok(reading) if wanted(&reading, began.elapsed()) => return Ok(reading),
                Ok(reading) => Failure::Measured(format!(
                    "the clock of {:#} is {} ms ahead",
                    self.node, reading.ahead_ms
                )),
                Err(failure) => failure,
            };
            if began.elapsed() > LIMIT {
                return Err(failure);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Whether the clock has this offset, within the tolerance and the reading's uncertainty.
fn is_ahead(reading: &ClockReading, ahead_ms: i64, slack_ms: u64) -> bool {
    reading.ahead_ms.abs_diff(ahead_ms) <= slack_ms + reading.within_ms
}

#[async_trait]
impl Effect for ClockEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        self.set(context, self.skew).await
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let drift = Skew {
            jump_ms: 0,
            ..self.skew
        };
        let slack = SLACK_MS + drift.ahead_ms(STEP).unsigned_abs();
        let jumped =
            |reading: &ClockReading, after| is_ahead(reading, self.skew.ahead_ms(after), slack);
        let jumped = self.until(context, jumped).await?;
        let mut details = json!({"ahead-ms": jumped.ahead_ms, "within-ms": jumped.within_ms});
        if drift != Skew::NONE {
            let moved = |reading: &ClockReading, _| {
                let by = (reading.ahead_ms - jumped.ahead_ms) * i64::from(drift.drift_ppm.signum());
                by >= (MOVED_MS + jumped.within_ms + reading.within_ms) as i64
            };
            let moved = self.until(context, moved).await?;
            details["then-ahead-ms"] = json!(moved.ahead_ms);
        }
        Ok(details)
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        self.set(context, Skew::NONE).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        let mut details = verify_responsive(context, self.node).await?;
        let reading = self.read(context).await?;
        if !is_ahead(&reading, 0, CORRECT_MS) {
            return Err(Failure::Measured(format!(
                "the clock of {:#} is still {} ms ahead",
                self.node, reading.ahead_ms
            )));
        }
        details["ahead-ms"] = json!(reading.ahead_ms);
        Ok(details)
    }
}
