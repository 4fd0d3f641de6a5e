//! The flags that raise a run's [limits](harness_base::limits), and when its clients get them.
//!
//! The cluster's response time is the median for ApiVersions, Metadata or ListOffsets before the
//! first fault, whichever is slowest. librdkafka cannot change a timeout while it runs. So in a run
//! with faults, the main phase's clients keep their short timeouts to its end, unless the user
//! gives `--response-limit`. That flag ends at 5 minutes, the most that librdkafka accepts.

use std::time::Duration;

use checker_base::duration;
use harness_base::flag::{Flag, InHunts, Optional, Shrink, Theme};
use harness_base::limits::{Given, LimitKind, Limits};
use harness_workload::clients::ClientSettings;
use harness_workload::workloads::{EXIT_WITHIN, REQUEST_TIMEOUT};
use nemesis_core::Schedule;

use crate::config::Config;
use crate::flags;
use crate::flags::VISIBILITY_DELAY;

/// librdkafka accepts no longer timeout.
const RESPONSE_LIMITS: duration::Limits = duration::Limits::seconds(1, 300);
const START_LIMITS: duration::Limits =
    duration::Limits::seconds(1, 86_400).plausible_up_to_seconds(3_600);
const FAILOVER_LIMITS: duration::Limits =
    duration::Limits::seconds(0, 86_400).plausible_up_to_seconds(900);

harness_base::flags! {
    Faults;

    /// The time within which writes must be acknowledged again while a fault takes down one broker;
    /// 0 turns the check off.
    FAILOVER_LIMIT: Flag<Duration> = Flag::duration(LimitKind::Failover.flag(), FAILOVER_LIMITS)
        .default("0")
        .in_hunts(InHunts::Anywhere)
        .drawn("12s more than four failovers take, in plans with a long outage", |draw, _| {
            if draw.theme == Theme::Outage {
                draw.set(&FAILOVER_LIMIT, Duration::from_secs(draw.speed.failover_limit()));
            }
        });

    /// The time that a broker has to respond to one request while no fault is in effect [default:
    /// half of --recovery-limit, and at least 15s].
    RESPONSE_LIMIT: Optional<Duration> = Flag::duration(LimitKind::Response.flag(), RESPONSE_LIMITS)
        .in_hunts(InHunts::Anywhere)
        .shrunk(Shrink::Keep);

    /// The time that a cluster, a broker, an application or an adapter has to start [default: four
    /// times --recovery-limit, and at least 2m].
    START_LIMIT: Optional<Duration> = Flag::duration(LimitKind::Start.flag(), START_LIMITS)
        .in_hunts(InHunts::Anywhere)
        .shrunk(Shrink::Keep);
}

impl Config {
    /// The limits that follow from the flags alone.
    pub fn limits(&self) -> Limits {
        Limits::new(self.given_limits())
    }

    pub(crate) fn given_limits(&self) -> Given {
        let flags = &self.workload.flags;
        let mut given = Given::default();
        given.recovery = self.workload.get(&flags::RECOVERY_LIMIT);
        given.response = flags.get(&RESPONSE_LIMIT);
        given.start = flags.get(&START_LIMIT);
        given.visibility_delay = flags.get(&VISIBILITY_DELAY);
        given.failover = flags.get(&FAILOVER_LIMIT);
        given.exit = flags.get(&EXIT_WITHIN);
        given.is_real_time = !self.is_simulated();
        given
    }

    /// Whether requests are meant to time out in the whole main phase, whatever the schedule is.
    pub(crate) fn provokes_timeouts(&self) -> bool {
        let has_own_timeout = self.workload.get(&REQUEST_TIMEOUT).is_some();
        has_own_timeout || self.get(&flags::AMBUSH).is_some() || !self.oddities().is_empty()
    }

    /// Whether nothing but its schedule disturbs the requests of the main phase. A command may
    /// order faults of its own.
    pub(crate) fn has_only_scheduled_faults(&self) -> bool {
        !self.provokes_timeouts() && self.workload.command().is_none()
    }

    /// Whether requests have short timeouts from the start to the end of the main phase. A seed's
    /// history depends on each request that times out on the simulated network.
    pub(crate) fn keeps_short_timeouts(&self) -> bool {
        self.is_simulated() && self.workload.get(&RESPONSE_LIMIT).is_none()
    }

    /// Gives the run's limits to the clients of its main phase. librdkafka cannot change a timeout
    /// later, and must notice a fault within seconds, so it gets the response limit only if there
    /// are no faults, or if the user has stated that limit.
    pub(crate) fn apply_limits(
        &self,
        limits: &Limits,
        schedule: &Schedule,
        settings: &mut ClientSettings,
    ) {
        let options = &mut settings.options;
        options.limits = limits.clone();
        options.least_refresh_interval = limits.probe_timeout(Duration::ZERO);
        if self.workload.get(&REQUEST_TIMEOUT).is_none() {
            options.answer_within = options.answer_within.max(limits.least_client_timeout());
        }
        let is_undisturbed = schedule.faults.is_empty() && self.has_only_scheduled_faults();
        settings.wait_for_responses(match is_undisturbed {
            true => limits.response().time(),
            false => limits.least_client_timeout(),
        });
    }
}
