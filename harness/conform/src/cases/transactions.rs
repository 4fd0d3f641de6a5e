//! Transactions, in version 1 of their protocol unless a case says otherwise.

use super::prelude::*;

/// Fails unless the last stable offset has, or has not, passed the first record of a new topic,
/// which was acknowledged at `first`.
#[track_caller]
fn expect_stable_offset(response: &Response, first: i64, has_passed: bool) -> Outcome {
    let offset = response.number("offset");
    let what = format!("the last stable offset is {offset}");
    let usual = first.saturating_add(3 * i64::from(has_passed));
    let checked = response.ensure((offset > first) == has_passed, what, usual);
    if first != 0 {
        // A script would hold another broker to this one's offsets.
        return checked;
    }
    let allowed = if has_passed { 1..=i64::MAX } else { -1..=0 };
    let pattern = json!({"offset": {"$least": allowed.start(), "$most": allowed.end()}});
    checked.map_err(|problem| problem.unless_it_matches(pattern))
}

/// A producer whose open transaction has written `a` to a new topic.
async fn begun(client: &Client) -> Outcome<(Producer<'_>, Topic)> {
    let (mut producer, topic) = (client.transactional().await?, client.topic().await?);
    producer
        .append(&topic, &["a"])
        .await
        .map(|_| (producer, topic))
}

/// Writes a plain record, and expects these committed values before it.
async fn committed_are(client: &Client, topic: &Topic, values: &[&str]) -> Outcome {
    client.append(topic, batch(&["last"])).await?;
    client
        .expect_committed(topic, &[values, &["last"]].concat())
        .await
}

async fn commits(client: &Client) -> Outcome {
    let (mut producer, topic) = begun(client).await?;
    producer.commit().await?;
    client.expect_committed(&topic, &["a"]).await
}

/// A group at offset 1, and an open transaction that has the offset 5 for it.
async fn with_offset(client: &Client) -> Outcome<(Producer<'_>, Member<'_>)> {
    let (producer, member) = (client.transactional().await?, client.committer().await?);
    member.commit(1).await?;
    producer
        .send_offset(&member, 5)
        .await?
        .succeeded()
        .map(|()| (producer, member))
}

async fn commits_an_offset(client: &Client) -> Outcome {
    let (mut producer, member) = with_offset(client).await?;
    producer.commit().await?;
    eventually(client, async || member.expect_committed(5).await)
        .await
        .map(drop)
}

async fn alternates(client: &Client, mut producer: Producer<'_>) -> Outcome {
    let topic = client.topic().await?;
    for (value, committed) in SAMPLE
        .into_iter()
        .zip([true, false, true, false, false, true])
    {
        producer.append(&topic, &[value]).await?;
        producer.end(committed).await?.succeeded()?;
    }
    committed_are(client, &topic, &["a", "c", "f"]).await
}

cases!(
    /// The records of a committed transaction reach read_committed consumers.
    #[case("KIP-98", each = EndTxn)]
    async fn commit(client: &Client) -> Outcome {
        commits(client).await
    }

    /// A partition that was added to a transaction is committed with it.
    #[case("KIP-98", each = AddPartitionsToTxn)]
    async fn add_partition(client: &Client) -> Outcome {
        let is_for_brokers = client.version(AddPartitionsToTxn)? >= 4;
        match commits(client).await {
            Err(problem) if is_for_brokers => Err(problem.merely(Status::Differs)),
            ended => ended,
        }
    }

    /// A group that was added to a transaction gets its offset with the commit.
    #[case("KIP-98", each = AddOffsetsToTxn)]
    async fn add_offsets(client: &Client) -> Outcome {
        commits_an_offset(client).await
    }

    /// An offset that was sent to a transaction is committed with it.
    #[case("KIP-98", each = TxnOffsetCommit)]
    async fn commit_offset(client: &Client) -> Outcome {
        commits_an_offset(client).await
    }

    /// A transactional id keeps its producer id, and gets a higher epoch each time.
    #[case("KIP-98", each = InitProducerId)]
    async fn next_epoch(client: &Client) -> Outcome {
        let old = client.transactional().await?;
        let mut new = old.clone();
        let response = new.init(json!({})).await?;
        response.succeeded()?;
        response.compare(json!({"producer_id": old.id, "producer_epoch": old.epoch + 1}));
        let checked = response.ensure(
            new.id != old.id || new.epoch > old.epoch,
            "the epoch has not risen",
            old.epoch + 1,
        );
        let stale = json!({"producer_id": old.id, "producer_epoch": {"$most": old.epoch}});
        let pattern = json!({"$not": stale});
        checked.map_err(|problem| problem.unless_it_matches(pattern))
    }

    /// The records of an aborted transaction do not reach read_committed consumers.
    #[case("KIP-98")]
    async fn abort(client: &Client) -> Outcome {
        let (mut producer, topic) = begun(client).await?;
        producer.abort().await?;
        committed_are(client, &topic, &[]).await
    }

    /// At read_committed, an open transaction hides its records, and loses none that follow it.
    #[case("KIP-98")]
    async fn open_is_hidden(client: &Client) -> Outcome {
        let (mut producer, topic) = begun(client).await?;
        client.append(&topic, batch(&["b"])).await?;
        let early = client
            .fetch(&topic, 0, json!({"isolation_level": READ_COMMITTED}))
            .await?
            .consume(0, READ_COMMITTED)?;
        early.expect(&[])?;
        producer.commit().await?;
        client
            .read(&topic, (early.end, READ_COMMITTED), 2)
            .await?
            .expect(&["a", "b"])
    }

    /// At read_uncommitted, the records of an open transaction are returned.
    #[case("KIP-98")]
    async fn read_uncommitted(client: &Client) -> Outcome {
        let log = client
            .read(&begun(client).await?.1, (0, READ_UNCOMMITTED), 1)
            .await?;
        log.response.tolerate(log.expect(&["a"]));
        Ok(())
    }

    /// At read_committed, the latest offset stays before an open transaction, and passes it after
    /// the commit.
    #[case("KIP-98")]
    async fn latest_stable_offset(client: &Client) -> Outcome {
        client.limit(ListOffsets, 2..);
        let (mut producer, topic) = (client.transactional().await?, client.topic().await?);
        let first = producer.append(&topic, &["a", "b"]).await?;
        let has_passed = async |expected: bool| {
            let response = client.list_offsets(&topic, LATEST, READ_COMMITTED).await?;
            expect_stable_offset(&response, first, expected)
        };
        has_passed(false).await?;
        producer.commit().await?;
        eventually(client, async || has_passed(true).await).await
    }

    /// A commit and an abort each cover all partitions of their transaction.
    #[case("KIP-98")]
    async fn several_partitions(client: &Client) -> Outcome {
        let mut producer = client.transactional().await?;
        let topic = client.topic_with(3, &[]).await?;
        let partitions = [0, 1, 2].map(|it| topic.partition(it));
        for (value, committed) in [("a", false), ("b", true)] {
            for partition in &partitions {
                producer.append(partition, &[value]).await?;
            }
            producer.end(committed).await?.succeeded()?;
        }
        for partition in &partitions {
            client.expect_committed(partition, &["b"]).await?;
        }
        Ok(())
    }

    /// One producer commits and aborts in turn.
    #[case("KIP-98")]
    async fn in_a_row(client: &Client) -> Outcome {
        alternates(client, client.transactional().await?).await
    }

    /// Of two interleaved transactions, only the committed one is read.
    #[case("KIP-98")]
    async fn interleaved(client: &Client) -> Outcome {
        let ((mut aborted, topic), mut committed) =
            (begun(client).await?, client.transactional().await?);
        committed.append(&topic, &["b"]).await?;
        aborted.append(&topic, &["c"]).await?;
        committed.append(&topic, &["d"]).await?;
        committed.commit().await?;
        client
            .fetch(&topic, 0, json!({"isolation_level": READ_COMMITTED}))
            .await?
            .consume(0, READ_COMMITTED)?
            .expect(&[])?;
        aborted.abort().await?;
        committed_are(client, &topic, &["b", "d"]).await
    }

    /// A consumer that starts inside an aborted transaction is told of it.
    #[case("KIP-98")]
    async fn fetch_inside_an_abort(client: &Client) -> Outcome {
        let (mut producer, topic) = begun(client).await?;
        let inside = producer.append(&topic, &["b"]).await?;
        producer.abort().await?;
        client.append(&topic, batch(&["c"])).await?;
        client
            .read(&topic, (inside, READ_COMMITTED), 1)
            .await?
            .expect(&["c"])
    }

    /// An earlier abort does not hide the producer's next transaction from a consumer that starts
    /// there.
    #[case("KIP-98")]
    async fn fetch_after_an_abort(client: &Client) -> Outcome {
        let (mut producer, topic) = begun(client).await?;
        producer.abort().await?;
        let next = producer.append(&topic, &["b"]).await?;
        producer.commit().await?;
        client
            .read(&topic, (next, READ_COMMITTED), 1)
            .await?
            .expect(&["b"])
    }

    /// A response that ends before the abort marker still lists the aborted transaction.
    #[case("KIP-98")]
    async fn fetch_before_the_marker(client: &Client) -> Outcome {
        let (mut producer, topic) = begun(client).await?;
        producer.append(&topic, &[&"x".repeat(500)]).await?;
        producer.abort().await?;
        committed_are(client, &topic, &[]).await?;
        let changes = json!({"isolation_level": READ_COMMITTED, "partition_max_bytes": 100});
        let log = client
            .fetch(&topic, 0, changes)
            .await?
            .consume(0, READ_COMMITTED)?;
        log.expect(&[])
            .or_else(|problem| log.expect(&["last"]).or(Err(problem)))
    }

    /// A batch that is retried within a transaction is stored once.
    #[case("KIP-98")]
    async fn retried_batch(client: &Client) -> Outcome {
        let (mut producer, topic) = begun(client).await?;
        producer
            .produce(&topic, 0, &["a"])
            .await?
            .compare_error("NONE");
        producer.commit().await?;
        committed_are(client, &topic, &["a"]).await
    }

    /// A commit whose response was lost succeeds when it is retried.
    #[case("KIP-98")]
    async fn retried_commit(client: &Client) -> Outcome {
        let (mut producer, topic) = begun(client).await?;
        producer.commit().await?;
        producer.commit().await?;
        committed_are(client, &topic, &["a"]).await
    }

    /// An aborted transaction cannot be committed.
    #[case("KIP-98")]
    async fn commit_after_abort(client: &Client) -> Outcome {
        let (mut producer, topic) = begun(client).await?;
        producer.abort().await?;
        producer.end(true).await?.compare_error("INVALID_TXN_STATE");
        committed_are(client, &topic, &[]).await
    }

    /// A new producer of a transactional id aborts what the old one left open.
    #[case("KIP-98")]
    async fn successor_aborts(client: &Client) -> Outcome {
        let (old, topic) = begun(client).await?;
        let mut new = old.initialised().await?;
        new.append(&topic, &["b"]).await?;
        new.commit().await?;
        committed_are(client, &topic, &["b"]).await
    }

    /// A fenced producer cannot commit.
    #[case("KIP-588")]
    async fn fenced_commit(client: &Client) -> Outcome {
        let (mut old, _) = begun(client).await?;
        old.clone().initialised().await?;
        old.end(true).await?.refused_as_fenced()
    }

    /// The write of a fenced producer does not become part of its successor's transaction.
    #[case("KIP-588")]
    async fn fenced_write(client: &Client) -> Outcome {
        let (old, topic) = begun(client).await?;
        let mut new = old.clone().initialised().await?;
        new.append(&topic, &["b"]).await?;
        old.produce(&topic, 1, &["zombie"])
            .await?
            .compare_error("INVALID_PRODUCER_EPOCH");
        new.commit().await?;
        committed_are(client, &topic, &["b"]).await
    }

    /// A producer can raise its own epoch, unless it was fenced.
    #[case("KIP-360")]
    async fn fenced_epoch_bump(client: &Client) -> Outcome {
        client.limit(InitProducerId, 3..);
        let mut producer = client.transactional().await?;
        let own = |it: &Producer| json!({"producer_id": it.id, "producer_epoch": it.epoch});
        producer.init(own(&producer)).await?.succeeded()?;
        producer.clone().initialised().await?;
        producer.init(own(&producer)).await?.refused_as_fenced()
    }

    /// A batch that arrives after its abort is neither read, nor blocks read_committed consumers.
    #[case("KIP-890")]
    async fn late_write(client: &Client) -> Outcome {
        let (mut producer, topic) = begun(client).await?;
        producer.abort().await?;
        committed_are(client, &topic, &[]).await?;
        let response = producer.produce(&topic, 1, &["late"]).await?;
        response.compare_error(if response.version < 11 {
            "INVALID_TXN_STATE"
        } else {
            "TRANSACTION_ABORTABLE"
        });
        committed_are(client, &topic, &["last"]).await
    }

    /// A transaction that outlasts its timeout is aborted, and cannot be committed.
    #[case("KIP-98")]
    async fn timeout(client: &Client) -> Outcome {
        client.depends_on_time();
        let (mut producer, topic) = (client.transactional().await?, client.topic().await?);
        // Some brokers keep the timeout with which an id was first used.
        producer.transactional_id = Some(client.name());
        let timeout_ms = client.patience().with_latency_ms(3_000);
        producer
            .init(json!({"transaction_timeout_ms": timeout_ms}))
            .await?
            .supported()?;
        producer
            .append(&topic, &["a"])
            .await
            .map_err(|it| Problem {
                may_be_transient: true,
                ..it
            })?;
        client.append(&topic, batch(&["b"])).await?;
        // Kafka looks for such transactions only every 10 s, so one read may give up too soon.
        for _ in 0..2 {
            client.read(&topic, (0, READ_COMMITTED), 1).await?;
        }
        client.expect_committed(&topic, &["b"]).await?;
        producer.end(true).await?.refused_as_fenced()
    }

    /// The offset of a transaction does not show while it is open, or after its abort.
    #[case("KIP-98")]
    async fn aborted_offset(client: &Client) -> Outcome {
        let (mut producer, member) = with_offset(client).await?;
        member.expect_committed(1).await?;
        producer.abort().await?;
        producer.initialised().await?;
        member.expect_committed(1).await?;
        Ok(())
    }

    /// A consumer that requires stable offsets waits while a transaction has one for its partition.
    #[case("KIP-447")]
    async fn unstable_offset(client: &Client) -> Outcome {
        client.limit(OffsetFetch, 7..);
        with_offset(client)
            .await?
            .1
            .fetch_offsets(Some(&[0]), true)
            .await?
            .refused("UNSTABLE_OFFSET_COMMIT")
    }

    /// A member of an earlier generation cannot send offsets to a transaction.
    #[case("KIP-447")]
    async fn offset_of_an_old_generation(client: &Client) -> Outcome {
        let (producer, before) = (client.transactional().await?, client.member().await?);
        client.limit(TxnOffsetCommit, 3..5);
        before.clone().share_with(&mut before.peer()).await?;
        producer
            .send_offset(&before, 5)
            .await?
            .refused("ILLEGAL_GENERATION")
    }

    /// In version 2, writes join a transaction by themselves, and each end gives a new epoch.
    #[case("KIP-890")]
    async fn version_2_in_a_row(client: &Client) -> Outcome {
        alternates(client, client.transactional_in(true).await?).await
    }

    /// In version 2, a late copy of EndTxn does not end the next transaction.
    #[case("KIP-890")]
    async fn version_2_late_end(client: &Client) -> Outcome {
        let (mut producer, topic) = (client.transactional_in(true).await?, client.topic().await?);
        producer.append(&topic, &["a"]).await?;
        let mut earlier = producer.clone();
        producer.commit().await?;
        producer.append(&topic, &["b"]).await?;
        earlier.end(true).await?;
        producer.abort().await?;
        committed_are(client, &topic, &["a"]).await
    }

    /// DescribeTransactions reports an open transaction with its partition.
    #[case("KIP-664", each = DescribeTransactions)]
    async fn describe(client: &Client) -> Outcome {
        let (producer, topic) = begun(client).await?;
        let body = json!({"transactional_ids": [producer.transactional_id]});
        let response = client
            .send(producer.coordinator(), DescribeTransactions, body)
            .await?
            .supported()?;
        response.compare(json!({"transaction_states": [{"transaction_state": "Ongoing", "topics": [{"topic": topic.name, "partitions": [0]}]}]}));
        Ok(())
    }

    /// ListTransactions finds a transactional id by its producer id.
    #[case("KIP-664", each = ListTransactions)]
    async fn list(client: &Client) -> Outcome {
        let producer = client.transactional().await?;
        let body = json!({"producer_id_filters": [producer.id]});
        let response = client
            .send(producer.coordinator(), ListTransactions, body)
            .await?
            .supported()?;
        response.compare(
            json!({"transaction_states": [{"transactional_id": producer.transactional_id}]}),
        );
        Ok(())
    }

    /// The last stable offset stays before an open transaction in every version of ListOffsets
    /// that has an isolation level.
    #[case("KIP-98")]
    async fn stable_offset_in_every_version(client: &Client) -> Outcome {
        let (mut producer, topic) = (client.transactional().await?, client.topic().await?);
        let first = producer.append(&topic, &["a", "b"]).await?;
        for _ in client.use_each_version(ListOffsets, 2..)? {
            let response = client.list_offsets(&topic, LATEST, READ_COMMITTED).await?;
            response.succeeded()?;
            expect_stable_offset(&response, first, false)?;
        }
        Ok(())
    }

    /// A plain commit that follows the offset of an open transaction outlasts that transaction.
    #[case("KIP-98")]
    async fn offset_and_a_later_commit(client: &Client) -> Outcome {
        for committed in [false, true] {
            let (mut producer, member) = with_offset(client).await?;
            member.commit(9).await?;
            producer.end(committed).await?.succeeded()?;
            // This waits for the markers.
            producer.initialised().await?;
            match member.expect_committed(9).await {
                // Kafka orders offsets by their requests. Ordering them by the commit is as safe.
                Err(problem) if committed && member.expect_committed(5).await.is_ok() => {
                    return Err(problem.merely(Status::Differs));
                }
                checked => drop(checked?),
            }
        }
        Ok(())
    }

    /// The offset of an aborted transaction is not committed with the producer's next one.
    #[case("KIP-98")]
    async fn aborted_offset_and_the_next_commit(client: &Client) -> Outcome {
        let (mut producer, member) = with_offset(client).await?;
        let other = Member {
            topic: client.topic().await?,
            ..member.clone()
        };
        producer.abort().await?;
        producer.send_offset(&other, 7).await?.succeeded()?;
        producer.commit().await?;
        eventually(client, async || other.expect_committed(7).await).await?;
        member.expect_committed(1).await.map(drop)
    }

    /// The aborted transaction of a deleted topic hides nothing in its successor.
    #[case("KIP-516")]
    async fn recreated_topic(client: &Client) -> Outcome {
        let (mut producer, old) = begun(client).await?;
        producer.abort().await?;
        committed_are(client, &old, &[]).await?;
        let (new, mut producer) = (client.recreate(&old).await?, producer.initialised().await?);
        producer.append(&new, &["b"]).await?;
        producer.commit().await?;
        client.expect_committed(&new, &["b"]).await
    }
);
