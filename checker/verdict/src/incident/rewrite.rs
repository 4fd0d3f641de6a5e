//! The story of records that were lost, or whose offsets other records took.

use std::collections::{BTreeMap, BTreeSet};

use checker_analysis::Kind;
use checker_analysis::Term;
use checker_analysis::definition::Tag;
use checker_analysis::facts::{Facts, acknowledged};
use checker_base::text::moment;
use checker_history::{KeyId, Moment, Op, Outcome, RunKind};

use super::Sources;
use super::draft::{Draft, OUTCOME, partition, plural, range};
use super::faults::{Scope, Suspect, restart};
use super::groups::{Family, Group};
use super::leaders::{Change, Leaders};
use super::other::watermark_step;
use crate::Whereabouts;
use crate::phrase::grouped;

/// More than the time between two samples of one leader.
const SAMPLING_NS: i64 = 1_000_000_000;

const AT_RESTART: &str = "The brokers do not keep the records across a restart: they had not written \
                          them, or truncated or deleted them at startup.";

/// How clients came to know of one message at one offset.
#[derive(Clone, Copy, Debug)]
struct Sighting {
    message: u32,
    /// The invocation and the completion of the first operation that showed it.
    invoked: Moment,
    first: Moment,
    last: u32,
    acknowledged: bool,
}

type ByMessage = BTreeMap<u32, Sighting>;

/// The sightings at the offsets that incidents concern.
pub(super) struct Sightings(BTreeMap<KeyId, BTreeMap<i64, ByMessage>>);

impl Sightings {
    /// Collects them in one scan of the history.
    pub fn collect(facts: &Facts, groups: &[Group]) -> Self {
        let mut keys: BTreeMap<KeyId, BTreeMap<i64, ByMessage>> = BTreeMap::new();
        for group in groups.iter().filter(|it| it.family() == Family::Rewrite) {
            let offsets = offsets_of(group)
                .into_iter()
                .map(|it| (it, ByMessage::new()));
            if let Some(key) = group.key {
                keys.entry(key).or_default().extend(offsets);
            }
        }
        if keys.is_empty() {
            return Self(keys);
        }
        for (_, op) in facts.data_ops() {
            for run in facts.history.runs(op) {
                let is_send = run.kind == RunKind::Send;
                let is_poll = run.kind == RunKind::Poll && op.outcome == Outcome::Ok;
                let Some(offsets) = keys.get_mut(&run.key).filter(|_| is_send || is_poll) else {
                    continue;
                };
                for (record, message) in facts.messages_of(run) {
                    let known = offsets.get_mut(&record.offset);
                    if let Some(known) = known.filter(|_| is_poll || acknowledged(op, record)) {
                        note(known, message, op, is_send);
                    }
                }
            }
        }
        Self(keys)
    }

    fn at(&self, key: KeyId, offset: i64) -> impl Iterator<Item = &Sighting> + Clone {
        let known = self.0.get(&key).and_then(|it| it.get(&offset));
        known.into_iter().flat_map(ByMessage::values)
    }
}

fn note(known: &mut ByMessage, message: u32, op: &Op, is_send: bool) {
    let sighting = known.entry(message).or_insert(Sighting {
        message,
        invoked: if op.invoked.seq == 0 {
            op.completed
        } else {
            op.invoked
        },
        first: op.completed,
        last: 0,
        acknowledged: false,
    });
    sighting.last = sighting.last.max(op.completed.seq);
    sighting.acknowledged |= is_send;
}

fn offsets_of(group: &Group) -> BTreeSet<i64> {
    let is_rewrite = |kind: Kind| kind.is(Tag::Loss) || kind == Kind::InconsistentOffsets;
    let members = group.members.iter().filter(|it| is_rewrite(it.kind));
    members.filter_map(|it| Some(it.offsets?.0)).collect()
}

/// The records that did not stay at their offsets, and those that took their place.
struct Rewrite {
    lost: BTreeSet<u32>,
    displaced: Vec<(i64, Sighting)>,
    replacing: Vec<(i64, Sighting)>,
}

impl Rewrite {
    fn of(group: &Group, key: KeyId, sightings: &Sightings) -> Self {
        let losses = group.members.iter().filter(|it| it.kind.is(Tag::Loss));
        let lost = BTreeSet::from_iter(losses.filter_map(|it| it.message));
        let (mut displaced, mut replacing) = (Vec::new(), Vec::new());
        for offset in offsets_of(group) {
            let all = sightings.at(key, offset);
            let kept = all.clone().filter(|it| !lost.contains(&it.message));
            let survivor = kept.max_by_key(|it| it.last).map(|it| it.message);
            for sighting in all {
                match Some(sighting.message) == survivor {
                    true => replacing.push((offset, *sighting)),
                    false => displaced.push((offset, *sighting)),
                }
            }
        }
        Self {
            lost,
            displaced,
            replacing,
        }
    }
}

/// Some records: how many, at which offsets, and when the first became known.
#[derive(Clone, Copy)]
struct Extent {
    count: u64,
    offsets: (i64, i64),
    earliest: Sighting,
    /// When the last became known, in ns.
    until: i64,
}

fn extent<'a>(records: impl Iterator<Item = &'a (i64, Sighting)> + Clone) -> Option<Extent> {
    let offsets = records.clone().map(|(offset, _)| *offset);
    Some(Extent {
        count: offsets.clone().count() as u64,
        offsets: offsets.clone().min().zip(offsets.max())?,
        until: records.clone().map(|(_, it)| it.first.time).max()?,
        earliest: records.map(|(_, it)| *it).min_by_key(|it| it.first.seq)?,
    })
}

/// Tells the story; `None` if the group has no partition.
pub(super) fn tell(sources: &Sources, group: &Group, sightings: &Sightings) -> Option<Draft> {
    let (key, leaders) = (group.key?, Leaders::of(sources, group.key));
    let name = partition(sources.facts.history, key);
    let rewrite = Rewrite::of(group, key, sightings);
    let Some(all) = extent(rewrite.displaced.iter()) else {
        return without_offsets(sources, group, &rewrite, &name);
    };
    let acknowledged = extent(rewrite.displaced.iter().filter(|it| it.1.acknowledged));
    let only_polled = extent(rewrite.displaced.iter().filter(|it| !it.1.acknowledged));
    let replacing = extent(rewrite.replacing.iter());
    let watermark = watermark_step(group);

    // The first proof that the log went on without them.
    let proofs = watermark.iter().map(|(at, _)| *at);
    let proofs = proofs.chain(replacing.map(|it| it.earliest.first));
    let proof = proofs.min_by_key(|at| at.seq);
    let writer = leaders.at(all.earliest.invoked.seq);
    let change = proof.and_then(|at| change(&leaders, all.earliest, at));
    // With several leaders in between, the history does not say which of them took the records.
    let is_sole_writer = |writer: &Term| {
        change.is_some_and(|Change { old, new }| {
            let mut records = rewrite.displaced.iter().filter(|it| it.1.acknowledged);
            // It may have gone on for a little while after its last sample.
            let is_in_time = |at: Moment| {
                let since_sample = at.time.saturating_sub(old.last.time);
                at.seq < new.first.seq.max(old.last.seq)
                    || at.time >= 0 && since_sample < SAMPLING_NS
            };
            old.number == writer.number && records.all(|it| is_in_time(it.1.invoked))
        })
    };
    let writer = writer.filter(is_sole_writer);

    let mut steps = Vec::new();
    steps.extend(acknowledged.map(|it| (it.earliest.first, acknowledgement(it, writer, &name))));
    steps.extend(only_polled.map(|it| {
        let (offsets, count) = (range(it.offsets), plural(it.count, "message", "messages"));
        let says =
            format!("Consumers polled {count} at {offsets} of {name}, without an acknowledgement.");
        (it.earliest.first, says)
    }));
    if let Some((change, proof)) = change.zip(proof) {
        let at = [change.new.first, proof]
            .into_iter()
            .min_by_key(|it| it.seq)?;
        let them = if at.seq < all.earliest.first.seq {
            ""
        } else {
            ", without those records"
        };
        steps.push((at, format!("{}{them}.", change.sentence())));
    }
    steps.extend(watermark);
    steps.extend(replacing.map(|it| {
        let says = format!("Other messages were stored at {}.", range(it.offsets));
        (it.earliest.first, says)
    }));
    steps.push((OUTCOME, outcome(sources, group, &rewrite, all.count)));

    let lost = rewrite.lost.len() as u64;
    let what = match (lost, acknowledged) {
        (1.., _) => losses(sources.facts, key, &rewrite.lost, &name),
        (0, Some(it)) => {
            let count = plural(it.count, "acknowledged offset", "acknowledged offsets");
            let verb = if it.count == 1 { "was" } else { "were" };
            vec![
                format!("{count} of {name} {verb} reused"),
                format!("{count} {verb} reused"),
            ]
        }
        (0, None) => {
            let count = plural(all.count, "polled message", "polled messages");
            let verb = if all.count == 1 { "was" } else { "were" };
            let of_partition = format!("{count} of {name} {verb} overwritten");
            vec![of_partition, format!("{count} {verb} overwritten")]
        }
    };
    let last = rewrite
        .displaced
        .iter()
        .map(|it| it.1.first)
        .max_by_key(|it| it.seq)?;
    let brokers = change.iter().flat_map(|it| [it.old.broker, it.new.broker]);
    let mut brokers = Vec::from_iter(brokers);
    brokers.dedup();
    // The records were still there after the last fault, and nothing was amiss before the restart.
    let was_polled = |it: &Sighting| it.last > it.first.seq;
    let last_seen = rewrite
        .displaced
        .iter()
        .map(|it| it.1)
        .filter(was_polled)
        .map(|it| it.last);
    let outlived_faults = last_seen.max().is_some_and(|seen| {
        let mut faults = sources.faults.iter();
        faults.all(|it| it.skipped || it.end() < seen)
    });
    let restarted = restart(sources).filter(|at| proof.is_none_or(|it| at.seq < it.seq));
    let follows_restart = outlived_faults && restarted.is_some();
    let is_acknowledged = acknowledged.is_some();
    let is_late =
        |it: Extent| change.is_some_and(|change| change.new.first.seq < it.earliest.first.seq);
    let is_by_deposed_leader = acknowledged.is_some_and(is_late);
    let usual = match (whereabouts(sources, group), replacing) {
        (Some(Whereabouts::ServedElsewhere), None) => {
            "The broker has the records, but left them out of a fetch response."
        }
        _ => group.lead().kind.definition().cause,
    };
    Some(Draft {
        what,
        steps,
        scope: Scope {
            from: all.earliest.invoked,
            to: proof.into_iter().chain([last]).max_by_key(|it| it.seq)?,
            change,
            brokers,
            lingers: false,
            follows_restart,
        },
        offsets: Some(all.offsets),
        cause: Box::new(move |suspects| match change {
            _ if follows_restart => AT_RESTART.to_owned(),
            Some(change) if is_by_deposed_leader => format!(
                "Broker {} went on acknowledging after it had been deposed, so it did not wait for \
                 the ISR that the controller knew.",
                change.old.broker
            ),
            Some(change) => cause(change, is_acknowledged, suspects),
            None => usual.to_owned(),
        }),
    })
}

/// The leader change between a record's sighting and the proof that the log lacks it.
fn change(leaders: &Leaders, record: Sighting, proof: Moment) -> Option<Change> {
    let new = leaders.responsible_for(proof)?;
    let old = leaders.before(&new)?;
    // An isolated leader may go on acknowledging after its successor has been elected.
    let is_older = record.invoked.seq < new.first.seq.max(old.last.seq);
    is_older.then_some(Change { old, new })
}

fn acknowledgement(extent: Extent, writer: Option<Term>, name: &str) -> String {
    let (low, high) = extent.offsets;
    let offsets = match extent.count - 1 == high.abs_diff(low) {
        true => range(extent.offsets),
        false => format!(
            "{} messages at {}",
            grouped(extent.count),
            range(extent.offsets)
        ),
    };
    let (from, until) = (moment(extent.earliest.first.time), moment(extent.until));
    let end = if from == until {
        ".".to_owned()
    } else {
        format!(", until {until}.")
    };
    match writer {
        Some(it) => {
            let (broker, epoch) = (it.broker, it.epoch_note());
            format!("Broker {broker}{epoch} acknowledged {offsets} of {name}{end}")
        }
        None => format!("The cluster acknowledged {offsets} of {name}{end}"),
    }
}

fn losses(facts: &Facts, key: KeyId, lost: &BTreeSet<u32>, name: &str) -> Vec<String> {
    let messages = lost.iter().map(|it| &facts.key(key).messages[*it as usize]);
    let how = if messages.clone().all(|it| it.acknowledged()) {
        "acknowledged "
    } else if messages.clone().all(|it| it.read()) {
        "polled "
    } else {
        ""
    };
    let (one, many) = (format!("{how}message"), format!("{how}messages"));
    let count = plural(lost.len() as u64, &one, &many);
    let verb = if lost.len() == 1 { "was" } else { "were" };
    vec![
        format!("{count} of {name} {verb} lost"),
        format!("{count} {verb} lost"),
    ]
}

/// Where the first lost message is.
fn whereabouts(sources: &Sources, group: &Group) -> Option<Whereabouts> {
    let first = &group
        .members
        .iter()
        .find(|it| it.kind.is(Tag::Loss))?
        .details;
    let mut stories = sources.stories.iter();
    let story = stories.find(|it| it.key == first["key"] && it.value == first["value"]);
    story.map(|it| it.whereabouts)
}

fn outcome(sources: &Sources, group: &Group, rewrite: &Rewrite, displaced: u64) -> String {
    let lost = rewrite.lost.len() as u64;
    let mut parts = Vec::new();
    if lost > 0 {
        parts.push(format!(
            "{} lost.",
            plural(lost, "message was", "messages were")
        ));
    }
    if group.of_kind(Kind::LostPartition).next().is_some() {
        parts.push("The partition no longer exists.".to_owned());
    }
    parts.extend(match whereabouts(sources, group) {
        Some(Whereabouts::OnNoReplica) => Some("No replica has the first of them.".to_owned()),
        Some(Whereabouts::ServedElsewhere) => {
            Some("The first is still on a replica, or was polled later.".to_owned())
        }
        _ => None,
    });
    let moved = group.of_kind(Kind::Duplicate).count() as u64;
    if moved > 0 {
        let count = plural(moved, "message was", "messages were");
        parts.push(format!("{count} later seen at another offset."));
    }
    if parts.is_empty() {
        let count = plural(displaced, "offset", "offsets");
        parts.push(format!("Clients disagree about {count}."));
    }
    parts.join(" ")
}

fn cause(change: Change, is_acknowledged: bool, suspects: &[Suspect]) -> String {
    let (old, new) = (change.old.broker, change.new.broker);
    let lost_power = |it: &Suspect| it.is_power_loss() && it.brokers().contains(&new);
    if suspects.iter().any(lost_power) {
        format!(
            "Broker {new} lost unsynced writes with its power and was elected nevertheless \
             (KIP-966), or the records were committed before fsync."
        )
    } else if !is_acknowledged {
        format!(
            "A dirty read: broker {old} served records before the ISR had them, so its high \
             watermark was too high."
        )
    } else if old == new {
        format!("Broker {old} had not written the records, or truncated them (KIP-101).")
    } else if suspects.iter().any(|it| it.cuts_replication_of(old)) {
        format!(
            "Broker {old} acknowledged records that broker {new} had not fetched, while broker \
             {new} could still be elected."
        )
    } else {
        format!(
            "Broker {old} acknowledged before the ISR had the records, or broker {new} was \
             elected out of sync, or it truncated committed records (KIP-101)."
        )
    }
}

/// A producer may report success without an offset. If such a message is lost, no log ever had it.
fn without_offsets(sources: &Sources, group: &Group, it: &Rewrite, name: &str) -> Option<Draft> {
    let (first, last) = (group.members.first()?, group.members.last()?);
    let key = group
        .key
        .filter(|_| !it.lost.is_empty() && offsets_of(group).is_empty())?;
    let messages = &sources.facts.key(key).messages;
    if !it
        .lost
        .iter()
        .all(|it| messages[*it as usize].acknowledged())
    {
        return None;
    }
    let count = plural(it.lost.len() as u64, "message", "messages");
    let reported = format!("Producers reported {count} of {name} as stored, without an offset.");
    Some(Draft {
        what: losses(sources.facts, key, &it.lost, name),
        steps: vec![
            (first.to, reported),
            (OUTCOME, outcome(sources, group, it, 0)),
        ],
        scope: Scope {
            from: first.from,
            to: last.to,
            change: None,
            brokers: Vec::new(),
            lingers: false,
            follows_restart: false,
        },
        offsets: None,
        cause: Box::new(|_| {
            "The broker stored a later batch of an idempotent producer before an earlier one, and \
             the client concluded that both were stored (KAFKA-15591)."
                .to_owned()
        }),
    })
}
