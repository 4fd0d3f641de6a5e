//! The life cycle of topics.

use futures_util::future::try_join_all;

use super::prelude::*;

/// Notes a difference if such a topic is created.
async fn is_refused(client: &Client, changes: Json, code: &str) -> Outcome {
    let name = client.topic_name()?;
    let response = client.create(&name, changes).await?;
    response.compare_error(code);
    if response.error().is_none() {
        client.defer_deletion(&name);
    }
    Ok(())
}

cases!(
    /// A topic is created, and every broker comes to list it.
    #[case("KIP-4", each = CreateTopics)]
    async fn create(client: &Client) -> Outcome {
        let name = client.topic_name()?;
        let response = client.create(&name, json!({})).await?;
        response.succeeded()?;
        response.expect(json!({"name": name}))?;
        client.ready(&name, 1).await?;
        Ok(())
    }

    /// One request creates several topics.
    #[case("KIP-4")]
    async fn create_several(client: &Client) -> Outcome {
        let names = [client.topic_name()?, client.topic_name()?];
        let topics = names.each_ref().map(|it| client.creatable(it, json!({})));
        let body = json!({"topics": topics, "timeout_ms": TIMEOUT_MS});
        client.call(To::Controller, CreateTopics, body).await?;
        for name in &names {
            client.ready(name, 1).await?;
        }
        Ok(())
    }

    /// With -1 partitions and replicas, a topic gets the cluster's defaults.
    #[case("KIP-464")]
    async fn create_with_defaults(client: &Client) -> Outcome {
        client.limit(CreateTopics, 4..);
        let name = client.topic_name()?;
        let changes = json!({"num_partitions": -1, "replication_factor": -1});
        client.create(&name, changes).await?.supported()?;
        client.ready(&name, 1).await?;
        Ok(())
    }

    /// Creating a topic that exists leaves its records alone.
    #[case("KIP-4")]
    async fn create_again(client: &Client) -> Outcome {
        let (topic, _) = client.topic_of(&["a"]).await?;
        client
            .create(&topic.name, json!({}))
            .await?
            .compare_error("TOPIC_ALREADY_EXISTS");
        client.append(&topic, batch(&["b"])).await?;
        client.expect_values(&topic, &["a", "b"]).await?;
        Ok(())
    }

    /// A request that only validates creates nothing.
    #[case("KIP-108")]
    async fn validate_only(client: &Client) -> Outcome {
        client.limit(CreateTopics, 1..);
        let name = client.topic_name()?;
        let body = json!({"topics": [client.creatable(&name, json!({}))], "validate_only": true, "timeout_ms": TIMEOUT_MS});
        client
            .send(To::Controller, CreateTopics, body)
            .await?
            .supported()?;
        client.create(&name, json!({})).await?.compare_error("NONE");
        Ok(())
    }

    /// A topic without partitions is refused.
    #[case("KIP-4")]
    async fn no_partitions(client: &Client) -> Outcome {
        is_refused(client, json!({"num_partitions": 0}), "INVALID_PARTITIONS").await
    }

    /// More replicas than brokers are refused.
    #[case("KIP-4")]
    async fn too_many_replicas(client: &Client) -> Outcome {
        let changes = json!({"replication_factor": 999});
        is_refused(client, changes, "INVALID_REPLICATION_FACTOR").await
    }

    /// Topics stay apart whose names differ only in case, or in a suffix that looks like a
    /// partition.
    #[case("Apache Kafka's behaviour")]
    async fn similar_names(client: &Client) -> Outcome {
        let (stem, mut topics) = (client.name(), Vec::new());
        for suffix in ["a", "A", "a-0"] {
            let name = client.claim_topic(format!("{stem}{suffix}"))?;
            client.create(&name, json!({})).await?.supported()?;
            let topic = client.ready(&name, 1).await?;
            client.append(&topic, batch(&[suffix])).await?;
            topics.push((topic, suffix));
        }
        for (topic, suffix) in &topics {
            client.expect_values(topic, &[suffix]).await?;
        }
        Ok(())
    }

    /// An added partition takes records, and the old one keeps its own.
    #[case("KIP-195", each = CreatePartitions)]
    async fn add_partitions(client: &Client) -> Outcome {
        let (topic, _) = client.topic_of(&["old"]).await?;
        client.add_partitions(&topic, 3).await?.supported()?;
        let added = client.ready(&topic.name, 3).await?.partition(2);
        let numbered = [0, 1, 2].map(|index| json!({"partition_index": index}));
        client
            .describe(&topic.name)
            .await?
            .expect(json!({"partitions": numbered}))?;
        client.append(&added, batch(&["new"])).await?;
        client.expect_values(&added, &["new"]).await?;
        client.expect_values(&topic, &["old"]).await?;
        Ok(())
    }

    /// The number of partitions cannot be lowered.
    #[case("KIP-195")]
    async fn fewer_partitions(client: &Client) -> Outcome {
        let topic = client.topic_with(2, &[]).await?.partition(1);
        client.append(&topic, batch(&["a"])).await?;
        client
            .add_partitions(&topic, 1)
            .await?
            .compare_error("INVALID_PARTITIONS");
        client.expect_values(&topic, &["a"]).await?;
        Ok(())
    }

    /// A deleted topic disappears from Metadata.
    #[case("KIP-4", each = DeleteTopics)]
    async fn delete(client: &Client) -> Outcome {
        client.delete(&client.topic().await?).await
    }

    /// A topic can be deleted by its id.
    #[case("KIP-516")]
    async fn delete_by_id(client: &Client) -> Outcome {
        client.limit(DeleteTopics, 6..);
        let topic = client.topic().await?;
        let body =
            json!({"topics": [{"topic_id": topic.required_id()?}], "timeout_ms": TIMEOUT_MS});
        client
            .send(To::Controller, DeleteTopics, body)
            .await?
            .supported()?;
        client.await_deletion(&topic).await
    }

    /// Deleting an unknown topic is reported as such.
    #[case("KIP-4")]
    async fn delete_unknown(client: &Client) -> Outcome {
        client
            .request_deletion(&client.topic_name()?)
            .await?
            .compare_error("UNKNOWN_TOPIC_OR_PARTITION");
        Ok(())
    }

    /// Deleting a topic spares another whose name begins with its name.
    #[case("KIP-4")]
    async fn delete_spares_longer_names(client: &Client) -> Outcome {
        let short = client.topic().await?;
        let name = client.claim_topic(format!("{}-1", short.name))?;
        client.create(&name, json!({})).await?.succeeded()?;
        let long = client.ready(&name, 1).await?;
        client.append(&long, batch(&["a"])).await?;
        client.delete(&short).await?;
        client.expect_values(&long, &["a"]).await?;
        Ok(())
    }

    /// A topic that is deleted and created again has none of its old records, and a new id.
    #[case("KIP-516")]
    async fn recreate(client: &Client) -> Outcome {
        let (old, _) = client.topic_of(&["old", "old"]).await?;
        let new = client.recreate(&old).await?;
        let response = client.append(&new, batch(&["new"])).await?;
        response.compare(json!({"base_offset": 0}));
        response.tolerate(response.ensure(
            old.id.is_empty() || old.id != new.id,
            "the new topic has the old id",
            "a new one",
        ));
        let start = client
            .list_offsets(&new, EARLIEST, READ_UNCOMMITTED)
            .await?
            .number("offset");
        client
            .read(&new, (start.max(0), READ_UNCOMMITTED), 1)
            .await?
            .expect(&["new"])
    }

    /// A consumer of a deleted topic does not get the records of its successor.
    #[case("KIP-516")]
    async fn fetch_by_old_id(client: &Client) -> Outcome {
        client.limit(Fetch, 13..);
        let old = client.topic().await?;
        old.required_id()?;
        let new = client.recreate(&old).await?;
        client.append(&new, batch(&["new"])).await?;
        match client
            .fetch(&old, 0, json!({}))
            .await?
            .refused("UNKNOWN_TOPIC_ID")
        {
            // That is no worse than a Fetch by name.
            Err(problem) if old.id == new.id => Err(problem.merely(Status::Differs)),
            ended => ended,
        }
    }

    /// Topics can be created on several connections at once.
    #[case("KIP-4")]
    async fn create_concurrently(client: &Client) -> Outcome {
        try_join_all([(); 8].map(|()| client.topic()))
            .await
            .map(drop)
    }
);
