//! Throttling by a quota: it is recorded, and clients that wait for the cluster allow for it.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use checker_history::observation::THROTTLED;
use serde_json::json;
use tokio::time::Instant;

use harness_base::history::Recorder;
use harness_base::threads::lock;

/// A shorter throttle time is recorded, but is no reason to wait for longer.
const NOTICEABLE: Duration = Duration::from_millis(100);

/// The requests that quotas apply to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Api {
    Produce,
    Fetch,
}

/// Until when the clients of a run are throttled. They share a principal, and so their quotas.
#[derive(Debug, Default)]
pub struct Throttling {
    until: Mutex<BTreeMap<Api, Option<Instant>>>,
}

impl Throttling {
    /// Records the throttle time of a response, if it had one.
    pub fn note(&self, recorder: &Recorder, api: Api, time: Option<Duration>) {
        let Some(time) = time else { return };
        let millis = time.as_millis() as u64;
        let message = format!("a broker throttled {api:?} requests for {millis} ms");
        let mut all = lock(&self.until);
        if !all.contains_key(&api) {
            notice!("quota: {message}");
        }
        let until = all.entry(api).or_default();
        if time >= NOTICEABLE {
            *until = Some(Instant::now() + time).max(*until);
        }
        drop(all);
        let details = json!({"api": format!("{api:?}"), "throttle-time-ms": millis});
        recorder.observe_with(THROTTLED, message, details);
    }

    /// When the last throttling ends or ended, if that is after `since`.
    pub fn until(&self, api: Api, since: Instant) -> Option<Instant> {
        let all = lock(&self.until);
        all.get(&api)
            .copied()
            .flatten()
            .filter(|until| *until > since)
    }
}
