//! Compressed batches.

use super::prelude::*;
use super::records::{expect_records, keyed, with_headers};

fn varied() -> Vec<Record> {
    // The last one spans several blocks of Snappy and LZ4.
    vec![
        keyed(Some(b"k"), None),
        with_headers(&[("h", Some("1"))]),
        record_at("a", now() - 9),
        record(&"abc".repeat(50_000)),
    ]
}

/// Sends a batch in each codec. The later ones show whether offsets were counted correctly.
async fn come_back(client: &Client, codecs: &[Codec], settings: &[(&str, &str)]) -> Outcome {
    let (topic, mut sent) = (client.topic_with(1, settings).await?, Vec::new());
    for codec in codecs {
        let records = varied();
        client.append(&topic, batch_of(&records, *codec)).await?;
        sent.extend(records);
    }
    expect_records(client, &topic, &sent).await
}

cases!(
    /// Records in gzip batches come back unchanged.
    #[case("Message format: Record Batch")]
    async fn gzip(client: &Client) -> Outcome {
        come_back(client, &[Codec::Gzip; 2], &[]).await
    }

    /// Records in Snappy batches with the Java client's framing come back unchanged.
    #[case("Message format: Record Batch")]
    async fn snappy(client: &Client) -> Outcome {
        come_back(client, &[Codec::Snappy; 2], &[]).await
    }

    /// Records in a Snappy batch without framing, as librdkafka sends it, come back unchanged.
    #[case("Message format: Record Batch")]
    async fn raw_snappy(client: &Client) -> Outcome {
        let (topic, sent) = (client.topic().await?, varied());
        let raw = edited(&batch_of(&sent, Codec::None), |bytes| {
            let records = bytes.split_off(61);
            bytes[22] = Codec::Snappy as u8;
            bytes.extend(
                snap::raw::Encoder::new()
                    .compress_vec(&records)
                    .expect("they are far below 4 GB"),
            );
        });
        client.append(&topic, raw).await?;
        expect_records(client, &topic, &sent).await
    }

    /// Records in LZ4 batches come back unchanged.
    #[case("KIP-57")]
    async fn lz4(client: &Client) -> Outcome {
        come_back(client, &[Codec::Lz4; 2], &[]).await
    }

    /// Records in zstd batches come back unchanged.
    #[case("KIP-110")]
    async fn zstd(client: &Client) -> Outcome {
        client.limit(Produce, 7..);
        client.limit(Fetch, 10..);
        come_back(client, &[Codec::Zstd; 2], &[]).await
    }

    /// zstd is refused before version 7 of Produce.
    #[case("KIP-110")]
    async fn zstd_in_an_old_version(client: &Client) -> Outcome {
        client.limit(Produce, 3..7);
        super::produce::refuses_or_stores(
            client,
            &client.topic().await?,
            batch_of(&[record("a")], Codec::Zstd),
            "UNSUPPORTED_COMPRESSION_TYPE",
        )
        .await
    }

    /// A log may hold compressed and plain batches in turn.
    #[case("Message format: Record Batch")]
    async fn mixed(client: &Client) -> Outcome {
        come_back(client, &[Codec::None, Codec::Gzip, Codec::None], &[]).await
    }

    /// Records come back unchanged from a topic that has a codec of its own.
    #[case("Message format: Record Batch")]
    async fn by_the_topic(client: &Client) -> Outcome {
        let settings = [("compression.type", "lz4")];
        come_back(client, &[Codec::None, Codec::Gzip], &settings).await
    }

    /// A consumer can start inside a compressed batch.
    #[case("KIP-31")]
    async fn fetch_inside_a_batch(client: &Client) -> Outcome {
        let (topic, _) = client.topic_of(&SAMPLE[..2]).await?;
        client
            .append(&topic, batch_of(&records(&SAMPLE[2..]), Codec::Gzip))
            .await?;
        let from = client.expect_values(&topic, &SAMPLE).await?.offsets()[5];
        client
            .read(&topic, (from, READ_UNCOMMITTED), 7)
            .await?
            .expect(&SAMPLE[5..])
    }
);
