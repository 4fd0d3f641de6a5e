//! Clocks that are wrong ([`crate::clock`]).
//!
//! One bites when the node itself, asked for the time, is off by what was ordered, and, where it
//! drifts, by more the next time; it is healed when the node tells the right time, and answers.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Category, Definition, InAll, Nesting, Runtimes};
use super::{Action, Clock, FaultKind};
use crate::clock::{ClockReading, Skew};
use crate::effect::process::runs_and_answers;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, within};
use crate::node::NodeId;

pub(super) const CLOCK: Definition = Definition {
    name: "clock",
    about: "a broker's time of day jumps by seconds to hours, or drifts; it waits as long as ever",
    category: Category::Clock,
    needs: &[],
    nesting: Nesting::Outer,
    // Whether a real broker's clock can be set depends on the broker.
    in_all: InAll::OnlySimulated,
    runtimes: Runtimes {
        docker: Some(
            "fair: Apache Kafka (--target kafka) is told another time by libfaketime, and files \
             keep their true dates; the image of our broker does not have that library",
        ),
        // It runs only the reference broker, without libfaketime.
        namespaces: None,
        local: None,
        external: None,
        sim: Some("each machine has a time of day of its own"),
    },
    commands: &[],
    draw: |draw| Action::Clock {
        target: draw.target(),
        skew: Skew::draw(&mut draw.rng),
    },
};

/// Until a process has looked at its clock again, and a drift has come to something.
const LIMIT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(100);
/// An answer that took longer than twice this says too little about the time.
const WITHIN_MS: u64 = 250;
/// A clock that is wrong as ordered is so up to this much.
const SLACK_MS: u64 = 250;
/// One that is right is so up to this much: milliseconds are cut off here and there.
const RIGHT_MS: u64 = 5;
/// Drifts may be carried out in steps: a clock may be this far behind its drift.
const STEP: Duration = Duration::from_secs(2);
/// A drift has shown when the clock moved by this much more than two readings may be off.
const MOVED_MS: u64 = 20;

#[async_trait]
impl Behavior for Clock {
    fn kind(&self) -> FaultKind {
        FaultKind::Clock
    }

    fn describe(&self) -> String {
        format!("clock of {}: {}", self.target, self.skew.describe())
    }

    fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        self.skew.mistake()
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
        within(self.node, "setting the clock", setting).await
    }

    async fn read(&self, context: &Context) -> Result<ClockReading, Failure> {
        let reading = context.cluster.read_clock(self.node);
        let reading = within(self.node, "reading the clock", reading).await?;
        match reading.within_ms <= WITHIN_MS {
            true => Ok(reading),
            false => Err(Failure::Measured(format!(
                "{} took {} ms to tell the time",
                self.node,
                reading.within_ms * 2
            ))),
        }
    }

    /// Asks until the answer is as wanted; what was wrong with the last one, if it never is.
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
                    "the clock of {} is {} ms ahead",
                    self.node, reading.ahead_ms
                )),
                Err(failure) => failure,
            };
            if began.elapsed() > LIMIT {
                return Err(failure);
            }
            sleep(PAUSE).await;
        }
    }
}

/// Whether a clock is ahead by so much, as far as can be told.
fn is_ahead(reading: &ClockReading, ahead_ms: i64, slack_ms: u64) -> bool {
    reading.ahead_ms.abs_diff(ahead_ms) <= slack_ms + reading.within_ms
}

#[async_trait]
impl Effect for ClockEffect {
    fn nodes(&self) -> Vec<NodeId> {
        vec![self.node]
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        self.set(context, self.skew).await
    }

    async fn bites(&self, context: &Context) -> Measured {
        let drift = Skew {
            jump_ms: 0,
            ..self.skew
        };
        let slack = SLACK_MS + drift.ahead_ms(STEP).unsigned_abs();
        let jumped =
            |reading: &ClockReading, after| is_ahead(reading, self.skew.ahead_ms(after), slack);
        let jumped = self.until(context, jumped).await?;
        let mut told = json!({"ahead-ms": jumped.ahead_ms, "within-ms": jumped.within_ms});
        if drift != Skew::NONE {
            let moved = |reading: &ClockReading, _| {
                let by = (reading.ahead_ms - jumped.ahead_ms) * i64::from(drift.drift_ppm.signum());
                by >= (MOVED_MS + jumped.within_ms + reading.within_ms) as i64
            };
            let moved = self.until(context, moved).await?;
            told["then-ahead-ms"] = json!(moved.ahead_ms);
        }
        Ok(told)
    }

    async fn undo(&self, context: &Context) -> Result<(), Failure> {
        self.set(context, Skew::NONE).await
    }

    async fn gone(&self, context: &Context) -> Measured {
        let mut told = runs_and_answers(context, self.node).await?;
        let reading = self.read(context).await?;
        if !is_ahead(&reading, 0, RIGHT_MS) {
            return Err(Failure::Measured(format!(
                "the clock of {} is still {} ms ahead",
                self.node, reading.ahead_ms
            )));
        }
        told["ahead-ms"] = json!(reading.ahead_ms);
        Ok(told)
    }
}
