//! The story of records that were lost, or whose offsets other records took.

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_analysis::timeline::Term;
use checker_analysis::timeline::{Change, Leaders, has_one_replica};
use checker_base::text::moment;
use checker_history::{Acks, History, KeyId, Moment};

use super::draft::{Draft, OUTCOME, What, partition, plural, range};
use super::groups::Group;
use super::other::watermark_step;
use super::records::{Fate, Rewrite, Sighting, Sightings, offsets_of};
use super::scope::Scope;
use super::{Sources, actors};
use crate::phrase::grouped;

/// More than the time between two samples of one leader.
const SAMPLING_NS: i64 = 1_000_000_000;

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
    let (key, leaders) = (group.key?, sources.leaders(group.key));
    let name = partition(sources.facts.history, key);
    let rewrite = Rewrite::of(sources, group, key, sightings);
    let (history, fate) = (sources.facts.history, rewrite.fate());
    let Some(all) = extent(rewrite.displaced.iter()) else {
        return without_offsets(sources, group, rewrite, &name);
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
    let change = proof.and_then(|at| change(leaders, all.earliest, at));
    let change = change.filter(|_| leaders.is_replicated(history));
    let change = change.filter(|_| !matches!(fate, Some(Fate::WrongOffset | Fate::NotServed)));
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
    let place = name.clone() + &settings(history);
    steps.extend(acknowledged.map(|it| (it.earliest.first, acknowledgement(it, writer, &place))));
    let sender = sources.facts.key(key).messages[all.earliest.message as usize].writer();
    steps.extend(sender.and_then(|it| actors::transaction(history, history.op(it))));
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
        let says = format!("Other messages were first seen at {}.", range(it.offsets));
        (it.earliest.first, says)
    }));
    steps.push((OUTCOME, outcome(group, &rewrite)));

    let mut brokers = Vec::from_iter(change.iter().flat_map(|it| [it.old.broker, it.new.broker]));
    brokers.dedup();
    let displaced = || rewrite.displaced.iter().map(|it| it.1);
    let last = displaced().map(|it| it.first).max_by_key(|it| it.seq)?;
    let losses = group.members.iter().filter(|it| it.kind.is(Tag::Loss));
    let passed = sightings
        .polls(group)
        .passed
        .first()
        .map(|it| history.op(*it).completed);
    let missed = losses.filter_map(|it| it.shown).chain(passed);
    let missed = missed.chain(proof).min_by_key(|it| it.seq);
    // Some of the records were seen after the last fault, and none was missed before the restart.
    let seen = displaced().map(|it| it.last).max()?;
    let outlived_faults = sources
        .timeline
        .faults
        .iter()
        .all(|it| !it.has_acted() || it.end() < seen);
    let restarted = sources
        .timeline
        .final_restart
        .is_some_and(|at| missed.is_none_or(|it| at.seq < it.seq));
    // A record that was polled may have been lost at any time until it was missed.
    let until = proof.or(missed.filter(|_| fate == Some(Fate::Gone)));
    let until = until.into_iter().chain([last]).max_by_key(|it| it.seq)?;
    let (count, what) = what(sources, key, &rewrite, acknowledged.unwrap_or(all).count);
    Some(Draft {
        what,
        count,
        steps,
        scope: Scope {
            from: all.earliest.invoked,
            to: match fate {
                Some(Fate::NotServed) => passed.unwrap_or(until),
                // A later fault has not caused it, although it goes on.
                Some(Fate::WrongOffset) => proof
                    .filter(|it| it.seq > all.earliest.first.seq)
                    .unwrap_or(all.earliest.first),
                _ => until,
            },
            change,
            brokers,
            lingers: false,
            spans_restart: restarted,
            follows_restart: outlived_faults && restarted,
        },
        offsets: Some(all.offsets),
        writer: sender,
        rewrite: Some(rewrite),
    })
}

/// Why a sole replica must keep what it has acknowledged: ` (one replica, acks=1, fsync)`.
fn settings(history: &History) -> String {
    let acks = (history.acks() == Some(Acks::Leader)).then_some(", acks=1");
    let syncs = history
        .config
        .get("durability")
        .is_some_and(|it| it == "fsync");
    match has_one_replica(history) {
        true => format!(
            " (one replica{}{})",
            acks.unwrap_or(""),
            if syncs { ", fsync" } else { "" }
        ),
        false => String::new(),
    }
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

/// The headline, and its count. That is `displaced` if nothing was lost.
fn what(sources: &Sources, key: KeyId, rewrite: &Rewrite, displaced: u64) -> (u64, What) {
    let messages = &sources.facts.key(key).messages;
    let mut lost = rewrite.lost.iter().map(|it| &messages[*it as usize]);
    let noun = match () {
        () if lost.clone().all(|it| it.acknowledged()) => "acknowledged message",
        () if lost.all(|it| it.read()) => "polled message",
        () => "message",
    };
    let is_acknowledged = rewrite.displaced.iter().any(|it| it.1.acknowledged);
    let (count, noun, verb) = match (rewrite.lost.len() as u64, rewrite.fate()) {
        (0, Some(fate @ Fate::WrongOffset)) => (
            rewrite.fates[&fate],
            "message",
            "acknowledged at the wrong offset",
        ),
        (0, _) if is_acknowledged => (displaced, "acknowledged offset", "reused"),
        (0, _) => (displaced, "polled message", "overwritten"),
        (lost, Some(Fate::NeverStored)) => (lost, noun, "never stored"),
        (lost, Some(Fate::NotServed)) => (lost, noun, "stored but not served"),
        (lost, _) => (lost, noun, "lost"),
    };
    (count, What::Records { noun, verb })
}

fn outcome(group: &Group, rewrite: &Rewrite) -> String {
    let says = |(fate, &count): (&Fate, &u64)| {
        let were = plural(count, "message was", "messages were");
        match fate {
            Fate::NeverStored => {
                format!("{were} acknowledged with an older record's offset, and never stored.")
            }
            Fate::WrongOffset => {
                format!("{were} polled, but only at another offset than acknowledged.")
            }
            Fate::NotServed => {
                format!("{were} stored but not served: the leader's log or a later read shows it.")
            }
            Fate::NeverPolled if rewrite.lost.is_empty() => format!("{were} never polled."),
            Fate::NeverPolled => format!("{were} lost before any poll, and perhaps never stored."),
            Fate::Gone if rewrite.lost.is_empty() => format!("{were} polled, and then replaced."),
            Fate::Gone => format!("{were} stored and polled, and then lost."),
        }
    };
    let mut parts = Vec::from_iter(rewrite.fates.iter().map(says));
    if parts.is_empty() {
        let count = plural(rewrite.lost.len() as u64, "message was", "messages were");
        parts.push(format!(
            "{count} lost before any poll, and perhaps never stored."
        ));
    }
    if group.of_kind(Kind::LostPartition).next().is_some() {
        parts.push("The partition no longer exists.".to_owned());
    }
    let moved = group.of_kind(Kind::Duplicate).count() as u64;
    if moved > 0 && !rewrite.fates.contains_key(&Fate::WrongOffset) {
        let count = plural(moved, "message was", "messages were");
        parts.push(format!("{count} later seen at another offset."));
    }
    if !rewrite.is_audited
        && rewrite.replacing.is_empty()
        && rewrite.fate() != Some(Fate::NotServed)
    {
        parts.push("The leader's log was not read.".to_owned());
    }
    parts.join(" ")
}

/// A producer may report success without an offset.
fn without_offsets(sources: &Sources, group: &Group, it: Rewrite, name: &str) -> Option<Draft> {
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
    let writers = it
        .lost
        .iter()
        .filter_map(|it| messages[*it as usize].writer());
    let completions = writers.map(|it| sources.facts.history.op(it).completed);
    let reported_at = completions.min_by_key(|it| it.seq);
    let (count, what) = what(sources, key, &it, 0);
    Some(Draft {
        what,
        count,
        steps: vec![
            (reported_at.unwrap_or(first.to), reported),
            (OUTCOME, outcome(group, &it)),
        ],
        scope: Scope {
            from: first.from,
            to: last.to,
            change: None,
            brokers: Vec::new(),
            lingers: false,
            spans_restart: false,
            follows_restart: false,
        },
        offsets: None,
        writer: first.message.and_then(|it| messages[it as usize].writer()),
        rewrite: Some(it),
    })
}
