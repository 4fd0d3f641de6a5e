//! Member identity and size limits, shared by both group protocols.

use std::collections::{BTreeMap, BTreeSet};

use broker_base::types::{TopicId, TopicPartition};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use crate::group::turn::{DelayedResponse, text};

/// The maximum length of a group, member or instance id, protocol name or regex, in bytes.
pub const NAME_MAX: usize = 8 << 10;
/// Largest subscription of one member, in bytes.
pub const SUBSCRIPTION_MAX: usize = 1 << 20;
/// The maximum size of a group's members, of their assignments, and of one commit, in bytes. A
/// classic group is a single record, which followers must fetch whole.
pub const GROUP_MAX: usize = 8 << 20;
/// The estimated memory overhead of a group, member or offset.
pub const OVERHEAD: usize = 256;
/// The maximum number of protocols per member, since choosing one takes quadratic time.
pub const PROTOCOLS_MAX: usize = 32;

/// The client that sent a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// `client.id`.
    pub id: String,
    /// Its address, as Kafka writes it: `/127.0.0.1`.
    pub host: String,
}

impl Client {
    /// Takes the client id from a request header, where it may be arbitrary bytes.
    pub fn new(id: &[u8], host: Option<String>) -> Self {
        let id = String::from_utf8_lossy(&id[..id.len().min(NAME_MAX)]).into_owned();
        Self {
            id,
            host: host.unwrap_or_default(),
        }
    }
}

/// The context of a request that may add a member.
#[derive(Clone, Debug)]
pub struct Joiner {
    /// The client that sent it.
    pub client: Client,
    /// Version of the request.
    pub version: i16,
    /// A unique string from which to build a new member id.
    pub unique: String,
}

impl Joiner {
    /// Returns its member id in the classic protocol.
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

    /// KIP-394: a new member first only gets its id, so that retries leave no orphaned members.
    pub(super) fn id_required(&self, request: &JoinGroupRequest) -> Option<DelayedResponse> {
        let nameless = request.member_id.is_empty() && request.group_instance_id.is_none();
        (nameless && self.version >= 4).then(|| {
            let response = JoinGroupResponse::default()
                .with_error_code(ResponseError::MemberIdRequired.code())
                .with_member_id(text(&self.classic_id(request)));
            DelayedResponse::Joined(response)
        })
    }
}

/// The member identity that a request claims.
#[derive(Clone, Copy, Debug)]
pub struct Identity<'a> {
    /// The member id; empty for a non-member.
    pub member: &'a str,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance: Option<&'a str>,
    /// The generation or member epoch; negative for a non-member.
    pub generation: i32,
}

/// A member that may be static.
pub trait Instance {
    fn instance(&self) -> Option<&str>;
}

/// Returns the current member id of a static member.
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

/// Resolves the target of a LeaveGroup. An operator may give only a static member's instance id.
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
    /// Copies the metadata, because a slice would keep the whole request buffer alive.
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

    /// Returns the protocols that all `others` also support.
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

/// Groups partitions by topic, as the protocol lists them.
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

/// Returns the choice with the most votes; the first by name wins a tie.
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
