//! The replication rules that comments cite as R1 to R12, each with the seeded bugs that break it.
//! R1 to R9 apply to the leader, R10 to R12 to the follower.
//!
//! A replica's "end" is the end of what it holds: in fsync mode, what is synced. Election rules
//! belong to the controller, and read bounds to the published view.

use broker_base::seeded_bug::SeededBug;

/// One rule.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// `R1` to `R12`.
    pub id: &'static str,
    /// The rule, in words.
    pub statement: &'static str,
    /// File and function of `broker_rules::replication` where it is decided.
    pub decided: (&'static str, &'static str),
    /// The seeded bugs that remove it.
    pub switches: &'static [SeededBug],
}

/// Every rule.
pub const RULES: [Rule; 12] = [
    Rule {
        id: "R1",
        statement: "Only the leader appends, and it stamps each batch with its epoch. For \
                    acks=all the ISR has min.insync.replicas members, at the append and at the \
                    acknowledgement, which waits for the high watermark of the same leadership.",
        decided: ("leader.rs", "admit"),
        switches: &[
            SeededBug::AcksAllAs1,
            SeededBug::AckBeforeAppend,
            SeededBug::MinIsrOnlyAtAppend,
            SeededBug::WaitersOutliveEpoch,
        ],
    },
    Rule {
        id: "R2",
        statement: "A fetch of another leader epoch, of a broker that is no replica, or of an \
                    earlier incarnation is refused and changes nothing (KIP-320, KIP-903).",
        decided: ("leader.rs", "judge"),
        switches: &[SeededBug::NoEpochFence],
    },
    Rule {
        id: "R3",
        statement: "A follower whose log parts from the leader's is told where, and its fetch is \
                    not recorded (KIP-595).",
        decided: ("leader.rs", "diverged"),
        switches: &[SeededBug::NoTruncate],
    },
    Rule {
        id: "R4",
        statement: "Any other fetch is recorded as the follower's progress. It has caught up \
                    when it asks for the leader's end, now or as of its previous fetch.",
        decided: ("progress.rs", "record"),
        switches: &[],
    },
    Rule {
        id: "R5",
        statement: "The high watermark rises to the least end in the maximal ISR, and only while \
                    the committed ISR has min.insync.replicas members (KIP-966). Unknown \
                    progress holds it back.",
        decided: ("leader.rs", "advance"),
        switches: &[SeededBug::HwAtLocalFsync, SeededBug::HwMovesUnderMinIsr],
    },
    Rule {
        id: "R6",
        statement: "The maximal ISR is the committed ISR and a proposed joiner. A proposed \
                    leaver counts until the controller has committed that it left (KIP-497).",
        decided: ("isr.rs", "counts"),
        switches: &[
            SeededBug::QuorumFallback1,
            SeededBug::ZombieSelfIsr,
            SeededBug::ShrinkBeforeCommit,
            SeededBug::ExpandAfterCommit,
        ],
    },
    Rule {
        id: "R7",
        statement: "A follower is proposed for the ISR when it has fetched in this epoch, at or \
                    above both the high watermark and the epoch's start, and is the registered, \
                    active incarnation (KIP-841, KIP-903).",
        decided: ("leader.rs", "propose_expand"),
        switches: &[SeededBug::ExpandWithoutLeso, SeededBug::StaleBrokerEpoch],
    },
    Rule {
        id: "R8",
        statement: "A follower that has been behind for longer than replica.lag.time.max.ms, and \
                    still is, is proposed to leave the ISR.",
        decided: ("leader.rs", "propose_shrink"),
        switches: &[SeededBug::IsrNeverShrinks],
    },
    Rule {
        id: "R9",
        statement: "A leader adopts an ISR only with a greater partition epoch. It takes a \
                    proposal back only when the controller has refused it for certain.",
        decided: ("isr.rs", "reply"),
        switches: &[SeededBug::RollbackOnUnknown],
    },
    Rule {
        id: "R10",
        statement: "A new epoch by itself cuts no log (KIP-101). A follower ignores answers of \
                    older epochs, and fetches from its end with its last epoch before it \
                    appends. A new assignment epoch empties the log.",
        decided: ("follower.rs", "begin"),
        switches: &[
            SeededBug::TruncateToHw,
            SeededBug::HwFromMetadata,
            SeededBug::ReusedLog,
        ],
    },
    Rule {
        id: "R11",
        statement: "A follower that has diverged cuts its log at the lesser of the leader's and \
                    its own end of the epoch that it was told (KIP-279).",
        decided: ("follower.rs", "truncate"),
        switches: &[SeededBug::EpochEndOffByOne],
    },
    Rule {
        id: "R12",
        statement: "A follower appends only batches that continue its log, with valid checksums \
                    and epochs that do not go back. Its high watermark is the leader's, up to \
                    its own end.",
        decided: ("follower.rs", "followed"),
        switches: &[],
    },
];

/// The rules as a Markdown table.
pub fn markdown() -> String {
    let row = |rule: &Rule| {
        let Rule {
            id,
            statement,
            decided: (file, function),
            switches,
        } = rule;
        let switches: Vec<_> = switches.iter().map(|bug| bug.name()).collect();
        format!(
            "| {id} | {statement} | `{file}`: `{function}` | {} |\n",
            switches.join(", ")
        )
    };
    let rows: String = RULES.iter().map(row).collect();
    format!("| rule | what holds | decided in | broken by |\n|---|---|---|---|\n{rows}")
}
