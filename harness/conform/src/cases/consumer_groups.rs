//! Consumer groups in the protocol of KIP-848, in which the coordinator assigns partitions.

use super::prelude::*;

/// A member that takes each assignment at once.
struct Consumer<'a> {
    member: Member<'a>,
    /// Its partitions, as a heartbeat lists them.
    owned: Json,
}

impl<'a> Consumer<'a> {
    /// The first member of a new group, with all partitions.
    async fn first(client: &'a Client) -> Outcome<Self> {
        client.version(ConsumerGroupHeartbeat)?;
        let mut first = Self::join(client.consumer().await?, json!({})).await?;
        first.comes_to_own_all().await.map(|()| first)
    }

    async fn join(mut member: Member<'a>, changes: Json) -> Outcome<Self> {
        member.client.limit(OffsetCommit, 9..);
        // The coordinator assigns partitions in the background.
        member.client.depends_on_time();
        (member.id, member.generation) = (member.client.name(), 0);
        let timeout_ms = member.client.patience().with_latency_ms(30_000);
        let usual = json!({"rebalance_timeout_ms": timeout_ms, "subscribed_topic_names": [member.topic.name]});
        let body = with(usual, changes);
        let mut consumer = Self {
            member,
            owned: json!([]),
        };
        consumer.heartbeat(body).await?.succeeded()?;
        let Member {
            client, group, id, ..
        } = &consumer.member;
        let body = json!({"group_id": group, "member_id": id, "member_epoch": -1});
        client.defer(To::group(group), ConsumerGroupHeartbeat, body);
        Ok(consumer)
    }

    async fn heartbeat(&mut self, changes: Json) -> Outcome<Response> {
        let member = &mut self.member;
        let body = json!({"group_id": member.group, "member_id": member.id, "member_epoch": member.generation, "topic_partitions": self.owned});
        let response = member
            .send(ConsumerGroupHeartbeat, with(body, changes))
            .await?;
        if response.error().is_none() {
            member.generation = response.number("member_epoch");
            member.id = response
                .get("member_id")
                .as_str()
                .unwrap_or(&member.id)
                .to_owned();
            self.owned = response
                .get("assignment")
                .get("topic_partitions")
                .unwrap_or(&self.owned)
                .clone();
        }
        Ok(response)
    }

    fn partitions(&self) -> &[Json] {
        self.owned[0]["partitions"]
            .as_array()
            .map_or(&[], Vec::as_slice)
    }

    async fn comes_to_own_all(&mut self) -> Outcome {
        self.comes_to_own(self.member.topic.partitions).await
    }

    async fn comes_to_own(&mut self, count: usize) -> Outcome {
        eventually(self.member.client, async || {
            let response = self.heartbeat(json!({})).await?;
            response.succeeded()?;
            let owned = self.partitions().len();
            response.equal("the number of its partitions is", owned, count)
        })
        .await
    }

    /// Lets another member join, until both have partitions. No partition may have two owners.
    async fn share(&mut self) -> Outcome<Self> {
        let mut other = Self::join(self.member.peer(), json!({})).await?;
        eventually(self.member.client, async || {
            let response = other.heartbeat(json!({})).await?;
            if other
                .partitions()
                .iter()
                .any(|it| self.partitions().contains(it))
            {
                return Ok(Err(response.failure(
                    "it assigns a partition that another member still owns",
                    "it only after its revocation",
                )));
            }
            self.heartbeat(json!({})).await?.succeeded()?;
            response
                .ensure(
                    !other.partitions().is_empty(),
                    "the second member gets no partition",
                    "one or two",
                )
                .map(Ok)
        })
        .await??;
        Ok(other)
    }
}

cases!(
    /// The only member is assigned all partitions, and can commit.
    #[case("KIP-848", each = ConsumerGroupHeartbeat)]
    async fn join(client: &Client) -> Outcome {
        let Consumer { member, .. } = Consumer::first(client).await?;
        member.commit(5).await?;
        member.expect_committed(5).await?;
        Ok(())
    }

    /// A partition goes to a new member only after its owner has given it up.
    #[case("KIP-848")]
    async fn revoke_before_assign(client: &Client) -> Outcome {
        Consumer::first(client).await?.share().await?;
        Ok(())
    }

    /// The partitions of a member that leaves go to the other.
    #[case("KIP-848")]
    async fn leave(client: &Client) -> Outcome {
        let mut first = Consumer::first(client).await?;
        first
            .share()
            .await?
            .heartbeat(json!({"member_epoch": -1}))
            .await?
            .succeeded()?;
        first.comes_to_own_all().await
    }

    /// A heartbeat with an epoch that the member never had is refused.
    #[case("KIP-848")]
    async fn wrong_epoch(client: &Client) -> Outcome {
        Consumer::first(client)
            .await?
            .heartbeat(json!({"member_epoch": 1_000}))
            .await?
            .compare_error("FENCED_MEMBER_EPOCH");
        Ok(())
    }

    /// A member that has left cannot commit.
    #[case("KIP-848")]
    async fn commit_after_leaving(client: &Client) -> Outcome {
        let mut first = Consumer::first(client).await?;
        first.share().await?;
        let before = first.member.clone();
        first
            .heartbeat(json!({"member_epoch": -1}))
            .await?
            .succeeded()?;
        before.try_commit(1).await?.refused("UNKNOWN_MEMBER_ID")
    }

    /// A topic that is created under a subscription is assigned.
    #[case("KIP-848")]
    async fn topic_appears(client: &Client) -> Outcome {
        let mut member = client.consumer().await?;
        member.topic.name = client.topic_name()?;
        let mut consumer = Consumer::join(member, json!({})).await?;
        client
            .create(&consumer.member.topic.name, json!({}))
            .await?
            .supported()?;
        consumer.comes_to_own(1).await
    }

    /// An added partition is assigned.
    #[case("KIP-848")]
    async fn partition_is_added(client: &Client) -> Outcome {
        client.version(ConsumerGroupHeartbeat)?;
        let member = Member {
            topic: client.topic().await?,
            ..client.consumer().await?
        };
        let mut consumer = Consumer::join(member, json!({})).await?;
        consumer.comes_to_own_all().await?;
        let count = consumer.member.topic.partitions + 1;
        client
            .add_partitions(&consumer.member.topic, count as i32)
            .await?
            .supported()?;
        consumer.comes_to_own(count).await
    }

    /// A subscription by regular expression is assigned the topic that matches.
    #[case("KIP-848")]
    async fn regular_expression(client: &Client) -> Outcome {
        client.limit(ConsumerGroupHeartbeat, 1..);
        let member = client.consumer().await?;
        let changes = json!({"subscribed_topic_names": [], "subscribed_topic_regex": format!("({})+", member.topic.name)});
        Consumer::join(member, changes)
            .await?
            .comes_to_own_all()
            .await
    }

    /// ConsumerGroupDescribe reports the member and its subscription.
    #[case("KIP-848", each = ConsumerGroupDescribe)]
    async fn describe(client: &Client) -> Outcome {
        let Consumer { member, .. } = Consumer::first(client).await?;
        let response = member
            .send(ConsumerGroupDescribe, json!({"group_ids": [member.group]}))
            .await?
            .supported()?;
        response.compare(json!({"groups": [{"members": [{"member_id": member.id, "subscribed_topic_names": [member.topic.name]}]}]}));
        Ok(())
    }

    /// A partition stays with a member that is slow to give it up.
    #[case("KIP-848")]
    async fn slow_revocation(client: &Client) -> Outcome {
        let mut first = Consumer::first(client).await?;
        first.heartbeat(json!({})).await?.succeeded()?;
        let all = first.owned.clone();
        let mut other = Consumer::join(first.member.peer(), json!({})).await?;
        let mut is_told = false;
        // A member lists its partitions only when they change, or after an error.
        for owned in [Json::Null, all].iter().cycle().take(6) {
            eventually(client, async || {
                let response = first.heartbeat(json!({"topic_partitions": owned})).await?;
                response.succeeded()?;
                is_told |= first.partitions().len() < first.member.topic.partitions;
                response.ensure(is_told, "it is asked to give up no partition", "one or two")
            })
            .await?;
            other.heartbeat(json!({})).await?.ensure(
                other.partitions().is_empty(),
                "it assigns a partition that another member still owns",
                "it only after its revocation",
            )?;
        }
        Ok(())
    }
);
