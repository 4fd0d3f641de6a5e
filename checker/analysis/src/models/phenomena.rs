//! The implications between anomalies. The sources are listed in the parent module.
//!
//! Some names are never reported. They stand for a group (`G1`), or for a phenomenon of the papers
//! that the checker sees only through its special cases (`G-SI`) or not at all (`G-cursor`).

/// A history with the `special` anomaly also has the `general` one.
#[derive(Clone, Copy)]
pub(super) struct Implication {
    pub special: &'static str,
    pub general: &'static str,
}

const fn implies(special: &'static str, general: &'static str) -> Implication {
    Implication { special, general }
}

/// The name of a phenomenon, and those that it has with process order and with real-time order.
macro_rules! variants {
    ($name:literal) => {
        [
            $name,
            concat!($name, "-process"),
            concat!($name, "-realtime"),
        ]
    };
}

/// In each chain, a phenomenon is a special case of the next, whichever order of time is included.
const CHAINS: &[&[[&str; 3]]] = &[
    // Adya: ww edges are dependencies, and a cycle of dependencies is one of the parts of G1.
    &[variants!("G0"), variants!("G1c"), variants!("G1")],
    // Adya, and Cerone and Gotsman: a lone rw edge has no neighbour, and G2 is any cycle with one.
    &[
        variants!("G-single"),
        variants!("G-nonadjacent"),
        variants!("G2"),
    ],
    &[
        variants!("G-single-item"),
        variants!("G-nonadjacent-item"),
        variants!("G2-item"),
    ],
    // Adya: an rw edge arises from the read of an item or of a predicate.
    &[variants!("G-single-item"), variants!("G-single")],
    &[variants!("G-nonadjacent-item"), variants!("G-nonadjacent")],
    &[variants!("G2-item"), variants!("G2")],
];

const OTHERS: &[Implication] = &[
    // Adya: the other parts of G1.
    implies("G1a", "G1"),
    implies("G1b", "G1"),
    // Adya: the parts of G-SI. The graph of G-SIb has all the edges that G-single may use.
    implies("G-SIa", "G-SI"),
    implies("G-SIb", "G-SI"),
    implies("G-single", "G-SIb"),
    // Kingsbury and Alvaro: committed state includes an aborted write, and of two incompatible
    // versions at most one can have been committed.
    implies("dirty-update", "G1a"),
    implies("incompatible-order", "G1a"),
    // A transaction that reads its own later append depends on itself.
    implies("future-read", "G1c"),
    // Bailis et al.: write skew generalises a lost update to several keys. Each writer misses the
    // other, which is a cycle with rw edges. Those of write skew may arise from predicates.
    implies("lost-update", "write-skew"),
    implies("lost-update", "G2-item"),
    implies("write-skew", "G2"),
    // Each pattern of visibility is a special case of a longer one.
    implies("missed-write-seen-earlier", "missed-write-seen"),
    implies("missed-write-seen", "missed-write-cause"),
    implies("missed-write-cause", "missed-write-session-cause"),
    implies("missed-write-own", "missed-write-session-cause"),
    implies("missed-write-read-before", "missed-write-session-cause"),
    implies("missed-write-written-before", "missed-write-session-cause"),
    implies("missed-write-read-by-writer", "missed-write-session-cause"),
    // The missed write is one rw edge, and the chain leads back to the reader.
    implies("missed-write-cause", "G-single-item"),
    implies("missed-write-session-cause", "G-single-item-process"),
    // This checker's name for G-single on the polls of a Kafka history.
    implies("read-skew", "G-nonadjacent-item"),
];

/// Other spellings that are accepted, each with the name that it stands for.
pub(super) const ALIASES: &[(&str, &str)] =
    &[("GSI", "G-SI"), ("GSIa", "G-SIa"), ("GSIb", "G-SIb")];

/// All direct implications.
pub(super) fn implications() -> Vec<Implication> {
    let mut all = OTHERS.to_vec();
    for chain in CHAINS {
        for pair in chain.windows(2) {
            let by_order = pair[0].into_iter().zip(pair[1]);
            all.extend(by_order.map(|(special, general)| implies(special, general)));
        }
        // Kingsbury and Alvaro: each order only adds edges, and real time includes process order.
        for &[plain, process, realtime] in *chain {
            all.extend([implies(plain, process), implies(process, realtime)]);
        }
    }
    all
}
