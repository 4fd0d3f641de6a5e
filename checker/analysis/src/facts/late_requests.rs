//! The periods in which the nemesis delays or duplicates one type of request. A copy of a request
//! that was sent then may reach the broker after its operation has completed.

use checker_history::client_library::may_have_retried;
use checker_history::{FaultStage, History, NemesisStep, Op};

const DELAY: &str = "delay-request";
const DUPLICATE: &str = "duplicate-request";

/// One fault, between two event numbers.
#[derive(Debug)]
struct Period {
    from: u32,
    to: u32,
    /// The most transactions that the requests of one operation can reach through it.
    affected: u64,
}

/// The periods of some faults.
#[derive(Debug, Default)]
pub(crate) struct LateRequests(Vec<Period>);

fn is_of(step: &NemesisStep, fault: &str, request: &str) -> bool {
    step.fault == fault && step.value["wire"]["request"] == request
}

impl LateRequests {
    /// Collects the faults of `request`, which is named as in a schedule.
    pub fn of(history: &History, request: &str) -> Self {
        let resends = |it: &_| is_of(it, DELAY, request) || is_of(it, DUPLICATE, request);
        Self::of_faults(history, FaultStage::Healed, resends)
    }

    fn of_faults(
        history: &History,
        until: FaultStage,
        is_wanted: impl Fn(&NemesisStep) -> bool,
    ) -> Self {
        let period = |asked: &NemesisStep| {
            let steps = || history.nemesis.iter().filter(|step| step.id == asked.id);
            let ended = steps().find(|it| it.step == until || it.step == FaultStage::Skipped);
            // The nemesis gives its total only at the end. A history without counts means one.
            let total = steps().find_map(|it| it.value["measured"]["all-in-all"]["hit"].as_u64());
            let is_counting = steps().any(|it| it.value["measured"]["hit"].is_u64());
            let hit = match ended.map(|it| it.step) {
                Some(FaultStage::Skipped) => 0,
                Some(_) if !is_counting => 1,
                _ => total.unwrap_or(u64::MAX),
            };
            // A copy follows at most `behind` other requests, and a transaction takes two.
            let behind = asked.value["wire"]["behind"].as_u64();
            Period {
                from: asked.at.seq,
                to: ended.map_or(u32::MAX, |step| step.at.seq),
                affected: behind.map_or(hit, |it| hit.min(it.div_ceil(2).max(1))),
            }
        };
        let asked = history
            .nemesis
            .iter()
            .filter(|it| it.step == FaultStage::Asked);
        Self(asked.filter(|it| is_wanted(it)).map(period).collect())
    }

    /// The sum of [`Period::affected`] over the faults that the operation overlaps.
    fn affected(&self, op: &Op) -> u64 {
        let periods = self.0.iter();
        let periods = periods.filter(|it| op.invoked.seq < it.to && op.completed.seq > it.from);
        periods.map(|it| it.affected).fold(0, u64::saturating_add)
    }

    /// Whether the operation overlaps one of the faults.
    pub fn may_affect(&self, op: &Op) -> bool {
        self.affected(op) > 0
    }
}

/// The requests of one API that transactions may have left in transit.
pub(crate) struct InTransit {
    api: &'static str,
    /// Their sender gets its response as usual, so it cannot know that a copy is in transit.
    duplicates: LateRequests,
    delays: LateRequests,
    dropped_responses: LateRequests,
    other_faults: LateRequests,
}

impl InTransit {
    /// `api` is Kafka's name of the request, and `request` its name in a schedule.
    pub fn of(history: &History, api: &'static str, request: &str) -> Self {
        const DROP: &str = "drop-response";
        let of = |fault| {
            LateRequests::of_faults(history, FaultStage::Healed, |it| is_of(it, fault, request))
        };
        let is_other = |it: &_| !is_of(it, DROP, request);
        Self {
            api,
            duplicates: of(DUPLICATE),
            delays: of(DELAY),
            dropped_responses: of(DROP),
            other_faults: LateRequests::of_faults(history, FaultStage::Verified, is_other),
        }
    }

    fn unanswered(&self, history: &History, op: &Op) -> u64 {
        let apis = history.unanswered(op).into_iter().flatten();
        match (
            history.unanswered_count(op, self.api),
            apis.filter(|it| *it == self.api).count(),
        ) {
            (Some(count), _) => count,
            (None, 0) if may_have_retried(history, op) => self.delays.affected(op).max(1),
            (None, 0) => 0,
            // A client that does not count them may have sent all that the nemesis delayed.
            (None, listed) => self.delays.affected(op).max(listed as u64),
        }
    }

    /// Whether one of the transaction's requests got no response, or may have been duplicated.
    pub fn may_be_repeated(&self, history: &History, op: &Op) -> bool {
        op.transactional && (self.unanswered(history, op) > 0 || self.duplicates.may_affect(op))
    }

    /// The most requests that may reach a broker after the transaction. One whose response was
    /// dropped has arrived, but any other fault may have held one back.
    pub fn left_by(&self, history: &History, op: &Op) -> u64 {
        if self.dropped_responses.may_affect(op) && !self.other_faults.may_affect(op) {
            return 0;
        }
        (self.unanswered(history, op)).saturating_add(self.duplicates.affected(op))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::kind::Kind;
    use crate::testing::own;

    /// Commits 1 and 3, and then fetches 1. The fault is healed before the operation `healed_at`.
    fn regressions(request: &str, healed_at: usize) -> u64 {
        let step = |step| {
            let wire = json!({"wire": "delay-request", "request": request});
            let value = json!({"fault": "delay-request", "id": 1, "step": step, "wire": wire});
            json!({"process": "nemesis", "type": "info", "f": "delay-request", "value": value})
        };
        let mut lines = vec![step("asked")];
        let ops = [
            ("commit-offsets", 1),
            ("commit-offsets", 3),
            ("fetch-offsets", 1),
        ];
        for (at, (f, offset)) in ops.into_iter().enumerate() {
            lines.extend((at == healed_at).then(|| step("healed")));
            let value = json!({"group": "g", "offsets": {"x": offset}});
            let event = |kind| json!({"process": 1, "type": kind, "f": f, "value": value});
            lines.extend(["invoke", "ok"].map(event));
        }
        let lines: String = lines.iter().map(|line| format!("{line}\n")).collect();
        let findings = own(&format!("0 ok send x=1@0 x=2@1 x=3@2\n{lines}"));
        findings.total(Kind::CommittedOffsetRegression)
    }

    #[test]
    fn a_client_that_cannot_tell_may_have_retried_only_during_a_fault() {
        let step = |step| {
            let value = json!({"fault": "pause", "id": 1, "step": step});
            json!({"process": "nemesis", "type": "info", "f": "pause", "value": value})
        };
        let regressions = |verified_at, apart_ms: u64| {
            let mut lines = vec![step("asked")];
            for (f, offset) in [
                ("commit-offsets", 1),
                ("commit-offsets", 3),
                ("fetch-offsets", 1),
            ] {
                let value = json!({"group": "g", "offsets": {"x": offset}});
                for kind in ["invoke", "ok"] {
                    let mut event = json!({"process": 1, "type": kind, "f": f, "value": value});
                    event["unanswered"] = json!("unknown");
                    lines.push(event);
                }
            }
            lines.insert(verified_at, step("verified"));
            for (position, line) in (1_u64..).zip(&mut lines) {
                line["time"] = json!(position * apart_ms * 1_000_000);
            }
            let lines: String = lines.iter().map(|line| format!("{line}\n")).collect();
            own(&format!("0 ok send x=1@0 x=2@1 x=3@2\n{lines}"))
                .total(Kind::CommittedOffsetRegression)
        };
        assert_eq!(regressions(1, 100), 1, "it ended before the first commit");
        assert_eq!(
            regressions(2, 49),
            1,
            "the commit was too quick for a retry"
        );
        assert_eq!(regressions(2, 50), 0, "it ended during the first commit");
    }

    #[test]
    fn only_a_commit_that_the_nemesis_may_have_delayed_explains_a_regression() {
        assert_eq!(regressions("offset-commit", 1), 0);
        assert_eq!(regressions("offset-commit", 0), 1);
        assert_eq!(regressions("heartbeat", 1), 1);
    }
}
