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
}

const BASE: Model = Model {
    name: "",
    aliases: &[],
    includes: &[],
    forbids: &[],
    cycle_type: None,
};

/// Every model, after those that it includes. Some forbid nothing that the checker has a name for.
/// A verdict lists the models that still stand in this order.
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
    },
    // Adya; Berenson et al. for the lost update.
    Model {
        name: "cursor-stability",
        aliases: &["PL-CS"],
        includes: &["read-committed"],
        forbids: &["G-cursor", "lost-update"],
        ..BASE
    },
    // Adya.
    Model {
        name: "monotonic-view",
        aliases: &["PL-2L"],
        includes: &["read-committed"],
        forbids: &["G-monotonic"],
        ..BASE
    },
    // Adya.
    Model {
        name: "monotonic-snapshot-read",
        aliases: &["PL-MSR"],
        includes: &["read-committed"],
        forbids: &["G-MSR"],
        ..BASE
    },
    // Adya.
    Model {
        name: "consistent-view",
        aliases: &["PL-2+"],
        includes: &["cursor-stability", "monotonic-view"],
        forbids: &["G-single"],
        ..BASE
    },
    // Adya.
    Model {
        name: "forward-consistent-view",
        aliases: &["PL-FCV"],
        includes: &["consistent-view"],
        forbids: &["G-SIb"],
        ..BASE
    },
    // Adya.
    Model {
        name: "update-serializable",
        aliases: &["PL-3U"],
        includes: &["forward-consistent-view"],
        forbids: &["G-update"],
        ..BASE
    },
    // Bailis et al.
    Model {
        name: "monotonic-atomic-view",
        includes: &["read-committed"],
        ..BASE
    },
    // Cerone, Bernardi and Gotsman: the axioms INT and EXT.
    Model {
        name: "read-atomic",
        includes: &["monotonic-atomic-view"],
        forbids: &["internal"],
        ..BASE
    },
    // Cerone, Bernardi and Gotsman: read atomic with the axiom TRANSVIS.
    Model {
        name: "causal-cerone",
        includes: &["read-atomic"],
        ..BASE
    },
    // Cerone, Bernardi and Gotsman: read atomic with the axiom NOCONFLICT.
    Model {
        name: "update-atomic",
        includes: &["read-atomic"],
        forbids: &["lost-update"],
        ..BASE
    },
    // Cerone, Bernardi and Gotsman: TRANSVIS and NOCONFLICT.
    Model {
        name: "parallel-snapshot-isolation",
        includes: &["causal-cerone", "update-atomic"],
        ..BASE
    },
    // Cerone, Bernardi and Gotsman: the axiom PREFIX.
    Model {
        name: "prefix",
        includes: &["causal-cerone"],
        ..BASE
    },
    // Adya; Bailis et al. for its place above the monotonic atomic view.
    Model {
        name: "repeatable-read",
        aliases: &["PL-2.99"],
        includes: &["cursor-stability", "monotonic-atomic-view"],
        forbids: &["G2-item"],
        cycle_type: Some(Kind::ExistsPl299),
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
    },
    // Bernstein et al.
    Model {
        name: "view-serializable",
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
            "view-serializable",
        ],
        forbids: &["G2", "predicate-read-miss"],
        cycle_type: Some(Kind::ExistsPl3),
    },
    // Terry et al.
    Model {
        name: "monotonic-reads",
        ..BASE
    },
    // Terry et al.
    Model {
        name: "monotonic-writes",
        ..BASE
    },
    // Terry et al.
    Model {
        name: "read-your-writes",
        ..BASE
    },
    // Terry et al.
    Model {
        name: "writes-follow-reads",
        ..BASE
    },
    // Viotti and Vukolić.
    Model {
        name: "PRAM",
        includes: &["monotonic-reads", "monotonic-writes", "read-your-writes"],
        ..BASE
    },
    // Viotti and Vukolić.
    Model {
        name: "causal",
        includes: &["PRAM", "writes-follow-reads"],
        ..BASE
    },
    // Viotti and Vukolić.
    Model {
        name: "sequential",
        includes: &["causal"],
        ..BASE
    },
    // Herlihy and Wing.
    Model {
        name: "linearizable",
        includes: &["sequential"],
        ..BASE
    },
    // Bernstein et al.: one-copy serializability.
    Model {
        name: "1SR",
        ..BASE
    },
    // Daudjee and Salem (2004): 1SR with guarantees for each session.
    Model {
        name: "session-serializable",
        includes: &["1SR"],
        ..BASE
    },
    // Adya's PL-1, with the process order of Kingsbury and Alvaro.
    Model {
        name: "strong-session-read-uncommitted",
        aliases: &["strong-session-PL-1"],
        includes: &["read-uncommitted"],
        forbids: &["G0-process"],
        cycle_type: Some(Kind::ExistsSessionPl1),
    },
    // Adya's PL-2, with process order.
    Model {
        name: "strong-session-read-committed",
        aliases: &["strong-session-PL-2"],
        includes: &["read-committed", "strong-session-read-uncommitted"],
        forbids: &["G1c-process"],
        cycle_type: Some(Kind::ExistsSessionPl2),
    },
    // Daudjee and Salem (2006).
    Model {
        name: "strong-session-snapshot-isolation",
        includes: &["snapshot-isolation", "strong-session-read-committed"],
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
    // Adya's PL-1, with the real-time order of Kingsbury and Alvaro.
    Model {
        name: "strong-read-uncommitted",
        aliases: &["strong-PL-1"],
        includes: &["strong-session-read-uncommitted"],
        forbids: &["G0-realtime"],
        cycle_type: Some(Kind::ExistsStrongPl1),
    },
    // Adya's PL-2, with real-time order.
    Model {
        name: "strong-read-committed",
        aliases: &["strong-PL-2"],
        includes: &["strong-read-uncommitted", "strong-session-read-committed"],
        forbids: &["G1c-realtime"],
        cycle_type: Some(Kind::ExistsStrongPl2),
    },
    // Daudjee and Salem (2006).
    Model {
        name: "strong-snapshot-isolation",
        includes: &["strong-read-committed", "strong-session-snapshot-isolation"],
        forbids: &["G1-realtime", "G-nonadjacent-realtime"],
        cycle_type: Some(Kind::ExistsStrongSi),
        ..BASE
    },
    // Adya; Herlihy and Wing for linearizability as its special case.
    Model {
        name: "strong-serializable",
        aliases: &["PL-SS", "strict-serializable"],
        includes: &[
            "linearizable",
            "session-serializable",
            "strong-session-serializable",
            "strong-snapshot-isolation",
        ],
        forbids: &["G2-realtime"],
        cycle_type: Some(Kind::ExistsPlSs),
    },
];
