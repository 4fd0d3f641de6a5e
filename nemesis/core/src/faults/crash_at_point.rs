//! A kill, a power loss or an I/O error exactly at a point of a broker's disk or object store.
//!
//! The disk stops just before the operation, and changes no more until the fault is applied. The
//! fault is skipped if no point comes in time. It is healed when the restarted broker responds.
//!
//! After an I/O error a broker may exit, or give up a partition until an operator restarts it. So
//! healing restarts it in either case.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use rand::Rng as _;
use serde_json::{Map, json};
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, Nesting, Outage, Runtimes};
use super::points::{
    AT_POINTS, NEVER_OCCURRED, Points, WAITED_IN_VAIN, describe, draw_points, invalid_points,
};
use super::{Action, IoErrorAtPoint, KillAtPoint, PowerLossAtPoint};
use crate::agent::disk::{PointReport, PointRequest};
use crate::cluster::{DiskOrder, NodeState};
use crate::effect::process::{start, state, verify_responsive, verify_stopped};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, Moment, with_timeout};
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;

const CRASH: Definition = Definition {
    runtimes: Runtimes::FUSE.sim("the operation fails, and the broker stops at its next `await`"),
    ..AT_POINTS
};

pub(super) const KILL: Definition = Definition {
    name: "kill-at-point",
    about: "kill -9 of a broker just before a chosen operation on its disk",
    effects: &[FaultEffect::Kill, FaultEffect::Slowness],
    outage: Outage::OneProcess,
    nesting: Nesting::Inner,
    draw: |draw| Action::KillAtPoint {
        target: Some(draw.target()),
        points: draw_points(draw),
        skip: draw.rng.random_range(0..DRAWN_SKIP),
        within_ms: DRAWN_WITHIN_MS,
    },
    ..CRASH
};

pub(super) const POWER_LOSS: Definition = Definition {
    name: "power-loss-at-point",
    about: "power loss of a broker just before a chosen operation on its disk",
    effects: &[FaultEffect::PowerLoss],
    outage: Outage::Machines,
    loses_unsynced: true,
    draw: |draw| Action::PowerLossAtPoint {
        target: Some(draw.target()),
        points: draw_points(draw),
        skip: draw.rng.random_range(0..DRAWN_SKIP),
        within_ms: DRAWN_WITHIN_MS,
        torn: draw.rng.random(),
    },
    ..CRASH
};

pub(super) const IO_ERROR: Definition = Definition {
    name: "io-error-at-point",
    about: "a chosen operation on a broker's disk fails, and the broker is restarted later",
    effects: &[FaultEffect::Kill, FaultEffect::Slowness],
    outage: Outage::OneProcess,
    draw: |draw| Action::IoErrorAtPoint {
        target: Some(draw.target()),
        points: draw_points(draw),
        skip: draw.rng.random_range(0..DRAWN_SKIP),
        within_ms: DRAWN_WITHIN_MS,
    },
    ..CRASH
};

const DRAWN_SKIP: u32 = 4;
const DRAWN_WITHIN_MS: u32 = 5_000;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A disk fails the operations of a killed process, which could otherwise not exit. If it cannot
/// see that process, it is told to after this time.
const KILL_SEEN_WITHIN: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Crash {
    Kill,
    PowerLoss { torn: bool },
    IoError,
}

impl KillAtPoint {
    fn crash(&self) -> Crash {
        Crash::Kill
    }

    fn milder_action(&self) -> Option<Action> {
        let target = self.target.clone()?;
        Some(Action::Kill { target })
    }
}

impl PowerLossAtPoint {
    fn crash(&self) -> Crash {
        Crash::PowerLoss { torn: self.torn }
    }

    fn milder_action(&self) -> Option<Action> {
        Some(Action::KillAtPoint {
            target: self.target.clone(),
            points: self.points.clone(),
            skip: self.skip,
            within_ms: self.within_ms,
        })
    }
}

impl IoErrorAtPoint {
    fn crash(&self) -> Crash {
        Crash::IoError
    }

    fn milder_action(&self) -> Option<Action> {
        let target = self.target.clone()?;
        Some(Action::Kill { target })
    }
}

macro_rules! behavior {
    ($($action:ident),+) => {$(
        #[async_trait]
        impl Behavior for $action {
            fn describe(&self) -> String {
                describe(self.target.as_ref(), "any broker", &self.points)
            }

            /// The target may no longer lead when it reaches the point.
            fn forces_election(&self) -> bool {
                false
            }

            fn milder(&self) -> Option<Action> {
                self.milder_action()
            }

            fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
                invalid_points(&self.points)
            }

            async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
                Some(Box::new(CrashEffect {
                    points: Points::resolve(resolution, &self.points),
                    skip: self.skip,
                    within: Duration::from_millis(self.within_ms.into()),
                    crash: self.crash(),
                    victim: OnceLock::new(),
                    is_restarted: AtomicBool::new(false),
                }))
            }
        }
    )+};
}

behavior!(KillAtPoint, PowerLossAtPoint, IoErrorAtPoint);

struct CrashEffect {
    points: Points,
    skip: u32,
    within: Duration,
    crash: Crash,
    /// The node whose disk has stopped.
    victim: OnceLock<NodeId>,
    /// Whether healing has restarted it after an I/O error.
    is_restarted: AtomicBool,
}

impl CrashEffect {
    fn victim(&self) -> NodeId {
        *self.victim.get().expect("its moment has come")
    }

    async fn fail_operation(&self, context: &Context) -> Result<(), Failure> {
        let tag = self.points.tag.clone();
        let fail = PointRequest::Fail { tag };
        self.points.send(context, self.victim(), &fail).await?;
        Ok(())
    }

    async fn release(&self, context: &Context, node: NodeId) -> Result<PointReport, Failure> {
        let release = self.points.release();
        self.points.send(context, node, &release).await
    }

    /// Makes a node the victim, and lets the other disks go on.
    async fn choose(
        &self,
        context: &Context,
        node: NodeId,
        report: PointReport,
    ) -> Result<Moment, Failure> {
        self.victim.get_or_init(|| node);
        for &other in self.points.nodes.iter().filter(|other| **other != node) {
            self.release(context, other).await?;
        }
        let mut about = Map::new();
        about.insert("point".to_owned(), json!(report.points.keys().next()));
        about.insert("path".to_owned(), json!(report.path));
        Ok(Moment::Reached(node, about))
    }

    async fn missed(&self, context: &Context) -> Result<Moment, Failure> {
        let mut about = Map::new();
        let why = match self.points.why_they_never_occur(context).await? {
            Some(why) => {
                about.insert(NEVER_OCCURRED.to_owned(), json!(why));
                why
            }
            None if self.skip > 0 => format!(
                "its points did not occur more than {} times (`skip`) within {:?}",
                self.skip, self.within
            ),
            None => format!("none of its points occurred within {:?}", self.within),
        };
        about.insert(WAITED_IN_VAIN.to_owned(), json!(true));
        Ok(Moment::Missed(why, about))
    }

    /// Ends the victim's process, whose thread waits at the point.
    async fn end_process(
        &self,
        context: &Context,
        end: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let unblock = async {
            sleep(KILL_SEEN_WITHIN).await;
            self.fail_operation(context).await?;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            ended = end => ended,
            failed = unblock => failed,
        }
    }
}

#[async_trait]
impl Effect for CrashEffect {
    async fn await_moment(&self, context: &Context) -> Result<Moment, Failure> {
        let stop = PointRequest::Stop {
            tag: self.points.tag.clone(),
            points: self.points.patterns.clone(),
            skip: self.skip,
        };
        self.points.send_to_all(context, &stop).await?;
        let deadline = Instant::now() + self.within;
        // The disks are asked last: a simulated one cannot take back the error of its operation.
        loop {
            let reports = self.points.reports(context).await?;
            let stopped = reports
                .into_iter()
                .find(|(_, report)| report.path.is_some());
            if let Some((node, report)) = stopped {
                return self.choose(context, node, report).await;
            }
            if context.halt.now() {
                return Ok(Moment::Missed("the run is ending".to_owned(), Map::new()));
            }
            if Instant::now() >= deadline {
                return self.missed(context).await;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn withdraw(&self, context: &Context) {
        // A disk that cannot be told goes on by itself.
        let release = self.points.release();
        let _ = self.points.send_to_all(context, &release).await;
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let node = self.victim();
        match self.crash {
            Crash::Kill => {
                let kill = with_timeout(node, "kill", context.cluster.kill(node));
                self.end_process(context, kill).await?;
            }
            Crash::PowerLoss { torn } => {
                let lose_power = context.cluster.disk(node, DiskOrder::LosePower { torn });
                let lose_power = with_timeout(node, "power loss", lose_power);
                self.end_process(context, lose_power).await?;
            }
            Crash::IoError => {}
        }
        self.fail_operation(context).await
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        if self.crash == Crash::IoError {
            return Ok(json!({"operation": "failed"}));
        }
        verify_stopped(context, self.victim()).await?;
        Ok(json!({"process": "gone"}))
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        let node = self.victim();
        self.release(context, node).await?;
        let needs_restart =
            self.crash == Crash::IoError && !self.is_restarted.swap(true, Ordering::Relaxed);
        if needs_restart && !matches!(state(context, node).await?, NodeState::Stopped { .. }) {
            with_timeout(node, "kill", context.cluster.kill(node)).await?;
        }
        start(context, node).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_responsive(context, self.victim()).await
    }
}
