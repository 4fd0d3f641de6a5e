//! What members of both protocols have in common: who they say they are, and what they may cost.

use std::collections::{BTreeMap, BTreeSet};

use broker_base::types::{TopicId, TopicPartition};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use crate::turn::{Answer, text};

/// Longest id of a group, member or instance, name of a protocol, or regular expression, in bytes.
pub const NAME_MAX: usize = 8 << 10;
/// Largest subscription of one member, in bytes.
pub const SUBSCRIPTION_MAX: usize = 1 << 20;
/// All members of one group, in bytes; their assignments, and one commit, may take as much. A
/// classic group is one record, which followers have to fetch whole.
pub const GROUP_MAX: usize = 8 << 20;
/// Counted for the structures around a group, a member or an offset.
pub const OVERHEAD: usize = 256;
/// Protocols that one member may offer: choosing one takes their square.
pub const PROTOCOLS_MAX: usize = 32;

/// Where a request comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// `client.id`.
    pub id: String,
    /// Its address, as Kafka writes it: `/127.0.0.1`.
    pub host: String,
}

impl Client {
    /// From a request's header, whose client id may be any bytes.
    #[must_use]
    pub fn new(id: &[u8], host: Option<String>) -> Self {
        let id = String::from_utf8_lossy(&id[..id.len().min(NAME_MAX)]).into_owned();
        Self {
            id,
            host: host.unwrap_or_default(),
        }
    }
}

/// What is known of somebody who may be joining, beside the request.
#[derive(Clone, Debug)]
pub struct Joiner {
    /// Where it comes from.
    pub client: Client,
    /// Version of the request.
    pub version: i16,
    /// Never used before: a new member's id is made of it.
    pub unique: String,
}

impl Joiner {
    /// The id under which it joins by the classic protocol.
    pub(super) fn classic_id(&self, request: &JoinGroupRequest) -> String {
        if !request.member_id.is_empty() {
            return request.member_id.to_string();
        }
        let name = request
            .group_instance_id
            .as_deref()
            .unwrap_or(&self.client.id);
        let name: String = name.chars().take(255).collect();
        format!("{name}-{}", self.unique)
    }

    /// KIP-394: a new member is first only told its id, so that retries leave no members behind.
    pub(super) fn id_required(&self, request: &JoinGroupRequest) -> Option<Answer> {
        let nameless = request.member_id.is_empty() && request.group_instance_id.is_none();
        (nameless && self.version >= 4).then(|| {
            let response = JoinGroupResponse::default()
                .with_error_code(ResponseError::MemberIdRequired.code())
                .with_member_id(text(&self.classic_id(request)));
            Answer::Joined(response)
        })
    }
}

/// Who a request says it is from.
#[derive(Clone, Copy, Debug)]
pub struct Identity<'a> {
    /// The member's id; empty for who is none.
    pub member: &'a str,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance: Option<&'a str>,
    /// Its generation, or its member epoch; negative for who is no member.
    pub generation: i32,
}

/// A member that may be static.
pub trait Instance {
    fn instance(&self) -> Option<&str>;
}

/// The member id that a static member has now.
pub fn holder<M: Instance>(
    members: &BTreeMap<String, M>,
    instance: Option<&str>,
) -> Option<String> {
    let instance = Some(instance?);
    let found = members
        .iter()
        .find(|(_, member)| member.instance() == instance);
    found.map(|(id, _)| id.clone())
}

/// The member with this id, unless another process has taken over its instance id.
pub fn identify<'a, M: Instance>(
    members: &'a BTreeMap<String, M>,
    id: &str,
    instance: Option<&str>,
) -> Result<&'a M, ResponseError> {
    let member = members.get(id);
    let member = member.filter(|member| instance.is_none() || member.instance() == instance);
    member.ok_or_else(|| match holder(members, instance) {
        Some(_) => ResponseError::FencedInstanceId,
        None => ResponseError::UnknownMemberId,
    })
}

/// Whom a LeaveGroup means: an operator may name a static member by its instance id alone.
pub fn leaver<M: Instance>(
    members: &BTreeMap<String, M>,
    id: &str,
    instance: Option<&str>,
) -> Result<String, ResponseError> {
    match id {
        "" => holder(members, instance).ok_or(ResponseError::UnknownMemberId),
        _ => identify(members, id, instance).map(|_| id.to_owned()),
    }
}

/// The protocols (for consumers: assignors) that a classic member offers, each with its metadata,
/// the preferred one first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Protocols(pub Vec<(String, Bytes)>);

impl Protocols {
    /// Copies: a part of the request would keep all of the request's memory.
    pub fn of(request: &JoinGroupRequest) -> Self {
        let offered = request.protocols.iter();
        Self(
            offered
                .map(|one| (one.name.to_string(), Bytes::copy_from_slice(&one.metadata)))
                .collect(),
        )
    }

    pub fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.0
            .iter()
            .find(|(name, _)| name == protocol)
            .map(|(_, metadata)| metadata)
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    /// Those of them that all `others` offer, too.
    pub fn shared_with<'a>(&self, others: impl Iterator<Item = &'a Self>) -> Vec<&str> {
        let mut shared: Vec<_> = self.names().collect();
        for other in others {
            shared.retain(|name| other.metadata(name).is_some());
        }
        shared
    }

    pub fn size(&self) -> usize {
        self.0
            .iter()
            .map(|(name, metadata)| name.len() + metadata.len() + 64)
            .sum()
    }
}

/// An assignment.
pub type Partitions = BTreeSet<TopicPartition>;

/// As the protocol lists them.
pub fn by_topic(partitions: &Partitions) -> BTreeMap<TopicId, Vec<i32>> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for tp in partitions {
        topics.entry(tp.topic).or_default().push(tp.partition);
    }
    topics
}

/// The reverse of [`by_topic`].
pub fn flatten(topics: impl IntoIterator<Item = (TopicId, Vec<i32>)>) -> Partitions {
    let of_topic = |(topic, numbers): (TopicId, Vec<i32>)| {
        numbers
            .into_iter()
            .map(move |partition| TopicPartition { topic, partition })
    };
    topics.into_iter().flat_map(of_topic).collect()
}

/// The choice with most votes; of several, the first by name.
pub fn elect<T: Ord>(votes: impl Iterator<Item = T>) -> Option<T> {
    let mut counts = BTreeMap::<T, usize>::new();
    for vote in votes {
        *counts.entry(vote).or_default() += 1;
    }
    counts
        .into_iter()
        .rev()
        .max_by_key(|(_, count)| *count)
        .map(|(choice, _)| choice)
}
