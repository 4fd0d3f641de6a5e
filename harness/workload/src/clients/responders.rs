//! Which brokers responded to the requests of one operation.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// By partition, the broker that acknowledged or returned its records. It is `None` if several
/// brokers did, or if the client could not name one of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Responders(BTreeMap<i32, Option<i32>>);

impl Responders {
    /// librdkafka gives a negative id for a broker that it does not know.
    pub(crate) fn note(&mut self, partition: i32, broker: i32) {
        let broker = Some(broker).filter(|id| *id >= 0);
        let known = self.0.entry(partition).or_insert(broker);
        if *known != broker {
            *known = None;
        }
    }

    /// Each partition that had only one responder, with Kafka's id of that broker.
    pub fn sole(&self) -> impl Iterator<Item = (i32, i32)> {
        let all = self.0.iter();
        all.filter_map(|(partition, broker)| Some((*partition, (*broker)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_with_several_or_unknown_responders_is_left_out() {
        let mut responders = Responders::default();
        for (partition, broker) in [(0, 1), (0, 1), (1, 1), (1, 2), (1, 1), (2, -1), (2, 3)] {
            responders.note(partition, broker);
        }
        assert_eq!(Vec::from_iter(responders.sole()), [(0, 1)]);
    }
}
