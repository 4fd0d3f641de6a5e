//! Positions, limits and waiting.

use tokio::time::Instant;

use super::prelude::*;

/// A Fetch at this record of the sample must return it. One empty response proves nothing.
async fn starts_at(client: &Client, record: usize, changes: Json) -> Outcome<Log> {
    let (topic, log) = client.sample().await?;
    let offset = log.offsets()[record];
    eventually(client, async || {
        let got = client
            .fetch(&topic, offset, changes.clone())
            .await?
            .consume(offset, READ_UNCOMMITTED)?;
        got.expect_start_of(&SAMPLE[record..]).map(|()| got)
    })
    .await
}

async fn only_first_batch(client: &Client, limits: Json) -> Outcome {
    let log = starts_at(client, 0, limits).await?;
    log.response.tolerate(log.expect(&SAMPLE[..4]));
    Ok(())
}

/// Writes its name and number to each partition, and fetches both in one request.
async fn each_gets_its_own(client: &Client, both: [Topic; 2]) -> Outcome {
    let value = |it: &Topic| format!("{}-{}", it.name, it.partition);
    for topic in &both {
        client.append(topic, batch(&[&value(topic)])).await?;
        client.expect_values(topic, &[&value(topic)]).await?;
    }
    let body = fetch_request(&both.each_ref(), 0, json!({}));
    let response = client.call(both[0].leader(), Fetch, body).await?;
    for topic in &both {
        let named = response.each("responses").into_iter().filter(|it| {
            it.expect(json!({"topic": topic.name, "topic_id": topic.id}))
                .is_ok()
        });
        let own = named
            .flat_map(|it| it.each("partitions"))
            .find(|it| *it.get("partition_index") == topic.partition);
        let missing = || {
            let partitions = json!({"$has": [{"partition_index": topic.partition}]});
            let due = json!({"topic": topic.name, "topic_id": topic.id, "partitions": partitions});
            let problem = response.failure("a partition is missing", value(topic));
            problem.unless_it_matches(json!({"responses": {"$has": [due]}}))
        };
        let log = own.ok_or_else(missing)?.consume(0, READ_UNCOMMITTED)?;
        // A consumer would get an empty partition's records with its next request.
        match log.expect(&[&value(topic)]) {
            checked if log.records.is_empty() => response.tolerate(checked),
            checked => checked?,
        }
    }
    Ok(())
}

fn has_records_field(partition: &Response) -> Outcome {
    let is_null = partition.get("records").is_null();
    let checked = partition.ensure(!is_null, "records is null", "a length of 0");
    let pattern = json!({"records": ""});
    checked.map_err(|problem| problem.unless_it_matches(pattern).of_failed_request())
}

cases!(
    /// Fetch returns the first records of a log, in the message format of its version.
    #[case("Protocol guide: Fetch", each = Fetch)]
    async fn returns_records(client: &Client) -> Outcome {
        let topic = client.sample_topic().await?;
        if client.version(Fetch)? >= 13 {
            topic.required_id()?;
        }
        let request = fetch_request(&[&topic], 0, json!({}));
        let partitions = json!([{"partition_index": 0}]);
        let named = json!({"topic": topic.name, "topic_id": topic.id, "partitions": partitions});
        eventually(client, async || {
            let response = client.call(topic.leader(), Fetch, request.clone()).await?;
            response.expect(json!({"responses": [named]}))?;
            let log = response.at(FETCHED)?.consume(0, READ_UNCOMMITTED)?;
            log.expect_extent(Extent::First, &SAMPLE)
        })
        .await
    }

    /// A consumer gets every record of several batches once, in order.
    #[case("Protocol guide: Fetch", each = Fetch)]
    async fn whole_log(client: &Client) -> Outcome {
        if client.version(Fetch)? >= 13 {
            client.sample_topic().await?.required_id()?;
        }
        client.sample().await?;
        Ok(())
    }

    /// The high watermark is the end of the log, not that of the records in the response.
    #[case("Protocol guide: Fetch")]
    async fn high_watermark(client: &Client) -> Outcome {
        let (topic, log) = client.sample().await?;
        eventually(client, async || {
            client
                .fetch(&topic, 0, json!({"partition_max_bytes": 100}))
                .await?
                .expect(json!({"high_watermark": log.end}))
        })
        .await
    }

    /// Without transactions, read_committed returns everything, and the last stable offset is the
    /// high watermark.
    #[case("KIP-98")]
    async fn stable_without_transactions(client: &Client) -> Outcome {
        let (topic, log) = client.sample().await?;
        client
            .fetch(&topic, 0, json!({"isolation_level": READ_COMMITTED}))
            .await?
            .compare(json!({"last_stable_offset": log.end, "log_start_offset": 0}));
        client.expect_committed(&topic, &SAMPLE).await
    }

    /// A consumer can start at the first record of a later batch.
    #[case("Protocol guide: Fetch")]
    async fn at_a_batch(client: &Client) -> Outcome {
        starts_at(client, 4, json!({})).await?;
        Ok(())
    }

    /// A consumer can start inside a batch.
    #[case("Protocol guide: Fetch")]
    async fn inside_a_batch(client: &Client) -> Outcome {
        starts_at(client, 5, json!({})).await?;
        Ok(())
    }

    /// A consumer can start at the last record of the log.
    #[case("Protocol guide: Fetch")]
    async fn at_the_last_record(client: &Client) -> Outcome {
        starts_at(client, 11, json!({})).await?;
        Ok(())
    }

    /// At the end of the log there is no error and no record.
    #[case("Protocol guide: Fetch")]
    async fn at_the_end(client: &Client) -> Outcome {
        let (topic, log) = client.sample().await?;
        client
            .fetch(&topic, log.end, json!({}))
            .await?
            .consume(log.end, READ_UNCOMMITTED)?
            .expect(&[])
    }

    /// A partition that was never written to has no error and no record.
    #[case("Protocol guide: Fetch")]
    async fn empty_log(client: &Client) -> Outcome {
        let response = client
            .fetch(&client.empty_topic().await?, 0, json!({}))
            .await?;
        response.compare(json!({"high_watermark": 0}));
        response.consume(0, READ_UNCOMMITTED)?.expect(&[])
    }

    /// No records are sent as an empty set, since kafka-python and librdkafka fail on null.
    #[case("Clients' needs: KAFKA-18646, KAFKA-18935")]
    async fn records_are_not_null(client: &Client) -> Outcome {
        let (topic, log) = client.sample().await?;
        for (topic, offset) in [(topic, log.end), (client.empty_topic().await?, 0)] {
            let response = client.fetch(&topic, offset, json!({})).await?;
            has_records_field(&response)?;
        }
        Ok(())
    }

    /// Beyond the end of the log, OFFSET_OUT_OF_RANGE makes a consumer reset its position.
    #[case("Protocol guide: Error Codes")]
    async fn beyond_the_end(client: &Client) -> Outcome {
        let (topic, log) = client.sample().await?;
        let response = client.fetch(&topic, log.end + 100, json!({})).await?;
        response.expect_error("OFFSET_OUT_OF_RANGE")?;
        // librdkafka would discard the response, and its error with it.
        has_records_field(&response)
    }

    /// The first batch is returned whole, even if it exceeds partition_max_bytes.
    #[case("KIP-74")]
    async fn partition_limit(client: &Client) -> Outcome {
        only_first_batch(client, json!({"partition_max_bytes": 1})).await
    }

    /// The first batch is returned whole, even if it exceeds max_bytes.
    #[case("KIP-74")]
    async fn response_limit(client: &Client) -> Outcome {
        only_first_batch(client, json!({"max_bytes": 1})).await
    }

    /// Under a small limit, the batch that is returned is the one with the requested offset.
    #[case("KIP-74")]
    async fn limit_inside_a_batch(client: &Client) -> Outcome {
        starts_at(client, 10, json!({"partition_max_bytes": 100})).await?;
        Ok(())
    }

    /// A batch that does not fit is not passed over for a smaller one.
    #[case("KIP-74")]
    async fn limit_skips_nothing(client: &Client) -> Outcome {
        let (topic, large) = (client.topic().await?, "x".repeat(2000));
        let values = ["a", &large, "c"];
        for value in values {
            client.append(&topic, batch(&[value])).await?;
        }
        client.expect_values(&topic, &values).await?;
        client
            .fetch(&topic, 0, json!({"partition_max_bytes": 500}))
            .await?
            .consume(0, READ_UNCOMMITTED)?
            .expect_start_of(&values)
    }

    /// The first partition that has records gets a batch beyond the limits, even if it is not the
    /// first of the request.
    #[case("KIP-74")]
    async fn limit_after_an_empty_partition(client: &Client) -> Outcome {
        let [empty, full] = client.neighbours().await?;
        client.append(&full, batch(&["a"])).await?;
        let changes = json!({"max_bytes": 1, "partition_max_bytes": 1});
        let request = fetch_request(&[&empty, &full], 0, changes);
        eventually(client, async || {
            let response = client.send(full.leader(), Fetch, request.clone()).await?;
            let partitions = response
                .each("responses")
                .into_iter()
                .flat_map(|it| it.each("partitions"));
            let last = partitions.max_by_key(|it| it.number("partition_index"));
            last.unwrap_or(response)
                .consume(0, READ_UNCOMMITTED)?
                .expect(&["a"])
        })
        .await
    }

    /// Limits of 2^31 - 1 bytes do not overflow.
    #[case("Protocol guide: Fetch")]
    async fn highest_limits(client: &Client) -> Outcome {
        let changes = json!({"max_bytes": i32::MAX, "partition_max_bytes": i32::MAX});
        starts_at(client, 4, changes).await?;
        Ok(())
    }

    /// With max_wait_ms and min_bytes at 0, the records that exist are returned.
    #[case("Protocol guide: Fetch")]
    async fn no_wait(client: &Client) -> Outcome {
        starts_at(client, 0, json!({"max_wait_ms": 0, "min_bytes": 0})).await?;
        Ok(())
    }

    /// After max_wait_ms, fewer than min_bytes are returned.
    #[case("Protocol guide: Fetch")]
    async fn min_bytes_not_reached(client: &Client) -> Outcome {
        starts_at(client, 0, json!({"min_bytes": 500_000})).await?;
        Ok(())
    }

    /// Without records, the response waits for max_wait_ms.
    #[case("Protocol guide: Fetch")]
    async fn waits(client: &Client) -> Outcome {
        let (topic, began) = (client.empty_topic().await?, Instant::now());
        let response = client
            .fetch(&topic, 0, json!({"max_wait_ms": 1_000}))
            .await?;
        response.tolerate(response.ensure(
            began.elapsed().as_millis() >= 900,
            "the empty response came early",
            "it after 1 s",
        ));
        Ok(())
    }

    /// A waiting Fetch returns a record that is written meanwhile.
    #[case("Protocol guide: Fetch")]
    async fn wakes_up(client: &Client) -> Outcome {
        let topic = client.topic().await?;
        let mut connection = client.connect(&topic.leader()).await?;
        let body = fetch_request(&[&topic], 0, json!({"max_wait_ms": TIMEOUT_MS}));
        let waiting = connection
            .send(Fetch, client.version(Fetch)?, &body)
            .await?;
        client.append(&topic, batch(&["a"])).await?;
        let response = connection.receive(waiting).await?.at(FETCHED)?;
        response.tolerate(
            response
                .consume(0, READ_UNCOMMITTED)
                .and_then(|it| it.expect(&["a"])),
        );
        Ok(())
    }

    /// Each partition of a request returns its own records.
    #[case("Protocol guide: Fetch")]
    async fn several_partitions(client: &Client) -> Outcome {
        each_gets_its_own(client, client.neighbours().await?).await
    }

    /// Each topic of a request returns its own records.
    #[case("Protocol guide: Fetch")]
    async fn several_topics(client: &Client) -> Outcome {
        each_gets_its_own(client, client.neighbouring_topics().await?).await
    }

    /// A partition that does not exist gets an error, and does not hold up another.
    #[case("Protocol guide: Error Codes")]
    async fn unknown_partition(client: &Client) -> Outcome {
        let (topic, _) = client.topic_of(&["a"]).await?;
        let body = fetch_request(&[&topic, &topic.partition(7)], 0, json!({}));
        let response = client.send(topic.leader(), Fetch, body).await?;
        response.compare_error("UNKNOWN_TOPIC_OR_PARTITION");
        response
            .at(FETCHED)?
            .consume(0, READ_UNCOMMITTED)?
            .expect(&["a"])
    }

    /// The leader epoch of Metadata is accepted, and a later one is not.
    #[case("KIP-320")]
    async fn current_leader_epoch(client: &Client) -> Outcome {
        client.limit(Fetch, 9..);
        let topic = client.sample_topic().await?;
        let epoch = client
            .describe(&topic.name)
            .await?
            .at("partitions/0")?
            .number("leader_epoch");
        client
            .fetch(&topic, 0, json!({"current_leader_epoch": epoch + 100}))
            .await?
            .compare_error("UNKNOWN_LEADER_EPOCH");
        starts_at(client, 0, json!({"current_leader_epoch": epoch})).await?;
        Ok(())
    }

    /// A consumer without a rack is not sent to another replica.
    #[case("KIP-392")]
    async fn no_preferred_replica(client: &Client) -> Outcome {
        client.limit(Fetch, 11..);
        client
            .sample()
            .await?
            .1
            .response
            .compare(json!({"preferred_read_replica": -1}));
        Ok(())
    }
);
