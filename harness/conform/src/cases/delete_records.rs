//! Moving the start of a log.

use super::prelude::*;

pub(super) async fn delete(client: &Client, topic: &Topic, offset: i64) -> Outcome<Response> {
    let body = json!({"topics": [{"name": topic.name, "partitions": [{"offset": offset}]}], "timeout_ms": TIMEOUT_MS});
    client
        .send(topic.leader(), DeleteRecords, body)
        .await?
        .at("topics/0/partitions/0")
}

/// A topic of `a` to `d` in one batch, of which two are deleted, and its log start offset.
async fn halved(client: &Client) -> Outcome<(Topic, i64)> {
    client.version(DeleteRecords)?;
    let (topic, log) = client.topic_of(&SAMPLE[..4]).await?;
    let start = log.offsets()[2];
    delete(client, &topic, start)
        .await?
        .supported()?
        .compare(json!({"low_watermark": start}));
    Ok((topic, start))
}

cases!(
    /// After a deletion inside a batch, the log starts there, and the rest of that batch stays.
    #[case("KIP-107", each = DeleteRecords)]
    async fn inside_a_batch(client: &Client) -> Outcome {
        let (topic, start) = halved(client).await?;
        client.expect_offset(&topic, EARLIEST, start).await?;
        client
            .read(&topic, (start, READ_UNCOMMITTED), 2)
            .await?
            .expect(&["c", "d"])
    }

    /// Below the log start offset, a consumer gets OFFSET_OUT_OF_RANGE.
    #[case("KIP-107")]
    async fn fetch_below_the_start(client: &Client) -> Outcome {
        let (topic, start) = halved(client).await?;
        eventually(client, async || {
            client
                .fetch(&topic, start - 1, json!({}))
                .await?
                .expect_error("OFFSET_OUT_OF_RANGE")
        })
        .await
    }

    /// A search by time finds no deleted record.
    #[case("KIP-107")]
    async fn search_below_the_start(client: &Client) -> Outcome {
        let (topic, start) = halved(client).await?;
        client.expect_offset(&topic, now() - 600_000, start).await?;
        Ok(())
    }

    /// A deletion below the log start offset brings nothing back.
    #[case("KIP-107")]
    async fn start_does_not_go_back(client: &Client) -> Outcome {
        let (topic, start) = halved(client).await?;
        delete(client, &topic, start - 1)
            .await?
            .compare(json!({"low_watermark": start}));
        client.expect_offset(&topic, EARLIEST, start).await?;
        Ok(())
    }

    /// The offset -1 deletes all records, and their offsets are not used again.
    #[case("KIP-107")]
    async fn everything(client: &Client) -> Outcome {
        let (topic, log) = client.topic_of(&["a", "b"]).await?;
        delete(client, &topic, -1).await?.supported()?;
        client.expect_offset(&topic, EARLIEST, log.end).await?;
        client.append(&topic, batch(&["c"])).await?;
        client
            .read(&topic, (log.end, READ_UNCOMMITTED), 1)
            .await?
            .expect(&["c"])
    }

    /// A deletion beyond the end of the log is refused, and does not hit later records.
    #[case("KIP-107")]
    async fn beyond_the_end(client: &Client) -> Outcome {
        let (topic, log) = client.topic_of(&["a"]).await?;
        delete(client, &topic, log.end + 100)
            .await?
            .compare_error("OFFSET_OUT_OF_RANGE");
        let offset = client
            .append(&topic, batch(&["b"]))
            .await?
            .number("base_offset");
        client
            .read(&topic, (offset.max(log.end), READ_UNCOMMITTED), 1)
            .await?
            .expect(&["b"])
    }
);
