//! What a flag's definition sees when a hunt draws it.

use std::ops::RangeInclusive;

use serde::Serialize;

use super::{Arity, Definition, Flag, Setting, Settings};

/// What a setting needs of the cluster and of the user's flags. A hunt does not draw it otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    ReferenceBroker,
    /// A topic that the run creates, rather than one of `--topic`.
    OwnTopic,
    /// Brokers that the harness starts, and whose settings for `--fast-aging` it knows.
    AgingSettings,
    /// Brokers that may have a log cleaner.
    Cleaner,
    /// Message format 2.
    RecordBatches,
    /// That, and no client setting that only librdkafka takes.
    OwnClient,
    Idempotence,
    Transactions,
    TransactionVersion2,
    Groups,
    ConsumerProtocol,
    CreateTopics,
    AlterTopics,
    DeleteRecords,
    /// No `--odd`.
    NoOddity,
    /// Not this oddity, which would cause further findings that are true but not among its own.
    Without(&'static str),
}

/// What a plan is mainly about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Theme {
    /// Chains around elections and ISR changes.
    Replication,
    /// Lost, late, repeated and refused requests.
    Requests,
    /// Any few kinds, alone and in random chains.
    Mixed,
    /// One long outage, which the cluster must ride out.
    Outage,
    /// No faults and little traffic, so that nothing hides a missed wakeup.
    Calm,
    /// Faults of supporting services, such as an object store.
    Services,
    /// Chains around the move of a replica.
    Reassignment,
    /// Chains in which a broker loses its disk while the other replicas restart.
    LostDisk,
    /// Crashes, errors and parked threads at points of the brokers' disks.
    DiskPoints,
    /// Chains in which a request between brokers is held.
    Holds,
    /// Elections through the administrative API, beside faults that restart no broker.
    Elections,
    /// ISR changes of a leader that is cut off from the controller, and is not fenced yet.
    StaleLeader,
    /// Failovers of group and transaction coordinators.
    Coordinators,
    /// Many crashes of brokers whose disks are all that is left of the data.
    CrashRecovery,
}

/// A numeric broker setting, and the values to draw from.
#[derive(Clone, Debug)]
pub struct Timer {
    pub name: String,
    pub range: RangeInclusive<u64>,
    /// Whether the setting is itself a range, from the drawn value to twice that: `400-800`.
    pub is_range: bool,
    /// The most that it is in a simulation with short timers, if it decides how long a plan takes.
    pub most_if_short: Option<u64>,
    /// Whether it is the time after which the controller fences a silent broker.
    pub is_session_timeout: bool,
}

impl Timer {
    pub fn new(name: &str, range: RangeInclusive<u64>) -> Self {
        Self {
            name: name.to_owned(),
            range,
            is_range: false,
            most_if_short: None,
            is_session_timeout: false,
        }
    }

    pub fn short_up_to(self, most: u64) -> Self {
        Self {
            most_if_short: Some(most),
            ..self
        }
    }
}

/// How long a cluster takes to react. The times in a hunt's plans are scaled by it.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Speed {
    /// From a leader's death to the next leader.
    pub failover_ms: u64,
    /// From cutting a follower off to its removal from the ISR.
    pub isr_shrink_ms: u64,
}

impl Default for Speed {
    fn default() -> Self {
        Self {
            failover_ms: 2_000,
            isr_shrink_ms: 2_500,
        }
    }
}

impl Speed {
    pub fn slowest_ms(self) -> u64 {
        self.failover_ms.max(self.isr_shrink_ms)
    }

    /// After this many seconds of an outage, the cluster is not going to make progress.
    pub fn failover_limit(self) -> u64 {
        /// Clients need this long to give up on a broker, and to find the next.
        const CLIENT_TIMEOUT_MS: u64 = 12_000;
        (self.slowest_ms() * 4 + CLIENT_TIMEOUT_MS).div_ceil(1_000)
    }
}

/// The settings of a plan, while they are drawn.
#[derive(Clone)]
pub struct Draw<'a> {
    pub theme: Theme,
    /// It has as much as possible under way when its faults strike.
    pub is_dense: bool,
    /// It has an outage that is longer than a timeout of the library under test.
    pub outlasts_clients: bool,
    pub is_simulated: bool,
    /// It shares the cluster and the faults of another workload, and so must be light.
    pub is_secondary: bool,
    /// With the timers that have been drawn.
    pub speed: Speed,
    /// The broker settings that may be drawn.
    pub timers: &'a [Timer],
    /// The replication factor that has been drawn.
    pub replicas: i16,
    /// The user's flags.
    pub given: &'a Settings,
    /// The flags that the user has given, or whose needs the cluster does not meet.
    pub fixed: &'a [&'static str],
    /// The settings of the plan so far.
    pub plan: Settings,
    /// The same, and those that were drawn although they are fixed.
    pub drawn: Settings,
}

impl Draw<'_> {
    /// Adds a setting to the plan, unless its flag is fixed.
    pub fn set<T: Clone + Send + Sync, R: Arity<T>>(
        &mut self,
        flag: &'static Flag<T, R>,
        value: T,
    ) {
        let setting = Setting::of(flag, value);
        if self.is_free(flag) {
            self.plan.insert(setting.clone());
        }
        self.drawn.insert(setting);
    }

    pub fn switch(&mut self, flag: &'static Flag<bool>, is_on: bool) {
        if is_on {
            self.set(flag, true);
        }
    }

    /// The share of plans that get a setting which makes the brokers use their disks in more ways.
    pub fn share_of_disk_work(&self, usual_percent: u32) -> u32 {
        match self.theme {
            Theme::DiskPoints | Theme::CrashRecovery => usual_percent.max(40),
            _ if self.is_dense => usual_percent.max(40),
            _ => usual_percent,
        }
    }

    /// The share of plans that get a setting for which a dense plan has up to so many draws.
    pub fn share_after_draws(&self, usual_percent: u32, draws: u32) -> u32 {
        let draws = if self.is_dense { draws } else { 1 };
        let missed = (0..draws).fold(100, |missed, _| missed * (100 - usual_percent) / 100);
        100 - missed
    }

    pub fn is_free(&self, flag: &Definition) -> bool {
        !self.fixed.contains(&flag.name)
    }

    /// Whether the plan or the user turns a switch on.
    pub fn is_on(&self, flag: &Flag<bool>) -> bool {
        self.plan.get(flag) || self.given.get(flag)
    }
}
