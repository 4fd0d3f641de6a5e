//! Incremental fetch sessions, which the Java consumer uses. A broker may decline to create one.

use super::prelude::*;

/// Opens a session on one partition at offset 0, and returns its id.
async fn open(client: &Client, topic: &Topic) -> Outcome<i64> {
    client.limit(Fetch, 7..);
    let body = fetch_request(&[topic], 0, json!({"session_epoch": 0}));
    let id = client
        .call(topic.leader(), Fetch, body)
        .await?
        .number("session_id");
    if id == 0 {
        return Err(Problem::unsupported("the broker creates no fetch session"));
    }
    client.defer(topic.leader(), Fetch, json!({"session_id": id}));
    Ok(id)
}

/// The second request of a session.
fn incremental(id: i64, changed: &[&Topic], offset: i64) -> Json {
    let changes = json!({"session_id": id, "session_epoch": 1});
    fetch_request(changed, offset, changes)
}

/// A consumer recovers from a lost session by opening another.
async fn next(client: &Client, topic: &Topic, request: Json) -> Outcome<Response> {
    let response = client.send(topic.leader(), Fetch, request).await?;
    if response
        .error()
        .is_some_and(|it| it.contains("FETCH_SESSION"))
    {
        response.supported()
    } else {
        Ok(response)
    }
}

cases!(
    /// A session returns new records of a partition that the request no longer names.
    #[case("KIP-227")]
    async fn remembers_partitions(client: &Client) -> Outcome {
        let topic = client.topic().await?;
        let id = open(client, &topic).await?;
        client.append(&topic, batch(&["a"])).await?;
        client.expect_values(&topic, &["a"]).await?;
        next(client, &topic, incremental(id, &[], 0))
            .await?
            .at(FETCHED)?
            .consume(0, READ_UNCOMMITTED)?
            .expect(&["a"])
    }

    /// A session goes on at the offset of the latest request.
    #[case("KIP-227")]
    async fn moves_the_offset(client: &Client) -> Outcome {
        let (topic, log) = client.sample().await?;
        let (id, offset) = (open(client, &topic).await?, log.offsets()[8]);
        let got = next(client, &topic, incremental(id, &[&topic], offset))
            .await?
            .at(FETCHED)?
            .consume(offset, READ_UNCOMMITTED)?;
        got.expect_start_of(&SAMPLE[8..])
    }

    /// A forgotten partition is no longer returned.
    #[case("KIP-227")]
    async fn forgets_partitions(client: &Client) -> Outcome {
        let (topic, _) = client.sample().await?;
        let forgotten = json!({"forgotten_topics_data": [{"topic": topic.name, "topic_id": topic.id, "partitions": [0]}]});
        let request = with(incremental(open(client, &topic).await?, &[], 0), forgotten);
        next(client, &topic, request)
            .await?
            .compare(json!({"responses": []}));
        Ok(())
    }

    /// A request with a wrong session epoch is refused.
    #[case("KIP-227")]
    async fn wrong_epoch(client: &Client) -> Outcome {
        let topic = client.sample_topic().await?;
        let usual = incremental(open(client, &topic).await?, &[], 0);
        let request = with(usual, json!({"session_epoch": 9}));
        client
            .send(topic.leader(), Fetch, request)
            .await?
            .compare_error("INVALID_FETCH_SESSION_EPOCH");
        Ok(())
    }

    /// A closed session is reported as unknown, so that the consumer opens another.
    #[case("KIP-227")]
    async fn closed(client: &Client) -> Outcome {
        let topic = client.sample_topic().await?;
        let id = open(client, &topic).await?;
        client
            .send(topic.leader(), Fetch, json!({"session_id": id}))
            .await?;
        client
            .send(topic.leader(), Fetch, incremental(id, &[], 0))
            .await?
            .compare_error("FETCH_SESSION_ID_NOT_FOUND");
        Ok(())
    }

    /// A partition that a response had no room for is returned later in the session.
    #[case("KIP-227")]
    async fn partition_without_room(client: &Client) -> Outcome {
        let both = client.neighbours().await?;
        let id = open(client, &both[0]).await?;
        for topic in &both {
            client.append(topic, batch(&["a"])).await?;
            client.expect_values(topic, &["a"]).await?;
        }
        let (mut changed, mut offset, mut unread) =
            (Vec::from(both.each_ref()), 0, Vec::from(both.each_ref()));
        for epoch in 1.. {
            let changes = json!({"session_id": id, "session_epoch": epoch, "max_bytes": 1});
            let response = next(client, &both[0], fetch_request(&changed, offset, changes)).await?;
            changed.clear();
            for partition in response
                .each("responses")
                .iter()
                .flat_map(|it| it.each("partitions"))
            {
                let log = partition.consume(0, READ_UNCOMMITTED)?;
                let is_read = |it: &mut &Topic| {
                    *partition.get("partition_index") == it.partition && !log.records.is_empty()
                };
                changed.extend(unread.extract_if(.., is_read));
                offset = offset.max(log.end);
            }
            if unread.is_empty() {
                break;
            }
            response.ensure(
                epoch < 6,
                "a partition's record is not returned in five further requests",
                "it in the next",
            )?;
        }
        Ok(())
    }
);
