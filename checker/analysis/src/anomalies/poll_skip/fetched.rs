//! Skipped records whose offset only a fetch has shown.
//!
//! A record that no acknowledgement and no poll has placed has no index, so a consumer that passes
//! it makes no jump. It may be a message with `acks=0`, or another copy of a retried one. Retention
//! may delete it before the final read.

use checker_history::{Function, KeyId, OpId, Outcome, ProcessId, RunKind};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::definition::Context;
use crate::evidence::jumps::SKIPPED_MAX;
use crate::facts::Facts;
use crate::facts::random_reads::Fetched;
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;

pub(super) fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    let history = facts.history;
    let unplaced = unplaced_records(facts);
    if unplaced.is_empty() {
        return;
    }
    // The last poll and offset of each process and key, while that process does nothing but poll.
    let mut positions: FxHashMap<ProcessId, FxHashMap<KeyId, (OpId, i64)>> = FxHashMap::default();
    let subscriptions = history
        .ops()
        .iter()
        .filter(|op| op.function == Function::Subscribe);
    let members: FxHashSet<ProcessId> = subscriptions.map(|op| op.process).collect();
    for (id, op) in history
        .iter()
        .filter(|(_, op)| !members.contains(&op.process))
    {
        if op.function != Function::Poll || op.outcome != Outcome::Ok || op.untold {
            positions.remove(&op.process);
            continue;
        }
        let positions = positions.entry(op.process).or_default();
        for run in history.runs_of(op, RunKind::Poll) {
            let Some(unplaced) = unplaced.get(&run.key) else {
                continue;
            };
            for record in history.records(run) {
                let previous = positions.insert(run.key, (id, record.offset));
                let Some((earlier, reached)) = previous.filter(|(_, offset)| *offset >= 0) else {
                    continue;
                };
                let later = &unplaced[unplaced.partition_point(|other| other.offset <= reached)..];
                let skipped = &later[..later.partition_point(|other| other.offset < record.offset)];
                if !skipped.is_empty() && goes_straight_on(context, [earlier, id]) {
                    report(context, run.key, [earlier, id], skipped, findings);
                }
            }
        }
    }
}

/// By key, the fetched records at offsets that are not in its log, ascending. A consumer may pass
/// those that compaction has removed, and those of aborted transactions.
fn unplaced_records<'f>(facts: &'f Facts) -> FxHashMap<KeyId, Vec<&'f Fetched>> {
    let mut by_key = FxHashMap::default();
    if facts.history.compacts() {
        return by_key;
    }
    for key in &facts.keys {
        let (_, fetched) = facts.random_reads().split(key.key, 0);
        let is_unplaced = |record: &&Fetched| key.log.index_of(record.offset).is_none();
        let unplaced = Vec::from_iter(fetched.iter().filter(is_unplaced));
        if !unplaced.is_empty() && !facts.in_transactions(key.key) {
            by_key.insert(key.key, unplaced);
        }
    }
    by_key
}

/// Whether no reset can have moved a consumer between two of its polls.
fn goes_straight_on(context: &Context, polls: [OpId; 2]) -> bool {
    let [earlier, later] = polls.map(|poll| context.facts.history.op(poll));
    let starts = context.excuses.consumer_starts();
    !starts.may_have_reset(later, earlier.invoked.seq)
}

fn report(
    context: &Context,
    key: KeyId,
    polls: [OpId; 2],
    skipped: &[&Fetched],
    findings: &mut Findings,
) {
    let history = context.facts.history;
    let [_, later] = polls;
    let polled = history.op(later).completed;
    // The topic may have become compacted during the run.
    let number = context.facts.key(key).find(skipped[0].value);
    let removal = context.excuses.removal(key, polled);
    let dismissal = number.and_then(|number| removal.of_compacted(number));
    let claim = Claim::from(key).missed(polled.seq).dismissed(dismissal);
    findings.add(Kind::PollSkip, claim, || {
        let values = skipped.iter().take(SKIPPED_MAX).map(|record| record.value);
        Details::new(history)
            .key(key)
            .json("delta", skipped.len() + 1)
            .skipped(values)
            .ops(&polls)
    });
}
