//! Persists a classic group as Kafka's `GroupMetadataValue`. A stored group with members but no
//! leader was rebalancing, and the next coordinator restarts that rebalance.

use broker_base::records::fields::{Reader, Writer};

use super::{ClassicGroup, Member, Phase};
use crate::group::member::{Client, Protocols};
use crate::group::record::Subject;
use crate::group::turn::Turn;

const VERSION: i16 = 3;

impl ClassicGroup {
    pub fn store(&mut self, turn: &mut Turn) {
        self.changed = turn.unix_millis;
        let value = Writer::plain(VERSION)
            .text(&self.protocol_type)
            .int32(self.generation)
            .nullable(self.protocol.as_deref())
            .nullable(
                self.leader
                    .as_deref()
                    .filter(|_| self.phase == Phase::Stable),
            )
            .int64(self.changed)
            .array(&self.members, |writer, (id, member)| {
                writer
                    .text(id)
                    .nullable(member.instance.as_deref())
                    .text(&member.client.id)
                    .text(&member.client.host)
                    .millis(member.rebalance_timeout)
                    .millis(member.session_timeout)
                    .blob(&self.metadata(&member.protocols))
                    .blob(&member.assignment)
            })
            .finish();
        turn.write(&self.id, Subject::Classic, Some(value));
    }

    /// Restores a group. Every member gets a full session timeout.
    pub fn restore(id: &str, value: &[u8], turn: &mut Turn) -> Option<Self> {
        let (_, mut reader) = Reader::plain(value).filter(|(version, _)| *version == VERSION)?;
        let mut group = Self {
            protocol_type: reader.text()?,
            generation: reader.int32()?,
            protocol: reader.nullable()?,
            leader: reader.nullable()?,
            changed: reader.int64()?,
            ..Self::new(id, turn)
        };
        group.members = reader.array(|reader| {
            let id = reader.text()?;
            let member = Member {
                instance: reader.nullable()?,
                client: Client {
                    id: reader.text()?,
                    host: reader.text()?,
                },
                rebalance_timeout: reader.millis()?,
                session_timeout: reader.millis()?,
                protocols: Protocols(vec![(group.protocol.clone()?, reader.blob()?)]),
                assignment: reader.blob()?,
                last_heartbeat: turn.now,
                waiting: None,
                sync_deadline: None,
            };
            Some((id, member))
        })?;
        if !group.members.is_empty() {
            group.phase = Phase::Stable;
            if group.leader.is_none() {
                group.prepare(turn);
            }
        }
        Some(group)
    }
}
