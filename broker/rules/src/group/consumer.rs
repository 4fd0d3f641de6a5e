//! A consumer-protocol group (KIP-848): the coordinator computes target assignments, and each
//! member reconciles independently, through its heartbeats.
//!
//! Every change of members, subscriptions or topics starts a new group epoch with a target for each
//! member. A member reaches that epoch once it has revoked the partitions outside its target, and
//! receives a partition only when no other member owns it.

mod classic_members;
mod heartbeat;
mod regex;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::controller::image::MetadataImage;
use broker_base::types::TopicPartition;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_describe_response as described;

pub(crate) use self::heartbeat::check_heartbeat;
use self::regex::compile;
use crate::group::assignor::{Assignor, Subscriber, Topics};
use crate::group::member;
use crate::group::member::{Client, Identity, Instance, OVERHEAD, Partitions, Protocols};
use crate::group::turn::{Turn, text};

/// Member epochs with a special meaning.
pub const JOINING: i32 = 0;
const LEAVING: i32 = -1;
/// A static member that is leaving temporarily.
const LEAVING_STATIC: i32 = -2;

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

/// The metadata that a member reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Profile {
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client: Client,
    pub subscription: Subscription,
    pub rebalance_timeout: Duration,
    /// Session timeout and protocols of a member that uses the classic protocol.
    pub classic: Option<(Duration, Protocols)>,
}

/// A member's current assignment and epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Current {
    pub epoch: i32,
    /// Still accepted, because the response with the new epoch may have been lost.
    pub previous_epoch: i32,
    pub assigned: Partitions,
    /// Partitions pending revocation. The member owns them until it confirms their release.
    pub revoking: Partitions,
    /// The member epoch since which it has owned each partition of both sets (KIP-1251).
    pub assignment_epochs: BTreeMap<TopicPartition, i32>,
}

impl Current {
    /// Returns the assignment epochs of `partitions`: `new` for those that are not assigned now.
    fn epochs_of(&self, partitions: &Partitions, new: i32) -> BTreeMap<TopicPartition, i32> {
        let epoch = |tp| {
            self.assignment_epochs
                .get(tp)
                .filter(|_| self.assigned.contains(tp))
        };
        let each = partitions
            .iter()
            .map(|tp| (*tp, *epoch(tp).unwrap_or(&new)));
        each.collect()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Member {
    pub profile: Profile,
    pub current: Current,
    pub target: Partitions,
    /// The time of its last heartbeat or other request.
    pub last_heartbeat: Duration,
    /// The deadline to revoke or, for a classic member, to join or sync.
    pub action_deadline: Option<Duration>,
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
    /// The index of the metadata image that the targets were last checked against.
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

    /// Adds or updates a member, and reconciles it. `owned` is what it reports owning.
    fn update(&mut self, id: &str, profile: Profile, owned: Option<&Partitions>, turn: &mut Turn) {
        let before = self.members.get(id).map(|member| &member.profile);
        let resubscribed = before.is_none_or(|before| before.subscription != profile.subscription);
        if before != Some(&profile) {
            self.members.entry(id.to_owned()).or_default().profile = profile;
            self.store_member(id, turn);
        }
        self.member(id).last_heartbeat = turn.now;
        match resubscribed {
            true => self.begin_epoch(turn),
            false => self.follow_topics(turn),
        }
        self.reconcile(id, owned, turn);
    }

    /// Starts a new epoch if subscribed topics were created, deleted or given more partitions.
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

    /// Resolves each distinct subscription once, since most members share one.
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
        // Sort by instance id, so that a static member's range survives its restarts.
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

    /// Moves a member one step towards its target assignment.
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
                assignment_epochs: current.epochs_of(&current.assigned, current.epoch),
                ..*current
            }
        } else {
            let assigned = self.released_to(id);
            Current {
                epoch: self.epoch,
                previous_epoch: if current.epoch == self.epoch {
                    current.previous_epoch
                } else {
                    current.epoch
                },
                assignment_epochs: current.epochs_of(&assigned, self.epoch),
                assigned,
                revoking: Partitions::new(),
            }
        };
        if next != *current {
            let member = self.member(id);
            member.action_deadline =
                (!next.revoking.is_empty()).then(|| turn.now + member.profile.rebalance_timeout);
            member.current = next;
            self.store_current(id, turn);
        }
    }

    /// Returns the partitions in a member's target that no other member owns.
    fn released_to(&self, id: &str) -> Partitions {
        let mut free = self.members[id].target.clone();
        for (_, other) in self.members.iter().filter(|(other, _)| *other != id) {
            for held in other.current.assigned.iter().chain(&other.current.revoking) {
                free.remove(held);
            }
        }
        free
    }

    /// Moves a returning static member to its new member id.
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
        // A group that is downgraded keeps its epoch as the generation, so that its members can
        // still commit before they rejoin.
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

    /// Handles LeaveGroup, from a classic member or from an operator for any member.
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

    /// Removes members whose session or rebalance timeout has expired.
    pub fn tick(&mut self, turn: &mut Turn) {
        let usual = turn.session_timeout(&self.id);
        let overdue = self.members.iter().filter(|(_, member)| {
            let session = member
                .profile
                .classic
                .as_ref()
                .map_or(usual, |(own, _)| *own);
            turn.now >= member.last_heartbeat + session
                || member.action_deadline.is_some_and(|by| turn.now >= by)
        });
        let overdue: Vec<_> = overdue.map(|(id, _)| id.clone()).collect();
        self.remove(&overdue, turn);
    }

    /// Returns the member if `who` has its current epoch, as needed to fetch offsets.
    pub fn current_member(&self, who: Identity) -> Result<&Member, ResponseError> {
        let member = member::identify(&self.members, who.member, who.instance)?;
        match member.profile.classic {
            _ if who.generation == member.current.epoch && who.generation != LEAVING_STATIC => {
                Ok(member)
            }
            Some(_) => Err(ResponseError::IllegalGeneration),
            None => Err(ResponseError::StaleMemberEpoch),
        }
    }

    /// Accepts a commit in the member's epoch, or in an older one if the member has owned all of
    /// `partitions` since then (KIP-1251). A commit can cross the heartbeat that raises the epoch.
    pub fn admit_commit(
        &self,
        who: Identity,
        mut partitions: impl Iterator<Item = TopicPartition>,
    ) -> Result<(), ResponseError> {
        let current = &member::identify(&self.members, who.member, who.instance)?.current;
        let owned_since = |tp| {
            let assigned = current.assignment_epochs.get(&tp);
            assigned.is_some_and(|epoch| *epoch <= who.generation)
        };
        if who.generation < current.epoch && partitions.all(owned_since) {
            return Ok(());
        }
        self.current_member(who).map(drop)
    }

    /// Returns the topics that any member subscribes to.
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
