//! Persists a consumer-protocol group as Kafka's records: two per group, three per member.

use std::collections::BTreeMap;

use broker_base::records::fields::{Reader, Writer};
use broker_base::types::{TopicId, TopicPartition};

use super::{ConsumerGroup, Current, Member, Profile, Subscription};
use crate::group::assignor::Assignor;
use crate::group::member::{Client, Partitions, Protocols, by_topic, flatten};
use crate::group::record::Subject;
use crate::group::turn::Turn;

const VERSION: i16 = 0;
/// Kafka's member states. They are derived from the member's partitions, and written for tools.
const STABLE: i8 = 0;
const UNREVOKED_PARTITIONS: i8 = 1;
const UNRELEASED_PARTITIONS: i8 = 2;
/// The marker before a non-null nullable struct.
const PRESENT: i8 = 1;

impl ConsumerGroup {
    pub fn store_epoch(&self, turn: &mut Turn) {
        let value = Writer::flexible(VERSION)
            .int32(self.epoch)
            .no_tags()
            .finish();
        turn.write(&self.id, Subject::Epoch, Some(value.clone()));
        turn.write(&self.id, Subject::TargetEpoch, Some(value));
    }

    pub fn store_member(&self, id: &str, turn: &mut Turn) {
        let profile = &self.members[id].profile;
        let mut writer = Writer::flexible(VERSION);
        writer
            .nullable(profile.instance.as_deref())
            .nullable(profile.rack.as_deref())
            .text(&profile.client.id)
            .text(&profile.client.host)
            .array(&profile.subscription.topics, |writer, name| {
                writer.text(name)
            })
            .nullable(profile.subscription.regex.as_deref())
            .millis(profile.rebalance_timeout)
            .nullable(profile.subscription.assignor.map(Assignor::name));
        match &profile.classic {
            None => writer.no_tags(),
            Some((session_timeout, offer)) => writer.tag(0, |writer| {
                writer
                    .int8(PRESENT)
                    .millis(*session_timeout)
                    .array(&offer.0, |writer, (name, metadata)| {
                        writer.text(name).blob(metadata).no_tags()
                    })
                    .no_tags()
            }),
        };
        turn.write(
            &self.id,
            Subject::Member(id.to_owned()),
            Some(writer.finish()),
        );
        self.store_target(id, turn);
        self.store_current(id, turn);
    }

    pub(super) fn store_target(&self, id: &str, turn: &mut Turn) {
        let mut writer = Writer::flexible(VERSION);
        write_partitions(&mut writer, &self.members[id].target);
        turn.write(
            &self.id,
            Subject::Target(id.to_owned()),
            Some(writer.no_tags().finish()),
        );
    }

    pub(super) fn store_current(&self, id: &str, turn: &mut Turn) {
        let Member {
            current, target, ..
        } = &self.members[id];
        let state = match (
            current.revoking.is_empty(),
            target.is_subset(&current.assigned),
        ) {
            (false, _) => UNREVOKED_PARTITIONS,
            (true, false) => UNRELEASED_PARTITIONS,
            (true, true) => STABLE,
        };
        let mut writer = Writer::flexible(VERSION);
        writer
            .int32(current.epoch)
            .int32(current.previous_epoch)
            .int8(state);
        write_owned(&mut writer, &current.assigned, current);
        write_owned(&mut writer, &current.revoking, current);
        turn.write(
            &self.id,
            Subject::Current(id.to_owned()),
            Some(writer.no_tags().finish()),
        );
    }

    pub(super) fn erase_member(&self, id: &str, turn: &mut Turn) {
        for subject in [Subject::Current, Subject::Target, Subject::Member] {
            turn.write(&self.id, subject(id.to_owned()), None);
        }
    }

    pub fn erase(&self, turn: &mut Turn) {
        for id in self.members.keys() {
            self.erase_member(id, turn);
        }
        turn.write(&self.id, Subject::TargetEpoch, None);
        turn.write(&self.id, Subject::Epoch, None);
    }

    /// Restores one record; call it in key order. Every member gets a full session timeout.
    pub fn restore(&mut self, subject: &Subject, value: &[u8], turn: &Turn) -> Option<()> {
        let reader = &mut Reader::flexible(value, VERSION)?;
        match subject {
            Subject::Epoch | Subject::TargetEpoch => self.epoch = reader.int32()?,
            Subject::Member(id) => {
                let member = Member {
                    profile: read_profile(reader)?,
                    last_heartbeat: turn.now,
                    ..Member::default()
                };
                self.members.insert(id.clone(), member);
            }
            Subject::Target(id) => self.members.get_mut(id)?.target = read_partitions(reader)?,
            Subject::Current(id) => {
                let (epoch, previous_epoch, _state) =
                    (reader.int32()?, reader.int32()?, reader.int8()?);
                let (assigned, revoking) = (read_owned(reader, epoch)?, read_owned(reader, epoch)?);
                let member = self.members.get_mut(id)?;
                member.action_deadline =
                    (!revoking.is_empty()).then(|| turn.now + member.profile.rebalance_timeout);
                member.current = Current {
                    epoch,
                    previous_epoch,
                    assigned: assigned.keys().copied().collect(),
                    revoking: revoking.keys().copied().collect(),
                    assignment_epochs: assigned.into_iter().chain(revoking).collect(),
                };
            }
            Subject::Offset(..)
            | Subject::Classic
            | Subject::PendingOffset(..)
            | Subject::LastMarker(_) => return None,
        }
        Some(())
    }
}

fn read_profile(reader: &mut Reader) -> Option<Profile> {
    let (instance, rack) = (reader.nullable()?, reader.nullable()?);
    let client = Client {
        id: reader.text()?,
        host: reader.text()?,
    };
    let (topics, regex) = (reader.array(Reader::text)?, reader.nullable()?);
    let rebalance_timeout = reader.millis()?;
    let assignor = reader.nullable()?.and_then(|name| Assignor::by_name(&name));
    let mut classic = None;
    if let Some(mut tagged) = reader.tags()?
        && tagged.int8()? == PRESENT
    {
        let session_timeout = tagged.millis()?;
        let offer = tagged.array(|reader| {
            let protocol = (reader.text()?, reader.blob()?);
            reader.tags().map(|_| protocol)
        })?;
        classic = Some((session_timeout, Protocols(offer)));
    }
    let subscription = Subscription {
        topics,
        regex,
        assignor,
    };
    Some(Profile {
        instance,
        rack,
        client,
        subscription,
        rebalance_timeout,
        classic,
    })
}

fn write_partitions(writer: &mut Writer, partitions: &Partitions) {
    writer.array(by_topic(partitions), |writer, (topic, numbers)| {
        writer.uuid(topic.0).array(numbers, Writer::int32).no_tags()
    });
}

fn read_partitions(reader: &mut Reader) -> Option<Partitions> {
    let topics: Vec<_> = reader.array(|reader| {
        let topic = (TopicId(reader.uuid()?), reader.array(Reader::int32)?);
        reader.tags().map(|_| topic)
    })?;
    Some(flatten(topics))
}

/// Like [`write_partitions`], with each topic's assignment epochs as a tagged field.
fn write_owned(writer: &mut Writer, partitions: &Partitions, current: &Current) {
    writer.array(by_topic(partitions), |writer, (topic, numbers)| {
        let epoch = |&partition| current.assignment_epochs[&TopicPartition { topic, partition }];
        writer
            .uuid(topic.0)
            .array(numbers.iter().copied(), Writer::int32)
            .tag(0, |writer| {
                writer.array(numbers.iter().map(epoch), Writer::int32)
            })
    });
}

/// Returns partitions with their assignment epochs. Without the field, that is the member epoch.
fn read_owned(reader: &mut Reader, epoch: i32) -> Option<BTreeMap<TopicPartition, i32>> {
    let topics: Vec<_> = reader.array(|reader| {
        let topic = TopicId(reader.uuid()?);
        let numbers: Vec<_> = reader.array(Reader::int32)?;
        let epochs: Vec<_> = match reader.tags()? {
            Some(mut tagged) => tagged.array(Reader::int32)?,
            None => vec![epoch.max(0); numbers.len()],
        };
        let whole = epochs.len() == numbers.len();
        let each = numbers
            .into_iter()
            .map(move |partition| TopicPartition { topic, partition });
        whole.then(|| each.zip(epochs))
    })?;
    Some(topics.into_iter().flatten().collect())
}
