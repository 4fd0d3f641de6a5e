//! The released methods of the frozen faults, schedules and layouts. They convert, and call the
//! current ones.

use std::fmt;
use std::str::FromStr;

use rand::Rng;

use super::released;
use super::types::{
    Action, Fault, FaultKind, Impairment, Layout, Requirement, Schedule, ScheduleSpec, Shape,
    SpecError, Target,
};
use crate::kind::UnknownFault;
use crate::node::ProcessCommand;
use crate::wire::Request;
use crate::{NodeId, Platform, WireFault};

/// Declares methods whose arguments and results need no conversion. `$this` is `Self` or `&Self`.
macro_rules! forward {
    ($type:ident, $this:ty: $($name:ident($($argument:ident: $input:ty),*) -> $output:ty;)+) => {
        impl $type {$(
            #[doc = concat!("See [`crate::", stringify!($type), "::", stringify!($name), "`].")]
            pub fn $name(self: $this, $($argument: $input),*) -> $output {
                crate::$type::from(self).$name($($argument),*)
            }
        )+}
    };
}

forward! { FaultKind, Self:
    name() -> &'static str;
    title() -> &'static str;
    about() -> &'static str;
    fidelity(platform: Platform) -> Option<&'static str>;
    platforms() -> impl Iterator<Item = Platform>;
    holds() -> bool;
    is_of_disks() -> bool;
    is_of_links() -> bool;
    is_of_the_wire() -> bool;
    is_of_clients() -> bool;
    is_of_application() -> bool;
    is_of_one_process() -> bool;
    is_power_loss() -> bool;
    needs_agent() -> bool;
    needs_brokers() -> bool;
    needs_client_ids() -> bool;
    needs_two_brokers() -> bool;
    stops_brokers() -> bool;
    can_be_chained() -> bool;
    can_affect(request: Request) -> bool;
}

forward! { Action, &Self:
    describe() -> String;
    invalid_field() -> Option<(&'static str, &'static str)>;
    validate(brokers: u32, partitions: u32) -> Result<(), String>;
    is_between_brokers() -> bool;
}

forward! { Shape, &Self:
    name() -> &'static str;
    cut_links(nodes: &[NodeId], isolated: Option<NodeId>) -> Vec<(NodeId, NodeId)>;
}

forward! { Requirement, Self:
    name() -> &'static str;
}

forward! { Schedule, &Self:
    needs_disks() -> bool;
    needs_clients() -> bool;
    needs_wire() -> bool;
    needs_peer_proxy() -> bool;
    needs_clocks() -> bool;
    to_json() -> String;
    to_text() -> String;
}

macro_rules! display {
    ($($type:ident),+) => {$(
        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                crate::$type::from(self).fmt(f)
            }
        }
    )+};
}

display!(FaultKind, Target, Shape);

impl FaultKind {
    /// See [`crate::FaultKind::BASIC`].
    pub const BASIC: [Self; 4] = [
        Self::Partition,
        Self::Kill,
        Self::Pause,
        Self::DelayWatermark,
    ];

    /// The kinds of [`crate::FaultKind::every`] that this type has.
    pub fn every() -> impl Iterator<Item = Self> {
        crate::FaultKind::every().flat_map(Self::try_from)
    }

    /// The kinds of [`crate::FaultKind::offered`] that this type has.
    pub fn offered(platform: Platform) -> impl Iterator<Item = Self> {
        crate::FaultKind::offered(platform).flat_map(Self::try_from)
    }

    /// See [`crate::FaultKind::usual`].
    pub fn usual(platform: Platform) -> impl Iterator<Item = Self> {
        crate::FaultKind::usual(platform).flat_map(Self::try_from)
    }

    /// See [`crate::FaultKind::draw_action`].
    #[must_use]
    pub fn draw_action(self, seed: u64, brokers: u32, partitions: u32) -> Action {
        released(crate::FaultKind::from(self).draw_action(seed, brokers, partitions))
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `needs_client_ids`"]
    #[must_use]
    pub fn needs_places(self) -> bool {
        self.needs_client_ids()
    }
}

impl FromStr for FaultKind {
    type Err = UnknownFault;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let current = crate::FaultKind::from_str(text)?;
        Self::try_from(current).map_err(|_| UnknownFault(text.to_owned()))
    }
}

/// Declares `target` and `target_mut`, whose references a converted copy cannot give.
macro_rules! targets {
    ($type:ident: $($variant:ident)+ $(; $other:pat => $shared:expr, $exclusive:expr)*) => {
        impl $type {
            /// Returns the role that it targets, if any.
            pub fn target(&self) -> Option<&Target> {
                match self {
                    $(Self::$variant { target, .. })|+ => Some(target),
                    $($other => $shared,)*
                    _ => None,
                }
            }

            /// Like [`Self::target`], for changing the target.
            pub fn target_mut(&mut self) -> Option<&mut Target> {
                match self {
                    $(Self::$variant { target, .. })|+ => Some(target),
                    $($other => $exclusive,)*
                    _ => None,
                }
            }
        }
    };
}

targets!(Shape: Isolate OneWay Clients);
targets! { Action:
    Kill Pause DelayWatermark PowerLoss DiskFull SyncError SlowDisk Impair Reset HalfOpen Stop Chase
    Pressure ReadError BitFlip Truncation Clock NewDisk;
    Self::Partition { shape, .. } => shape.target(), shape.target_mut();
    Self::Wire { target, .. } => target.as_ref(), target.as_mut()
}

impl Action {
    /// See [`crate::Action::kind`].
    pub fn kind(&self) -> FaultKind {
        released(crate::Action::from(self).kind())
    }

    /// See [`crate::Action::requires`].
    pub fn requires(&self) -> Option<Requirement> {
        crate::Action::from(self).requires().map(released)
    }

    /// See [`crate::Action::aim_at`].
    pub fn aim_at(&mut self, request: Request, rng: &mut impl Rng) {
        let mut current = crate::Action::from(&*self);
        current.aim_at(request, rng);
        *self = released(current);
    }
}

impl Shape {
    #[doc(hidden)]
    #[deprecated = "renamed to `cut_links`"]
    pub fn deaf(&self, nodes: &[NodeId], isolated: Option<NodeId>) -> Vec<(NodeId, NodeId)> {
        self.cut_links(nodes, isolated)
    }
}

impl Impairment {
    /// See [`crate::Impairment::kind`].
    #[must_use]
    pub fn kind(self) -> FaultKind {
        released(crate::Impairment::from(self).kind())
    }
}

impl Fault {
    /// See [`crate::Fault::holds_around`].
    #[must_use]
    pub fn holds_around(&self, other: &Self) -> bool {
        crate::Fault::from(self).holds_around(&other.into())
    }
}

impl Schedule {
    /// See [`crate::Schedule::generate`].
    pub fn generate(seed: u64, spec: &ScheduleSpec) -> Result<Self, SpecError> {
        let drawn = crate::Schedule::generate(seed, &spec.into());
        drawn.map(released).map_err(released)
    }

    /// See [`crate::Schedule::aim_at`].
    pub fn aim_at(&mut self, requests: &[Request]) {
        let mut current = crate::Schedule::from(&*self);
        current.aim_at(requests);
        *self = released(current);
    }
}

impl Layout {
    /// See [`crate::Layout::new`].
    pub fn new(brokers: u32) -> Self {
        released(crate::Layout::new(brokers))
    }

    /// See [`crate::Layout::service_targets`].
    pub fn service_targets(&self) -> Vec<Target> {
        let targets = crate::Layout::from(self).service_targets();
        targets.into_iter().map(released).collect()
    }

    /// See [`crate::Layout::aim_at_disks`].
    pub fn aim_at_disks(&self, faults: &mut [Fault]) {
        let mut current = Vec::from_iter(faults.iter().map(crate::Fault::from));
        crate::Layout::from(self).aim_at_disks(&mut current);
        for (fault, aimed) in faults.iter_mut().zip(current) {
            *fault = released(aimed);
        }
    }

    /// See [`crate::Layout::rules_out`].
    pub fn rules_out(&self, kind: FaultKind) -> Option<&'static str> {
        crate::Layout::from(self).rules_out(kind.into())
    }

    /// See [`crate::Layout::check`].
    pub fn check(&self, action: &Action, partitions: u32) -> Result<(), String> {
        crate::Layout::from(self).check(&action.into(), partitions)
    }
}

impl WireFault {
    /// Like [`WireFault::fault_kind`], but returns the frozen type.
    #[must_use]
    pub fn kind(self) -> FaultKind {
        released(self.fault_kind())
    }

    /// Draws a fault of a wire kind. `partition` is set if the target is that partition's leader.
    /// Any other kind yields [`WireFault::StaleMetadata`].
    #[must_use]
    pub fn draw(kind: FaultKind, partition: Option<u32>, rng: &mut impl Rng) -> Self {
        Self::draw_of_kind(kind.into(), partition, rng)
    }
}

impl ProcessCommand {
    /// Like [`crate::FaultKind::commands`], for the frozen type.
    #[must_use]
    pub fn needed(kind: FaultKind) -> &'static [Self] {
        crate::FaultKind::from(kind).commands()
    }
}
