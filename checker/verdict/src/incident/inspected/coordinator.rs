//! The coordinator of one group or transactional id over time: who it was, when it moved, and
//! whether its partition was under-replicated or truncated.

use checker_analysis::timeline::Timeline;
use checker_analysis::timeline::coordinators::Leadership;
use checker_base::text::{clip, moment};
use checker_history::observation::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use checker_history::{History, Moment};

use crate::incident::fetches;

/// A change may be sampled this much later than it has happened.
const SAMPLED_WITHIN_NS: i64 = 700_000_000;

pub struct Coordinator<'a> {
    /// `group g`, or `transactional id t`.
    of: String,
    /// Its partition of the internal topic.
    pub key: String,
    /// In the order of time. There is at least one.
    changes: Vec<(Moment, &'a Leadership)>,
}

/// A coordinator that took over from another one, or from itself.
struct Move {
    seen: Moment,
    old: i64,
    new: i64,
    epoch: i64,
}

/// Kafka's rule, which uses Java's `String.hashCode`.
fn partition_of(name: &str, partitions: u32) -> Option<u32> {
    let step = |hash: i32, unit: u16| hash.wrapping_mul(31).wrapping_add(unit.into());
    let hash = name.encode_utf16().fold(0, step);
    let positive = hash.checked_abs().unwrap_or(0);
    positive.unsigned_abs().checked_rem(partitions)
}

impl<'a> Coordinator<'a> {
    pub fn of_group(timeline: &'a Timeline, group: &str) -> Option<Self> {
        Self::find(timeline, OFFSETS_TOPIC, "group", group)
    }

    pub fn of_transactions(timeline: &'a Timeline, id: &str) -> Option<Self> {
        Self::find(timeline, TRANSACTIONS_TOPIC, "transactional id", id)
    }

    fn find(timeline: &'a Timeline, topic: &str, noun: &str, name: &str) -> Option<Self> {
        let observed = timeline.internal_topics.get(topic)?;
        let number = partition_of(name, observed.partitions)?;
        let all = observed.changes.iter().map(|(at, change)| (*at, change));
        let changes = Vec::from_iter(all.filter(|(_, change)| change.partition == number));
        (!changes.is_empty()).then(|| Self {
            of: format!("{noun} {}", clip(name, 80)),
            key: format!("{topic}-{number}"),
            changes,
        })
    }

    /// The state that was known at `from`, and the changes until `to`.
    fn during(&self, (from, to): (Moment, Moment)) -> &[(Moment, &'a Leadership)] {
        let known = self.changes.partition_point(|(at, _)| at.seq <= from.seq);
        let is_in_time = |at: &Moment| {
            let is_soon = to.time >= 0 && at.time.saturating_sub(to.time) <= SAMPLED_WITHIN_NS;
            at.seq <= to.seq || is_soon
        };
        let end = self.changes.partition_point(|(at, _)| is_in_time(at));
        let start = known.saturating_sub(1);
        &self.changes[start..end.max(start + 1)]
    }

    pub(crate) fn epoch_at(&self, event: Moment) -> Option<i64> {
        let mut known = self.changes.iter();
        Some(known.rfind(|(at, _)| at.seq <= event.seq)?.1.epoch)
    }

    pub fn brokers(&self, span: (Moment, Moment)) -> Vec<i64> {
        let mut brokers = Vec::new();
        for leader in self.during(span).iter().filter_map(|(_, it)| it.leader) {
            if !brokers.contains(&leader) {
                brokers.push(leader);
            }
        }
        brokers
    }

    fn moves(&self, span: (Moment, Moment)) -> Vec<Move> {
        let mut moves = Vec::new();
        let mut before: Option<(i64, i64)> = None;
        let mut was_vacant = false;
        for (seen, change) in self.during(span) {
            let Some(new) = change.leader else {
                was_vacant = true;
                continue;
            };
            // Older releases of Kafka also begin an epoch when the ISR shrinks.
            let is_new = |&(old, epoch): &(i64, i64)| {
                old != new || was_vacant || change.epoch > epoch.saturating_add(1)
            };
            moves.extend(before.filter(is_new).map(|(old, _)| Move {
                seen: *seen,
                old,
                new,
                epoch: change.epoch,
            }));
            before = Some((new, change.epoch));
            was_vacant = false;
        }
        moves
    }

    /// The brokers that lost the role in that time, each with the event that showed it.
    pub fn deposed(&self, span: (Moment, Moment)) -> impl Iterator<Item = (i64, Moment)> + use<> {
        self.moves(span).into_iter().map(|it| (it.old, it.seen))
    }

    pub fn has_moved(&self, span: (Moment, Moment)) -> bool {
        !self.moves(span).is_empty()
    }

    /// Whether another broker is the coordinator at the end of that time.
    pub fn is_deposed(&self, broker: i64, span: (Moment, Moment)) -> bool {
        let mut latest_first = self.during(span).iter().rev();
        let leader = latest_first.find_map(|(_, change)| change.leader);
        leader.is_some_and(|leader| leader != broker)
    }

    pub(crate) fn last_move_before(&self, event: Moment) -> Option<Moment> {
        let beginning = Moment { seq: 0, time: 0 };
        Some(self.moves((beginning, event)).pop()?.seen)
    }

    /// A leader that was replaced between two samples shows only in the leader epoch.
    pub(crate) fn has_moved_twice(&self, span: (Moment, Moment)) -> bool {
        let epochs = self.during(span).iter().map(|(_, change)| change.epoch);
        let mut steps = epochs.clone().zip(epochs.skip(1));
        let skips_epoch = steps.any(|(earlier, later)| later > earlier.saturating_add(1));
        self.moves(span).len() > 1 || skips_epoch
    }

    /// The steps of a story for the first and the last move.
    pub fn steps(&self, span: (Moment, Moment)) -> Vec<(Moment, String)> {
        let mut moves = self.moves(span);
        if moves.len() > 2 {
            moves.drain(1..moves.len() - 1);
        }
        let step = |Move {
                        seen,
                        old,
                        new,
                        epoch,
                    }| {
            let what = match old == new {
                true => format!("Broker {new} became the coordinator again"),
                false => format!("Broker {new} replaced broker {old} as the coordinator"),
            };
            (seen, format!("{what} (leader epoch {epoch})."))
        };
        moves.into_iter().map(step).collect()
    }

    /// Whether one of several replicas was the whole ISR at that event.
    pub(crate) fn is_alone_at(&self, event: Moment) -> bool {
        let last = self.changes.iter().rfind(|(at, _)| at.seq <= event.seq);
        last.is_some_and(|(_, change)| change.isr.len() == 1 && change.replicas.len() > 1)
    }

    pub fn tell(&self, history: &History, span: (Moment, Moment)) -> String {
        let (of, key) = (&self.of, &self.key);
        let who = super::brokers(&self.brokers(span));
        let mut sentences = vec![match self.moves(span).len() {
            ..=2 => format!("At that time {who} coordinated {of}, in {key}."),
            count => {
                format!("At that time {who} coordinated {of}, in {key}; it moved {count} times.")
            }
        }];
        sentences.extend(self.smallest_isr(span));
        let (from, to) = span;
        let times = from.time..=to.time.saturating_add(SAMPLED_WITHIN_NS);
        sentences.extend(fetches::first_truncation(history, key, times));
        sentences.join(" ")
    }

    fn smallest_isr(&self, span: (Moment, Moment)) -> Option<String> {
        let during = self.during(span).iter();
        let (since, smallest) = during.min_by_key(|(_, change)| change.isr.len())?;
        if smallest.isr.len() >= smallest.replicas.len() {
            return Some("That partition's ISR was complete.".to_owned());
        }
        let mut later = self.changes.iter().filter(|(at, _)| at.seq > since.seq);
        let until = match later.find(|(_, change)| change.isr.len() > smallest.isr.len()) {
            Some((at, _)) => moment(at.time),
            None => "the end".to_owned(),
        };
        let replicas = smallest.replicas.len();
        let state = match &smallest.isr[..] {
            [] => "was empty".to_owned(),
            isr => format!("had only {} of {replicas} replicas", super::brokers(isr)),
        };
        Some(format!(
            "From {} until {until}, that partition's ISR {state}.",
            moment(since.time)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_belongs_to_the_partition_that_kafka_chooses() {
        // "hello".hashCode() is 99162322, and that of the second name is the lowest integer.
        assert_eq!(partition_of("hello", 50), Some(22));
        assert_eq!(partition_of("polygenelubricants", 50), Some(0));
        assert_eq!(partition_of("hello", 0), None);
    }
}
