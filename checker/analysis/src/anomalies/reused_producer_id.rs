//! `reused-producer-id`: two producers that share no transactional id had one producer id.
//!
//! A leader deduplicates by producer id and sequence number, so it takes the batches of the second
//! producer for retries of the first, and acknowledges them without storing them. Kafka's
//! controller stores each block of ids before a broker hands any of them out.
//!
//! A producer is a transactional id, or one `producer-id` observation, or a process whose
//! acknowledged plain sends name their `producer`. Once such sends show a second epoch, the id may
//! have been handed on (KIP-360), and `zombie-write` judges the old epoch. A process also gets
//! another number after an unknown outcome. Neither is a second producer.

use checker_history::observation::PRODUCER_ID;
use checker_history::{History, Op, OpId, Outcome, ProcessId};
use rustc_hash::{FxHashMap, FxHashSet};
use serde::Deserialize as _;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "reused-producer-id",
    title: "Reused producer ids",
    meaning: "Two producers that share no transactional id had the same producer id, so a broker \
              may drop the messages of one as retries of the other.",
    cause: "The next producer id is not stored durably, and a broker counts from an old value \
            after a restart.",
    sketch: "A gets id 7  ·  restart  ·  B gets id 7",
    rank: 295,
    describe: Describe::As(
        "Two producers that share no transactional id had the producer id {producer-id} \
         (operations {ops} and {op}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "each new producer gets a unique producer id",
        "KIP-98, KIP-730",
    ),
    tags: &[Tag::Keyless],
    needs: &[Need::ProducerIds],
    picture: Picture::Recovery,
    counted: Counted::Each(
        "producer id was given to two producers",
        "producer ids were given to two producers",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Producer<'h> {
    Transactional(&'h str),
    Initialised(OpId),
    Sending { process: ProcessId, epoch: i64 },
}

/// The producer id that an operation names, and who has it.
fn holder<'h>(history: &'h History, id: OpId, op: &Op) -> Option<(i64, Producer<'h>)> {
    let detail = history.detail(op)?;
    let Some((producer_id, epoch)) = detail.producer else {
        let observed = detail
            .other
            .get("value")
            .filter(|value| value["kind"] == PRODUCER_ID)?;
        let (producer_id, _) = <(i64, i64)>::deserialize(&observed["producer"]).ok()?;
        let name = detail.transactional_id.as_deref();
        return Some((
            producer_id,
            name.map_or(Producer::Initialised(id), Producer::Transactional),
        ));
    };
    let producer = match detail.transactional_id.as_deref() {
        Some(name) => Producer::Transactional(name),
        None if op.transactional || op.outcome != Outcome::Ok => return None,
        None => Producer::Sending {
            process: op.process,
            epoch,
        },
    };
    Some((producer_id, producer))
}

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    let mut holders: FxHashMap<i64, Vec<(Producer, OpId)>> = FxHashMap::default();
    let mut known = FxHashSet::default();
    let mut renumbered = FxHashSet::default();
    let mut reported = FxHashSet::default();
    for (id, op) in history.iter() {
        if op.outcome == Outcome::Info {
            renumbered.insert(op.process);
        }
        let new = holder(history, id, op).filter(|new| new.0 >= 0 && known.insert(*new));
        let Some((producer_id, producer)) = new else {
            continue;
        };
        let of_id = holders.entry(producer_id).or_default();
        let is_handed_on = |own: i64| {
            let mut all = of_id.iter().map(|(holder, _)| holder);
            all.any(|holder| matches!(holder, Producer::Sending { epoch, .. } if *epoch != own))
        };
        let collides = |&&(earlier, first): &&(Producer, OpId)| match (earlier, producer) {
            (Producer::Sending { process, .. }, Producer::Sending { epoch, .. }) => {
                !is_handed_on(epoch) && !renumbered.contains(&process)
            }
            // Its own InitProducerId may have been observed.
            (Producer::Sending { .. }, Producer::Initialised(_))
            | (Producer::Initialised(_), Producer::Sending { .. }) => false,
            (Producer::Sending { .. }, _) | (_, Producer::Sending { .. }) => {
                history.op(first).process != op.process
            }
            _ => true,
        };
        let rival = of_id.iter().find(collides);
        if let Some(&(_, first)) = rival.filter(|_| reported.insert(producer_id)) {
            findings.add_whole(Kind::ReusedProducerId, 1, || {
                let details = Details::new(history).json("producer-id", producer_id);
                details.ops(&[first]).op(Some(id))
            });
        }
        of_id.push((producer, id));
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let first = raw
        .ops(finding, "ops")
        .pop()
        .ok_or("it names the first producer")?;
    let second = raw
        .op(finding, "op")
        .ok_or("it names the second producer")?;
    let [first, second] = [first, second].map(|op| raw.history.detail(op));
    let (first, second) = first.zip(second).ok_or("both name a producer")?;
    let has_id = [first, second].into_iter().all(|detail| {
        let observed = || detail.other.get("value")?["producer"][0].as_i64();
        let id = detail.producer.map(|(id, _)| id).or_else(observed);
        id.is_some() && id == finding.details["producer-id"].as_i64()
    });
    require(has_id, "both had that producer id")?;
    let name = &first.transactional_id;
    require(
        name.is_none() || *name != second.transactional_id,
        "they share no transactional id",
    )
}
