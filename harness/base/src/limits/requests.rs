//! How long one request waits for its response.
//!
//! Each caller names a short timeout, so that a broker that a fault has silenced holds up nobody.
//! During the faults that timeout applies, unless the API was slower than that before them. At all
//! other times silence counts against the broker, so a request gets the response limit.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::time::Duration;

use checker_history::limits::LimitKind;
use tokio::time::{Instant, timeout};

use super::{Expired, Limits, Unmet};
use crate::interrupt;

/// During faults, a timeout is at least this many times the usual response time.
pub(super) const HEADROOM: u32 = 3;
/// The usual response time of an API is the median of its last so many.
const SAMPLES: usize = 7;
/// These stand for the cluster's response time, because they wait for no other party.
const IMMEDIATE_APIS: [&str; 3] = ["ApiVersions", "Metadata", "ListOffsets"];
/// A broker holds these back on purpose, for a time that their callers allow for.
const WAITING_APIS: [&str; 3] = ["Fetch", "JoinGroup", "SyncGroup"];
/// Any other response is overdue after this time, even if the user's limit lets its caller wait on.
const SLOW_RESPONSE: Duration = Duration::from_millis(2_500);
/// How often an overdue request looks whether a fault or an interrupt has ended its wait.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FaultStage {
    Before,
    /// Limits that belong to no run stay here, so they lengthen no timeout.
    #[default]
    During,
    After,
}

/// Counts how often faults have ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Period(u64);

#[derive(Debug, Default)]
pub(super) struct Requests {
    stage: FaultStage,
    period: Period,
    /// By API, the last response times before the first fault.
    times: BTreeMap<&'static str, VecDeque<Duration>>,
    /// The last request that got no response within the response limit.
    unanswered: Option<Expired>,
    slowest_overdue: Duration,
    /// The first request that failed through a defect of the harness.
    own_failure: Option<String>,
    /// The first crash of librdkafka, which a malformed response may have caused.
    crash: Option<String>,
}

impl Requests {
    pub fn begin_run(&mut self) {
        self.enter(FaultStage::Before);
        self.unanswered = None;
        self.own_failure = None;
        self.crash = None;
        self.slowest_overdue = Duration::ZERO;
    }

    fn enter(&mut self, stage: FaultStage) {
        if self.stage == FaultStage::During && stage != FaultStage::During {
            self.period.0 += 1;
        }
        if self.stage == FaultStage::Before && stage == FaultStage::During {
            // One slow response, as to CreateTopics, must not lengthen the sessions of a whole run.
            let repeated = self.times.iter().filter(|(_, times)| times.len() > 2);
            let slowest_usual = repeated.map(|(api, _)| self.usual_time(api)).max();
            self.slowest_overdue = self.slowest_overdue.min(slowest_usual.unwrap_or_default());
        }
        self.stage = stage;
    }

    pub(crate) fn response_time(&self) -> Duration {
        let times = IMMEDIATE_APIS.iter().map(|api| self.usual_time(api));
        times.max().unwrap_or_default()
    }

    fn usual_time(&self, api: &str) -> Duration {
        let Some(times) = self.times.get(api) else {
            return Duration::ZERO;
        };
        let mut sorted = Vec::from_iter(times);
        sorted.sort_unstable();
        *sorted[(sorted.len() - 1) / 2]
    }

    fn note_response(&mut self, api: &'static str, time: Duration) {
        if self.stage == FaultStage::Before {
            let times = self.times.entry(api).or_default();
            times.push_front(time);
            times.truncate(SAMPLES);
        }
    }
}

impl Limits {
    /// From now on, a broker may be silent because of what the harness does to it.
    pub fn begin_faults(&self) {
        self.state().requests.enter(FaultStage::During);
    }

    /// From now on, silence counts against a broker.
    pub fn end_faults(&self) {
        self.state().requests.enter(FaultStage::After);
    }

    /// Forgets the response times so far, because brokers that start are slower than usual.
    pub fn forget_response_times(&self) {
        let requests = &mut self.state().requests;
        requests.times.clear();
        requests.slowest_overdue = Duration::ZERO;
    }

    /// The timeout for a probe that silence must end quickly: `short`, or more on a slow cluster.
    pub fn probe_timeout(&self, short: Duration) -> Duration {
        short.max(self.state().requests.response_time() * HEADROOM)
    }

    /// The timeout for an exchange that begins now, and cannot be prolonged later.
    pub fn current_timeout(&self, short: Duration) -> Duration {
        let is_interrupted = self.state().given.is_real_time && interrupt::is_interrupted();
        let has_faults = self.state().requests.stage == FaultStage::During;
        match has_faults || is_interrupted {
            true => self.probe_timeout(short),
            false => short.max(self.response().time()),
        }
    }

    /// The timer for a connection that is opened now.
    pub fn request_timer(&self) -> RequestTimer {
        RequestTimer {
            limits: self.clone(),
            worked_in: self.state().requests.period,
        }
    }

    /// The last request that got no response within the response limit.
    pub fn unanswered_request(&self) -> Option<Expired> {
        self.state().requests.unanswered.clone()
    }

    /// Like [`Limits::unanswered_request`], and forgets it.
    pub fn take_unanswered_request(&self) -> Option<Expired> {
        self.state().requests.unanswered.take()
    }

    /// The longest wait for an overdue response, while no fault was in effect.
    pub fn slowest_overdue_response(&self) -> Duration {
        self.state().requests.slowest_overdue
    }

    /// Notes that a request has failed through a defect of the harness. Its caller may retry until
    /// a limit expires, which then proves nothing about the cluster.
    pub fn note_own_failure(&self, why: String) {
        self.state().requests.own_failure.get_or_insert(why);
    }

    pub fn own_failure(&self) -> Option<String> {
        self.state().requests.own_failure.clone()
    }

    pub fn note_crash(&self, what: String) {
        self.state().requests.crash.get_or_insert(what);
    }

    pub fn crash(&self) -> Option<String> {
        self.state().requests.crash.clone()
    }
}

/// Times the requests of one connection.
#[derive(Clone, Debug)]
pub struct RequestTimer {
    limits: Limits,
    /// A fault may leave a connection dead without closing it. So only a connection that is known
    /// to have worked since then gets the response limit.
    worked_in: Period,
}

impl RequestTimer {
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Awaits the `response` to a request of `api` from the broker at `address`, for at least the
    /// time `short`. The error is the time after which it gave up.
    pub async fn await_response<T, E>(
        &mut self,
        api: &'static str,
        address: &str,
        short: Duration,
        response: impl Future<Output = Result<T, E>>,
    ) -> Result<Result<T, E>, Duration> {
        let began = Instant::now();
        let (limit, sent_in, is_real_time) = {
            let state = self.limits.state();
            let limit = state.limit(LimitKind::Response);
            (limit, state.requests.period, state.given.is_real_time)
        };
        let is_interrupted = || is_real_time && interrupt::is_interrupted();
        let wait = limit.wait(&is_interrupted);
        let mut response = pin!(response);
        let mut step = short;
        let mut waited = Duration::ZERO;
        loop {
            let outcome = timeout(step, &mut response).await;
            waited += step;
            step = POLL_INTERVAL;
            let requests = &mut self.limits.state().requests;
            if let Ok(result) = outcome {
                if result.is_ok() {
                    requests.note_response(api, began.elapsed());
                    self.worked_in = sent_in;
                    let usual_at_most = match WAITING_APIS.contains(&api) {
                        true => short,
                        false => short.min(SLOW_RESPONSE),
                    };
                    let had_no_fault =
                        requests.stage != FaultStage::During && sent_in == requests.period;
                    if had_no_fault && began.elapsed() > usual_at_most {
                        requests.slowest_overdue = requests.slowest_overdue.max(began.elapsed());
                    }
                }
                return Ok(result);
            }
            let is_undisturbed =
                requests.stage != FaultStage::During && self.worked_in == requests.period;
            let is_usual = waited < requests.usual_time(api) * HEADROOM;
            match wait.check(format_args!("broker {address} did not respond to {api}")) {
                Ok(()) if is_undisturbed => {}
                // An interrupted run still has to remove its topics from a slow cluster.
                Ok(()) | Err(Unmet::Interrupted(_)) if is_usual => {}
                Err(Unmet::Expired(expired)) if is_undisturbed => {
                    requests.unanswered = Some(expired);
                    return Err(short.max(limit.time()));
                }
                _ => return Err(waited),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Given;
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Whether a request with a timeout of one second gets a response that takes so many seconds.
    async fn is_answered(timer: &mut RequestTimer, seconds: u32) -> bool {
        let response = async {
            let _ = timeout(SECOND * seconds, std::future::pending::<()>()).await;
            Ok::<(), ()>(())
        };
        let result = timer.await_response("Metadata", "b:1", SECOND, response);
        result.await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn without_faults_a_request_gets_the_response_limit() {
        let limits = Limits::new(Given::default());
        assert!(is_answered(&mut limits.request_timer(), 14).await);
        assert_eq!(limits.unanswered_request(), None);
        assert!(!is_answered(&mut limits.request_timer(), 16).await);
        let expired = limits.unanswered_request().unwrap();
        assert_eq!(expired.limit(), limits.response());
    }

    #[tokio::test(start_paused = true)]
    async fn during_faults_a_request_gets_three_usual_response_times() {
        let limits = Limits::new(Given::default());
        let timer = &mut limits.request_timer();
        assert!(is_answered(timer, 2).await);
        limits.begin_faults();
        assert!(is_answered(timer, 5).await);
        assert!(!is_answered(timer, 7).await);
        assert_eq!(limits.unanswered_request(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn only_usual_slowness_is_remembered_when_the_faults_begin() {
        for (responses, remembered) in [([0, 5, 0], 0), ([5, 5, 0], 5)] {
            let limits = Limits::new(Given::default());
            for seconds in responses {
                assert!(is_answered(&mut limits.request_timer(), seconds).await);
            }
            assert_eq!(limits.slowest_overdue_response().as_secs(), 5);
            limits.begin_faults();
            assert_eq!(limits.slowest_overdue_response().as_secs(), remembered);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_a_fault_may_have_cut_is_given_up_quickly() {
        let limits = Limits::new(Given::default());
        let older = &mut limits.request_timer();
        limits.begin_faults();
        limits.end_faults();
        assert!(!is_answered(older, 2).await);
        assert_eq!(limits.unanswered_request(), None);
        assert!(is_answered(&mut limits.request_timer(), 14).await);
    }
}
