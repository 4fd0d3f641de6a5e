//! The periods in which the nemesis delays or duplicates one type of request. A copy of a request
//! that was sent then may reach the broker after its operation has completed.

use checker_history::{FaultStage, History, NemesisStep, Op};

/// The periods of such faults, as event numbers.
#[derive(Debug, Default)]
pub(crate) struct LateRequests(Vec<(u32, u32)>);

impl LateRequests {
    /// Collects the faults of `request`, which is named as in a schedule.
    pub fn of(history: &History, request: &str) -> Self {
        Self::of_faults(history, request, &["delay-request", "duplicate-request"])
    }

    /// Like [`Self::of`], but only the duplicates. Their sender gets its response as usual, so it
    /// cannot know that a copy is under way.
    pub fn duplicates(history: &History, request: &str) -> Self {
        Self::of_faults(history, request, &["duplicate-request"])
    }

    fn of_faults(history: &History, request: &str, faults: &[&str]) -> Self {
        let steps = |stage| history.nemesis.iter().filter(move |it| it.step == stage);
        let resends = |step: &&NemesisStep| {
            faults.contains(&step.fault.as_str()) && step.value["wire"]["request"] == request
        };
        let period = |asked: &NemesisStep| {
            let healed = steps(FaultStage::Healed).find(|step| step.id == asked.id);
            (asked.at.seq, healed.map_or(u32::MAX, |step| step.at.seq))
        };
        Self(
            steps(FaultStage::Asked)
                .filter(resends)
                .map(period)
                .collect(),
        )
    }

    /// Whether the operation overlaps one of the faults.
    pub fn may_affect(&self, op: &Op) -> bool {
        let mut periods = self.0.iter();
        periods.any(|&(from, to)| op.invoked.seq < to && op.completed.seq > from)
    }
}

/// The transactions that may have left a request of one API under way.
pub(crate) struct InTransit {
    api: &'static str,
    duplicates: LateRequests,
}

impl InTransit {
    /// `api` is Kafka's name of the request, and `request` its name in a schedule.
    pub fn of(history: &History, api: &'static str, request: &str) -> Self {
        let duplicates = LateRequests::duplicates(history, request);
        Self { api, duplicates }
    }

    /// Whether one of the transaction's requests got no response, or may have been duplicated.
    pub fn is_left_by(&self, history: &History, op: &Op) -> bool {
        let mut unanswered = history.unanswered(op).into_iter().flatten();
        op.transactional && (unanswered.any(|it| it == self.api) || self.duplicates.may_affect(op))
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
    fn only_a_commit_that_the_nemesis_may_have_delayed_explains_a_regression() {
        assert_eq!(regressions("offset-commit", 1), 0);
        assert_eq!(regressions("offset-commit", 0), 1);
        assert_eq!(regressions("heartbeat", 1), 1);
    }
}
