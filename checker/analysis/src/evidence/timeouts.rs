//! The time limits of a run, in the nanoseconds of its history.

use std::time::Duration;

use checker_base::Options;
use checker_history::History;

/// The recovery limit if neither the options nor the run specify one.
const DEFAULT_RECOVERY_LIMIT: Duration = Duration::from_secs(30);

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

/// How long the cluster may take to recover, by the options or else by the run's settings.
pub(crate) fn recovery_limit(history: &History, options: &Options) -> i64 {
    let own = history.config.get("recovery-limit-seconds");
    let own = own.and_then(|limit| Duration::try_from_secs_f64(limit.as_f64()?).ok());
    let limit = options.recovery_limit.or(own);
    nanos(limit.unwrap_or(DEFAULT_RECOVERY_LIMIT))
}

/// The producers' `transaction.timeout.ms`, if it is known and the history's times can be compared
/// with it.
pub(crate) fn transaction_timeout(history: &History) -> Option<i64> {
    let timeout = history.transaction_timeout().map(nanos);
    timeout.filter(|_| history.has_nanosecond_times())
}
