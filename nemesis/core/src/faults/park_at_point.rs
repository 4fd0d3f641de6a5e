//! Parks threads at points of a broker's disk, to turn a race of microseconds into one of seconds.
//!
//! A thread waits until another has renamed, deleted or truncated its file or directory, and then
//! goes on while that one waits. The fault is active when a thread has been parked, and skipped if
//! none was by its end. Healing releases them all.
//!
//! Linux locks a file during a write or a sync, so while a thread is parked in one, a second thread
//! can act only on the file's directory. On an object store, a parked request goes on when the same
//! broker replaces or deletes its object.

use std::sync::OnceLock;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::definition::{Behavior, Definition, Nesting};
use super::points::{AT_POINTS, NEVER_OCCURRED, Points, describe, draw_points, invalid_points};
use super::{Action, ParkAtPoint};
use crate::agent::disk::{PointReport, PointRequest};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;

pub(super) const PARK: Definition = Definition {
    name: "park-at-point",
    about: "a thread waits before a chosen operation on its disk, until another thread has taken \
            its file away",
    effects: &[FaultEffect::Slowness],
    nesting: Nesting::Outer,
    draw: |draw| Action::ParkAtPoint {
        target: Some(draw.target()),
        points: draw_points(draw),
        park_ms: draw.delay_ms(),
    },
    ..AT_POINTS
};

/// A parked thread delays a pause of its broker, and the other requests to its disk.
const PARK_MS_MAX: u32 = 10_000;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[async_trait]
impl Behavior for ParkAtPoint {
    fn describe(&self) -> String {
        let place = describe(self.target.as_ref(), "every broker", &self.points);
        format!("{place}, for up to {} ms each time", self.park_ms)
    }

    fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        if !(1..=PARK_MS_MAX).contains(&self.park_ms) {
            return Some(("park-ms", "`park-ms` is from 1 to 10000"));
        }
        invalid_points(&self.points)
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        Some(Box::new(ParkEffect {
            points: Points::resolve(resolution, &self.points),
            limit: Duration::from_millis(self.park_ms.into()),
            in_all: OnceLock::new(),
        }))
    }
}

struct ParkEffect {
    points: Points,
    limit: Duration,
    /// What had happened when the fault was healed.
    in_all: OnceLock<PointReport>,
}

/// What has happened on all nodes together.
fn sum_of(reports: Vec<(NodeId, PointReport)>) -> PointReport {
    let mut sum = PointReport::default();
    for (_, report) in reports {
        sum.add(report);
    }
    sum
}

fn to_json(report: &PointReport) -> Value {
    json!({"parked": report.points, "overtaken": report.overtaken})
}

#[async_trait]
impl Effect for ParkEffect {
    fn waits_for_traffic(&self) -> bool {
        true
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let park = PointRequest::Park {
            tag: self.points.tag.clone(),
            points: self.points.patterns.clone(),
            limit: self.limit,
        };
        self.points.send_to_all(context, &park).await.map(drop)
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let parked = sum_of(self.points.reports(context).await?);
        match parked.points.is_empty() {
            true => Err(Failure::NoTarget("none of its points occurred".to_owned())),
            false => Ok(to_json(&parked)),
        }
    }

    async fn until_held(&self, context: &Context) {
        while self.verify_active(context).await.is_err() {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        let release = self.points.release();
        let reports = self.points.send_to_all(context, &release).await?;
        self.in_all.get_or_init(|| sum_of(reports));
        Ok(())
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        let reports = self.points.reports(context).await?;
        if let Some((node, _)) = reports.iter().find(|(_, report)| !report.points.is_empty()) {
            return Err(Failure::Measured(format!("{node:#} still parks threads")));
        }
        let mut measured = to_json(self.in_all.get_or_init(PointReport::default));
        if let Some(why) = self.points.why_they_never_occur(context).await? {
            measured[NEVER_OCCURRED] = json!(why);
        }
        Ok(measured)
    }
}
