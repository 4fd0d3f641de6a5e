//! `zombie-write`: a message from a fenced producer is visible.
//!
//! Once a producer id has been granted a higher epoch, brokers reject writes with a lower one
//! (KIP-98). The grant is proven by the *invocation* of an operation with that epoch, or by its
//! completion if only the completion names the epoch. A message with a lower epoch escaped fencing
//! if its send was invoked after that and an ok poll returned it.

use checker_history::{History, Op, OpId, RunKind};
use rustc_hash::FxHashMap;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search};
use crate::facts::NONE;
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "zombie-write",
    title: "Zombie writes",
    meaning: "A message from a fenced producer is visible.",
    cause: "The producer epoch was not checked.",
    sketch: "epoch 2 granted  ·  write of epoch 1 visible",
    rank: 160,
    describe: Describe::As(
        "operation {writer} sent {message} with producer id {producer} and epoch {epoch} after \
         epoch {granted} had been granted (operation {op}), and a consumer polled it.",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a higher producer epoch fences the lower ones of the same producer id",
        source::KIP_98,
    ),
    guarantee: Some(Guarantee::TransactionsAndGroups),
    needs: &[Need::ProducerEpochs],
    counted: Counted::Each(
        "message from a fenced producer became visible",
        "messages from fenced producers became visible",
    ),
    picture: Picture::WrongMessage,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// The first use of each epoch of one producer id: (moment, epoch, operation).
type Grants = Vec<(u32, i64, OpId)>;

/// Finds messages of fenced producers.
fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    let grants = grants(facts.history);
    if grants.is_empty() {
        return;
    }
    for (id, op) in facts.data_ops() {
        let Some((producer, epoch)) = producer(facts.history, op) else {
            continue;
        };
        let of_id = &grants[&producer];
        let before = of_id.partition_point(|&(moment, ..)| moment < op.invoked.seq);
        let Some(&(_, granted, by)) = of_id[..before].last().filter(|&&(_, e, _)| e > epoch) else {
            continue;
        };
        for run in facts.history.runs_of(op, RunKind::Send) {
            for (record, number) in facts.messages_of(run).filter(|&(_, n)| n != NONE) {
                let message = &facts.key(run.key).messages[number as usize];
                if !message.read_ok() || message.sends > 1 {
                    continue;
                }
                let claim = Claim::from(run.key).transactional(op.transactional);
                findings.add(Kind::ZombieWrite, claim, || {
                    Details::new(facts.history)
                        .key(run.key)
                        .value(message.value)
                        .offset(record.offset())
                        .json("producer", producer)
                        .json("epoch", epoch)
                        .json("granted", granted)
                        .writer(Some(id))
                        .op(Some(by))
                        .reader(message.first_reader())
                });
            }
        }
    }
}

fn producer(history: &History, op: &Op) -> Option<(i64, i64)> {
    history.detail(op)?.producer
}

/// By producer id: each epoch that is higher than all before it, in the order of invocations.
fn grants(history: &History) -> FxHashMap<i64, Grants> {
    let mut seen: FxHashMap<i64, Grants> = FxHashMap::default();
    for (id, op) in history.iter() {
        if let Some((producer, epoch)) = producer(history, op) {
            let late = history
                .detail(op)
                .is_some_and(|detail| detail.producer_told_late);
            let moment = if late { op.completed } else { op.invoked };
            seen.entry(producer)
                .or_default()
                .push((moment.seq, epoch, id));
        }
    }
    for grants in seen.values_mut() {
        grants.sort_unstable_by_key(|&(moment, ..)| moment);
        let mut highest = i64::MIN;
        grants.retain(|&(_, epoch, _)| {
            let higher = epoch > highest;
            highest = highest.max(epoch);
            higher
        });
    }
    seen
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let writer = raw.op(finding, "writer").ok_or("somebody sent it")?;
    let granted = raw.op(finding, "op").ok_or("a higher epoch was in use")?;
    require(
        granted.invoked.seq < writer.invoked.seq,
        "the higher epoch came first",
    )?;
    let epoch = |op: &Op| raw.history.detail(op).and_then(|detail| detail.producer);
    let (Some((a, lower)), Some((b, higher))) = (epoch(writer), epoch(granted)) else {
        return Err("both say who they are");
    };
    require(a == b && lower < higher, "the writer's epoch is lower")?;
    require(!seen.polls.is_empty(), "it was read")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    fn sent(process: i64, epoch: i64, value: i64) -> String {
        format!(
            r#"{{"process":{process},"type":"invoke","f":"send","producer":[7,{epoch}],"value":[["send","x",{value}]]}}
            {{"process":{process},"type":"ok","f":"send","producer":[7,{epoch}],"value":[["send","x",[{value},{value}]]]}}"#
        )
    }

    #[test]
    fn the_old_epoch_still_writes() {
        let (old, new) = (sent(0, 3, 1), sent(1, 4, 0));
        let findings = own(&format!("{new}\n{old}\n2 ok poll x:0@0,1@1"));
        let found = &findings.get(Kind::ZombieWrite).expect("found").listed[0].details();
        assert_eq!((&found["value"], &found["granted"]), (&json!(1), &json!(4)));
    }

    #[test]
    fn sent_before_the_higher_epoch_or_never_seen() {
        let findings = own(&format!(
            "{}\n{}\n{}\n2 ok poll x:0@0,1@1",
            sent(0, 3, 0),
            sent(1, 4, 1),
            sent(0, 3, 2)
                .replace("[2,2]", "[null,2]")
                .replace("\"ok\"", "\"fail\"")
        ));
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
