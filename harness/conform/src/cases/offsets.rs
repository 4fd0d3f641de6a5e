//! The committed offsets of groups.

use super::prelude::*;

/// Version 0 of both APIs keeps offsets in ZooKeeper, apart from those of later versions.
async fn round_trip(client: &Client, version: i16) -> Outcome {
    if version == 0 {
        client.limit(OffsetCommit, ..1);
        client.limit(OffsetFetch, ..1);
    }
    let member = client.committer().await?;
    member.commit(5).await?;
    member.expect_committed(5).await.map(drop)
}

cases!(
    /// An offset that is committed in this version can be fetched.
    #[case("Protocol guide: OffsetCommit", each = OffsetCommit)]
    async fn commit(client: &Client) -> Outcome {
        round_trip(client, client.version(OffsetCommit)?).await
    }

    /// A committed offset can be fetched in this version.
    #[case("Protocol guide: OffsetFetch", each = OffsetFetch)]
    async fn fetch(client: &Client) -> Outcome {
        round_trip(client, client.version(OffsetFetch)?).await
    }

    /// A consumer that assigns its partitions itself can commit, with generation -1.
    #[case("Protocol guide: OffsetCommit")]
    async fn without_membership(client: &Client) -> Outcome {
        let consumer = client.consumer().await?;
        consumer.commit(5).await?;
        consumer.expect_committed(5).await?;
        Ok(())
    }

    /// A new group has the offset -1, so that its consumers follow auto.offset.reset.
    #[case("Protocol guide: OffsetFetch")]
    async fn none_committed(client: &Client) -> Outcome {
        client
            .consumer()
            .await?
            .expect_committed(-1)
            .await?
            .compare(json!({"metadata": ""}));
        Ok(())
    }

    /// The latest commit counts, even if it is lower, or 0.
    #[case("Protocol guide: OffsetCommit")]
    async fn rewind(client: &Client) -> Outcome {
        let member = client.committer().await?;
        for offset in [7, 3, 0] {
            member.commit(offset).await?;
            member.expect_committed(offset).await?;
        }
        Ok(())
    }

    /// An offset keeps all of its 64 bits.
    #[case("Protocol guide: OffsetCommit")]
    async fn large_offset(client: &Client) -> Outcome {
        let (member, offset) = (client.committer().await?, (1 << 60) + 1);
        member.commit(offset).await?;
        member.expect_committed(offset).await?;
        Ok(())
    }

    /// An offset comes back with its metadata, in which Kafka Streams keeps its time.
    #[case("Protocol guide: OffsetCommit")]
    async fn metadata(client: &Client) -> Outcome {
        let member = client.committer().await?;
        member
            .commit_partitions(json!([{"committed_offset": 5, "committed_metadata": "é \"1\""}]))
            .await?
            .succeeded()?;
        member
            .expect_committed(5)
            .await?
            .expect(json!({"metadata": "é \"1\""}))
    }

    /// Null metadata is accepted, and comes back empty.
    #[case("Protocol guide: OffsetCommit")]
    async fn null_metadata(client: &Client) -> Outcome {
        let member = client.committer().await?;
        member
            .commit_partitions(json!([{"committed_offset": 5, "committed_metadata": null}]))
            .await?
            .succeeded()?;
        member
            .expect_committed(5)
            .await?
            .compare(json!({"metadata": ""}));
        Ok(())
    }

    /// An offset comes back with its leader epoch.
    #[case("KIP-320")]
    async fn leader_epoch(client: &Client) -> Outcome {
        client.limit(OffsetCommit, 6..);
        client.limit(OffsetFetch, 5..);
        let member = client.committer().await?;
        let partitions = json!([{"committed_offset": 5, "committed_leader_epoch": 3}]);
        let response = member.commit_partitions(partitions).await?;
        // A consumer commits only epochs that it has read (KIP-320), and this one is made up.
        if matches!(
            response.error(),
            Some("UNKNOWN_LEADER_EPOCH" | "FENCED_LEADER_EPOCH")
        ) {
            response.compare_error("NONE");
            return Ok(());
        }
        response.succeeded()?;
        member
            .expect_committed(5)
            .await?
            .compare(json!({"committed_leader_epoch": 3}));
        Ok(())
    }

    /// Each partition has its own offset, and a commit leaves the others alone.
    #[case("Protocol guide: OffsetCommit")]
    async fn several_partitions(client: &Client) -> Outcome {
        let member = client.committer().await?;
        let offsets =
            [0, 1, 2].map(|it| json!({"partition_index": it, "committed_offset": 10 + it}));
        for some in offsets.chunks(2) {
            member.commit_partitions(json!(some)).await?.succeeded()?;
        }
        member
            .fetch_offsets(Some(&[2, 0, 1]), false)
            .await?
            .expect(json!({"topics": [{"partitions": offsets}]}))
    }

    /// A null list of topics asks for all offsets of the group.
    #[case("KIP-88")]
    async fn all_of_a_group(client: &Client) -> Outcome {
        client.limit(OffsetFetch, 2..);
        let member = client.committer().await?;
        member.commit(5).await?;
        member
            .fetch_offsets(None, false)
            .await?
            .expect(json!({"topics": [{"partitions": [{"committed_offset": 5}]}]}))
    }

    /// Two groups have offsets of their own in one partition.
    #[case("Protocol guide: OffsetCommit")]
    async fn groups_stay_apart(client: &Client) -> Outcome {
        let (first, second) = (client.committer().await?, client.committer().await?);
        first.commit(1).await?;
        second.commit(2).await?;
        first.expect_committed(1).await?;
        Ok(())
    }

    /// An offset of a topic that does not exist is refused.
    #[case("Protocol guide: Error Codes")]
    async fn unknown_topic(client: &Client) -> Outcome {
        client.limit(OffsetCommit, 1..10);
        let mut member = client.committer().await?;
        member.topic.name = client.topic_name()?;
        member
            .try_commit(5)
            .await?
            .compare_error("UNKNOWN_TOPIC_OR_PARTITION");
        Ok(())
    }

    /// The offsets of a deleted topic go with it, so that the group skips nothing in its successor.
    #[case("Apache Kafka's behaviour")]
    async fn recreated_topic(client: &Client) -> Outcome {
        let mut member = client.committer().await?;
        member.topic = client.topic().await?;
        member.commit(5).await?;
        member.topic = client.recreate(&member.topic).await?;
        eventually(client, async || member.expect_forgotten(5).await).await
    }

    /// OffsetDelete removes the offset of one partition, and leaves the others.
    #[case("KIP-496", each = OffsetDelete)]
    async fn delete(client: &Client) -> Outcome {
        let member = client.committer().await?;
        let partitions =
            json!([{"committed_offset": 5}, {"partition_index": 1, "committed_offset": 6}]);
        member.commit_partitions(partitions).await?.succeeded()?;
        member.send(OffsetDelete, json!({"group_id": member.group, "topics": [{"name": member.topic.name, "partitions": [{}]}]})).await?.supported()?;
        member.fetch_offsets(Some(&[0, 1]), false).await?.expect(json!({"topics": [{"partitions": [{"committed_offset": -1}, {"committed_offset": 6}]}]}))
    }

    /// In every version, a partition without a commit is not given the offset of another.
    #[case("Protocol guide: OffsetFetch")]
    async fn partitions_in_every_version(client: &Client) -> Outcome {
        let member = client.committer().await?;
        let partitions =
            json!([{"committed_offset": 5}, {"partition_index": 2, "committed_offset": 7}]);
        member.commit_partitions(partitions).await?.succeeded()?;
        let none = member
            .fetch_offsets(Some(&[1]), false)
            .await?
            .at("topics/0/partitions/0")?;
        let offsets =
            [5, none.number("committed_offset"), 7].map(|it| json!({"committed_offset": it}));
        for _ in client.use_each_version(OffsetFetch, 1..)? {
            member
                .fetch_offsets(Some(&[2, 1, 0]), false)
                .await?
                .expect(json!({"topics": [{"partitions": offsets}]}))?;
        }
        Ok(())
    }

    /// A group has an offset of its own in each topic, and keeps it when another topic is deleted.
    #[case("Protocol guide: OffsetCommit")]
    async fn several_topics(client: &Client) -> Outcome {
        let kept = client.committer().await?;
        let other = Member {
            topic: client.topic().await?,
            ..kept.clone()
        };
        kept.commit(5).await?;
        other.commit(6).await?;
        other.expect_committed(6).await?;
        kept.expect_committed(5).await?;
        client.delete(&other.topic).await?;
        kept.expect_committed(5).await.map(drop)
    }

    /// A group that was deleted and is used again has none of its old offsets.
    #[case("KIP-229")]
    async fn recreated_group(client: &Client) -> Outcome {
        let consumer = client.consumer().await?;
        consumer.try_commit(5).await?.supported()?;
        consumer
            .send(DeleteGroups, json!({"groups_names": [consumer.group]}))
            .await?
            .supported()?;
        let partitions = json!([{"partition_index": 1, "committed_offset": 6}]);
        consumer.commit_partitions(partitions).await?.succeeded()?;
        consumer.expect_forgotten(5).await
    }
);
