//! The server-side partition assignors of the consumer protocol (KIP-848).

use std::collections::{BTreeMap, BTreeSet};

use broker_base::types::{TopicId, TopicPartition};

use crate::group::member::Partitions;

/// Topics with their partition counts.
pub type Topics = BTreeMap<TopicId, i32>;

/// An assignor's view of a member.
pub struct Subscriber<'a> {
    pub topics: &'a Topics,
    /// Its previous target assignment.
    pub had: &'a Partitions,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Assignor {
    /// As balanced as the subscriptions allow, while moving few partitions.
    #[default]
    Uniform,
    /// Partitions with the same index go to the same member, for joining co-partitioned topics.
    Range,
}

impl Assignor {
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    pub fn by_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range]
            .into_iter()
            .find(|assignor| assignor.name() == name)
    }

    /// Returns a target assignment for each member, in the same order.
    pub fn assign(self, members: &[Subscriber]) -> Vec<Partitions> {
        let mut subscribers = SubscribersByTopic::new();
        for (at, member) in members.iter().enumerate() {
            for (topic, count) in member.topics {
                subscribers.entry((*topic, *count)).or_default().push(at);
            }
        }
        match self {
            Self::Uniform => uniform(members, &subscribers),
            Self::Range => range(members.len(), &subscribers),
        }
    }
}

/// The indexes of the members that subscribe to each topic.
type SubscribersByTopic = BTreeMap<(TopicId, i32), Vec<usize>>;

fn partitions(&(topic, count): &(TopicId, i32)) -> impl ExactSizeIterator<Item = TopicPartition> {
    (0..count).map(move |partition| TopicPartition { topic, partition })
}

fn range(members: usize, subscribers: &SubscribersByTopic) -> Vec<Partitions> {
    let mut targets = vec![Partitions::new(); members];
    for (topic, subscribers) in subscribers {
        let mut left = partitions(topic);
        for (served, reader) in subscribers.iter().enumerate() {
            let share = left.len().div_ceil(subscribers.len() - served);
            targets[*reader].extend(left.by_ref().take(share));
        }
    }
    targets
}

fn uniform(members: &[Subscriber], subscribers: &SubscribersByTopic) -> Vec<Partitions> {
    let keep = |member: &Subscriber| {
        let had = member.had.iter().copied();
        had.filter(|tp| member.topics.contains_key(&tp.topic))
            .collect()
    };
    let mut targets: Vec<Partitions> = members.iter().map(keep).collect();
    let kept: Partitions = targets.iter().flatten().copied().collect();
    for (topic, subscribers) in subscribers {
        let mut by_load: BTreeSet<_> = subscribers
            .iter()
            .map(|at| (targets[*at].len(), *at))
            .collect();
        for tp in partitions(topic).filter(|tp| !kept.contains(tp)) {
            let (load, at) = by_load
                .pop_first()
                .expect("a topic is here for its readers");
            targets[at].insert(tp);
            by_load.insert((load + 1, at));
        }
    }
    // Terminates, because each move reduces the sum of squared loads.
    while level(members, &mut targets) {}
    targets
}

/// Moves partitions from the most loaded members to the least loaded subscribers. Returns whether
/// any moved.
fn level(members: &[Subscriber], targets: &mut [Partitions]) -> bool {
    let mut by_load: BTreeSet<_> = targets.iter().map(BTreeSet::len).zip(0..).collect();
    let mut moved = false;
    while let Some((most, giver)) = by_load.pop_last() {
        let mut poorer = by_load.iter().take_while(|(load, _)| load + 1 < most);
        let found = poorer.find_map(|&(load, taker): &(usize, usize)| {
            let wanted = |tp: &&TopicPartition| members[taker].topics.contains_key(&tp.topic);
            Some((load, taker, *targets[giver].iter().rfind(wanted)?))
        });
        if let Some((load, taker, tp)) = found {
            targets[giver].remove(&tp);
            targets[taker].insert(tp);
            by_load.remove(&(load, taker));
            by_load.extend([(load + 1, taker), (most - 1, giver)]);
            moved = true;
        }
    }
    moved
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    /// Topic `n` has `n` partitions.
    fn topics(numbers: &BTreeSet<u8>) -> Topics {
        let topic = |n: &u8| (TopicId(uuid::Uuid::from_u128((*n).into())), i32::from(*n));
        numbers.iter().map(topic).collect()
    }

    fn assign(assignor: Assignor, wants: &[Topics], had: &[Partitions]) -> Vec<Partitions> {
        let nothing = Partitions::new();
        let members = wants
            .iter()
            .zip(had.iter().chain(std::iter::repeat(&nothing)));
        let members: Vec<_> = members
            .map(|(topics, had)| Subscriber { topics, had })
            .collect();
        assignor.assign(&members)
    }

    proptest! {
        #[test]
        fn each_partition_goes_to_one_of_its_subscribers(
            wants in vec(btree_set(1..9_u8, 0..5), 1..7),
        ) {
            let mut wants: Vec<_> = wants.iter().map(topics).collect();
            let had = assign(Assignor::Uniform, &wants, &[]);
            wants.rotate_left(1);
            let all: Topics = wants.iter().flat_map(Topics::clone).collect();
            for assignor in [Assignor::Uniform, Assignor::Range] {
                let targets = assign(assignor, &wants, &had);
                let distinct: BTreeSet<_> = targets.iter().flatten().collect();
                prop_assert_eq!(distinct.len(), targets.iter().flatten().count());
                prop_assert_eq!(distinct.len() as i32, all.values().sum::<i32>());
                for (target, wanted) in targets.iter().zip(&wants) {
                    prop_assert!(target.iter().all(|tp| wanted.contains_key(&tp.topic)));
                }
            }
        }

        #[test]
        fn a_new_member_gets_its_share_and_nothing_else_moves(
            wanted in btree_set(1..30_u8, 1..5),
            members in 1..9_usize,
        ) {
            let wants = vec![topics(&wanted); members + 1];
            let had = assign(Assignor::Uniform, &wants[1..], &[]);
            let targets = assign(Assignor::Uniform, &wants, &had);
            for (target, had) in targets.iter().zip(&had) {
                prop_assert!(target.is_subset(had));
                prop_assert!(target.len().abs_diff(targets[members].len()) <= 1);
            }
        }
    }
}
