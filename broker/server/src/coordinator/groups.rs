//! The group coordinator's state machine, as the shell runs it.

use std::collections::BTreeMap;

use broker_rules::controller::image::OFFSETS_TOPIC;
use broker_rules::group::groups::Groups;
use broker_rules::group::record::{Key, Subject};
use broker_rules::group::turn::{self, DelayedResponse, Effects, Ticket};
use bytes::Bytes;
use tokio::sync::oneshot;

use crate::coordinator::journal::JournalKey;
use crate::coordinator::shell::{Effect, StateMachine, Turn};

type Decide<T> = Box<dyn FnOnce(&mut Groups, Ticket, &mut turn::Turn) -> T + Send>;

pub(crate) enum Job {
    /// Gets its response at the end of its turn.
    Direct(Decide<Effect>),
    /// Gets its response when its ticket completes, possibly in a later turn.
    Waiting(Decide<()>, oneshot::Sender<DelayedResponse>),
}

pub(crate) struct GroupMachine {
    groups: Groups,
    waiting: BTreeMap<Ticket, oneshot::Sender<DelayedResponse>>,
    tickets: u64,
}

impl JournalKey for Key {
    fn encode(&self) -> Bytes {
        Key::encode(self)
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Key::decode(bytes)
    }

    fn size(&self) -> usize {
        Key::size(self)
    }

    /// One request's changes to a group's members stay in one batch.
    fn is_bound_to(&self, next: &Self) -> bool {
        let is_offset = matches!(
            next.subject,
            Subject::Offset(..) | Subject::PendingOffset(..) | Subject::LastMarker(_)
        );
        self.group == next.group && !is_offset
    }

    fn unused() -> Self {
        Key {
            group: String::new(),
            subject: Subject::Offset(String::new(), -1),
        }
    }
}

fn group_turn<'a>(turn: &Turn<'a, Key>) -> turn::Turn<'a> {
    turn::Turn {
        now: turn.now,
        unix_millis: turn.unix_millis,
        image: turn.image,
        config: &turn.config.groups,
        bugs: turn.config.bugs,
        effects: Effects::default(),
    }
}

/// Logs a group's offset, if this record has one. Simulations learn the true commits from this
/// event.
fn trace_offset(key: &Key, value: Option<&Bytes>) {
    let Subject::Offset(topic, partition) = &key.subject else {
        return;
    };
    // Every version of `OffsetCommitValue` has the offset after its own number of two bytes.
    let offset = value.and_then(|value| value.get(2..)?.first_chunk::<8>());
    tracing::trace!(
        group = key.group.as_str(),
        topic = topic.as_str(),
        partition = *partition,
        offset = offset.map(|bytes| i64::from_be_bytes(*bytes)),
        "holds an offset"
    );
}

impl GroupMachine {
    fn emit(&mut self, effects: Effects, turn: &mut Turn<Key>) {
        for (key, value) in &effects.records {
            trace_offset(key, value.as_ref());
        }
        turn.records.extend(effects.records);
        turn.needs_leadership |= effects.told_offsets;
        for (ticket, response) in effects.answers {
            if let Some(reply) = self.waiting.remove(&ticket) {
                // The client may have disconnected.
                turn.effects.push(Box::new(|| drop(reply.send(response))));
            }
        }
    }
}

impl StateMachine for GroupMachine {
    const TOPIC: &'static str = OFFSETS_TOPIC;
    type Key = Key;
    type Job = Job;
    /// The memory limit for its groups, in bytes.
    type Setup = usize;

    fn restore(
        max_size: &usize,
        records: &BTreeMap<Key, Bytes>,
        turn: &Turn<Key>,
    ) -> Result<Self, Key> {
        for (key, value) in records {
            trace_offset(key, Some(value));
        }
        Ok(Self {
            groups: Groups::restore(records, *max_size, &mut group_turn(turn))?,
            waiting: BTreeMap::new(),
            tickets: 0,
        })
    }

    fn handle(&mut self, job: Job, turn: &mut Turn<Key>) {
        self.tickets += 1;
        let (ticket, mut inner) = (Ticket(self.tickets), group_turn(turn));
        match job {
            Job::Direct(decide) => turn
                .effects
                .push(decide(&mut self.groups, ticket, &mut inner)),
            Job::Waiting(decide, reply) => {
                self.waiting.insert(ticket, reply);
                decide(&mut self.groups, ticket, &mut inner);
            }
        }
        self.emit(inner.effects, turn);
    }

    fn end_turn(&mut self, tick: bool, turn: &mut Turn<Key>) {
        if tick {
            let mut inner = group_turn(turn);
            self.groups.tick(&mut inner);
            self.emit(inner.effects, turn);
        }
    }
}
