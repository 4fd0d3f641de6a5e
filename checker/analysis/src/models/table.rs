//! The consistency models. The sources are listed in the parent module.
//!
//! The papers define the models and their phenomena. The spellings of the names, and the anomalies
//! that only a checker knows, such as `duplicate-elements`, are those of released verdicts.

use crate::kind::Kind;

/// A consistency model, by what it adds to the next weaker ones.
pub(super) struct Model {
    pub name: &'static str,
    pub aliases: &'static [&'static str],
    /// The next weaker models, which hold wherever this one does.
    pub includes: &'static [&'static str],
    /// The anomalies that it forbids, besides those that the weaker models forbid.
    pub forbids: &'static [&'static str],
    /// The `*-cycle-exists` type that stands for any cycle which it forbids.
    pub cycle_type: Option<Kind>,
    pub check: Check,
}

/// How a list-append history shows that a model holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    /// It has none of the anomalies that the model forbids.
    Complete,
    /// This stronger model holds. Otherwise only a violation decides.
    ImpliedBy(&'static str),
    /// It is the one model that it includes, under the name of another paper.
    SameAsIncluded,
}

const BASE: Model = Model {
    name: "",
    aliases: &[],
    includes: &[],
    forbids: &[],
    cycle_type: None,
    check: Check::Complete,
};

/// Every model, after those that it includes. A verdict lists the models that still stand in
/// this order.
pub(super) const MODELS: &[Model] = &[
    // Adya. It presumes one order of versions, in which each write occurs once.
    Model {
        name: "read-uncommitted",
        aliases: &["PL-1"],
        forbids: &["G0", "duplicate-elements", "cyclic-versions"],
        cycle_type: Some(Kind::ExistsPl1),
        ..BASE
    },
    // Adya.
    Model {
        name: "read-committed",
        aliases: &["PL-2"],
        includes: &["read-uncommitted"],
        forbids: &["G1"],
        cycle_type: Some(Kind::ExistsPl2),
        ..BASE
    },
    // Adya; Berenson et al. for the lost update.
    Model {
        name: "cursor-stability",
        aliases: &["PL-CS"],
        includes: &["read-committed"],
        forbids: &["G-cursor", "lost-update"],
        ..BASE
    },
    // Bailis et al.
    Model {
        name: "monotonic-atomic-view",
        includes: &["read-committed"],
        forbids: &["missed-write-seen-earlier"],
        ..BASE
    },
    // Adya; Bailis et al. for its place above the monotonic atomic view.
    Model {
        name: "monotonic-view",
        aliases: &["PL-2L"],
        includes: &["monotonic-atomic-view"],
        forbids: &["G-monotonic"],
        check: Check::ImpliedBy("consistent-view"),
        ..BASE
    },
    // Adya.
    Model {
        name: "monotonic-snapshot-read",
        aliases: &["PL-MSR"],
        includes: &["monotonic-view"],
        forbids: &["G-MSR"],
        check: Check::ImpliedBy("snapshot-isolation"),
        ..BASE
    },
    // Adya, whose transactions see their own writes. Any other `internal` is a cycle.
    Model {
        name: "consistent-view",
        aliases: &["PL-2+"],
        includes: &["cursor-stability", "monotonic-view"],
        forbids: &["G-single", "internal"],
        ..BASE
    },
    // Adya.
    Model {
        name: "forward-consistent-view",
        aliases: &["PL-FCV"],
        includes: &["consistent-view"],
        forbids: &["G-SIb"],
        check: Check::ImpliedBy("snapshot-isolation"),
        ..BASE
    },
    // Adya.
    Model {
        name: "update-serializable",
        aliases: &["PL-3U"],
        includes: &["forward-consistent-view"],
        forbids: &["G-update"],
        check: Check::ImpliedBy("serializable"),
        ..BASE
    },
    // Cerone, Bernardi and Gotsman: the axioms INT and EXT.
    Model {
        name: "read-atomic",
        includes: &["monotonic-atomic-view"],
        forbids: &["internal", "missed-write-seen"],
        ..BASE
    },
    // Cerone, Bernardi and Gotsman: read atomic with the axiom TRANSVIS.
    Model {
        name: "causal-cerone",
        includes: &["read-atomic"],
        forbids: &["missed-write-cause"],
        ..BASE
    },
    // Cerone, Bernardi and Gotsman: read atomic with the axiom NOCONFLICT.
    Model {
        name: "update-atomic",
        includes: &["read-atomic"],
        forbids: &["lost-update"],
        check: Check::ImpliedBy("parallel-snapshot-isolation"),
        ..BASE
    },
    // Cerone, Bernardi and Gotsman: TRANSVIS and NOCONFLICT. Cerone and Gotsman show that it
    // forbids exactly the cycles with at most one rw edge.
    Model {
        name: "parallel-snapshot-isolation",
        includes: &["causal-cerone", "update-atomic", "consistent-view"],
        ..BASE
    },
    // Cerone, Bernardi and Gotsman: the axiom PREFIX.
    Model {
        name: "prefix",
        includes: &["causal-cerone"],
        check: Check::ImpliedBy("snapshot-isolation"),
        ..BASE
    },
    // Adya; Bailis et al. for its place above the monotonic atomic view.
    Model {
        name: "repeatable-read",
        aliases: &["PL-2.99"],
        includes: &["cursor-stability", "monotonic-atomic-view"],
        forbids: &["G2-item", "internal"],
        cycle_type: Some(Kind::ExistsPl299),
        ..BASE
    },
    // Adya for G-SI; Cerone, Bernardi and Gotsman for PREFIX and NOCONFLICT; Cerone and Gotsman for
    // the cycles.
    Model {
        name: "snapshot-isolation",
        aliases: &["PL-SI"],
        includes: &[
            "forward-consistent-view",
            "monotonic-snapshot-read",
            "parallel-snapshot-isolation",
            "prefix",
        ],
        forbids: &["G-SI", "G-nonadjacent"],
        cycle_type: Some(Kind::ExistsPlSi),
        ..BASE
    },
    // Adya; Cerone, Bernardi and Gotsman for its place above snapshot isolation.
    Model {
        name: "serializable",
        aliases: &["PL-3", "conflict-serializable"],
        includes: &[
            "repeatable-read",
            "snapshot-isolation",
            "update-serializable",
        ],
        forbids: &["G2", "predicate-read-miss"],
        cycle_type: Some(Kind::ExistsPl3),
        ..BASE
    },
    // Bernstein et al. It differs from conflict serializability only by blind writes, and an append
    // is none.
    Model {
        name: "view-serializable",
        includes: &["serializable"],
        check: Check::SameAsIncluded,
        ..BASE
    },
    // Terry et al.
    Model {
        name: "monotonic-reads",
        forbids: &["missed-write-read-before"],
        ..BASE
    },
    // Adya's PL-1, with the process order of Kingsbury and Alvaro.
    Model {
        name: "strong-session-read-uncommitted",
        aliases: &["strong-session-PL-1"],
        includes: &["read-uncommitted"],
        forbids: &["G0-process"],
        cycle_type: Some(Kind::ExistsSessionPl1),
        ..BASE
    },
    // Terry et al. The order of the lists also follows each session's.
    Model {
        name: "monotonic-writes",
        includes: &["strong-session-read-uncommitted"],
        forbids: &["missed-write-written-before"],
        ..BASE
    },
    // Terry et al.
    Model {
        name: "read-your-writes",
        forbids: &["missed-write-own"],
        ..BASE
    },
    // Terry et al. No check covers what it says about the order of the lists.
    Model {
        name: "writes-follow-reads",
        forbids: &["missed-write-read-by-writer"],
        check: Check::ImpliedBy("causal"),
        ..BASE
    },
    // Viotti and Vukolić.
    Model {
        name: "PRAM",
        includes: &["monotonic-reads", "monotonic-writes", "read-your-writes"],
        ..BASE
    },
    // Adya's PL-2, with process order.
    Model {
        name: "strong-session-read-committed",
        aliases: &["strong-session-PL-2"],
        includes: &["read-committed", "strong-session-read-uncommitted"],
        forbids: &["G1c-process"],
        cycle_type: Some(Kind::ExistsSessionPl2),
        ..BASE
    },
    // Viotti and Vukolić.
    Model {
        name: "causal",
        includes: &[
            "PRAM",
            "writes-follow-reads",
            "causal-cerone",
            "strong-session-read-committed",
        ],
        forbids: &["missed-write-session-cause"],
        ..BASE
    },
    // Daudjee and Salem (2006).
    Model {
        name: "strong-session-snapshot-isolation",
        includes: &["snapshot-isolation", "causal"],
        forbids: &["G1-process", "G-nonadjacent-process"],
        cycle_type: Some(Kind::ExistsSessionSi),
        ..BASE
    },
    // Daudjee and Salem (2004).
    Model {
        name: "strong-session-serializable",
        includes: &["serializable", "strong-session-snapshot-isolation"],
        forbids: &["G2-process"],
        cycle_type: Some(Kind::ExistsSessionSerializable),
        ..BASE
    },
    // Viotti and Vukolić, with each transaction as one operation.
    Model {
        name: "sequential",
        includes: &["strong-session-serializable"],
        check: Check::SameAsIncluded,
        ..BASE
    },
    // Adya's PL-1, with the real-time order of Kingsbury and Alvaro.
    Model {
        name: "strong-read-uncommitted",
        aliases: &["strong-PL-1"],
        includes: &["strong-session-read-uncommitted"],
        forbids: &["G0-realtime"],
        cycle_type: Some(Kind::ExistsStrongPl1),
        ..BASE
    },
    // Adya's PL-2, with real-time order.
    Model {
        name: "strong-read-committed",
        aliases: &["strong-PL-2"],
        includes: &["strong-read-uncommitted", "strong-session-read-committed"],
        forbids: &["G1c-realtime"],
        cycle_type: Some(Kind::ExistsStrongPl2),
        ..BASE
    },
    // Daudjee and Salem (2006).
    Model {
        name: "strong-snapshot-isolation",
        includes: &["strong-read-committed", "strong-session-snapshot-isolation"],
        forbids: &["G1-realtime", "G-nonadjacent-realtime"],
        cycle_type: Some(Kind::ExistsStrongSi),
        ..BASE
    },
    // Adya.
    Model {
        name: "strong-serializable",
        aliases: &["PL-SS", "strict-serializable"],
        includes: &["strong-session-serializable", "strong-snapshot-isolation"],
        forbids: &["G2-realtime"],
        cycle_type: Some(Kind::ExistsPlSs),
        ..BASE
    },
    // Herlihy and Wing, with each transaction as one operation.
    Model {
        name: "linearizable",
        includes: &["strong-serializable"],
        check: Check::SameAsIncluded,
        ..BASE
    },
    // Bernstein et al.: one-copy serializability, which is view equivalence to a serial history.
    Model {
        name: "1SR",
        includes: &["serializable"],
        check: Check::SameAsIncluded,
        ..BASE
    },
    // Daudjee and Salem (2004): 1SR with guarantees for each session.
    Model {
        name: "session-serializable",
        includes: &["strong-session-serializable"],
        check: Check::SameAsIncluded,
        ..BASE
    },
];
