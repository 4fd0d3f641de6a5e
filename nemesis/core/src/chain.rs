//! Chains: faults that wait for what a client can see of one partition, and may overlap freely.
//!
//! The faults of a chain are in the [`Schedule`](crate::Schedule) like any others, all with the
//! chain's start time. A [`Chain`] names them by id, and says what each waits for. It is plain
//! data, so a schedule still does not depend on the broker under test.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::fault::Action;

/// An event that starts or ends a fault of a chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Trigger {
    /// The previous fault has started, or the chain has. It cannot end a fault.
    #[default]
    PreviousFault,
    /// The previous fault has been healed. It cannot end a fault.
    PreviousHealed,
    /// The next fault has started. It cannot start a fault.
    NextFault,
    /// The last fault of the chain has started. It cannot start a fault.
    LastFault,
    /// The partition has a new leader.
    NewLeader,
    /// The cluster has a new controller.
    NewController,
    /// A replica has left the ISR.
    IsrShrunk,
    /// A replica has joined the ISR.
    IsrExpanded,
    /// The leader is the only member of the ISR.
    LeaderAlone,
    /// A write to the partition has been acknowledged.
    Acknowledgement,
    /// A broker that did not respond does so again.
    BrokerBack,
    /// A fault of the chain has held a request or a response, or has parked a thread.
    Held,
    /// The other faults have been healed, and every ISR is complete. It cannot start a fault.
    Recovered,
}

impl Trigger {
    /// All triggers.
    pub const ALL: &[Self] = &[
        Self::PreviousFault,
        Self::PreviousHealed,
        Self::NextFault,
        Self::LastFault,
        Self::NewLeader,
        Self::NewController,
        Self::IsrShrunk,
        Self::IsrExpanded,
        Self::LeaderAlone,
        Self::Acknowledgement,
        Self::BrokerBack,
        Self::Held,
        Self::Recovered,
    ];

    /// Whether a fault's start can wait for it.
    pub fn can_start(self) -> bool {
        !matches!(self, Self::NextFault | Self::LastFault | Self::Recovered)
    }

    /// Whether a fault's end can wait for it.
    pub fn can_end(self) -> bool {
        !matches!(self, Self::PreviousFault | Self::PreviousHealed)
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PreviousFault => "the previous fault starts",
            Self::PreviousHealed => "the previous fault is healed",
            Self::NextFault => "the next fault starts",
            Self::LastFault => "the last fault starts",
            Self::NewLeader => "a new leader is elected",
            Self::NewController => "a new controller is elected",
            Self::IsrShrunk => "the ISR shrinks",
            Self::IsrExpanded => "the ISR expands",
            Self::LeaderAlone => "the leader is alone in the ISR",
            Self::Acknowledgement => "a write is acknowledged",
            Self::BrokerBack => "a broker responds again",
            Self::Held => "something is held",
            Self::Recovered => "the cluster has recovered",
        })
    }
}

/// When one fault of a chain starts and ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Timing {
    /// The fault's id in the schedule.
    pub fault: u32,
    /// What it waits for, once the previous fault has started.
    pub when: Trigger,
    /// How much longer it waits after that, in milliseconds.
    pub wait_ms: u64,
    /// The event from which its `for_ms` count. Without one they count from its start.
    pub until: Option<Trigger>,
}

impl Timing {
    /// Describes the timing of a fault that lasts `for_ms`.
    pub fn describe(&self, for_ms: u64) -> String {
        let start = match (self.wait_ms, self.when) {
            (0, Trigger::PreviousFault) => "at once".to_owned(),
            (ms, Trigger::PreviousFault) => format!("{ms} ms later"),
            (0, when) => format!("when {when}"),
            (ms, when) => format!("{ms} ms after {when}"),
        };
        match self.until {
            None => format!("{start}, for {for_ms} ms"),
            Some(until) => format!("{start}, until {for_ms} ms after {until}"),
        }
    }
}

/// Faults that follow each other without time to recover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Chain {
    /// The partition that its triggers watch.
    pub partition: u32,
    /// The longest wait for a trigger, in milliseconds. The chain then continues without it.
    pub timeout_ms: u64,
    /// Its faults, in order.
    pub faults: Vec<Timing>,
}

impl Chain {
    /// Creates a chain without faults.
    pub fn new(partition: u32, timeout_ms: u64) -> Self {
        Self {
            partition,
            timeout_ms,
            faults: Vec::new(),
        }
    }

    /// Returns the timing of a fault, if it belongs to this chain.
    pub fn timing(&self, fault: u32) -> Option<&Timing> {
        self.faults.iter().find(|timing| timing.fault == fault)
    }
}

impl Action {
    /// Whether healing one of the two on a node would undo the other.
    pub fn excludes(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::SlowDisk { .. }, Self::SlowDisk { .. })
            | (
                Self::Impair { .. } | Self::DelayWatermark { .. },
                Self::Impair { .. } | Self::DelayWatermark { .. },
            ) => true,
            _ if self.kind().is_hold() || other.kind().is_hold() => false,
            _ if self.is_between_brokers() => other.is_between_brokers(),
            _ => self.takes_process_down() && other.takes_process_down(),
        }
    }

    /// Whether healing it starts or resumes a process.
    pub(crate) fn takes_process_down(&self) -> bool {
        self.kind().stops_brokers() || matches!(self, Self::NewDisk { .. })
    }
}
