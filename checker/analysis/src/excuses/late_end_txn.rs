//! Which [request in transit](crate::facts::late_end_txn), if any, ended the transaction that a
//! finding blames (KAFKA-17754).
//!
//! A late commit can expose records and offsets, and a late abort can hide them, but not the
//! reverse. Either acts on the records before its marker, and the transaction's later records form
//! a new one.
//!
//! Only all findings together show whether the requests suffice. So [`blaming`] gives a provisional
//! reason, which [`Shares`] settles when the analyses have ended.

mod requests;
mod shares;

use checker_history::{History, Op, OpId};

use super::{Claim, Excuse, Grounds, Reason};
use crate::facts::Facts;
use crate::facts::late_end_txn::{End, Victim};
use requests::{Requests, needed_for_records};
pub(crate) use shares::Shares;

/// Adds what a profile needs to know about the operations that a finding blames: whether they are
/// transactions, and whether a late EndTxn may have ended one of them.
pub(crate) fn blaming(facts: &Facts, claim: Claim, ops: &[OpId]) -> Claim {
    blaming_for(facts, claim, ops, End::against)
}

/// Like [`blaming`], for a finding that only the request `end` explains.
pub(crate) fn blaming_for(facts: &Facts, claim: Claim, ops: &[OpId], end: fn(&Op) -> End) -> Claim {
    let claim = claim.transactional(ops.iter().any(|&op| facts.history.op(op).transactional));
    let Some(late) = facts.late_end_txn() else {
        return claim;
    };
    let with_sender = |&transaction: &OpId| {
        let end = end(facts.history.op(transaction));
        let sender = late.sender(transaction, end)?;
        let needed = needed_for_records(facts, transaction)?;
        let suffice = Requests::among(late.before(transaction)).cover(needed);
        suffice.then_some((sender, Victim { transaction, end }))
    };
    let mut possible = ops.iter().filter_map(with_sender);
    let Some((sender, victim)) = possible.next() else {
        return claim;
    };
    let reason = reason(facts.history, sender, victim);
    // If several transactions are possible, none is known to have used a request.
    match possible.next() {
        Some(_) => claim.because(reason),
        None => claim.on(Grounds::Contested(reason, victim)),
    }
}

fn reason(history: &History, sender: OpId, victim: Victim) -> Reason {
    let end = match victim.end {
        End::Either => End::requested_by(history, history.op(sender)),
        end => end,
    };
    let excuse = match end {
        End::Commit => Excuse::LateCommit,
        End::Abort | End::Either => Excuse::LateAbort,
    };
    excuse.because([Some(sender.into()), Some(victim.transaction.into())])
}

#[cfg(test)]
mod tests {
    use checker_history::script::script;
    use serde_json::json;

    use crate::testing::forbidden;

    /// The forbidden findings of one producer's transactions. `commit` and `abort` end as they
    /// should, `lost` is committed but hidden, and `shown` is aborted but visible. Each `?` is an
    /// unanswered EndTxn. `+fault` and `-fault` begin and end a fault, and `bump` is a new epoch.
    fn found(words: &str) -> Vec<&'static str> {
        let config = json!({"profile": "txn", "transaction-version": 1});
        let mut events =
            vec![json!({"process": "sampler", "type": "ok", "f": "config", "value": config})];
        let (mut polled, mut epoch) = (Vec::new(), 0);
        for (at, word) in words.split(' ').chain(["commit"]).enumerate() {
            if let Some(fault) = word.strip_prefix(['+', '-']) {
                let steps = if word.starts_with('+') {
                    ["asked", "effective"]
                } else {
                    ["healed", "verified"]
                };
                events.extend(steps.map(|step| {
                    let wire = json!({"request": "end-txn"});
                    let value = json!({"fault": fault, "id": fault, "step": step, "wire": wire});
                    json!({"process": "nemesis", "type": "info", "f": fault, "value": value})
                }));
                continue;
            }
            let (name, unanswered) = (word.trim_end_matches('?'), word.matches('?').count());
            epoch += u8::from(name == "bump");
            let mut event = json!({"process": 0, "type": "invoke", "f": "txn"});
            (event["value"], event["producer"]) = (json!([["send", "x", at]]), json!([7, epoch]));
            events.push(event.clone());
            (event["type"], event["value"][0][2]) = (json!("ok"), json!([2 * at, at]));
            if matches!(name, "abort" | "shown") {
                (event["type"], event["error"]) = (json!("fail"), json!({"code": "_ABORTED"}));
            }
            if unanswered > 0 {
                event["unanswered"] = json!(["EndTxn"]);
                event["unanswered-counts"] = json!({"EndTxn": unanswered});
            }
            events.push(event);
            if !matches!(name, "abort" | "lost") {
                polled.push(format!("{at}@{}", 2 * at));
            }
        }
        let lines = Vec::from_iter(events.iter().map(ToString::to_string)).join("\n");
        forbidden(&script(&format!(
            "{lines}\n1 ok poll x:{}",
            polled.join(",")
        )))
    }

    #[test]
    fn the_excuse_is_as_wide_as_the_flaw() {
        for (inside, outside, anomaly) in [
            ("abort? lost", "commit? lost", "lost-write"),
            ("commit? shown", "abort? shown", "G1a"),
            ("abort? commit lost", "lost abort?", "lost-write"),
            ("commit? shown?", "shown?", "G1a"),
            ("bump abort? lost", "abort? bump lost", "lost-write"),
            ("abort?? lost lost", "abort? lost lost", "lost-write"),
            (
                "commit? commit? shown shown",
                "commit? shown shown commit?",
                "G1a",
            ),
            (
                "commit? abort? shown lost",
                "commit? abort? shown shown",
                "G1a",
            ),
            (
                "+duplicate-request commit -duplicate-request shown",
                "+duplicate-request -duplicate-request commit shown",
                "G1a",
            ),
            (
                "+drop-response -drop-response abort? lost",
                "+drop-response abort? -drop-response lost",
                "lost-write",
            ),
            (
                "+drop-response +pause abort? -pause -drop-response lost",
                "+drop-response abort? +pause -pause -drop-response lost",
                "lost-write",
            ),
        ] {
            assert_eq!(found(inside), [""; 0], "{inside}");
            assert_eq!(found(outside), [anomaly], "{outside}");
        }
    }
}
