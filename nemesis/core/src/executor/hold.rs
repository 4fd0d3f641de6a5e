//! Keeps a fault active for its time, and for that of the faults nested in it.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::{FaultTask, Progress};
use crate::effect::{Context, Effect, Failure, Measured};

/// How often a fault that waits for traffic is measured.
const TRAFFIC_POLL: Duration = Duration::from_millis(250);

impl FaultTask {
    /// When the fault ends, if it takes effect now.
    pub(super) fn end_time(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.fault.for_ms)
    }

    pub(super) async fn hold(&mut self, until: Instant) {
        self.halt.sleep_until(until).await;
        self.until(&self.order.nested).await;
    }

    /// Applies a fault, lets nested ones begin, and waits until it has affected traffic or is over.
    pub(super) async fn apply_and_wait(
        &mut self,
        context: &Context,
        effect: &dyn Effect,
    ) -> (Measured, Instant) {
        if let Err(failure) = effect.apply(context).await {
            return (Err(failure), Instant::now());
        }
        let until = self.end_time();
        self.mark(Progress::Active);
        loop {
            let is_over = timeout(TRAFFIC_POLL, self.hold(until)).await.is_ok();
            match effect.verify_active(context).await {
                Err(Failure::NoTarget(_)) if !is_over => {}
                measured => return (measured, until),
            }
        }
    }
}
