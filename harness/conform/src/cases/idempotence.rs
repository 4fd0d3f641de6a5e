//! Producer ids, epochs and sequence numbers.

use futures_util::future::try_join_all;

use super::prelude::*;

/// A producer that has sent each value in a batch of its own, and the offsets of those.
async fn after<'a>(
    client: &'a Client,
    values: &[&str],
) -> Outcome<(Producer<'a>, Topic, Vec<i64>)> {
    let mut producer = client.idempotent().await?;
    let topic = client.topic().await?;
    let mut offsets = Vec::new();
    for value in values {
        offsets.push(producer.append(&topic, &[value]).await?);
    }
    Ok((producer, topic, offsets))
}

/// Retries the first of `count` batches, and then sends another.
async fn retry_is_recognised(client: &Client, count: usize) -> Outcome {
    let (mut producer, topic, offsets) = after(client, &SAMPLE[..count]).await?;
    let response = producer.produce(&topic, 0, &["a"]).await?;
    producer.append(&topic, &[SAMPLE[count]]).await?;
    client.expect_values(&topic, &SAMPLE[..=count]).await?;
    // Clients take this error for a success without an offset.
    if response.error() == Some("DUPLICATE_SEQUENCE_NUMBER") {
        response.compare_error("NONE");
        return Ok(());
    }
    response.succeeded()?;
    response.expect(json!({"base_offset": offsets[0]}))
}

cases!(
    /// A producer gets an id and an epoch.
    #[case("KIP-98", each = InitProducerId)]
    async fn producer_id(client: &Client) -> Outcome {
        let mut producer = client.idempotent().await?;
        let response = producer.init(json!({})).await?;
        response.compare(json!({"producer_epoch": 0}));
        let checked = response.ensure(
            producer.id >= 0 && producer.epoch >= 0,
            "the id or the epoch is negative",
            "numbers from 0",
        );
        let pattern = json!({"producer_id": {"$least": 0}, "producer_epoch": {"$least": 0}});
        checked.map_err(|problem| problem.unless_it_matches(pattern))
    }

    /// Two producers have sequence numbers of their own.
    #[case("KIP-98")]
    async fn two_producers(client: &Client) -> Outcome {
        let (_, topic, _) = after(client, &["a"]).await?;
        client.idempotent().await?.append(&topic, &["b"]).await?;
        client.expect_values(&topic, &["a", "b"]).await?;
        Ok(())
    }

    /// No two brokers issue the same producer id.
    #[case("KIP-98")]
    async fn ids_of_all_brokers(client: &Client) -> Outcome {
        let mut issued = Vec::new();
        for broker in client.every_broker().await?.iter().cycle().take(6) {
            let body = json!({"transactional_id": null, "transaction_timeout_ms": i32::MAX});
            let response = client.call(broker.clone(), InitProducerId, body).await?;
            let id = response.number("producer_id");
            response.ensure(
                !issued.contains(&id),
                format!("the producer id {id} was issued before"),
                "a new one",
            )?;
            issued.push(id);
        }
        Ok(())
    }

    /// The next sequence number follows the last record of a batch.
    #[case("KIP-98")]
    async fn sequence_counts_records(client: &Client) -> Outcome {
        let (mut producer, topic, _) = after(client, &[]).await?;
        for values in SAMPLE.chunks(4) {
            producer.append(&topic, values).await?;
        }
        client.expect_values(&topic, &SAMPLE).await?;
        Ok(())
    }

    /// Each partition has sequence numbers of its own.
    #[case("KIP-98")]
    async fn sequence_per_partition(client: &Client) -> Outcome {
        let mut producer = client.idempotent().await?;
        for topic in client.neighbours().await? {
            producer.append(&topic, &["a"]).await?;
            client.expect_values(&topic, &["a"]).await?;
        }
        Ok(())
    }

    /// A retried batch is stored once, and acknowledged at its first offset.
    #[case("KIP-98")]
    async fn retry(client: &Client) -> Outcome {
        retry_is_recognised(client, 1).await
    }

    /// The oldest of five batches in flight is still recognised when it is retried.
    #[case("KIP-185")]
    async fn retry_of_five(client: &Client) -> Outcome {
        retry_is_recognised(client, 5).await
    }

    /// A retry from before the last five batches is not stored again.
    #[case("KIP-185")]
    async fn old_retry(client: &Client) -> Outcome {
        let (mut producer, topic, _) = after(client, &SAMPLE[..7]).await?;
        producer
            .produce(&topic, 0, &["a"])
            .await?
            .compare_error("OUT_OF_ORDER_SEQUENCE_NUMBER");
        producer.append(&topic, &["h"]).await?;
        client.expect_values(&topic, &SAMPLE[..8]).await?;
        Ok(())
    }

    /// A batch that arrives on several connections at once is stored once.
    #[case("KIP-98")]
    async fn concurrent_retries(client: &Client) -> Outcome {
        let (producer, topic, _) = after(client, &["a"]).await?;
        try_join_all([(); 4].map(|()| producer.produce(&topic, 1, &["b"]))).await?;
        producer.produce(&topic, 2, &["c"]).await?.succeeded()?;
        client.expect_values(&topic, &["a", "b", "c"]).await?;
        Ok(())
    }

    /// A batch that has overtaken another is refused, and accepted after that one.
    #[case("KIP-98")]
    async fn gap(client: &Client) -> Outcome {
        let (mut producer, topic, _) = after(client, &["a"]).await?;
        producer
            .produce(&topic, 2, &["c"])
            .await?
            .refused("OUT_OF_ORDER_SEQUENCE_NUMBER")?;
        for value in ["b", "c"] {
            producer.append(&topic, &[value]).await?;
        }
        client.expect_values(&topic, &["a", "b", "c"]).await?;
        Ok(())
    }

    /// Five batches in flight on one connection are all accepted.
    #[case("KIP-185")]
    async fn five_in_flight(client: &Client) -> Outcome {
        let (producer, topic, _) = after(client, &[]).await?;
        let (mut connection, mut requests) = (client.connect(&topic.leader()).await?, Vec::new());
        for (first, value) in (0..5).zip(SAMPLE) {
            let body = producer.request(&topic, first, &[value]);
            let version = client.version(Produce)?;
            requests.push(connection.send(Produce, version, &body).await?);
        }
        for request in requests {
            connection.receive(request).await?.succeeded()?;
        }
        client.expect_values(&topic, &SAMPLE[..5]).await?;
        Ok(())
    }

    /// A producer may raise its epoch itself, and then begins at sequence 0 again.
    #[case("KIP-360")]
    async fn new_epoch(client: &Client) -> Outcome {
        let (mut producer, topic, _) = after(client, &["a"]).await?;
        producer.epoch += 1;
        producer.produce(&topic, 0, &["b"]).await?.succeeded()?;
        client.expect_values(&topic, &["a", "b"]).await?;
        Ok(())
    }

    /// A late batch of an earlier epoch is refused.
    #[case("KIP-360")]
    async fn old_epoch(client: &Client) -> Outcome {
        let (old, topic, _) = after(client, &["a"]).await?;
        let mut new = old.clone();
        new.epoch += 1;
        new.produce(&topic, 0, &["b"]).await?.supported()?;
        old.produce(&topic, 1, &["late"])
            .await?
            .refused("INVALID_PRODUCER_EPOCH")
    }

    /// A batch for a re-created topic is not taken for a retry of one in the deleted topic.
    #[case("KIP-98")]
    async fn recreated_topic(client: &Client) -> Outcome {
        let (producer, old, _) = after(client, &["old"]).await?;
        let new = client.recreate(&old).await?;
        let offset = producer
            .produce(&new, 0, &["new"])
            .await?
            .supported()?
            .number("base_offset");
        client
            .read(&new, (offset.max(0), READ_UNCOMMITTED), 1)
            .await?
            .expect(&["new"])
            // Ordinary producers continue their sequence, or raise their epoch.
            .map_err(|it| it.merely(Status::Differs))
    }

    /// DescribeProducers reports a producer's last sequence number.
    #[case("KIP-664", each = DescribeProducers)]
    async fn describe_producers(client: &Client) -> Outcome {
        let (producer, topic, _) = after(client, &["a", "b"]).await?;
        let body = json!({"topics": [{"name": topic.name, "partition_indexes": [0]}]});
        let response = client
            .send(topic.leader(), DescribeProducers, body)
            .await?
            .supported()?;
        response.compare(json!({"topics": [{"partitions": [{"active_producers": [{"producer_id": producer.id, "last_sequence": 1}]}]}]}));
        Ok(())
    }

    /// After 2^31 - 1, the sequence numbers go on at 0.
    #[case("Apache Kafka's source: ProducerAppendInfo")]
    async fn sequence_wraps(client: &Client) -> Outcome {
        let (mut producer, topic, _) = after(client, &[]).await?;
        // Some brokers want the first sequence number of an empty partition to be 0.
        client.append(&topic, batch(&["a"])).await?;
        producer
            .produce(&topic, i32::MAX - 1, &["b"])
            .await?
            .supported()?;
        for _ in 0..2 {
            producer.produce(&topic, i32::MAX, &["c", "d"]).await?;
        }
        producer.produce(&topic, 1, &["e"]).await?.succeeded()?;
        producer.epoch += 1;
        producer.append(&topic, &["f"]).await?;
        client.expect_values(&topic, &SAMPLE[..6]).await.map(drop)
    }

    /// In a new epoch, no batch is taken for a retry of one from the old epoch.
    #[case("KIP-360")]
    async fn same_sequences_in_a_new_epoch(client: &Client) -> Outcome {
        let (mut producer, topic, _) = after(client, &SAMPLE[..3]).await?;
        producer.epoch += 1;
        producer.produce(&topic, 0, &["d"]).await?.supported()?;
        for (first, value) in [(1, "e"), (2, "f"), (1, "e"), (3, "g")] {
            producer.produce(&topic, first, &[value]).await?;
        }
        client.expect_values(&topic, &SAMPLE[..7]).await.map(drop)
    }

    /// A retry is recognised in every version of Produce that has sequence numbers.
    #[case("KIP-98")]
    async fn retry_in_every_version(client: &Client) -> Outcome {
        let (mut producer, topic, _) = after(client, &[]).await?;
        let mut sent = Vec::new();
        for (first, version) in (0..).zip(client.use_each_version(Produce, 3..)?) {
            sent.push(format!("v{version}"));
            let values = [sent[sent.len() - 1].as_str()];
            producer.append(&topic, &values).await?;
            producer.produce(&topic, first, &values).await?;
        }
        let sent = Vec::from_iter(sent.iter().map(String::as_str));
        client.expect_values(&topic, &sent).await.map(drop)
    }
);
