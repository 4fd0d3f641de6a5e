//! Notes which fields of its requests this process has sent with more than one value.

use std::hash::{BuildHasher as _, Hash};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use rustc_hash::FxBuildHasher;

use super::{Field, Message};

/// Every request of an API is examined up to this number, and then one in [`SAMPLED`]. What varies
/// in frequent requests does so for a whole run.
const EXAMINED: u64 = 2_000;
const SAMPLED: u64 = 17;

const NEVER_SENT: u64 = 0;
const VARIED: u64 = 1;

/// One of the constants above, or the hash of the only value so far.
#[derive(Default)]
pub(super) struct Values(AtomicU64);

impl Values {
    pub fn note(&self, value: impl Hash) {
        let known = self.0.load(Relaxed);
        if known == VARIED {
            return;
        }
        let hash = FxBuildHasher.hash_one(value) | 2;
        if known != hash && self.0.swap(hash, Relaxed) != NEVER_SENT {
            self.0.store(VARIED, Relaxed);
        }
    }
}

impl Message {
    /// Notes the values in the body of a request that is being sent.
    pub(crate) fn note_values(&self, version: i16, body: &[u8]) {
        let earlier = self.sent.fetch_add(1, Relaxed);
        if earlier < EXAMINED || earlier.is_multiple_of(SAMPLED) {
            self.visit_values(version, body);
        }
    }

    /// The paths of the fields that have had at most one value, such as `topics.name`. A list of
    /// structs counts as varied if its length has.
    fn unvaried_fields(&self) -> Vec<String> {
        let mut paths = Vec::new();
        collect_unvaried(&self.fields, "", &mut paths);
        paths
    }
}

fn collect_unvaried(fields: &[Field], prefix: &str, paths: &mut Vec<String>) {
    for field in fields {
        let path = format!("{prefix}{}", field.name);
        let has_been_sent = |inner: &Field| inner.values.0.load(Relaxed) != NEVER_SENT;
        if field.values.0.load(Relaxed) != VARIED {
            paths.push(path.clone());
        }
        if field.fields.iter().any(has_been_sent) {
            collect_unvaried(&field.fields, &format!("{path}."), paths);
        }
    }
}

/// For each API that a [`Conn`](crate::kafka::Conn) of this process has used, the fields of its
/// requests that never varied.
pub fn unvaried_fields() -> Vec<(&'static str, Vec<String>)> {
    let sent = super::MESSAGES
        .iter()
        .filter(|message| message.sent.load(Relaxed) > 0);
    let unvaried = sent.map(|request| {
        let api = request.name.trim_end_matches("Request");
        (api, request.unvaried_fields())
    });
    unvaried.filter(|(_, fields)| !fields.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::describe_producers_request::TopicRequest;
    use kafka_protocol::messages::{DescribeProducersRequest, TopicName};
    use kafka_protocol::protocol::{Encodable as _, Request as _};

    use super::*;

    /// No client of this crate sends this request, so no other test disturbs its values.
    #[test]
    fn a_field_is_unvaried_until_it_has_had_two_values() {
        let [message, _] = Message::of(DescribeProducersRequest::KEY).unwrap();
        let unvaried_after = |names: &[&'static str], partition| {
            let topic = |name: &&'static str| {
                TopicRequest::default()
                    .with_name(TopicName((*name).into()))
                    .with_partition_indexes(vec![partition])
            };
            let topics = names.iter().map(topic).collect();
            let request = DescribeProducersRequest::default().with_topics(topics);
            let mut body = Vec::new();
            request.encode(&mut body, 0).unwrap();
            message.note_values(0, &body);
            message.unvaried_fields()
        };
        let all = ["topics", "topics.name", "topics.partition_indexes"];
        assert_eq!(unvaried_after(&["a"], 0), all);
        assert_eq!(unvaried_after(&["a"], 0), all);
        assert_eq!(unvaried_after(&["a"], 1), all[..2]);
        assert_eq!(unvaried_after(&["b"], 0), all[..1]);
        assert!(unvaried_after(&["a", "b"], 0).is_empty());
    }
}
