//! Histories of a correct cluster, with injected anomalies.

use std::collections::BTreeMap;
use std::io::{self, Write};

use checker_base::Model;
use checker_simulate as product;

use super::freeze::{frozen_enum, frozen_struct};
use super::options::Options;

macro_rules! injections {
    ($($name:ident,)*) => {
        frozen_enum! {
            #[derive(PartialOrd, Ord)]
            Injection = product::Injection, { $($name,)* }
        }

        impl Injection {
            /// Every released kind.
            pub const ALL: &'static [Injection] = &[$(Injection::$name,)*];

            /// The anomaly's name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Injection::$name => product::Injection::$name.name(),)*
                }
            }
        }
    };
}

injections! {
    LostWrite, Duplicate, InconsistentOffsets, AbortedRead, UnwrittenRead, PrecommittedRead,
    PollSkip, NonmonotonicPoll, IntPollSkip, IntNonmonotonicPoll, IntNonmonotonicSend,
    WatermarkRegression, NonmonotonicSend, LostTail, Vanished, Unseen, ReplicaDivergence,
    InvalidOffset, DualLeader, EpochRegression, WrongLogStart, StaleWatermark,
    VisibleAboveWatermark, TornTransaction, ZombieWrite, DoubleOwnership, DoubleConsume,
    CommittedOffsetRegression, CommittedOffsetOverrun, NonUniqueWrite, NotRecovered, G0, G0Process,
    G0Realtime, G1c, G1cProcess, G1cRealtime, ReadSkew, GSingleItem, GSingleItemProcess, StaleRead,
    GNonadjacentItem, GNonadjacentItemProcess, GNonadjacentItemRealtime, G2Item, G2ItemProcess,
    G2ItemRealtime, G1b, Internal, FutureRead, DirtyUpdate, LostUpdate, DuplicateElements,
    IncompatibleOrder,
}

impl Injection {
    /// Adjusts a plan so that this anomaly can be injected, and the options so that a check looks
    /// for it.
    pub fn demand(self, plan: &mut Plan, options: &mut Options) {
        let (mut new_plan, mut new_options) = ((&*plan).into(), (&*options).into());
        product::Injection::from(self).demand(&mut new_plan, &mut new_options);
        (*plan, *options) = (new_plan.into(), new_options.into());
    }

    /// Whether a history of that model can show it.
    #[must_use]
    pub fn shown_by(self, model: Model) -> bool {
        product::Injection::from(self).shown_by(model)
    }
}

impl TryFrom<product::Injection> for Injection {
    /// A kind that was added later.
    type Error = product::Injection;

    fn try_from(injection: product::Injection) -> Result<Injection, product::Injection> {
        Injection::of(injection).ok_or(injection)
    }
}

/// Converts the rates of the injections that both types have.
fn rates<A, B: TryFrom<A>>(rates: Vec<(A, f64)>) -> Vec<(B, f64)> {
    let convert = |(injection, rate)| Some((B::try_from(injection).ok()?, rate));
    rates.into_iter().filter_map(convert).collect()
}

frozen_struct! {
    #[derive(Clone, Debug)]
    Plan = product::Plan, on Self::default(), {
        seed: u64,
        model: Model,
        operations: u64,
        clients: u32,
        partitions: u32,
        batch: u32,
        poll: u32,
        transactions: f64,
        trouble: f64,
        failover: f64,
        sampling: f64,
        drains: bool,
        inject: Vec<(Injection, f64)> => rates,
    }
}

impl Default for Plan {
    fn default() -> Plan {
        product::Plan::default().into()
    }
}

/// The released form of [`product::Injector`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Injector {
    pub done: BTreeMap<&'static str, u64>,
}

impl Injector {
    /// The injector of a plan, before any injection.
    #[must_use]
    pub fn new(plan: &Plan) -> Injector {
        let done = product::Injector::new(&plan.into()).done;
        Injector { done }
    }
}

/// Writes a history, one event per line. Returns the number of injections of each kind.
pub fn generate(plan: &Plan, out: &mut impl Write) -> io::Result<BTreeMap<&'static str, u64>> {
    product::generate(&plan.into(), out)
}
