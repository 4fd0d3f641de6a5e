//! Writes and their acknowledgements.

use bytes::Bytes;
use futures_util::future::try_join_all;

use super::prelude::*;

/// A batch in the message format of the client's version of Produce.
fn native(client: &Client, codec: Codec, values: &[&str]) -> Outcome<Bytes> {
    Ok(match client.version(Produce)? {
        version @ ..3 => message_set::encode(u8::from(version == 2), codec, values, now()),
        _ => batch_of(&records(values), codec),
    })
}

/// Kafka 4 advertises versions 0 to 2, and disconnects on them (KAFKA-18659).
async fn write(client: &Client, batches: &[(&Topic, Bytes)]) -> Outcome<Response> {
    let (to, request) = (batches[0].0.leader(), produce_request(batches));
    if client.version(Produce)? >= 3 {
        return client.call(to, Produce, request).await;
    }
    match client.send(to, Produce, request).await {
        Err(problem) if problem.is_disconnect => Err(problem.merely(Status::Unsupported)),
        sent => sent?.supported(),
    }
}

/// Kafka refuses this batch of one record. Storing it is harmless, but the response must be true.
pub(super) async fn refuses_or_stores(
    client: &Client,
    topic: &Topic,
    odd: Bytes,
    code: &str,
) -> Outcome {
    let response = client.produce(topic, odd).await?;
    response.compare_error(code);
    client.append(topic, batch(&["next"])).await?;
    let count = 1 + usize::from(response.error().is_none());
    let log = client.read(topic, (0, READ_UNCOMMITTED), count).await?;
    log.response
        .equal("the number of records is", log.records.len(), count)
        .map_err(Problem::unless_unchanged)
}

/// Fails unless the log has these values, which depend on what the broker has accepted.
async fn expect_accepted(client: &Client, topic: &Topic, values: &[&str]) -> Outcome {
    let log = client
        .read(topic, (0, READ_UNCOMMITTED), values.len())
        .await?;
    log.expect(values).map_err(|problem| Problem {
        expected: "exactly the records that it has acknowledged".to_owned(),
        ..problem.unless_unchanged()
    })
}

/// A damaged batch must reach no consumer, which could not get past it.
async fn keeps_out(client: &Client, damaged: Bytes, code: &str) -> Outcome {
    let topic = client.topic().await?;
    match client.produce(&topic, damaged).await {
        Ok(response) => response.refused(code)?,
        Err(problem) if problem.is_disconnect => return Err(problem.merely(Status::Differs)),
        Err(problem) => return Err(problem),
    }
    client.append(&topic, batch(&["next"])).await?;
    client.expect_values(&topic, &["next"]).await.map(drop)
}

cases!(
    /// A batch is acknowledged for its topic and partition.
    #[case("Protocol guide: Produce", each = Produce)]
    async fn acknowledges(client: &Client) -> Outcome {
        let topic = client.topic().await?;
        let response = write(client, &[(&topic, native(client, Codec::None, &["a"])?)]).await?;
        response.expect(json!({"responses": [{"name": topic.name, "topic_id": topic.id, "partition_responses": [{"index": 0}]}]}))
    }

    /// Each partition of a request gets its own records.
    #[case("Protocol guide: Produce", each = Produce)]
    async fn several_partitions(client: &Client) -> Outcome {
        let [first, second] = client.neighbours().await?;
        let batches = [
            (&first, native(client, Codec::None, &["a", "b"])?),
            (&second, native(client, Codec::None, &["c", "d"])?),
        ];
        let response = write(client, &batches).await?;
        let acknowledged = response
            .each("responses")
            .iter()
            .flat_map(|it| it.each("partition_responses"))
            .count();
        let checked = response.equal("the number of acknowledged partitions is", acknowledged, 2);
        let pattern = json!({"responses": [{"partition_responses": [{}, {}]}]});
        checked.map_err(|problem| problem.unless_it_matches(pattern))?;
        client.expect_values(&first, &["a", "b"]).await?;
        client.expect_values(&second, &["c", "d"]).await?;
        Ok(())
    }

    /// Each topic of a request gets its own records.
    #[case("Protocol guide: Produce")]
    async fn several_topics(client: &Client) -> Outcome {
        let [first, second] = client.neighbouring_topics().await?;
        write(client, &[(&first, batch(&["a"])), (&second, batch(&["b"]))])
            .await?
            .expect(json!({"responses": [{}, {}]}))?;
        client.expect_values(&first, &["a"]).await?;
        client.expect_values(&second, &["b"]).await?;
        Ok(())
    }

    /// The acknowledged offset is the one at which consumers find the batch's first record.
    #[case("Protocol guide: Produce")]
    async fn base_offset(client: &Client) -> Outcome {
        let (topic, _) = client.topic_of(&["a", "b"]).await?;
        let response = client.append(&topic, batch(&["c", "d"])).await?;
        response.expect(json!({"base_offset": client.expect_values(&topic, &["a", "b", "c", "d"]).await?.offsets()[2]}))
    }

    /// A new partition numbers its records from 0, without gaps.
    #[case("Message format: Record Batch")]
    async fn consecutive_offsets(client: &Client) -> Outcome {
        let (_, log) = client.sample().await?;
        log.response.tolerate(log.response.equal(
            "the offsets are",
            log.offsets(),
            Vec::from_iter(0..12),
        ));
        Ok(())
    }

    /// Under CreateTime, the acknowledgement has no append time, which clients would report instead
    /// of their own.
    #[case("KIP-32")]
    async fn no_append_time(client: &Client) -> Outcome {
        client
            .append(&client.topic().await?, batch(&["a"]))
            .await?
            .compare(json!({"log_append_time_ms": -1, "log_start_offset": 0}));
        Ok(())
    }

    /// A batch with acks=1 is acknowledged and stored.
    #[case("Protocol guide: Produce")]
    async fn acks_1(client: &Client) -> Outcome {
        let topic = client.topic().await?;
        let request = produce_request(&[(&topic, batch(&["a"]))]);
        let body = with(request, json!({"acks": 1}));
        client.call(topic.leader(), Produce, body).await?;
        client.expect_values(&topic, &["a"]).await?;
        Ok(())
    }

    /// acks=2 is refused.
    #[case("KIP-1")]
    async fn invalid_acks(client: &Client) -> Outcome {
        let topic = client.topic().await?;
        let request = produce_request(&[(&topic, batch(&["a"]))]);
        let body = with(request, json!({"acks": 2}));
        client
            .send(topic.leader(), Produce, body)
            .await?
            .compare_error("INVALID_REQUIRED_ACKS");
        Ok(())
    }

    /// Batches that arrive on twelve connections at once are each stored once.
    #[case("Protocol guide: Produce")]
    async fn concurrent_connections(client: &Client) -> Outcome {
        let topic = client.topic().await?;
        try_join_all(SAMPLE.map(|it| client.append(&topic, batch(&[it])))).await?;
        let mut log = client
            .read(&topic, (0, READ_UNCOMMITTED), SAMPLE.len())
            .await?;
        log.records.sort_by_key(|it| it.record.value.clone());
        log.expect(&SAMPLE)
    }

    /// A broker that does not lead a partition refuses a write, or else consumers get it.
    #[case("Protocol guide: Partitioning and bootstrapping")]
    async fn to_every_broker(client: &Client) -> Outcome {
        let (topic, mut acknowledged) = (client.topic().await?, Vec::new());
        for (broker, value) in client.every_broker().await?.into_iter().zip(SAMPLE) {
            let body = produce_request(&[(&topic, batch(&[value]))]);
            let response = client.send(broker, Produce, body).await?;
            match response.error() {
                Some(_) => response.compare_error("NOT_LEADER_OR_FOLLOWER"),
                None => acknowledged.push(value),
            }
        }
        client.expect_values(&topic, &acknowledged).await?;
        Ok(())
    }

    /// A write to a partition that does not exist is refused, and that to another in the same
    /// request is stored.
    #[case("Protocol guide: Error Codes")]
    async fn unknown_partition(client: &Client) -> Outcome {
        let topic = client.topic().await?;
        let body = produce_request(&[
            (&topic, batch(&["a"])),
            (&topic.partition(7), batch(&["b"])),
        ]);
        let response = client.send(topic.leader(), Produce, body).await?;
        // Some brokers add the partition.
        if client.describe(&topic.name).await?.each("partitions").len() == 1 {
            response.refused("UNKNOWN_TOPIC_OR_PARTITION")?;
        }
        response.compare_error("UNKNOWN_TOPIC_OR_PARTITION");
        response
            .at(PRODUCED)?
            .succeeded()
            .map_err(|it| it.merely(Status::Differs))?;
        client.expect_values(&topic, &["a"]).await?;
        Ok(())
    }

    /// A write to a topic that does not exist is refused, or else consumers get it.
    #[case("Protocol guide: Error Codes")]
    async fn unknown_topic(client: &Client) -> Outcome {
        client.limit(Produce, 3..13);
        let topic = Topic {
            name: client.topic_name()?,
            ..Topic::default()
        };
        let body = produce_request(&[(&topic, batch(&["a"]))]);
        let response = client.send(To::Any, Produce, body).await?;
        response.compare_error("UNKNOWN_TOPIC_OR_PARTITION");
        if response.error().is_some() {
            return Ok(());
        }
        let read = async {
            let created = client.ready(&topic.name, 1).await?;
            client.expect_values(&created, &["a"]).await.map(drop)
        };
        // Refusing the write is a fix too, after which a script's read would still fail.
        read.await.map_err(|problem| Problem {
            check: Json::Null,
            ..problem
        })
    }

    /// A producer's own base offset does not become that of the batch.
    #[case("Message format: Record Batch")]
    async fn nonzero_base_offset(client: &Client) -> Outcome {
        let (topic, _) = client.topic_of(&["a"]).await?;
        let response = client
            .produce(&topic, edited(&batch(&["b"]), |it| it[7] = 100))
            .await?;
        response.compare_error("INVALID_RECORD");
        client.append(&topic, batch(&["c"])).await?;
        match response.error() {
            Some(_) => expect_accepted(client, &topic, &["a", "c"]).await,
            None => expect_accepted(client, &topic, &["a", "b", "c"]).await,
        }
    }

    /// Two batches for one partition in one request are refused, or else both are stored.
    #[case("KIP-98")]
    async fn two_batches(client: &Client) -> Outcome {
        let topic = client.topic().await?;
        let response = client
            .produce(&topic, [batch(&["a"]), batch(&["b"])].concat().into())
            .await?;
        response.compare_error("INVALID_RECORD");
        client.append(&topic, batch(&["c"])).await?;
        match response.error() {
            Some(_) => expect_accepted(client, &topic, &["c"]).await,
            None => expect_accepted(client, &topic, &["a", "b", "c"]).await,
        }
    }

    /// A batch that was damaged on its way is refused.
    #[case("Message format: Record Batch")]
    async fn wrong_checksum(client: &Client) -> Outcome {
        let mut damaged = batch(&["a"]).to_vec();
        let value = damaged.len() - 2;
        damaged[value] ^= 2;
        keeps_out(client, damaged.into(), "CORRUPT_MESSAGE").await
    }

    /// A batch that is shorter than its length says is refused.
    #[case("Message format: Record Batch")]
    async fn truncated_batch(client: &Client) -> Outcome {
        keeps_out(client, batch(&["a", "b"]).slice(..70), "INVALID_RECORD").await
    }

    /// Each message of a compressed set in format 0 or 1 gets an offset of its own.
    #[case("KIP-31")]
    async fn compressed_message_set(client: &Client) -> Outcome {
        client.limit(Produce, ..3);
        let set = native(client, Codec::Gzip, &["a", "b"])?;
        let topic = client.topic().await?;
        for _ in 0..2 {
            write(client, &[(&topic, set.clone())]).await?;
        }
        client.expect_values(&topic, &["a", "b", "a", "b"]).await?;
        Ok(())
    }
);
