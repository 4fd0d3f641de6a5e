//! Brokers, topics and leaders.

use super::prelude::*;

/// The topic's entry in a response. Without one, it fails with the message `what`.
#[track_caller]
fn listed(response: &Response, topic: &Topic, what: &str) -> Outcome<Response> {
    let Some(entry) = response.find("topics", "name", &topic.name) else {
        let pattern = json!({"topics": {"$has": [{"name": topic.name}]}});
        return Err(response
            .failure(what, &topic.name)
            .unless_it_matches(pattern));
    };
    Ok(entry)
}

cases!(
    /// Metadata lists the brokers with their addresses.
    #[case("Protocol guide: Metadata", each = Metadata)]
    async fn brokers(client: &Client) -> Outcome {
        let response = client.brokers().await?;
        let brokers = response.each("brokers");
        let is_sound = |it: &Response| {
            !it.text("host").is_empty() && (1..=65_535).contains(&it.number("port"))
        };
        let checked = response.ensure(
            !brokers.is_empty() && brokers.iter().all(is_sound),
            "no broker, or one without an address",
            "each broker's host and port",
        );
        let sound = json!({"host": {"$not": ""}, "port": {"$least": 1, "$most": 65_535}});
        let pattern = json!({"brokers": {"$not": [], "$each": sound}});
        checked.map_err(|problem| problem.unless_it_matches(pattern))
    }

    /// Metadata lists each partition of a topic, with a leader that is in its ISR.
    #[case("Protocol guide: Metadata", each = Metadata)]
    async fn partitions(client: &Client) -> Outcome {
        let topic = client.empty_topic().await?;
        let response = client.describe(&topic.name).await?;
        response.succeeded()?;
        let numbered = (0..topic.partitions).map(|index| json!({"partition_index": index}));
        response.expect(json!({"name": topic.name, "partitions": Json::from_iter(numbered)}))?;
        for partition in response.each("partitions") {
            let is_in_sync = partition
                .each("isr_nodes")
                .iter()
                .any(|it| it.value == *partition.get("leader_id"));
            response.tolerate(response.ensure(
                is_in_sync,
                "a leader is not in its ISR",
                "an ISR with the leader",
            ));
        }
        Ok(())
    }

    /// A null list of topics, or an empty one in version 0, asks for all topics.
    #[case("KIP-4", each = Metadata)]
    async fn all_topics(client: &Client) -> Outcome {
        let topic = client.empty_topic().await?;
        let response = client
            .send(To::Any, Metadata, json!({"topics": null}))
            .await?;
        listed(&response, &topic, "an existing topic is not listed").map(drop)
    }

    /// An empty list of topics asks for none.
    #[case("KIP-4")]
    async fn no_topics(client: &Client) -> Outcome {
        client.limit(Metadata, 1..);
        client.empty_topic().await?;
        let response = client.brokers().await?;
        let count = response.each("topics").len();
        response.tolerate(response.equal("the number of topics is", count, 0));
        Ok(())
    }

    /// An unknown topic is reported as such, and is not created if the request forbids that.
    #[case("Protocol guide: Metadata")]
    async fn unknown_topic(client: &Client) -> Outcome {
        client.limit(Metadata, 4..);
        client
            .describe(&client.topic_name()?)
            .await?
            .compare_error("UNKNOWN_TOPIC_OR_PARTITION");
        Ok(())
    }

    /// An unknown topic does not hide the others of a request.
    #[case("Protocol guide: Metadata")]
    async fn known_beside_unknown(client: &Client) -> Outcome {
        let topic = client.empty_topic().await?;
        let body = json!({"topics": [{"name": client.topic_name()?}, {"name": topic.name}], "allow_auto_topic_creation": false});
        let response = client.send(To::Any, Metadata, body).await?;
        listed(&response, &topic, "the known topic is not listed")?.succeeded()
    }

    /// A topic can be asked for by its id.
    #[case("KIP-516")]
    async fn by_topic_id(client: &Client) -> Outcome {
        client.limit(Metadata, 12..);
        let topic = client.empty_topic().await?;
        let body = json!({"topics": [{"name": null, "topic_id": topic.required_id()?}], "allow_auto_topic_creation": false});
        client
            .send(To::Any, Metadata, body)
            .await?
            .compare(json!({"topics": [{"name": topic.name, "topic_id": topic.id}]}));
        Ok(())
    }

    /// All brokers report the same cluster id.
    #[case("KIP-78")]
    async fn one_cluster_id(client: &Client) -> Outcome {
        client.limit(Metadata, 2..);
        let first = client.brokers().await?;
        for broker in client.every_broker().await? {
            client
                .send(broker, Metadata, json!({"topics": []}))
                .await?
                .compare(json!({"cluster_id": first.get("cluster_id")}));
        }
        Ok(())
    }

    /// DescribeCluster lists as many brokers as Metadata.
    #[case("KIP-700", each = DescribeCluster)]
    async fn describe_cluster(client: &Client) -> Outcome {
        let response = client
            .send(To::Any, DescribeCluster, json!({}))
            .await?
            .supported()?;
        response.tolerate(response.equal(
            "the number of brokers is",
            response.each("brokers").len(),
            client.every_broker().await?.len(),
        ));
        Ok(())
    }

    /// DescribeTopicPartitions returns the partitions in pages.
    #[case("KIP-966", each = DescribeTopicPartitions)]
    async fn describe_topic_partitions(client: &Client) -> Outcome {
        let topics = json!([{"name": client.empty_topic().await?.name}]);
        let body = json!({"topics": topics, "response_partition_limit": 2});
        let first = client
            .send(To::Any, DescribeTopicPartitions, body)
            .await?
            .supported()?;
        first.compare(
            json!({"topics": [{"partitions": [{}, {}]}], "next_cursor": {"partition_index": 2}}),
        );
        let body = json!({"topics": topics, "cursor": first.get("next_cursor")});
        let second = client.send(To::Any, DescribeTopicPartitions, body).await?;
        second.compare(
            json!({"topics": [{"partitions": [{"partition_index": 2}]}], "next_cursor": null}),
        );
        Ok(())
    }

    /// The current leader epoch does not end below its records, which a consumer would take for a
    /// truncation.
    #[case("KIP-320", each = OffsetForLeaderEpoch)]
    async fn end_of_leader_epoch(client: &Client) -> Outcome {
        let (topic, log) = client.sample().await?;
        let epoch = client
            .describe(&topic.name)
            .await?
            .at("partitions/0")?
            .number("leader_epoch");
        if epoch < 0 {
            return Err(Problem::unsupported("Metadata reports no leader epoch"));
        }
        let body = json!({"replica_id": -1, "topics": [{"topic": topic.name, "partitions": [{"leader_epoch": epoch}]}]});
        let response = client
            .call(topic.leader(), OffsetForLeaderEpoch, body)
            .await?
            .at("topics/0/partitions/0")?;
        response.compare(json!({"end_offset": log.end, "leader_epoch": epoch}));
        let end = response.number("end_offset");
        let what = format!("the epoch ends at offset {end}");
        let checked = response.ensure(end >= log.end, what, log.end);
        let pattern = json!({"end_offset": {"$least": log.end}});
        checked.map_err(|problem| problem.unless_it_matches(pattern))
    }
);
