//! The time limits of a run, as its history records them.

use std::fmt;
use std::time::Duration;

use checker_base::duration::with_unit;
use serde_json::{Value as Json, json};

use crate::History;

/// The setting that has the seconds of each limit, by its name.
pub const LIMITS: &str = "limits";
/// The kind of observation that says that a `limit` of so many `seconds` has expired.
pub const LIMIT_EXPIRED: &str = "limit-expired";
/// The kind of observation that says that the test bed could not run in the last so many `seconds`.
pub const STARVED: &str = "starved";

/// What a limit is for. A user can raise each of them with a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum LimitKind {
    /// For the response to one request.
    Response,
    /// For a read that receives nothing new.
    Silence,
    /// For acknowledged records to come below the high watermark in a final read.
    Visibility,
    /// For progress after the last fault.
    Recovery,
    /// For the start of a broker or of a user's program.
    Start,
    /// For a graceful stop.
    Stop,
    /// For an acknowledgement while one broker is down.
    Failover,
    /// For the end of a user's command after the faults.
    Exit,
}

impl LimitKind {
    /// Every kind, in the order of the manual.
    pub const ALL: &[Self] = &[
        Self::Response,
        Self::Silence,
        Self::Visibility,
        Self::Recovery,
        Self::Start,
        Self::Stop,
        Self::Failover,
        Self::Exit,
    ];

    /// Its name in histories and verdicts.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Response => "response",
            Self::Silence => "silence",
            Self::Visibility => "visibility",
            Self::Recovery => "recovery",
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Failover => "failover",
            Self::Exit => "exit",
        }
    }

    /// The harness's flag that raises it, without dashes in front.
    pub const fn flag(self) -> &'static str {
        match self {
            Self::Response => "response-limit",
            Self::Silence | Self::Recovery | Self::Stop => "recovery-limit",
            Self::Visibility => crate::declarations::VISIBILITY_DELAY,
            Self::Start => "start-limit",
            Self::Failover => "failover-limit",
            Self::Exit => "exit-within",
        }
    }
}

/// A limit with its value. It is displayed as `the start limit of 2m (--start-limit)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct NamedLimit {
    /// What it is for.
    pub kind: LimitKind,
    /// How long it is.
    pub time: Duration,
}

impl NamedLimit {
    /// The limit of this kind and length.
    pub fn new(kind: LimitKind, time: Duration) -> Self {
        Self { kind, time }
    }

    /// The fields that name it in an observation.
    pub fn to_json(self) -> Json {
        json!({
            "limit": self.kind.name(),
            "seconds": self.time.as_secs_f64(),
            "flag": format!("--{}", self.kind.flag()),
        })
    }

    fn from_json(value: &Json) -> Option<Self> {
        let name = value.get("limit")?.as_str()?;
        let kind = LimitKind::ALL.iter().find(|kind| kind.name() == name)?;
        Some(Self::new(*kind, seconds(value.get("seconds")?)?))
    }
}

impl fmt::Display for NamedLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.kind.name();
        let flag = self.kind.flag();
        write!(f, "the {name} limit of {} (--{flag})", with_unit(self.time))
    }
}

fn seconds(value: &Json) -> Option<Duration> {
    Duration::try_from_secs_f64(value.as_f64()?).ok()
}

impl History {
    /// The limit that was in force, if the run has recorded it.
    pub fn limit(&self, kind: LimitKind) -> Option<Duration> {
        seconds(self.config.get(LIMITS)?.get(kind.name())?)
    }

    /// The limits that the harness has seen expire, in order.
    pub fn expired_limits(&self) -> impl Iterator<Item = NamedLimit> {
        self.observed(LIMIT_EXPIRED)
            .filter_map(|observation| NamedLimit::from_json(observation.value))
    }
}
