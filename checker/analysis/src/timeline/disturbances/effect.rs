//! The worst that a fault can do to a broker.

use checker_history::fault_effects::{FaultEffect, FaultEffects};

/// The worst that a fault can do to a broker. From `Shutdown` on, each includes the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    /// Nothing: it hits a client or an application.
    None,
    /// Its time of day is wrong.
    Clock,
    /// It gains or loses replicas.
    Move,
    /// It is asked to hand over its leaderships, and goes on replicating.
    Election,
    /// Packets or requests are lost or delayed, maybe also those of other brokers.
    Network,
    /// It is paused or slow.
    Slowness,
    /// It restarts, after it has synced everything.
    Shutdown,
    /// It restarts without what it had only in memory.
    Kill,
    /// It loses what it had not synced.
    PowerLoss,
    /// It may lose anything.
    Damage,
    /// The history does not say. It rules nothing out, and is no proof of a crash.
    Unknown,
}

/// From the worst to the mildest.
const SEVERITIES: [(Effect, &[FaultEffect]); 10] = [
    (Effect::Unknown, &[FaultEffect::Unknown]),
    (Effect::Damage, &[FaultEffect::Damage]),
    (
        Effect::PowerLoss,
        &[FaultEffect::PowerLoss, FaultEffect::DiskFailure],
    ),
    (Effect::Kill, &[FaultEffect::Kill]),
    (Effect::Shutdown, &[FaultEffect::Shutdown]),
    (
        Effect::Slowness,
        &[FaultEffect::Pause, FaultEffect::Slowness],
    ),
    (
        Effect::Network,
        &[
            FaultEffect::Partition,
            FaultEffect::PartialPartition,
            FaultEffect::Network,
            FaultEffect::Requests,
        ],
    ),
    (Effect::Election, &[FaultEffect::Election]),
    (Effect::Move, &[FaultEffect::Move]),
    (Effect::Clock, &[FaultEffect::Clock]),
];

impl Effect {
    pub(crate) fn may_delay(effects: FaultEffects) -> bool {
        let mut rows = SEVERITIES.iter().filter(|(_, any)| effects.has_any(any));
        rows.any(|row| matches!(row.0, Effect::Network | Effect::Slowness | Effect::Unknown))
    }

    pub(crate) fn worst_of(effects: FaultEffects) -> Effect {
        let row = SEVERITIES.iter().find(|(_, any)| effects.has_any(any));
        row.map_or(Effect::None, |(effect, _)| *effect)
    }
}
