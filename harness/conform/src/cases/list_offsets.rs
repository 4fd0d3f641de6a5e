//! The ends of a log, and searches by time.

use super::prelude::*;

const EARLIEST_LOCAL: i64 = -4;

/// A search for `shift` ms after the time of a record must find that record.
async fn finds(client: &Client, (topic, log): (Topic, Log), record: usize, shift: i64) -> Outcome {
    let time = log.create_times()?[record];
    client
        .expect_offset(&topic, time + shift, log.offsets()[record])
        .await?
        .compare(json!({"timestamp": time}));
    Ok(())
}

/// A new topic with batches whose records have these times, in seconds.
async fn timed(client: &Client, codec: Codec, batches: &[&[i64]]) -> Outcome<(Topic, Log)> {
    let (topic, start) = (client.topic().await?, now() - 60_000);
    for times in batches {
        let records = Vec::from_iter(times.iter().map(|it| record_at("a", start + it * 1000)));
        client.append(&topic, batch_of(&records, codec)).await?;
    }
    let log = client
        .expect_values(&topic, &vec!["a"; batches.concat().len()])
        .await?;
    Ok((topic, log))
}

cases!(
    /// The earliest offset of a new log is 0.
    #[case("Protocol guide: ListOffsets", each = ListOffsets)]
    async fn earliest(client: &Client) -> Outcome {
        client
            .expect_offset(&client.sample().await?.0, EARLIEST, 0)
            .await?;
        Ok(())
    }

    /// The latest offset is the one after the last record.
    #[case("Protocol guide: ListOffsets", each = ListOffsets)]
    async fn latest(client: &Client) -> Outcome {
        let (topic, log) = client.sample().await?;
        client.expect_offset(&topic, LATEST, log.end).await?;
        Ok(())
    }

    /// Both ends of a partition that was never written to are at 0.
    #[case("Protocol guide: ListOffsets")]
    async fn empty_log(client: &Client) -> Outcome {
        for end in [EARLIEST, LATEST] {
            client
                .expect_offset(&client.empty_topic().await?, end, 0)
                .await?;
        }
        Ok(())
    }

    /// Once a batch is acknowledged with acks=all, the latest offset includes it.
    #[case("Apache Kafka's behaviour")]
    async fn latest_after_a_write(client: &Client) -> Outcome {
        client.depends_on_time();
        let topic = client.topic().await?;
        client.append(&topic, batch(&SAMPLE)).await?;
        let response = client.latest_when_due(&topic).await?;
        let end = client.expect_values(&topic, &SAMPLE).await?.end;
        client.expect_offset(&topic, LATEST, end).await?;
        response.expect(json!({"offset": end}))
    }

    /// Each partition of a request gets its own offset.
    #[case("Protocol guide: ListOffsets")]
    async fn several_partitions(client: &Client) -> Outcome {
        let [empty, full] = client.neighbours().await?;
        client.append(&full, batch(&["a", "b"])).await?;
        let end = client.expect_values(&full, &["a", "b"]).await?.end;
        client.expect_offset(&full, LATEST, end).await?;
        let partitions = [(&full, LATEST), (&empty, EARLIEST)]
            .map(|(it, end)| json!({"partition_index": it.partition, "timestamp": end}));
        let body =
            json!({"replica_id": -1, "topics": [{"name": full.name, "partitions": partitions}]});
        client
            .call(full.leader(), ListOffsets, body)
            .await?
            .expect(json!({"topics": [{"partitions": [{"offset": 0}, {"offset": end}]}]}))
    }

    /// A search for the time of a batch's first record finds that record.
    #[case("KIP-79")]
    async fn time_of_a_batch(client: &Client) -> Outcome {
        finds(client, client.sample().await?, 4, 0).await
    }

    /// A search for the time of a record inside a batch finds that record.
    #[case("KIP-79")]
    async fn time_inside_a_batch(client: &Client) -> Outcome {
        finds(client, client.sample().await?, 6, 0).await
    }

    /// A search between two batches finds the later one.
    #[case("KIP-79")]
    async fn time_between_batches(client: &Client) -> Outcome {
        finds(client, client.sample().await?, 8, -999).await
    }

    /// A search before all records finds the first.
    #[case("KIP-79")]
    async fn time_before_all(client: &Client) -> Outcome {
        finds(client, client.sample().await?, 0, -3_600_000).await
    }

    /// A search for the time of the last record finds it.
    #[case("KIP-79")]
    async fn time_of_the_last_record(client: &Client) -> Outcome {
        finds(client, client.sample().await?, 11, 0).await
    }

    /// A search after all records finds none.
    #[case("KIP-79")]
    async fn time_after_all(client: &Client) -> Outcome {
        let (topic, log) = client.sample().await?;
        let response = client
            .list_offsets(&topic, log.create_times()?[11] + 1, READ_UNCOMMITTED)
            .await?;
        response.succeeded()?;
        // At the end of the log, a consumer misses and repeats nothing.
        match response.expect(json!({"offset": -1})) {
            checked if response.number("offset") == log.end => response.tolerate(checked),
            checked => checked?,
        }
        Ok(())
    }

    /// A search in an empty log finds nothing.
    #[case("KIP-79")]
    async fn time_in_an_empty_log(client: &Client) -> Outcome {
        client
            .list_offsets(&client.empty_topic().await?, now(), READ_UNCOMMITTED)
            .await?
            .compare(json!({"error_code": "NONE", "offset": -1}));
        Ok(())
    }

    /// Of several records with one timestamp, a search finds the first.
    #[case("KIP-79")]
    async fn time_repeats(client: &Client) -> Outcome {
        let written = timed(client, Codec::None, &[&[1], &[2, 2], &[2], &[2], &[3]]).await?;
        finds(client, written, 1, 0).await
    }

    /// A search finds the lowest offset whose time is late enough, not the nearest time.
    #[case("KIP-33")]
    async fn time_is_unordered(client: &Client) -> Outcome {
        let written = timed(client, Codec::None, &[&[1], &[9, 2], &[3], &[4], &[5]]).await?;
        finds(client, written, 1, -4_000).await
    }

    /// A search finds a record inside a compressed batch.
    #[case("KIP-33")]
    async fn time_in_a_compressed_batch(client: &Client) -> Outcome {
        let written = timed(client, Codec::Gzip, &[&[1, 2], &[3, 4, 5]]).await?;
        finds(client, written, 3, 0).await
    }

    /// A search finds a batch whose producer left its maximum timestamp unset, as Sarama does.
    #[case("Apache Kafka's behaviour")]
    async fn time_without_a_maximum(client: &Client) -> Outcome {
        let (topic, _) = timed(client, Codec::None, &[&[1]]).await?;
        client
            .produce(&topic, edited(&batch(&["b"]), |it| it[35..43].fill(0xff)))
            .await?
            .supported()?;
        let log = client.expect_values(&topic, &["a", "b"]).await?;
        finds(client, (topic, log), 1, 0).await
    }

    /// The timestamp -3 finds the record with the latest time.
    #[case("KIP-734")]
    async fn max_timestamp(client: &Client) -> Outcome {
        client.limit(ListOffsets, 7..);
        let (topic, log) = timed(client, Codec::None, &[&[1], &[2, 9, 3], &[4]]).await?;
        let time = log.create_times()?[2];
        client
            .expect_offset(&topic, MAX_TIMESTAMP, log.offsets()[2])
            .await?
            .compare(json!({"timestamp": time}));
        Ok(())
    }

    /// Without tiered storage, the timestamp -4 finds the start of the log.
    #[case("KIP-405")]
    async fn earliest_local(client: &Client) -> Outcome {
        client.limit(ListOffsets, 8..);
        let topic = client.sample_topic().await?;
        client
            .list_offsets(&topic, EARLIEST_LOCAL, READ_UNCOMMITTED)
            .await?
            .supported()?
            .compare(json!({"offset": 0}));
        Ok(())
    }
);
