//! A group of the consumer protocol (KIP-848): the coordinator assigns, and each member moves to
//! its target by itself, heartbeat by heartbeat.
//!
//! Every change of members, subscriptions or topics begins a group epoch with a target for each
//! member. A member reaches that epoch when it has given up what it is not to have, and it is given
//! a partition only when nobody else holds it.

mod classic_members;
mod heartbeat;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_controller::image::MetadataImage;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response as described;
use regex_lite::{Regex, RegexBuilder};

pub use self::heartbeat::check_heartbeat;
use crate::assignor::{Assignor, Subscriber, Topics};
use crate::member;
use crate::member::{Client, Identity, Instance, OVERHEAD, Partitions, Protocols};
use crate::turn::{Turn, text};

/// Member epochs with a meaning of their own.
pub const JOINING: i32 = 0;
const LEAVING: i32 = -1;
/// A static member that will be back.
const AWAY: i32 = -2;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subscription {
    pub topics: BTreeSet<String>,
    pub regex: Option<String>,
    pub assignor: Option<Assignor>,
}

impl Subscription {
    fn resolve(&self, image: &MetadataImage) -> Topics {
        let named = self
            .topics
            .iter()
            .filter_map(|name| image.topic_by_name(name));
        let regex = self.regex.as_deref().and_then(|regex| compile(regex).ok());
        let matched = regex.iter().flat_map(|regex| {
            image
                .topics
                .values()
                .filter(|topic| regex.is_match(&topic.name))
        });
        let topics = named.chain(matched);
        topics
            .map(|topic| {
                (
                    topic.id,
                    i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
                )
            })
            .collect()
    }
}

/// An expression has to match a whole name.
fn compile(regex: &str) -> Result<Regex, regex_lite::Error> {
    let build = |regex: &str| RegexBuilder::new(regex).size_limit(256 << 10).build();
    // By itself first: the brackets would make `a)(b` an expression.
    build(regex).and_then(|_| build(&format!("^(?:{regex})$")))
}

/// What a member has said of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Profile {
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client: Client,
    pub subscription: Subscription,
    pub rebalance_timeout: Duration,
    /// Session timeout and protocols of a member that speaks the classic protocol.
    pub classic: Option<(Duration, Protocols)>,
}

/// How far a member has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Current {
    pub epoch: i32,
    /// Still accepted, as the answer that told the new one may be lost.
    pub previous_epoch: i32,
    pub assigned: Partitions,
    /// Taken from it, but its own until it says that it has let go.
    pub revoking: Partitions,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Member {
    pub profile: Profile,
    pub current: Current,
    pub target: Partitions,
    /// Its last sign of life.
    pub heard: Duration,
    /// Until when it has to revoke; a classic member, to join or to sync.
    pub act_by: Option<Duration>,
}

impl Instance for Member {
    fn instance(&self) -> Option<&str> {
        self.profile.instance.as_deref()
    }
}

impl Member {
    pub fn size(&self) -> usize {
        let Profile {
            instance,
            rack,
            client,
            subscription,
            classic,
            ..
        } = &self.profile;
        let names = [instance, rack, &subscription.regex].into_iter().flatten();
        let names = names
            .chain(&subscription.topics)
            .map(|name| name.len() + size_of::<String>());
        let offer = classic.as_ref().map_or(0, |(_, offer)| offer.size());
        OVERHEAD + client.id.len() + names.sum::<usize>() + offer
    }

    fn has_reached(&self, epoch: i32) -> bool {
        self.current.epoch == epoch && self.current.assigned == self.target
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ConsumerGroup {
    pub id: String,
    pub epoch: i32,
    pub members: BTreeMap<String, Member>,
    /// The metadata that targets were last held against.
    pub image_index: Option<u64>,
    /// When its epoch began or it was restored, in milliseconds since 1970.
    pub changed: i64,
}

impl ConsumerGroup {
    pub fn new(id: &str, epoch: i32, turn: &Turn) -> Self {
        Self {
            id: id.to_owned(),
            epoch,
            changed: turn.unix_millis,
            ..Self::default()
        }
    }

    /// Takes in a member, new or known, and moves it towards its target. `owned` is what it says
    /// that it has.
    fn update(&mut self, id: &str, profile: Profile, owned: Option<&Partitions>, turn: &mut Turn) {
        let before = self.members.get(id).map(|member| &member.profile);
        let resubscribed = before.is_none_or(|before| before.subscription != profile.subscription);
        if before != Some(&profile) {
            self.members.entry(id.to_owned()).or_default().profile = profile;
            self.store_member(id, turn);
        }
        self.member(id).heard = turn.now;
        match resubscribed {
            true => self.begin_epoch(turn),
            false => self.follow_topics(turn),
        }
        self.reconcile(id, owned, turn);
    }

    /// Begins an epoch if topics were made, deleted or given more partitions.
    fn follow_topics(&mut self, turn: &mut Turn) {
        if self.image_index.replace(turn.image.index) == Some(turn.image.index) {
            return;
        }
        let mut targeted = Topics::new();
        for tp in self.members.values().flat_map(|member| &member.target) {
            *targeted.entry(tp.topic).or_default() += 1;
        }
        if targeted != self.resolve(turn.image).into_values().flatten().collect() {
            self.begin_epoch(turn);
        }
    }

    /// Once for each subscription: most members have the same.
    fn resolve(&self, image: &MetadataImage) -> BTreeMap<&Subscription, Topics> {
        let all: BTreeSet<_> = self
            .members
            .values()
            .map(|member| &member.profile.subscription)
            .collect();
        all.into_iter()
            .map(|one| (one, one.resolve(image)))
            .collect()
    }

    pub fn begin_epoch(&mut self, turn: &mut Turn) {
        let resolved = self.resolve(turn.image);
        // By instance id, so that a static member's range does not depend on its restarts.
        let mut members: Vec<_> = self.members.iter().collect();
        members.sort_by_key(|(_, member)| member.instance());
        let subscribers = members.iter().map(|(_, member)| Subscriber {
            topics: &resolved[&member.profile.subscription],
            had: &member.target,
        });
        let targets = self.assignor().assign(&subscribers.collect::<Vec<_>>());
        let changed = members
            .into_iter()
            .zip(targets)
            .filter(|((_, member), target)| member.target != *target);
        let changed: Vec<_> = changed
            .map(|((id, _), target)| (id.clone(), target))
            .collect();
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        self.changed = turn.unix_millis;
        self.image_index = Some(turn.image.index);
        self.store_epoch(turn);
        for (id, target) in changed {
            self.member(&id).target = target;
            self.store_target(&id, turn);
        }
    }

    fn assignor(&self) -> Assignor {
        let votes = self
            .members
            .values()
            .filter_map(|member| member.profile.subscription.assignor);
        member::elect(votes).unwrap_or_default()
    }

    /// One step of a member towards its target.
    fn reconcile(&mut self, id: &str, owned: Option<&Partitions>, turn: &mut Turn) {
        let member = &self.members[id];
        let Member {
            current, target, ..
        } = member;
        let holds = |these: &Partitions| {
            !these.is_empty() && owned.is_none_or(|owned| !owned.is_disjoint(these))
        };
        if member.has_reached(self.epoch) || holds(&current.revoking) {
            return;
        }
        let surplus = &current.assigned - target;
        let next = if holds(&surplus) {
            Current {
                assigned: &current.assigned & target,
                revoking: surplus,
                ..*current
            }
        } else {
            Current {
                epoch: self.epoch,
                previous_epoch: if current.epoch == self.epoch {
                    current.previous_epoch
                } else {
                    current.epoch
                },
                assigned: self.released_to(id),
                revoking: Partitions::new(),
            }
        };
        if next != *current {
            let member = self.member(id);
            member.act_by =
                (!next.revoking.is_empty()).then(|| turn.now + member.profile.rebalance_timeout);
            member.current = next;
            self.store_current(id, turn);
        }
    }

    /// Of a member's target, what no other member holds.
    fn released_to(&self, id: &str) -> Partitions {
        let mut free = self.members[id].target.clone();
        for (_, other) in self.members.iter().filter(|(other, _)| *other != id) {
            for held in other.current.assigned.iter().chain(&other.current.revoking) {
                free.remove(held);
            }
        }
        free
    }

    /// A static member is back, under a new member id.
    fn rename(&mut self, former: &str, id: &str, turn: &mut Turn) {
        if let Some(member) = self.members.remove(former) {
            self.erase_member(former, turn);
            self.members.insert(id.to_owned(), member);
            self.store_member(id, turn);
        }
    }

    fn remove(&mut self, ids: &[String], turn: &mut Turn) {
        for id in ids {
            self.members.remove(id);
            self.erase_member(id, turn);
        }
        // A group that turns classic keeps its epoch as generation, so that its members can still
        // commit before they join again.
        if !ids.is_empty() && !self.is_all_classic() {
            self.begin_epoch(turn);
        }
    }

    pub fn is_all_classic(&self) -> bool {
        !self.members.is_empty()
            && self
                .members
                .values()
                .all(|member| member.profile.classic.is_some())
    }

    /// LeaveGroup: of a classic member, or an operator's for any.
    pub fn leave(
        &mut self,
        id: &str,
        instance: Option<&str>,
        turn: &mut Turn,
    ) -> Result<(), ResponseError> {
        let id = member::leaver(&self.members, id, instance)?;
        self.remove(&[id], turn);
        Ok(())
    }

    /// Time has passed.
    pub fn tick(&mut self, turn: &mut Turn) {
        let usual = turn.session_timeout(&self.id);
        let overdue = self.members.iter().filter(|(_, member)| {
            let session = member
                .profile
                .classic
                .as_ref()
                .map_or(usual, |(own, _)| *own);
            turn.now >= member.heard + session || member.act_by.is_some_and(|by| turn.now >= by)
        });
        let overdue: Vec<_> = overdue.map(|(id, _)| id.clone()).collect();
        self.remove(&overdue, turn);
    }

    /// The member, if it knows its epoch: only then it may commit and fetch offsets.
    pub fn current_member(&self, who: Identity) -> Result<&Member, ResponseError> {
        let member = member::identify(&self.members, who.member, who.instance)?;
        match member.profile.classic {
            _ if who.generation == member.current.epoch && who.generation != AWAY => Ok(member),
            Some(_) => Err(ResponseError::IllegalGeneration),
            None => Err(ResponseError::StaleMemberEpoch),
        }
    }

    /// What any member subscribes to.
    pub fn subscribed(&self, turn: &Turn) -> BTreeSet<String> {
        let topics = self.resolve(turn.image).into_values().flatten();
        topics
            .map(|(id, _)| turn.image.topics[&id].name.clone())
            .collect()
    }

    pub fn state(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self
            .members
            .values()
            .all(|member| member.has_reached(self.epoch))
        {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub fn describe(&self, image: &MetadataImage) -> described::DescribedGroup {
        let assignment = |partitions: &Partitions| {
            let topics = member::by_topic(partitions)
                .into_iter()
                .filter_map(|(id, numbers)| {
                    let topic = described::TopicPartitions::default()
                        .with_topic_id(id.0)
                        .with_topic_name(text(&image.topics.get(&id)?.name).into());
                    Some(topic.with_partitions(numbers))
                });
            described::Assignment::default().with_topic_partitions(topics.collect())
        };
        let members = self.members.iter().map(|(id, member)| {
            let Profile {
                rack,
                client,
                subscription,
                classic,
                ..
            } = &member.profile;
            let names = subscription.topics.iter().map(|name| text(name).into());
            described::Member::default()
                .with_member_id(text(id))
                .with_instance_id(member.instance().map(text))
                .with_rack_id(rack.as_deref().map(text))
                .with_member_epoch(member.current.epoch)
                .with_client_id(text(&client.id))
                .with_client_host(text(&client.host))
                .with_subscribed_topic_names(names.collect())
                .with_subscribed_topic_regex(subscription.regex.as_deref().map(text))
                .with_assignment(assignment(&member.current.assigned))
                .with_target_assignment(assignment(&member.target))
                .with_member_type(classic.is_none().into())
        });
        described::DescribedGroup::default()
            .with_group_state(text(self.state()))
            .with_group_epoch(self.epoch)
            .with_assignment_epoch(self.epoch)
            .with_assignor_name(text(self.assignor().name()))
            .with_members(members.collect())
    }

    fn member(&mut self, id: &str) -> &mut Member {
        self.members.get_mut(id).expect("the caller has found it")
    }
}
