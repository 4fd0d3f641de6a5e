//! The time limits of a run, in the nanoseconds of its history.

use std::ops::Range;
use std::time::Duration;

use checker_base::Options;
use checker_history::History;
use checker_history::limits::{LimitKind, NamedLimit, STARVED};
use serde_json::Value as Json;

use crate::kind::Kind;

/// The recovery limit if neither the options nor the run specify one.
const DEFAULT_RECOVERY_LIMIT: Duration = Duration::from_secs(30);

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

fn seconds(value: &Json) -> Option<Duration> {
    Duration::try_from_secs_f64(value.as_f64()?).ok()
}

fn stated_recovery_time(history: &History, options: &Options) -> Duration {
    options
        .recovery_limit
        .or_else(|| seconds(history.config.get("recovery-limit-seconds")?))
        .unwrap_or(DEFAULT_RECOVERY_LIMIT)
}

fn recovery_time(history: &History, options: &Options) -> Duration {
    options
        .recovery_limit
        .or_else(|| history.limit(LimitKind::Recovery))
        .unwrap_or_else(|| stated_recovery_time(history, options))
}

/// The recovery limit as the user has stated it, for excuses. Slow responses must not widen those.
pub(crate) fn stated_recovery_limit(history: &History, options: &Options) -> i64 {
    nanos(stated_recovery_time(history, options))
}

/// How long the cluster may take to recover, by the options or else by the run's settings.
pub(crate) fn recovery_limit(history: &History, options: &Options) -> i64 {
    nanos(recovery_time(history, options))
}

/// As in a run, a longer recovery limit raises it.
fn silence_time(history: &History, options: &Options) -> Option<Duration> {
    let recorded = history.limit(LimitKind::Silence)?;
    Some(recorded.max(options.recovery_limit.unwrap_or_default()))
}

/// How long a read may receive nothing new, if the run has recorded that.
pub(crate) fn silence_limit(history: &History, options: &Options) -> Option<i64> {
    silence_time(history, options).map(nanos)
}

/// The limit against which the checker itself times this type of anomaly, if there is one.
pub fn limit_of_check(kind: Kind, history: &History, options: &Options) -> Option<NamedLimit> {
    match kind {
        Kind::NotRecovered | Kind::ProducerStuck | Kind::HangingTransaction => {
            let time = recovery_time(history, options);
            Some(NamedLimit::new(LimitKind::Recovery, time))
        }
        Kind::FetchStuck => {
            let time = silence_time(history, options)?;
            Some(NamedLimit::new(LimitKind::Silence, time))
        }
        _ => None,
    }
}

/// Times a limit without the periods in which the test bed could not run. It is for checks of
/// progress only, because starvation excuses no violation of safety.
pub(crate) struct Timer {
    limit: i64,
    starved: Vec<Range<i64>>,
}

impl Timer {
    pub fn new(history: &History, limit: i64) -> Self {
        let periods = history.observed(STARVED).filter_map(|observation| {
            let lost = nanos(seconds(observation.value.get("seconds")?)?);
            let end = observation.op.completed.time;
            Some(end.saturating_sub(lost)..end)
        });
        let starved = periods.collect();
        Self { limit, starved }
    }

    /// When the limit expires, if it begins at the time `began`.
    pub fn deadline(&self, began: i64) -> i64 {
        let mut deadline = began.saturating_add(self.limit);
        for period in &self.starved {
            if period.end > began && period.start < deadline {
                let lost = period.end.saturating_sub(period.start.max(began));
                deadline = deadline.saturating_add(lost);
            }
        }
        deadline
    }
}

/// The producers' `transaction.timeout.ms`, if it is known and the history's times can be compared
/// with it.
pub(crate) fn transaction_timeout(history: &History) -> Option<i64> {
    let timeout = history.transaction_timeout().map(nanos);
    timeout.filter(|_| history.has_nanosecond_times())
}

#[cfg(test)]
mod tests {
    use checker_history::script::script;
    use serde_json::json;

    use super::*;
    use crate::testing::own;

    const SECOND: i64 = 1_000_000_000;
    const NOT_RECOVERED: &str =
        include_str!("../../../tests/gallery/kafka/not-recovered/bad.jsonl");
    const PRODUCER: &str = include_str!("../../../tests/gallery/kafka/producer-stuck/bad.jsonl");
    const FETCH: &str = include_str!("../../../tests/gallery/kafka/fetch-stuck/bad.jsonl");

    fn starved(from_second: i64, to_second: i64) -> Json {
        json!({
            "time": to_second * SECOND, "process": "sampler", "type": "ok", "f": "observation",
            "value": {"kind": STARVED, "seconds": to_second - from_second},
        })
    }

    #[test]
    fn the_option_comes_first_and_then_the_limit_that_was_in_force() {
        let value = json!({"recovery-limit-seconds": 10, "limits": {"recovery": 50}});
        let config = json!({"process": "sampler", "type": "ok", "f": "config", "value": value});
        let history = script(&config.to_string());
        assert_eq!(recovery_limit(&history, &Options::default()), 50 * SECOND);
        let options = Options::default().with_recovery_limit(Duration::from_secs(5));
        assert_eq!(recovery_limit(&history, &options), 5 * SECOND);
    }

    #[test]
    fn only_starved_time_inside_the_window_moves_a_deadline() {
        let history = script(&format!("{}\n{}", starved(40, 50), starved(75, 80)));
        let timer = Timer::new(&history, 30 * SECOND);
        for (began, deadline) in [(10, 40), (11, 51), (36, 81), (45, 85), (80, 110)] {
            assert_eq!(timer.deadline(began * SECOND), deadline * SECOND, "{began}");
        }
    }

    #[test]
    fn a_stall_counts_only_if_it_was_proven_before_the_starvation() {
        for (kind, history, second_before_deadline) in [
            (Kind::NotRecovered, NOT_RECOVERED, 40),
            (Kind::ProducerStuck, PRODUCER, 40),
            (Kind::FetchStuck, FETCH, 16),
        ] {
            let found = |from| own(&format!("{history}{}", starved(from, 100))).total(kind);
            assert_eq!(found(second_before_deadline), 0, "{kind:?}");
            assert_eq!(found(second_before_deadline + 1), 1, "{kind:?}");
        }
    }

    #[test]
    fn a_fetch_is_stuck_only_after_the_silence_limit() {
        for (limit, expected) in [(6, 1), (7, 0)] {
            let settings = format!(r#""limits":{{"silence":{limit}}},"auto-commit""#);
            let history = FETCH.replace(r#""auto-commit""#, &settings);
            assert_eq!(own(&history).total(Kind::FetchStuck), expected);
        }
    }
}
