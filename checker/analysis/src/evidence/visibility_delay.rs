//! The declared time for which a broker's offsets may lag what is already known.

use checker_history::declarations::VISIBILITY_DELAY;
use checker_history::{History, Moment, OpId};

/// The bound of such a lag. Unless the user has declared one, it is zero.
#[derive(Clone, Copy)]
pub(crate) struct VisibilityDelay<'h> {
    history: &'h History,
    nanoseconds: i64,
}

impl<'h> VisibilityDelay<'h> {
    /// The lag behind an acknowledgement.
    pub fn of(history: &'h History) -> Self {
        let milliseconds = history.declared_ms(VISIBILITY_DELAY);
        Self {
            history,
            nanoseconds: milliseconds.saturating_mul(1_000_000),
        }
    }

    /// The lag behind what another broker has shown. A leader cannot lag behind itself.
    pub fn between_brokers(history: &'h History) -> Self {
        let mut delay = Self::of(history);
        if !history.is_leaderless() {
            delay.nanoseconds = 0;
        }
        delay
    }

    pub fn is_declared(self) -> bool {
        self.nanoseconds > 0
    }

    /// The latest moment that a request must reflect which is invoked at that moment.
    pub fn before(self, invoked: Moment) -> Moment {
        if !self.is_declared() {
            return invoked;
        }
        let time = invoked.time.saturating_sub(self.nanoseconds);
        let next = self.history.first_event_from(time).min(invoked.seq);
        let seq = next.saturating_sub(1);
        Moment { seq, time }
    }

    /// The event after which every request must reflect that moment.
    pub fn after(self, moment: Moment) -> u32 {
        if !self.is_declared() {
            return moment.seq;
        }
        let time = moment.time.saturating_add(self.nanoseconds);
        self.history.first_event_from(time).max(moment.seq)
    }

    /// Whether `request` must reflect what `earlier`, which had completed before it, has shown.
    pub fn has_passed(self, earlier: OpId, request: OpId) -> bool {
        let known_at = self.history.op(earlier).completed.time;
        let asked_at = self.history.op(request).invoked.time;
        !self.is_declared() || asked_at.saturating_sub(known_at) > self.nanoseconds
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use crate::testing::{names, own};

    fn operation(ms: i64, f: &str, request: &Json, result: &Json) -> String {
        let event = |kind, value| json!({"time": ms * 1_000_000, "process": 1, "type": kind, "f": f, "value": value});
        format!("{}\n{}", event("invoke", request), event("ok", result))
    }

    fn sample(ms: i64, broker: i64, high_watermark: i64) -> String {
        let offsets = json!({"x": {"high-watermark": high_watermark, "epoch": 0, "asked": broker}});
        operation(ms, "list-offsets", &Json::Null, &offsets)
    }

    fn anomalies(is_leaderless: bool, operations: &[String]) -> Vec<&'static str> {
        let config = json!({"time": 0, "process": "sampler", "type": "ok", "f": "config",
            "value": {"visibility-delay": 500, "leaderless": is_leaderless}});
        names(&own(&format!("{config}\n{}", operations.join("\n"))))
    }

    #[test]
    fn a_broker_may_lag_behind_another_by_the_delay_and_never_behind_itself() {
        let lower = |ms, broker| [sample(1, 1, 5), sample(ms, broker, 4)];
        let regression = ["watermark-regression"];
        assert!(anomalies(true, &lower(501, 2)).is_empty());
        assert_eq!(anomalies(true, &lower(502, 2)), regression);
        assert_eq!(anomalies(true, &lower(2, 1)), regression);
        assert_eq!(anomalies(false, &lower(2, 1)), regression);
    }

    #[test]
    fn a_broker_may_lag_behind_a_poll_by_the_delay_only_without_leaders() {
        let is_reported = |is_leaderless, ms| {
            let polled = json!([["poll", {"x": [[0, 7]]}]]);
            let poll = operation(1, "poll", &json!([["poll"]]), &polled);
            let found = anomalies(is_leaderless, &[poll, sample(ms, 2, 0)]);
            found.contains(&"visible-above-watermark")
        };
        assert!(!is_reported(true, 501));
        assert!(is_reported(true, 502));
        assert!(is_reported(false, 2));
    }
}
