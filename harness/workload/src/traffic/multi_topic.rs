//! Produce requests for several topics at once, which Java's producer sends and librdkafka does
//! not. They are not idempotent, so they are for a cluster without faults, and are never retried.

use std::time::Duration;

use harness_kafka::kafka::{Brokers, Sequence, newest};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use rdkafka::types::RDKafkaErrorCode as Code;

use super::plan::Plan;
use super::{Clients, producers};
use crate::clients::own::classify::code_of;
use crate::clients::own::encode;
use crate::clients::{DeliveryOutcome, conclude};

const WITHIN: Duration = Duration::from_secs(5);
const VERSION_MAX: i16 = 9;

/// Sends each broker one request with all partitions that it leads. Each is a recorded operation.
pub async fn send(brokers: &Brokers, topics: &mut [(Clients, Plan)]) {
    let mut views = Vec::new();
    for (clients, _) in &*topics {
        views.push(newest(&brokers.views(Some(&clients.topic), WITHIN).await));
    }
    for (id, address) in brokers.addresses() {
        let Ok(mut conn) = brokers.open(address, WITHIN).await else {
            continue;
        };
        let Ok(version) = conn.version_of::<ProduceRequest>(VERSION_MAX) else {
            continue;
        };
        let mut request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(3000);
        let mut sends = Vec::new();
        for ((clients, plan), view) in topics.iter_mut().zip(&views) {
            let mut topic =
                TopicProduceData::default().with_name(TopicName(clients.topic.to_string().into()));
            for (&partition, _) in view
                .range(0..clients.partitions)
                .filter(|it| it.1.leader == Some(id))
            {
                // Batches of different lengths show a response that is given to the wrong one.
                let batch = Vec::from_iter((0..sends.len() + 2).map(|_| plan.message(partition)));
                let records = encode(
                    &clients.settings,
                    clients.run,
                    &batch,
                    (Sequence::NONE, false),
                );
                topic.partition_data.push(
                    PartitionProduceData::default()
                        .with_index(partition)
                        .with_records(Some(records)),
                );
                let process = clients.new_process();
                producers::invoke(clients, process, &batch);
                sends.push((clients.clone(), process, batch));
            }
            request
                .topic_data
                .extend((!topic.partition_data.is_empty()).then_some(topic));
        }
        if sends.is_empty() {
            continue;
        }
        let response = conn
            .request(&request, version, WITHIN)
            .await
            .unwrap_or_default();
        for (clients, process, batch) in sends {
            let results = response
                .responses
                .iter()
                .filter(|it| it.name.as_str() == &*clients.topic);
            let result = results
                .flat_map(|it| &it.partition_responses)
                .find(|it| it.index == batch[0].partition);
            let outcome = |number| match result {
                Some(it) if it.error_code == 0 => DeliveryOutcome::Acknowledged(
                    (it.base_offset >= 0).then(|| it.base_offset.saturating_add(number)),
                ),
                Some(it) => DeliveryOutcome::Unknown(code_of(it.error_code)),
                None => DeliveryOutcome::Unknown(Code::BrokerTransportFailure),
            };
            let outcomes = (0..).take(batch.len()).map(outcome).collect();
            producers::conclude(&clients, process, &batch, &conclude(outcomes));
        }
    }
}
