//! Definitions of anomalies, faults and verdicts for newcomers.

use std::sync::LazyLock;

use checker_analysis::Kind;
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

/// Anomalies, the most severe first, and then `corrupt`.
pub static ANOMALIES: LazyLock<Vec<Term>> = LazyLock::new(|| {
    let mut by_rank = Vec::from_iter(ALL);
    by_rank.sort_by_key(|one| one.rank);
    let terms = by_rank.into_iter().map(|one| Term {
        name: one.name,
        title: one.title,
        what: one.meaning,
        cause: one.cause,
        picture: one.sketch,
    });
    terms.chain([CORRUPT]).collect()
});

/// The entry for an anomaly type. Variants (`G1c-realtime`) share the entry of their base type.
pub fn anomaly(name: &str) -> Option<&'static Term> {
    let base = Kind::named(name).map_or(name, |kind| kind.anomaly().name);
    ANOMALIES.iter().find(|term| term.name == base)
}

/// Position in the order of severity; unknown types come last.
pub fn severity(name: &str) -> usize {
    let base = anomaly(name).map(|term| term.name);
    let at = ANOMALIES.iter().position(|term| Some(term.name) == base);
    at.unwrap_or(ANOMALIES.len())
}

/// Heading for an anomaly type.
pub fn title(name: &str) -> String {
    anomaly(name).map_or_else(|| name.to_owned(), |term| term.title.to_owned())
}

/// What a kind of fault does.
pub fn fault(kind: &str) -> Option<&'static str> {
    let text = match kind {
        "partition" => {
            "Packets between some brokers are silently dropped. Clients usually stay connected, so \
             an isolated broker still receives their requests, and must not acknowledge messages \
             that the rest of the ISR lacks."
        }
        "kill" => {
            "A broker's process is killed (SIGKILL) and later restarted. It loses its memory, but \
             the kernel keeps what it had written, even without fsync."
        }
        "pause" => {
            "A broker's process is frozen and later resumed. It may then still believe that it is \
             the leader."
        }
        "delay-watermark" => {
            "Replication traffic is delayed, so followers get new messages and the high watermark \
             late. On a correct broker this adds latency and loses nothing."
        }
        _ => return None,
    };
    Some(text)
}

/// What a verdict means.
pub fn verdict(word: &str) -> &'static str {
    match word {
        "valid" => {
            "Every guarantee that was checked held, and the run exercised what it was meant to."
        }
        "invalid" => "At least one guarantee was violated. The history proves each finding.",
        "vacuous" => {
            "Nothing wrong was found, but the run did not exercise what it was meant to, so it \
             proves nothing."
        }
        "stalled" => {
            "No message is proven lost, but the cluster did not deliver everything, or did not \
             recover."
        }
        "infrastructure" => {
            "The test bed failed: the cluster could not be started, reached or logged in to, or a \
             fault could not be applied or healed."
        }
        "unknown" => "There is too little data, or the checker hit a limit.",
        _ => "There is no verdict.",
    }
}

/// Other terms used on the page.
pub const WORDS: &[(&str, &str)] = &[
    (
        "acknowledged",
        "The broker confirmed to the producer that a message was written. With acks=all, every \
         replica in the ISR has it.",
    ),
    (
        "indeterminate",
        "The producer got no definite response, because of a timeout or a lost connection, say. \
         The message may or may not have been written; both are correct.",
    ),
    (
        "high watermark",
        "The offset below which every in-sync replica (the ISR) has a partition's messages. \
         Consumers see only messages below it. ListOffsets returns it as the latest offset.",
    ),
    (
        "unseen",
        "Messages that were acknowledged but that no consumer has polled yet. Their number must \
         return to zero by the end of a run.",
    ),
    (
        "leader epoch",
        "A number that increases whenever a partition gets a new leader. Leaders of older epochs \
         are fenced.",
    ),
    (
        "final read",
        "After the faults, new consumers read every partition from start to end. The history \
         records this as the operation drain.",
    ),
    (
        "audit",
        "A dump of one replica's log, read from its disk or from its broker while that is the \
         leader.",
    ),
    (
        "gap",
        "A period in which a producer waited for an acknowledgement from a partition and none \
         came.",
    ),
    (
        "witness",
        "The few operations of the history that prove an anomaly. Operations are identified by \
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
        assert_eq!(title("G1c-realtime"), "Cyclic information flow");
        assert_eq!(severity("never-heard-of"), ANOMALIES.len());
    }
}
