//! Definitions of anomalies, faults and verdicts for newcomers.

use checker_analysis::anomalies::ALL;

/// The glossary entry of an anomaly type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Term {
    /// Name as in `verdict.json`.
    pub name: &'static str,
    /// The same as a heading.
    pub title: &'static str,
    /// What it is, in one or two sentences.
    pub what: &'static str,
    /// What usually causes it.
    pub cause: &'static str,
    /// A sketch of it, as a row of offsets.
    pub picture: &'static str,
}

/// Not a separate type: verdicts report it as `unwritten-read`. `--fail-on` accepts the name.
const CORRUPT: Term = Term {
    name: "corrupt",
    title: "Corrupt messages",
    what: "A message's checksum is wrong.",
    cause: "Corruption on disk or on the wire.",
    picture: "read ?",
};

/// Anomalies, the most severe first.
pub const ANOMALIES: [Term; ALL.len() + 1] = {
    let mut terms = [CORRUPT; ALL.len() + 1];
    let mut at = 0;
    while at < ALL.len() {
        let one = &ALL[at];
        terms[position(at)] = Term {
            name: one.name,
            title: one.title,
            what: one.meaning,
            cause: one.cause,
            picture: one.sketch,
        };
        at += 1;
    }
    terms
};

/// The position of `ALL[at]` when sorted by rank. Const code cannot call `sort`.
const fn position(at: usize) -> usize {
    let (mut before, mut other) = (0, 0);
    while other < ALL.len() {
        let (its, own) = (ALL[other].rank, ALL[at].rank);
        before += (its < own || its == own && other < at) as usize;
        other += 1;
    }
    before
}

/// The entry for an anomaly type. Variants (`G1c-realtime`) share the entry of their base type.
#[must_use]
pub fn anomaly(name: &str) -> Option<&'static Term> {
    let exact = ANOMALIES.iter().find(|term| term.name == name);
    exact.or_else(|| {
        if name.ends_with("-cycle-exists") {
            return anomaly("cycle-exists");
        }
        let stem = name
            .trim_end_matches("-realtime")
            .trim_end_matches("-process");
        ANOMALIES.iter().find(|term| term.name == stem)
    })
}

/// Position in the order of severity; unknown types come last.
#[must_use]
pub fn severity(name: &str) -> usize {
    let known = anomaly(name);
    known.map_or(ANOMALIES.len(), |term| {
        let at = ANOMALIES.iter().position(|other| other.name == term.name);
        at.unwrap_or(ANOMALIES.len())
    })
}

/// Heading for an anomaly type.
#[must_use]
pub fn title(name: &str) -> String {
    anomaly(name).map_or_else(|| name.to_owned(), |term| term.title.to_owned())
}

/// What a kind of fault does.
#[must_use]
pub fn fault(kind: &str) -> Option<&'static str> {
    let text = match kind {
        "partition" => {
            "The network between some brokers is cut: packets are dropped, nobody is told. Clients \
             usually stay connected, so a broker that is cut off still hears them, and must not \
             acknowledge what the others do not have."
        }
        "kill" => {
            "A broker's process is killed at once (SIGKILL) and started again later. Whatever it \
             had not written to its disk is gone."
        }
        "pause" => {
            "A broker's process is frozen and thawed later. It does not notice that time passed, \
             and may still believe that it leads."
        }
        "delay-watermark" => {
            "Replication traffic is held back, so that followers learn late what the leader has, \
             and how far the high watermark is. On a correct broker this costs time, not messages."
        }
        _ => return None,
    };
    Some(text)
}

/// What a verdict means.
#[must_use]
pub fn verdict(word: &str) -> &'static str {
    match word {
        "valid" => "Every guarantee that was checked held, and the run did what it was to do.",
        "invalid" => "At least one guarantee was broken. What was found is proven by the history.",
        "vacuous" => {
            "Nothing wrong was found, but the run did not exercise what it was to exercise: it \
             proves nothing."
        }
        "stalled" => {
            "No message is proven lost, but the cluster did not deliver everything, or did not \
             get going again."
        }
        "infrastructure" => "The cluster never came up, or a fault could not be healed.",
        "unknown" => "There is too little data to say, or a bound of the checker was hit.",
        _ => "There is no verdict.",
    }
}

/// Other terms used on the page.
pub const WORDS: [(&str, &str); 9] = [
    (
        "acknowledged",
        "The broker told the producer that a message is written. With acks=all that is a promise: \
         it is on enough replicas to survive the loss of any one.",
    ),
    (
        "uncertain",
        "The producer was not told what became of a message (a timeout, a lost connection). It may \
         be written or not, both are right.",
    ),
    (
        "high watermark",
        "The offset up to which a partition's messages are on every in-sync replica. Consumers see \
         what lies below it.",
    ),
    (
        "unseen",
        "Messages that were acknowledged and that no consumer has read yet. The number must return \
         to zero at the end of a run.",
    ),
    (
        "leader epoch",
        "Every time a partition gets a new leader, its epoch grows by one. What a leader of an \
         older epoch says no longer counts.",
    ),
    (
        "drain",
        "After the faults, fresh consumers read every partition from its beginning to its end.",
    ),
    (
        "audit",
        "One replica's log, record by record: read from its disk, or from its broker as leader.",
    ),
    (
        "gap",
        "A time in which somebody waited for an acknowledgement from a partition and none came.",
    ),
    (
        "witness",
        "An operation, or a few, out of the history that prove an anomaly. Operations are named by \
         their index in history.jsonl.",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_the_checker_finds_is_explained() {
        for kind in checker_analysis::Kind::ALL {
            assert!(anomaly(kind.name()).is_some(), "{}", kind.name());
        }
    }

    #[test]
    fn terms_are_unique_and_variants_find_theirs() {
        for (at, term) in ANOMALIES.iter().enumerate() {
            assert_eq!(severity(term.name), at, "{}", term.name);
        }
        assert_eq!(title("G1c-realtime"), "Circular flow of information");
        assert_eq!(severity("never-heard-of"), ANOMALIES.len());
    }
}
