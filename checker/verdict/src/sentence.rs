//! The verdict in one sentence, without jargon.

use checker_analysis::definition::Tag;
use checker_analysis::timeline::Fault;
use checker_analysis::{Findings, Kind};
use checker_base::text::capitalised;

use crate::phrase::{grouped, joined, phrase};
use crate::reasons::plural;
use crate::{Conclusion, Counts, Criterion, Messages};

/// The inputs of the sentence.
pub(super) struct Summary<'a, 'j> {
    pub verdict: Conclusion,
    pub findings: &'a Findings<'j>,
    pub counts: &'a Counts,
    pub messages: Messages,
    /// The messages, acknowledged or only delivered, that are lost without an excuse.
    pub unexcused_losses: u64,
    pub criteria: &'a [Criterion],
    pub faults: &'a [Fault],
    pub testbed_failures: &'a [String],
    pub insufficient_data: Option<&'a str>,
    /// Clauses that give the cause ([`crate::reasons`]).
    pub because: &'a [String],
    /// Each partition has one replica.
    pub unreplicated: bool,
    /// The allowed findings that a late EndTxn request explains, as phrases.
    pub late_end_txn: &'a [String],
}

/// Builds the sentence.
pub(super) fn sentence(summary: &Summary) -> String {
    let mut text = result(summary);
    if !summary.because.is_empty() && dead_broker(summary).is_none() {
        text = format!(
            "{}; {}.",
            text.trim_end_matches('.'),
            summary.because.join("; ")
        );
    }
    if summary.verdict != Conclusion::Valid && summary.messages.acknowledged > 0 {
        text += &format!(" {}.", capitalised(&summary.messages.clause()));
    }
    if summary.verdict == Conclusion::Valid {
        text.extend(
            summary
                .counts
                .transactions
                .map(crate::Transactions::sentence),
        );
    }
    if !summary.late_end_txn.is_empty() && summary.verdict == Conclusion::Valid {
        text += &format!(
            " The run met a known flaw of transaction version 1, in which a late EndTxn request \
             ends the next transaction (KAFKA-17754, closed by KIP-890): {}.",
            joined(summary.late_end_txn)
        );
    }
    if summary.unreplicated && summary.verdict == Conclusion::Valid {
        text += " With one replica, replication was not tested.";
    }
    text
}

fn result(summary: &Summary) -> String {
    match summary.verdict {
        Conclusion::Invalid => invalid(summary),
        Conclusion::Infrastructure => {
            format!(
                "Infrastructure: {}; the run says nothing about the broker's guarantees.",
                summary.testbed_failures[0].trim_end_matches('.')
            )
        }
        Conclusion::Stalled => stalled(summary),
        Conclusion::Vacuous => {
            let unmet: Vec<_> = summary
                .criteria
                .iter()
                .filter(|c| !c.met)
                .map(|c| &*c.says)
                .collect();
            format!(
                "Vacuous: nothing wrong was found, but the run proves little: {}.",
                unmet.join("; ")
            )
        }
        Conclusion::Unknown => format!(
            "Unknown: {}.",
            summary.insufficient_data.unwrap_or(
                "the workload sent the same value twice, so its messages cannot be told apart"
            )
        ),
        Conclusion::Valid => valid(summary),
    }
}

fn invalid(summary: &Summary) -> String {
    let mut parts = Vec::new();
    let losses: u64 = Kind::tagged(Tag::Loss)
        .filter_map(|kind| summary.findings.get(kind))
        .map(|f| f.total)
        .sum();
    if losses > 0 {
        // One message may count as lost under several types.
        let lost = summary.unexcused_losses.clamp(1, losses);
        let verb = if lost == 1 {
            "message was"
        } else {
            "messages were"
        };
        parts.push(format!(
            "{} acknowledged or delivered {verb} lost",
            grouped(lost)
        ));
    }
    for (kind, found) in summary.findings.forbidden() {
        if !kind.is(Tag::Loss) && kind != Kind::Unseen {
            parts.push(phrase(kind, found.total));
        }
    }
    if parts.is_empty() {
        parts.push(phrase(Kind::Unseen, summary.findings.total(Kind::Unseen)));
    }
    let more = parts.len().saturating_sub(4);
    parts.truncate(4);
    let mut text = format!("Invalid: {}", joined(&parts));
    if more > 0 {
        let kinds = if more == 1 { "kind" } else { "kinds" };
        text += &format!(", and {more} more {kinds} of anomaly");
    }
    if losses > 0 && summary.counts.acknowledged > 0 {
        text += &format!(
            " (of {} acknowledged)",
            grouped(summary.counts.acknowledged)
        );
    }
    text + "."
}

/// The dead-broker finding that stalled the run, if any. The sentence begins with it.
fn dead_broker(summary: &Summary) -> Option<Kind> {
    let mut kinds = [Kind::BrokerUnavailable, Kind::BrokerExit].into_iter();
    kinds.find(|kind| {
        summary.verdict == Conclusion::Stalled && summary.findings.get(*kind).is_some()
    })
}

fn stalled(summary: &Summary) -> String {
    let dead = dead_broker(summary);
    let parts: Vec<_> = (summary.findings.forbidden())
        .filter(|(kind, _)| kind.is(Tag::Liveness))
        .filter(|&(kind, _)| Some(kind) != dead || summary.findings.total(kind) > 1)
        .map(|(kind, found)| phrase(kind, found.total))
        .collect();
    let mut allowed = summary.findings.allowed();
    let proven = if allowed.any(|(kind, _)| kind.is(Tag::Loss)) {
        "nothing is proven lost beyond what these settings allow"
    } else {
        "nothing is proven lost"
    };
    let but = if parts.is_empty() {
        String::new()
    } else {
        format!(", but {}", joined(&parts))
    };
    match summary.because.first().filter(|_| dead.is_some()) {
        Some(what) => format!(
            "Stalled: {}. Of {} acknowledged messages {proven}{but}.",
            what.trim_end_matches('.'),
            grouped(summary.counts.acknowledged)
        ),
        None => format!("Stalled: {proven}{but}."),
    }
}

fn valid(summary: &Summary) -> String {
    let counts = summary.counts;
    let messages = summary.messages;
    let mut text = format!("Valid: {}", messages.clause());
    if messages.read_back == messages.acknowledged {
        text += match counts.passes {
            0 | 1 => "",
            2 => ", twice",
            _ => " repeatedly",
        };
    }
    let faults = summary
        .faults
        .iter()
        .filter(|fault| fault.took_effect())
        .count();
    if faults > 0 {
        let changes = counts.leader_changes;
        let plural = if faults == 1 { "" } else { "s" };
        text += &format!(", through {faults} fault{plural}");
        if changes > 0 {
            text += &format!(
                " and {} leader change{}",
                grouped(changes),
                if changes == 1 { "" } else { "s" }
            );
        }
    }
    let allowed = allowed(summary);
    match allowed.is_empty() {
        _ if !summary.late_end_txn.is_empty() => text + ".",
        true => text + "; nothing was lost, duplicated, reordered or invented.",
        false => text + &format!("; allowed by these settings: {}.", joined(&allowed)),
    }
}

/// Whether findings of that type are severe, unless the settings allow them.
pub(super) fn is_severe(kind: Kind) -> bool {
    kind.is(Tag::Loss) || kind.is(Tag::Grave)
}

/// Describes the severe findings that the settings allow.
fn allowed(summary: &Summary) -> Vec<String> {
    let mut parts = Vec::new();
    if summary
        .findings
        .allowed()
        .any(|(kind, _)| kind.is(Tag::Loss))
    {
        parts.push(plural(
            summary.counts.lost,
            "message was lost",
            "messages were lost",
        ));
    }
    for (kind, found) in summary.findings.allowed() {
        if kind.is(Tag::Grave) {
            parts.push(phrase(kind, found.total));
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_joined() {
        assert_eq!(joined(&["a".into(), "b".into(), "c".into()]), "a, b and c");
    }
}
