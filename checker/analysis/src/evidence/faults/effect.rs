//! What a fault can do to a broker, by the words in its name.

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
    /// The name does not say. It rules nothing out, and is no proof of a crash.
    Unknown,
}

const CLIENTS: &str = "client consumer producer application";
const BROKERS: &str = "broker leader follower coordinator controller replica node";

/// The words that show an effect. The first row with a match counts, so that
/// `kill-partition-leader` is a kill.
const WORDS: &[(Effect, &str)] = &[
    (Effect::Network, "client-partition one-client http-"),
    (
        Effect::Damage,
        "new-disk wipe erase corrupt bit-flip truncat",
    ),
    (
        Effect::PowerLoss,
        "power unsynced torn blackout reboot hard-reset",
    ),
    (Effect::PowerLoss, "sync-error read-error disk-full"),
    (
        Effect::Kill,
        "kill crash chase oom out-of-memory io-error-at-point",
    ),
    (Effect::Clock, "clock skew"),
    (Effect::Move, "reassign move- add-broker decommission"),
    (Effect::Election, "elect-leaders"),
    (
        Effect::Slowness,
        "pause freeze sigstop cpu memory slow-disk park",
    ),
    (Effect::Shutdown, "stop shutdown restart upgrade sigterm"),
    (
        Effect::Network,
        "partition isolat network split one-way half-open reset election",
    ),
    (
        Effect::Network,
        "latency reorder bandwidth trickle packet delay",
    ),
    (
        Effect::Network,
        "request response error-code stale-metadata",
    ),
];

fn normalised(name: &str) -> String {
    name.to_lowercase().replace(['_', ' '], "-")
}

fn has_any(name: &str, words: &str) -> bool {
    words.split(' ').any(|word| name.contains(word))
}

/// Whether a fault with that name hits clients, and no broker.
pub(super) fn is_of_clients(name: &str) -> bool {
    let name = normalised(name);
    has_any(&name, CLIENTS) && !has_any(&name, BROKERS)
}

impl Effect {
    /// The effect of a fault with that name.
    pub fn of_name(name: &str) -> Effect {
        let name = normalised(name);
        // `loss` is that of packets, and Jepsen ends a partition with `stop-partition`.
        if name == "loss" || name == "stop-partition" {
            return Effect::Network;
        }
        let row = WORDS.iter().find(|(_, words)| has_any(&name, words));
        match row.map_or(Effect::Unknown, |&(effect, _)| effect) {
            // A producer's clock gives records their timestamps.
            effect @ (Effect::Network | Effect::Clock) => effect,
            _ if is_of_clients(&name) => Effect::None,
            effect => effect,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_shows_the_effect() {
        for (effect, names) in [
            (
                Effect::None,
                "client-crash zombie-client application-kill kill-consumer",
            ),
            (Effect::Clock, "clock bump-clock clock_skew producer-clock"),
            (Effect::Move, "reassign add-broker reassign-partition"),
            (
                Effect::Network,
                "partition loss client-partition stop-partition drop-response netsplit \
                 hold-request",
            ),
            (
                Effect::Slowness,
                "pause pause-partition-leader slow-disk park-at-point",
            ),
            (
                Effect::Shutdown,
                "stop rolling-restart stop-partition-leader",
            ),
            (
                Effect::Kill,
                "kill kill-partition-leader KillLeader chase kill-consumer-coordinator oom \
                 kill-at-point io-error-at-point",
            ),
            (
                Effect::PowerLoss,
                "lose-unsynced power-loss blackout hard-reset power-loss-at-point",
            ),
            (Effect::Election, "elect-leaders"),
            (Effect::Damage, "new-disk truncation"),
            (Effect::Unknown, "something-else"),
        ] {
            for name in names.split(' ') {
                assert_eq!(Effect::of_name(name), effect, "{name}");
            }
        }
    }
}
