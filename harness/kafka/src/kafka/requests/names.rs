//! What Metadata responses have said: each topic id's name, and the broker at each address.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::summary::{Partition, Topic, name};
use crate::schema::{Message, Visitor};

/// An application may list all topics of a large cluster.
const NAMES_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Names {
    topics: BTreeMap<Uuid, String>,
    brokers: BTreeMap<String, i32>,
}

/// Reads one response. In a broker the port comes last, and in a topic the id follows the name.
struct Learner<'a> {
    names: &'a mut Names,
    broker: i32,
    host_or_topic: String,
}

impl Names {
    /// Returns `None` if the response cannot be decoded.
    pub fn learn(&mut self, metadata: &Message, version: i16, body: &[u8]) -> Option<()> {
        let mut learner = Learner {
            names: self,
            broker: -1,
            host_or_topic: String::new(),
        };
        metadata.visit(version, body, &mut learner).ok()
    }

    pub(crate) fn broker_at(&self, address: &str) -> Option<i32> {
        self.brokers.get(address).copied()
    }

    /// A partition as the history names it. A topic whose name is unknown keeps its id.
    pub fn key_of(&self, partition: &Partition) -> String {
        let number = partition.number;
        match &partition.topic {
            Topic::Name(name) => format!("{name}-{number}"),
            Topic::Id(id) => match self.topics.get(id) {
                Some(name) => format!("{name}-{number}"),
                None => format!("{id}-{number}"),
            },
        }
    }
}

impl Visitor for Learner<'_> {
    fn enter(&mut self, _: &'static str) {
        self.host_or_topic.clear();
    }

    fn integer(&mut self, field: &'static str, value: i64) {
        let brokers = &mut self.names.brokers;
        match field {
            "node_id" => self.broker = value as i32,
            "port" if brokers.len() < NAMES_MAX => {
                brokers.insert(format!("{}:{value}", self.host_or_topic), self.broker);
            }
            _ => {}
        }
    }

    fn bytes(&mut self, field: &'static str, value: &[u8]) {
        let topics = &mut self.names.topics;
        match field {
            "host" | "name" => self.host_or_topic = name(value),
            "topic_id" if topics.len() < NAMES_MAX && !self.host_or_topic.is_empty() => {
                let id = Uuid::from_slice(value).unwrap_or_default();
                topics.insert(id, std::mem::take(&mut self.host_or_topic));
            }
            _ => {}
        }
    }
}
