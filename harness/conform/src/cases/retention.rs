//! What retention by time must keep. A broker may delete as late as it likes, so these cases are
//! unsupported unless it deletes within seconds.

use std::time::Duration;

use super::prelude::*;

const AN_HOUR: (&str, &str) = ("retention.ms", "3600000");
const DELETED_WITHIN: Duration = Duration::from_secs(4);

fn old(value: &str) -> Record {
    record_at(value, now() - 2 * 3_600_000)
}

/// Writes a record that has expired, and waits until it is deleted. Returns its offset.
async fn expire_one(client: &Client, topic: &Topic) -> Outcome<i64> {
    client.depends_on_time();
    let response = client
        .produce(topic, batch_of(&[old("old")], Codec::None))
        .await?;
    let offset = response.supported()?.number("base_offset");
    let deleted = eventually(client, async || {
        let response = client
            .list_offsets(topic, EARLIEST, READ_UNCOMMITTED)
            .await?;
        response.ensure(response.number("offset") > offset, "it is not deleted", "")
    });
    let within = DELETED_WITHIN + client.patience().latency_allowance();
    match tokio::time::timeout(within, deleted).await {
        Ok(Ok(())) => Ok(offset),
        // The response limit may be the shorter one, and says nothing about retention.
        Ok(Err(problem)) if problem.expired.is_none() || problem.may_be_transient => Err(problem),
        _ => Err(Problem::unsupported(format!(
            "the broker does not apply retention within {} s; --fast-aging may hasten it",
            within.as_secs()
        ))),
    }
}

/// Writes the batches, and expects the value `kept` to outlast a whole pass of retention.
async fn keeps(client: &Client, settings: &[(&str, &str)], batches: &[&[Record]]) -> Outcome {
    let topic = client.topic_with(1, settings).await?;
    let clock = client.topic_with(1, &[AN_HOUR]).await?;
    for records in batches {
        client
            .produce(&topic, batch_of(records, Codec::None))
            .await?
            .supported()?;
    }
    // The first deletion may belong to a pass that began before those writes.
    for _ in 0..2 {
        expire_one(client, &clock).await?;
    }
    eventually(client, async || {
        let start = client
            .list_offsets(&topic, EARLIEST, READ_UNCOMMITTED)
            .await?
            .number("offset");
        let log = client.read(&topic, (start, READ_UNCOMMITTED), 0).await?;
        log.response.ensure(
            log.values().iter().any(|it| it == "kept"),
            format!("the record `kept` is gone, and the log starts at offset {start}"),
            "that record",
        )
    })
    .await
}

cases!(
    /// A new record stays, although the first and the last of its batch have expired.
    #[case("KIP-33")]
    async fn new_among_old(client: &Client) -> Outcome {
        keeps(client, &[AN_HOUR], &[&[old("a"), record("kept"), old("c")]]).await
    }

    /// A new batch stays, although those before and after it have expired.
    #[case("KIP-33")]
    async fn new_between_old(client: &Client) -> Outcome {
        keeps(
            client,
            &[AN_HOUR],
            &[&[old("a")], &[record("kept")], &[old("c")]],
        )
        .await
    }

    /// A record without a timestamp is not taken for one of 1970.
    #[case("KIP-33")]
    async fn no_timestamp(client: &Client) -> Outcome {
        keeps(client, &[AN_HOUR], &[&[record_at("kept", -1)]]).await
    }

    /// Under LogAppendTime, a record's age counts from the broker's time.
    #[case("KIP-32")]
    async fn log_append_time(client: &Client) -> Outcome {
        let settings = [AN_HOUR, ("message.timestamp.type", "LogAppendTime")];
        keeps(client, &settings, &[&[old("kept")]]).await
    }

    /// With retention.ms=-1, a record of any age stays.
    #[case("Topic configs: retention.ms")]
    async fn unlimited(client: &Client) -> Outcome {
        keeps(
            client,
            &[("retention.ms", "-1")],
            &[&[record_at("kept", 1)]],
        )
        .await
    }

    /// A topic that is only compacted ignores retention.ms.
    #[case("KIP-71")]
    async fn only_compacted(client: &Client) -> Outcome {
        let keyed = Record {
            key: Some("key".into()),
            ..old("kept")
        };
        keeps(
            client,
            &[AN_HOUR, ("cleanup.policy", "compact")],
            &[&[keyed]],
        )
        .await
    }

    /// When all records have expired, their offsets are not used again.
    #[case("KIP-33")]
    async fn everything(client: &Client) -> Outcome {
        let topic = client.topic_with(1, &[AN_HOUR]).await?;
        let last = expire_one(client, &topic).await?;
        client.append(&topic, batch(&["new"])).await?;
        client
            .read(&topic, (last + 1, READ_UNCOMMITTED), 1)
            .await?
            .expect(&["new"])
    }
);
