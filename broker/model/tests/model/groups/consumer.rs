//! A consumer that behaves like the client libraries. Its subscriptions and assignments are encoded
//! by kafka-protocol, not by the broker's own code.

use std::collections::{BTreeMap, BTreeSet};

use broker_rules::group::turn::{DelayedResponse, Ticket, text};
use broker_rules::group::{Client, Identity, Joiner};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable};

use super::coordinator::{Coordinator, GROUP, Responses, TOPIC};

pub type Owned = BTreeSet<i32>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Protocol {
    #[default]
    Eager,
    Cooperative,
    Kip848,
}

/// A response in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Response {
    Id(String),
    /// Its id and generation; the leader learns what each member owns.
    Joined(String, i32, BTreeMap<String, Owned>),
    Synced(Owned),
    Epoch(i32, Option<Owned>),
    Error(i16),
}

impl From<DelayedResponse> for Response {
    fn from(answer: DelayedResponse) -> Self {
        match answer {
            DelayedResponse::Refused(error) => Self::Error(error.code()),
            DelayedResponse::Joined(joined) if joined.error_code != 0 => {
                Self::Id(joined.member_id.to_string())
            }
            DelayedResponse::Joined(joined) => {
                let members = joined.members.iter().map(|member| {
                    let said = ConsumerProtocolSubscription::decode(&mut &member.metadata[2..], 1)
                        .unwrap();
                    let owned = said
                        .owned_partitions
                        .into_iter()
                        .flat_map(|topic| topic.partitions);
                    (member.member_id.to_string(), owned.collect())
                });
                Self::Joined(
                    joined.member_id.to_string(),
                    joined.generation_id,
                    members.collect(),
                )
            }
            DelayedResponse::Synced(synced) => {
                let given =
                    ConsumerProtocolAssignment::decode(&mut &synced.assignment[2..], 0).unwrap();
                Self::Synced(
                    given
                        .assigned_partitions
                        .into_iter()
                        .flat_map(|topic| topic.partitions)
                        .collect(),
                )
            }
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Next {
    #[default]
    Join,
    Sync(BTreeMap<String, Owned>),
    Heartbeat,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Consumer {
    pub protocol: Protocol,
    pub instance: Option<String>,
    /// Changes when it abandons a request or its id. Tickets and new ids are derived from it.
    pub number: u64,
    pub id: String,
    pub generation: i32,
    pub owned: Owned,
    pub next: Next,
    pub waits: bool,
    pub inbox: Option<Response>,
}

fn embed(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(1);
    message.encode(&mut bytes, 1).unwrap();
    bytes.freeze()
}

impl Consumer {
    pub fn identity(&self) -> Identity<'_> {
        Identity {
            member: &self.id,
            instance: self.instance.as_deref(),
            generation: self.generation,
        }
    }

    pub fn joiner(&self) -> Joiner {
        Joiner {
            client: Client::default(),
            version: 5,
            unique: self.number.to_string(),
        }
    }

    pub fn join_request(&self) -> JoinGroupRequest {
        let owned = consumer_protocol_subscription::TopicPartition::default()
            .with_topic(text("t").into())
            .with_partitions(self.owned.iter().copied().collect());
        let said = ConsumerProtocolSubscription::default()
            .with_topics(vec![text("t")])
            .with_owned_partitions(vec![owned]);
        let protocol = join_group_request::JoinGroupRequestProtocol::default()
            .with_name(text("p"))
            .with_metadata(embed(&said));
        JoinGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_session_timeout_ms(45_000)
            .with_rebalance_timeout_ms(30_000)
            .with_member_id(text(&self.id))
            .with_group_instance_id(self.instance.as_deref().map(text))
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol])
    }

    /// Assigns round-robin, but withholds partitions that another member still owns (KIP-429).
    fn sync_request(
        &self,
        members: &BTreeMap<String, Owned>,
        partitions: usize,
    ) -> SyncGroupRequest {
        let assignments = members.keys().zip(0..).map(|(id, first)| {
            let free = |at: &i32| {
                members
                    .iter()
                    .all(|(other, owned)| other == id || !owned.contains(at))
            };
            let topic = consumer_protocol_assignment::TopicPartition::default()
                .with_topic(text("t").into())
                .with_partitions(
                    (first..partitions as i32)
                        .step_by(members.len())
                        .filter(free)
                        .collect(),
                );
            let assignment =
                ConsumerProtocolAssignment::default().with_assigned_partitions(vec![topic]);
            sync_group_request::SyncGroupRequestAssignment::default()
                .with_member_id(text(id))
                .with_assignment(embed(&assignment))
        });
        SyncGroupRequest::default()
            .with_group_id(text(GROUP).into())
            .with_generation_id(self.generation)
            .with_member_id(text(&self.id))
            .with_group_instance_id(self.instance.as_deref().map(text))
            .with_assignments(assignments.collect())
    }

    pub fn heartbeat_request(&self) -> ConsumerGroupHeartbeatRequest {
        let owned = consumer_group_heartbeat_request::TopicPartitions::default()
            .with_topic_id(TOPIC.0)
            .with_partitions(self.owned.iter().copied().collect());
        let full = self.next == Next::Join;
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text(&self.id))
            .with_member_epoch(self.generation)
            .with_instance_id(self.instance.as_deref().map(text))
            .with_rebalance_timeout_ms(if full { 30_000 } else { -1 })
            .with_subscribed_topic_names(full.then(|| vec![text("t").into()]))
            .with_topic_partitions(Some(vec![owned; self.owned.len().min(1)]))
    }

    /// Sends its next request to the coordinator.
    pub fn send(&mut self, coordinator: &mut Coordinator) -> Responses {
        let (ticket, partitions) = (Ticket(self.number), coordinator.partitions);
        self.waits = true;
        let ((), answers) = coordinator.decide(|groups, turn| match (self.protocol, &self.next) {
            (Protocol::Kip848, _) => {
                if self.id.is_empty() {
                    self.id = self.number.to_string();
                }
                self.inbox = Some(
                    match groups.consumer_heartbeat(&self.heartbeat_request(), &self.joiner(), turn)
                    {
                        Ok(response) => {
                            let topics = response
                                .assignment
                                .map(|given| given.topic_partitions.into_iter());
                            Response::Epoch(
                                response.member_epoch,
                                topics.map(|topics| {
                                    topics.flat_map(|topic| topic.partitions).collect()
                                }),
                            )
                        }
                        Err((error, _)) => Response::Error(error.code()),
                    },
                );
            }
            (_, Next::Join) => {
                if self.protocol == Protocol::Eager {
                    self.owned.clear();
                }
                groups.join(&self.join_request(), &self.joiner(), ticket, turn);
            }
            (_, Next::Sync(members)) => {
                groups.sync(&self.sync_request(members, partitions), ticket, turn)
            }
            (_, Next::Heartbeat) => match groups.heartbeat(GROUP, self.identity(), turn) {
                Ok(()) => self.waits = false,
                Err(error) => self.inbox = Some(Response::Error(error.code())),
            },
        });
        answers
    }

    pub fn receive(&mut self, response: Response) {
        self.waits = false;
        self.next = Next::Join;
        match response {
            Response::Id(id) => self.id = id,
            Response::Joined(id, generation, members) => {
                (self.id, self.generation, self.next) = (id, generation, Next::Sync(members))
            }
            Response::Synced(given) => {
                if self.owned.is_subset(&given) {
                    self.next = Next::Heartbeat;
                }
                self.owned = given;
            }
            Response::Epoch(epoch, given) => {
                (self.generation, self.next) = (epoch, Next::Heartbeat);
                self.owned = given.unwrap_or_else(|| self.owned.clone());
            }
            Response::Error(code) => match ResponseError::try_from_code(code).unwrap() {
                ResponseError::RebalanceInProgress | ResponseError::UnreleasedInstanceId => {}
                ResponseError::IllegalGeneration | ResponseError::FencedMemberEpoch => {
                    (self.generation, self.owned) = (0, Owned::new())
                }
                ResponseError::UnknownMemberId => self.restart(self.protocol),
                fatal => panic!("{fatal:?} ends a consumer that did nothing wrong: {self:?}"),
            },
        }
    }

    /// Simulates a broken connection.
    pub fn give_up(&mut self) {
        (self.waits, self.inbox, self.next) = (false, None, Next::Join);
        self.number += 1;
    }

    /// Leaves the group, if its protocol announces that.
    pub fn close(&self, coordinator: &mut Coordinator) -> Responses {
        let ((), answers) =
            coordinator.decide(|groups, turn| match (self.protocol, &self.instance) {
                (Protocol::Kip848, instance) => {
                    let request = self
                        .heartbeat_request()
                        .with_member_epoch(if instance.is_some() { -2 } else { -1 });
                    let _ = groups.consumer_heartbeat(&request, &self.joiner(), turn);
                }
                (_, None) => _ = groups.leave(GROUP, &self.id, None, turn),
                (_, Some(_)) => {}
            });
        answers
    }

    pub fn restart(&mut self, protocol: Protocol) {
        *self = Self {
            protocol,
            instance: self.instance.take(),
            number: self.number + 1,
            ..Self::default()
        };
    }
}
