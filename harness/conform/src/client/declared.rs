//! The differences that a user has declared. Within its bound, such a failure only differs.

use std::time::Duration;

use super::log::{LATEST, MAX_TIMESTAMP, READ_UNCOMMITTED};
use super::problem::{Outcome, Problem};
use super::response::Response;
use super::{Client, Topic};

fn as_declared(problem: Problem, flag: &str, bound: Duration) -> Outcome {
    let milliseconds = bound.as_millis();
    Err(Problem {
        message: format!(
            "{}, within the declared {flag} of {milliseconds} ms",
            problem.message
        ),
        ..problem
    })
}

impl Client {
    /// The latest offset that is due after a write: the present one, or that after the declared
    /// delay.
    pub(crate) async fn latest_when_due(&self, topic: &Topic) -> Outcome<Response> {
        let latest = async || self.list_offsets(topic, LATEST, READ_UNCOMMITTED).await;
        let first = latest().await?;
        let delay = self.suite.cluster.visibility_delay;
        if delay.is_zero() {
            return Ok(first);
        }
        tokio::time::sleep(delay).await;
        let due = latest().await?;
        let checked = first.equal(
            "the latest offset is",
            first.number("offset"),
            due.number("offset"),
        );
        first.tolerate(checked.or_else(|problem| as_declared(problem, "visibility delay", delay)));
        Ok(due)
    }

    /// Turns the failure of a search for `timestamp`, which should have found the offset `due`,
    /// into a difference if the record that it has found is recent enough.
    pub(super) async fn tolerate_search(
        &self,
        (topic, timestamp, due): (&Topic, i64, i64),
        response: &Response,
        problem: Problem,
    ) -> Outcome {
        let tolerance = self.suite.cluster.search_tolerance;
        let found = response.number("offset");
        // A search that finds a later record makes a consumer skip some.
        let may_be_tolerable = timestamp == MAX_TIMESTAMP || timestamp >= 0 && found < due;
        if tolerance.is_zero() || found < 0 || !may_be_tolerable {
            return Err(problem);
        }
        let Ok(log) = self
            .read(topic, (found.min(due), READ_UNCOMMITTED), 1)
            .await
        else {
            return Err(problem);
        };
        let time_at = |offset| {
            let record = log.records.iter().find(|record| record.offset == offset);
            record.map(|record| record.timestamp)
        };
        let wanted = match timestamp {
            MAX_TIMESTAMP => time_at(due),
            _ => Some(timestamp),
        };
        let too_old_ms = wanted.zip(time_at(found)).map(|(wanted, got)| wanted - got);
        if too_old_ms.is_none_or(|too_old_ms| too_old_ms > tolerance.as_millis() as i64) {
            return Err(problem);
        }
        response.tolerate(as_declared(problem, "search tolerance", tolerance));
        Ok(())
    }
}
