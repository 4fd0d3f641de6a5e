//! How the length of each limit follows from the flags and the cluster's response time.

use std::time::Duration;

use checker_history::limits::LimitKind;

const DEFAULT_RECOVERY: Duration = Duration::from_secs(30);
const DEFAULT_EXIT: Duration = Duration::from_secs(300);
// A user who asks for a quick recovery does not thereby ask for a quick read, start or stop.
pub const LEAST_RESPONSE: Duration = Duration::from_secs(15);
pub const LEAST_SILENCE: Duration = Duration::from_secs(15);
pub const LEAST_VISIBILITY: Duration = Duration::from_secs(10);
pub const LEAST_START: Duration = Duration::from_secs(120);
pub const LEAST_STOP: Duration = Duration::from_secs(30);
/// A client needs about this many requests in a row to find a leader and write to it.
pub const RESPONSES_PER_RECOVERY: u32 = 10;
pub const RECOVERIES_PER_START: u32 = 4;

/// What is known of the limits before the cluster has responded.
#[derive(Clone, Copy, Debug)]
pub struct Given {
    /// `--recovery-limit`.
    pub recovery: Duration,
    /// `--response-limit`.
    pub response: Option<Duration>,
    /// `--start-limit`.
    pub start: Option<Duration>,
    /// `--visibility-delay`.
    pub visibility_delay: Duration,
    /// `--failover-limit`.
    pub failover: Duration,
    /// `--exit-within`.
    pub exit: Duration,
    /// False in a simulation, which neither the machine's load nor a signal may change.
    pub is_real_time: bool,
    pub(super) start_of_cluster: Duration,
}

impl Default for Given {
    fn default() -> Self {
        Self {
            recovery: DEFAULT_RECOVERY,
            response: None,
            start: None,
            visibility_delay: Duration::ZERO,
            failover: Duration::ZERO,
            exit: DEFAULT_EXIT,
            is_real_time: false,
            start_of_cluster: Duration::ZERO,
        }
    }
}

impl Given {
    /// The length of a limit, if a response usually takes `response_time`.
    pub fn time(&self, kind: LimitKind, response_time: Duration) -> Duration {
        let whole_seconds = (response_time * RESPONSES_PER_RECOVERY).as_secs();
        let recovery = self.recovery.max(Duration::from_secs(whole_seconds));
        let response = self.response.unwrap_or(LEAST_RESPONSE.max(recovery / 2));
        let usual_start = LEAST_START.max(recovery * RECOVERIES_PER_START);
        match kind {
            LimitKind::Response => response,
            LimitKind::Silence => LEAST_SILENCE.max(recovery).max(response),
            LimitKind::Visibility => LEAST_VISIBILITY + self.visibility_delay,
            LimitKind::Start => self.start.unwrap_or(usual_start.max(self.start_of_cluster)),
            LimitKind::Stop => LEAST_STOP.max(recovery),
            LimitKind::Failover => self.failover,
            LimitKind::Exit => self.exit,
            _ => recovery,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn the_flag_of_each_limit_raises_it() {
        for &kind in LimitKind::ALL {
            let mut given = Given::default();
            match kind.flag() {
                "response-limit" => given.response = Some(HOUR),
                "recovery-limit" => given.recovery = HOUR,
                "start-limit" => given.start = Some(HOUR),
                "visibility-delay" => given.visibility_delay = HOUR - LEAST_VISIBILITY,
                "failover-limit" => given.failover = HOUR,
                "exit-within" => given.exit = HOUR,
                other => panic!("--{other} is no flag of a limit"),
            }
            assert_eq!(given.time(kind, Duration::ZERO), HOUR, "{kind:?}");
        }
    }

    #[test]
    fn only_a_slow_cluster_lengthens_the_limits() {
        let seconds = |kind, millis| {
            let response_time = Duration::from_millis(millis);
            Given::default().time(kind, response_time).as_secs()
        };
        assert_eq!(seconds(LimitKind::Recovery, 3_000), 30);
        assert_eq!(seconds(LimitKind::Recovery, 5_000), 50);
        assert_eq!(seconds(LimitKind::Response, 5_000), 25);
        assert_eq!(seconds(LimitKind::Failover, 5_000), 0);
    }
}
