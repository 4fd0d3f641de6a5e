//! Retries requests that exceed a quota of partition changes (`controller_mutation_rate`).

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Conn, RequestError};

/// For a broker that states no throttle time.
const BACKOFF: Duration = Duration::from_millis(500);

/// How long one operation may still wait for the quota.
pub(super) struct QuotaWait {
    deadline: Instant,
    reported: bool,
}

impl QuotaWait {
    pub fn at_most(limit: Duration) -> Self {
        Self {
            deadline: Instant::now() + limit,
            reported: false,
        }
    }

    /// Whether to repeat the request that ended in `result`. Waits for the throttle time first.
    pub async fn retries(&mut self, conn: &Conn, result: &Result<(), RequestError>) -> bool {
        let Err(RequestError::Refused { what, code, .. }) = result else {
            return false;
        };
        let wait = conn.throttle_time.max(BACKOFF);
        if code != "THROTTLING_QUOTA_EXCEEDED" || Instant::now() + wait > self.deadline {
            return false;
        }
        if !std::mem::replace(&mut self.reported, true) {
            notice!(
                "{what} exceeds the cluster's quota of partition changes; retrying in {wait:?}"
            );
        }
        sleep(wait).await;
        true
    }
}
