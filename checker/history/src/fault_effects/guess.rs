//! Guesses the effects of a fault from the words in its name.

use super::FaultEffect::{
    Application, Clients, Clock, Damage, DiskFailure, Election, Kill, Move, Network,
    PartialPartition, Partition, Pause, PowerLoss, Requests, Shutdown, Slowness, Unknown,
};
use super::{FaultEffect, FaultEffects};

const CLIENTS: &str = "client consumer producer application";
const BROKERS: &str = "broker leader follower coordinator controller replica node";
const TRAFFIC: &str = "network packet netem traffic tcp request response";
const STORAGE: &str = "disk volume file segment storage";

/// The words that show effects. The first row with a match counts, so that
/// `kill-partition-leader` is a kill.
const WORDS: &[(&[FaultEffect], &str)] = &[
    (&[Network], "client-partition"),
    (&[Requests], "one-client http-"),
    (&[Kill, Damage], "new-disk truncat"),
    (&[Damage], "wipe erase corrupt bit-flip"),
    (
        &[PowerLoss],
        "power unsynced torn blackout reboot hard-reset",
    ),
    (&[DiskFailure], "sync-error read-error disk-full"),
    (&[Kill, Slowness], "kill-at-point io-error-at-point"),
    (&[Kill, Election], "chase"),
    (&[Kill], "kill crash oom out-of-memory"),
    (&[Clock], "clock skew faketime timechaos time-chaos"),
    (&[Clock], "time-offset time-shift time-jump time-travel"),
    (&[Move], "reassign move- add-broker decommission"),
    (&[Election], "elect-leaders"),
    (&[Pause], "pause freeze sigstop"),
    (&[Slowness], "cpu memory slow-disk park"),
    (&[Shutdown], "stop shutdown restart upgrade sigterm"),
    (&[PartialPartition], "one-way port-partition"),
    (&[Requests], "request response error-code stale-metadata"),
    (
        &[Network],
        "partition isolat network split half-open reset election",
    ),
    (&[Network], "latency reorder bandwidth trickle packet delay"),
    (&[Network], "netem traffic tcp"),
];

fn has_any(name: &str, words: &str) -> bool {
    words.split(' ').any(|word| name.contains(word))
}

pub(super) fn of_name(name: &str) -> FaultEffects {
    let name = name.to_lowercase().replace(['_', ' '], "-");
    // What `network-corrupt` or `truncate-response` damages is not on a disk.
    let spares_disks = has_any(&name, TRAFFIC) && !has_any(&name, STORAGE);
    let mut rows =
        (WORDS.iter()).filter(|(effects, _)| !(spares_disks && effects.contains(&Damage)));
    let row = rows.find(|(_, words)| has_any(&name, words));
    let effects = match row.map_or(&[Unknown][..], |(effects, _)| effects) {
        // `loss` is that of packets, and Jepsen ends a partition with `stop-partition`.
        _ if name == "loss" || name == "stop-partition" => &[Network],
        [Network] if name == "partition" || name.starts_with("partition-") => &[Partition],
        effects => effects,
    };
    if !has_any(&name, CLIENTS) || has_any(&name, BROKERS) {
        return FaultEffects::of(effects);
    }
    match effects {
        // A producer's clock gives records their timestamps.
        [effect @ (Network | Partition | PartialPartition | Requests | Clock)] => {
            FaultEffects::of(&[*effect, Clients])
        }
        _ if name.contains("application") => FaultEffects::of(&[Application]),
        _ => FaultEffects::of(&[Clients]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A test of the harness compares the guesses for the nemesis's own kinds with what it records.
    #[test]
    fn a_foreign_name_shows_the_effect() {
        let rows: [(&[FaultEffect], &str); 14] = [
            (&[Clients], "kill-consumer"),
            (&[Clock], "bump-clock clock_skew TimeChaos time_offset"),
            (
                &[Network],
                "network-corrupt pod-network-corruption corrupt-packets",
            ),
            (&[Requests], "truncate-response"),
            (&[Damage], "corrupt-file wipe-network-volume"),
            (&[Clock, Clients], "producer-clock"),
            (&[Move], "reassign-partition"),
            (&[Partition], "partition-majority"),
            (&[Network], "stop-partition start-partition netsplit"),
            (&[Pause], "pause-partition-leader"),
            (&[Shutdown], "stop-partition-leader"),
            (
                &[Kill],
                "kill-partition-leader KillLeader kill-consumer-coordinator oom",
            ),
            (&[PowerLoss], "power-loss hard-reset"),
            (&[Unknown], "something-else timeout"),
        ];
        for (effects, names) in rows {
            for name in names.split(' ') {
                assert_eq!(of_name(name), FaultEffects::of(effects), "{name}");
            }
        }
    }
}
