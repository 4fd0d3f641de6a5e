//! Every field of a record comes back as it was sent.

use super::prelude::*;

fn shown(bytes: Option<&[u8]>) -> String {
    match bytes {
        None => "null".to_owned(),
        Some(short) if short.len() <= 24 => format!("\"{}\"", short.escape_ascii()),
        Some(long) => format!(
            "{} bytes with the checksum {:08x}",
            long.len(),
            crc32c::crc32c(long)
        ),
    }
}

fn fields(record: &Record<&[u8]>) -> [(&'static str, String); 3] {
    let headers = record
        .headers
        .iter()
        .map(|(name, value)| format!("{}: {}", shown(Some(name)), shown(*value)));
    [
        ("key", shown(record.key)),
        ("value", shown(record.value)),
        (
            "headers",
            format!("[{}]", Vec::from_iter(headers).join(", ")),
        ),
    ]
}

/// Fails unless the topic has exactly these records.
pub(super) async fn expect_records(client: &Client, topic: &Topic, sent: &[Record]) -> Outcome {
    let log = client
        .read(topic, (0, READ_UNCOMMITTED), sent.len())
        .await?;
    are_unchanged(&log, sent).map_err(Problem::unless_unchanged)
}

fn are_unchanged(log: &Log, sent: &[Record]) -> Outcome {
    let Log {
        records, response, ..
    } = log;
    response.equal("the number of records is", records.len(), sent.len())?;
    for (Fetched { offset, record, .. }, sent) in records.iter().zip(sent) {
        for ((name, got), (_, sent)) in fields(&record.borrowed())
            .into_iter()
            .zip(fields(&sent.borrowed()))
        {
            response.ensure(
                got == sent,
                format_args!("offset {offset} has the {name} {got}"),
                &sent,
            )?;
        }
        if let Some((got, sent)) = record.timestamp.zip(sent.timestamp) {
            response.equal(&format!("offset {offset} has the timestamp"), got, sent)?;
        }
    }
    Ok(())
}

/// A plain record follows, which shows whether the others were measured correctly.
async fn come_back(client: &Client, records: &[Record]) -> Outcome {
    let (topic, sent) = (client.topic().await?, [records, &[record("last")]].concat());
    let response = client.produce(&topic, batch_of(&sent, Codec::None)).await?;
    // A topic may limit how far timestamps are from the present (KIP-937).
    if response.error() == Some("INVALID_TIMESTAMP") {
        return response.supported().map(drop);
    }
    response.succeeded()?;
    expect_records(client, &topic, &sent).await
}

pub(super) fn keyed(key: Option<&[u8]>, value: Option<&[u8]>) -> Record {
    Record {
        key: key.map(Vec::from),
        value: value.map(Vec::from),
        ..Record::default()
    }
}

pub(super) fn with_headers(headers: &[(&str, Option<&str>)]) -> Record {
    Record {
        headers: headers
            .iter()
            .map(|&(name, value)| (name.into(), value.map(Vec::from)))
            .collect(),
        ..record("a")
    }
}

cases!(
    /// Records keep their keys, and a repeated key replaces nothing.
    #[case("Message format: Record")]
    async fn keys(client: &Client) -> Outcome {
        let sent = [keyed(Some(b"k"), Some(b"a")), keyed(Some(b"k"), Some(b"b"))];
        come_back(client, &sent).await
    }

    /// An empty key and a null key stay different.
    #[case("Message format: Record")]
    async fn empty_key(client: &Client) -> Outcome {
        let sent = [keyed(Some(b""), Some(b"a")), keyed(None, Some(b"b"))];
        come_back(client, &sent).await
    }

    /// An empty value does not become a tombstone.
    #[case("Message format: Record")]
    async fn empty_value(client: &Client) -> Outcome {
        come_back(client, &[keyed(Some(b"k"), Some(b""))]).await
    }

    /// A tombstone keeps its null value.
    #[case("Message format: Record")]
    async fn null_value(client: &Client) -> Outcome {
        come_back(client, &[keyed(Some(b"k"), None)]).await
    }

    /// A record with neither key nor value is stored.
    #[case("Message format: Record")]
    async fn null_key_and_value(client: &Client) -> Outcome {
        come_back(client, &[keyed(None, None)]).await
    }

    /// Keys, values and header values may hold any byte.
    #[case("Message format: Record")]
    async fn binary(client: &Client) -> Outcome {
        let all = Vec::from_iter(0..=u8::MAX);
        let sent = [Record {
            headers: vec![("h".into(), Some(all.clone()))],
            ..keyed(Some(&all), Some(&all))
        }];
        come_back(client, &sent).await
    }

    /// Values come back whose lengths are on either side of a longer varint.
    #[case("Message format: Record")]
    async fn varint_lengths(client: &Client) -> Outcome {
        let sent = [63, 64, 127, 128, 8191, 8192].map(|it| record(&"x".repeat(it)));
        come_back(client, &sent).await
    }

    /// A key may be longer than 65,535 bytes.
    #[case("Message format: Record")]
    async fn large_key(client: &Client) -> Outcome {
        let sent = [keyed(Some("k".repeat(70_000).as_bytes()), Some(b"a"))];
        come_back(client, &sent).await
    }

    /// A value of 900 kB comes back whole.
    #[case("Message format: Record")]
    async fn large_value(client: &Client) -> Outcome {
        come_back(client, &[record(&"0123456789".repeat(90_000))]).await
    }

    /// All of 5,000 records in one batch come back in order.
    #[case("Message format: Record Batch")]
    async fn large_batch(client: &Client) -> Outcome {
        let sent = Vec::from_iter((0..5_000).map(|it| record(&it.to_string())));
        come_back(client, &sent).await
    }

    /// Headers keep their order, and stay with their record.
    #[case("KIP-82")]
    async fn header_order(client: &Client) -> Outcome {
        let sent = [
            with_headers(&[("z", Some("1")), ("a", Some("2")), ("é", Some("3"))]),
            with_headers(&[("b", Some("4"))]),
        ];
        come_back(client, &sent).await
    }

    /// A header's name may repeat.
    #[case("KIP-82")]
    async fn repeated_header(client: &Client) -> Outcome {
        let headers = [("h", Some("1")), ("h", Some("2")), ("h", Some("1"))];
        come_back(client, &[with_headers(&headers)]).await
    }

    /// A null and an empty header value stay different.
    #[case("KIP-82")]
    async fn null_header(client: &Client) -> Outcome {
        let sent = [with_headers(&[("null", None), ("empty", Some(""))])];
        come_back(client, &sent).await
    }

    /// A header's name may be empty.
    #[case("KIP-82")]
    async fn empty_header_name(client: &Client) -> Outcome {
        come_back(client, &[with_headers(&[("", Some("1"))])]).await
    }

    /// A record may have 300 headers.
    #[case("KIP-82")]
    async fn many_headers(client: &Client) -> Outcome {
        let names = Vec::from_iter((0..300).map(|it| format!("{it:03}")));
        let headers = Vec::from_iter(names.iter().map(|it| (&**it, Some("1"))));
        come_back(client, &[with_headers(&headers)]).await
    }

    /// Each record keeps the timestamp that its producer gave it.
    #[case("KIP-32")]
    async fn create_time(client: &Client) -> Outcome {
        let sent = [-5_001, -5_001, -17].map(|it| record_at("a", now() + it));
        come_back(client, &sent).await
    }

    /// A timestamp may be earlier than the first one of its batch.
    #[case("KIP-32")]
    async fn unordered_timestamps(client: &Client) -> Outcome {
        let sent = [0, -3_000, 2_000, -1].map(|it| record_at("a", now() + it));
        come_back(client, &sent).await
    }

    /// The timestamps of one batch may be more than 2^32 ms apart.
    #[case("Message format: Record")]
    async fn distant_timestamps(client: &Client) -> Outcome {
        come_back(client, &[record_at("a", now() - (1 << 33))]).await
    }
);
