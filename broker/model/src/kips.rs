//! One case for each KIP that fixed Kafka's replication. With the old rule, the model finds the
//! counterexample known from the public TLA+ specifications. With the shipped rule and the same
//! bounds, it finds none.
//!
//! Specifications: `hachikuji/kafka-specification` (`KafkaTruncateToHighWatermark`, `Kip101`,
//! `Kip279`, `Kip320`) and `Vanlightly/kafka-tlaplus` (KIP-966). Those check a model of Kafka; this
//! checks the production code.

use broker_base::seeded_bug::SeededBug;
use broker_base::types::Durability;

use crate::system::Bounds;

/// A KIP, and the bounds within which the model finds the bug that it fixed.
pub struct Case {
    /// The KIP's name.
    pub name: &'static str,
    /// The seeded bug that restores the behavior before the KIP.
    pub old_rule: SeededBug,
    /// The bounds for exploring both behaviors.
    pub bounds: Bounds,
}

/// KIP-101, `KafkaTruncateToHighWatermark`: followers truncate to their own high watermark, which
/// may be stale. A leader change then loses committed records.
pub const KIP_101: Case = Case {
    name: "kip-101",
    old_rule: SeededBug::TruncateToHw,
    bounds: Bounds::SMALL,
};

/// KIP-279, `Kip101`: a follower truncates to the leader's epoch end offset, ignoring its own.
/// After two quick leader changes the logs stay divergent; here every fetch reports that, and the
/// follower is stuck.
pub const KIP_279: Case = Case {
    name: "kip-279",
    old_rule: SeededBug::EpochEndOffByOne,
    bounds: Bounds {
        epochs: 3,
        records: 2,
        ..Bounds::SMALL
    },
};

/// KIP-320, `Kip279`: a fetch from another leader epoch counts as progress, so the leader believes
/// that a replica holds records that it has since truncated.
pub const KIP_320: Case = Case {
    name: "kip-320",
    old_rule: SeededBug::NoEpochFence,
    bounds: Bounds {
        epochs: 3,
        delayed: 1,
        ..Bounds::SMALL
    },
};

/// KIP-966, last replica standing: the only ISR member restarts without part of its log, and is
/// elected as if it were complete.
pub const KIP_966_LAST_REPLICA: Case = Case {
    name: "kip-966-last-replica",
    old_rule: SeededBug::LastReplicaStanding,
    bounds: Bounds {
        epochs: 3,
        changes: 3,
        fences: 1,
        crashes: 1,
        moves: 0,
        third_outside: true,
        durability: Durability::Replicated,
        ..Bounds::SMALL
    },
};

/// KIP-966, unclean recovery: the whole ISR restarts, and the last leader has lost its tail.
pub const KIP_966_UNCLEAN_RECOVERY: Case = Case {
    name: "kip-966-unclean-recovery",
    old_rule: SeededBug::LastReplicaStanding,
    bounds: Bounds {
        crashes: 2,
        fences: 0,
        ..KIP_966_LAST_REPLICA.bounds
    },
};

/// KIP-966, strict min ISR: the high watermark advances while the ISR is below
/// `min.insync.replicas`. Replicas that left, and are still electable, lack readable records.
pub const KIP_966_STRICT_MIN_ISR: Case = Case {
    name: "kip-966-strict-min-isr",
    old_rule: SeededBug::HwMovesUnderMinIsr,
    bounds: Bounds {
        fences: 1,
        moves: 0,
        acks_one: true,
        ..Bounds::SMALL
    },
};

/// KIP-903 (with KIP-966): a replica joins the ISR based on a fetch by its previous incarnation,
/// although it has since lost the fetched records.
pub const KIP_903: Case = Case {
    name: "kip-903",
    old_rule: SeededBug::StaleBrokerEpoch,
    bounds: Bounds {
        crashes: 1,
        third_outside: true,
        moves: 0,
        durability: Durability::Replicated,
        ..Bounds::SMALL
    },
};

/// All cases.
pub const ALL: &[Case] = &[
    KIP_101,
    KIP_279,
    KIP_320,
    KIP_966_LAST_REPLICA,
    KIP_966_UNCLEAN_RECOVERY,
    KIP_966_STRICT_MIN_ISR,
    KIP_903,
];
