//! Every position of one log that mixes sizes, codecs, times or transactions. These find the
//! mistakes of an index, which show only at some of its entries.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::delete_records::delete;
use super::prelude::*;

/// For each batch, the size of its values and the times of its records, in seconds. The log spans
/// several entries of an index that has one for every 4 kB.
const BATCHES: [(usize, &[i64]); 12] = [
    (1, &[3]),
    (1500, &[4, 5, 6]),
    (1, &[2]),
    (40, &[9, 7, 9, 8]),
    (5000, &[9]),
    (1, &[1, 12]),
    (900, &[10, 11]),
    (2100, &[15, 13]),
    (1, &[14, 14, 18, 16, 17]),
    (4200, &[5]),
    (1, &[20]),
    (1, &[21, 19]),
];
/// Below a batch, between the sizes of the batches, and above the log.
const LIMITS: [i32; 4] = [1, 300, 5_000, 1 << 20];
/// A broker may leave gaps of any size between its offsets.
const OFFSETS_MAX: i64 = 60;
/// Kafka rolls by the records' times, so this gives it several segments at once.
const SMALL_SEGMENTS: [(&str, &str); 1] = [("segment.ms", "2000")];

/// On a slow broker, a case checks only as many positions as fit into this time.
const CHECKED_FOR: Duration = Duration::from_secs(10);

fn in_time(positions: impl IntoIterator<Item = i64>) -> impl Iterator<Item = i64> {
    let began = Instant::now();
    positions
        .into_iter()
        .take_while(move |_| began.elapsed() < CHECKED_FOR)
}

async fn plain(client: &Client, settings: &[(&str, &str)]) -> Outcome<(Topic, Log)> {
    let (topic, start) = (client.topic_with(1, settings).await?, now() - 60_000);
    let mut values = Vec::new();
    for (at, (size, times)) in BATCHES.into_iter().enumerate() {
        let records = Vec::from_iter(times.iter().map(|time| {
            let value = format!("{:<size$}", values.len());
            values.push(value.trim_end().to_owned());
            record_at(&value, start + time * 1000)
        }));
        let codec = [Codec::None, Codec::None, Codec::Gzip][at % 3];
        client.append(&topic, batch_of(&records, codec)).await?;
    }
    let log = client
        .read(&topic, (0, READ_UNCOMMITTED), values.len())
        .await?;
    log.response
        .equal("a consumer gets the values", names(&log.records), values)
        .map_err(Problem::unless_unchanged)?;
    Ok((topic, log))
}

/// Transactions of three producers that nest, overlap and follow each other, among plain records.
/// Returns what a read_committed consumer gets.
async fn transactional(client: &Client) -> Outcome<(Topic, Log)> {
    let (topic, mut producers) = (client.topic().await?, Vec::new());
    for _ in 0..3 {
        producers.push(client.transactional().await?);
    }
    let steps = [
        (0, "aborted-1 aborted-2"),
        (1, "a"),
        (2, "aborted-3"),
        (2, "ABORT"),
        (0, "aborted-4"),
        (2, "b c"),
        (1, "COMMIT"),
        (1, "aborted-5"),
        (0, "ABORT"),
        (3, "d"),
        (0, "e"),
        (2, "COMMIT"),
        (0, "COMMIT"),
        (0, "aborted-6"),
        (0, "ABORT"),
        (1, "aborted-7 aborted-8"),
        (1, "ABORT"),
        (1, "f"),
        (1, "COMMIT"),
        (3, "g"),
    ];
    for (number, step) in steps {
        let values = Vec::from_iter(step.split(' '));
        match (producers.get_mut(number), step) {
            (None, _) => drop(client.append(&topic, batch(&values)).await?),
            (Some(producer), "COMMIT") => producer.commit().await?,
            (Some(producer), "ABORT") => producer.abort().await?,
            (Some(producer), _) => drop(producer.append(&topic, &values).await?),
        }
    }
    let log = client.read(&topic, (0, READ_COMMITTED), 7).await?;
    log.expect(&SAMPLE[..7]).map(|()| (topic, log))
}

/// The values without their padding.
fn names(records: &[Fetched]) -> Vec<String> {
    Vec::from_iter(records.iter().map(|it| it.value().trim_end().to_owned()))
}

/// One Fetch must pass its offset, and return exactly the log's records as far as it reaches.
async fn fetches(
    client: &Client,
    (topic, log): &(Topic, Log),
    offset: i64,
    (isolation, limit): (i8, i32),
) -> Outcome {
    let changes = json!({"isolation_level": isolation, "partition_max_bytes": limit});
    let got = eventually(client, async || {
        let got = client.fetch(topic, offset, changes.clone()).await?.consume(offset, isolation)?;
        let what = format!("a fetch at offset {offset} with a limit of {limit} bytes returns no batch that reaches it");
        let checked = got.response.ensure(got.end > offset, what, "the batch with that offset");
        let rule = json!({"rule": "reaches", "offset": offset});
        checked.map_err(|problem| problem.checked_by(rule))?;
        Ok(got)
    })
    .await?;
    let mut due = log.records.clone();
    due.retain(|it| (offset..got.end).contains(&it.offset));
    let checked = got.response.equal(
        &format!("from offset {offset}, with a limit of {limit} bytes, a consumer gets the values"),
        names(&got.records),
        names(&due),
    );
    checked.map_err(|problem| {
        let rest = log.records.iter().filter(|record| record.offset >= offset);
        let rest = Vec::from_iter(rest.map(Fetched::value));
        let rest = Vec::from_iter(rest.iter().map(String::as_str));
        let extent = match due.is_empty() {
            true => Extent::StartOrNone,
            false => Extent::Start,
        };
        problem.checked_by(got.rule(extent, &rest))
    })
}

async fn fetches_everywhere(client: &Client, written: &(Topic, Log), isolation: i8) -> Outcome {
    let last = written.1.records.last().map_or(0, |it| it.offset);
    for offset in in_time(0..=last.min(OFFSETS_MAX)) {
        for limit in LIMITS {
            fetches(client, written, offset, (isolation, limit)).await?;
        }
    }
    Ok(())
}

/// Searches for each record's time, and for the millisecond before it.
async fn searches_everywhere(client: &Client, (topic, log): &(Topic, Log)) -> Outcome {
    let times = log.create_times()?;
    for time in in_time(BTreeSet::from_iter(
        times.iter().flat_map(|it| [it - 1, *it]),
    )) {
        if let Some((first, _)) = log.records.iter().zip(&times).find(|it| *it.1 >= time) {
            client.expect_offset(topic, time, first.offset).await?;
        }
    }
    Ok(())
}

/// Moves the log start over the log, and reads from there each time.
async fn starts_everywhere(client: &Client, written: &(Topic, Log), isolation: i8) -> Outcome {
    let (topic, log) = written;
    let last = log.records.last().map_or(0, |it| it.offset);
    // Kafka responds when the followers have fetched again, which can take half a second.
    for start in in_time((1..=last.min(OFFSETS_MAX)).step_by(3)) {
        delete(client, topic, start).await?.supported()?;
        // A broker may report the first record that it has left.
        let next = log
            .offsets()
            .into_iter()
            .find(|it| *it >= start)
            .unwrap_or(start);
        let earliest = eventually(client, async || {
            let response = client
                .list_offsets(topic, EARLIEST, READ_UNCOMMITTED)
                .await?;
            let (got, what) = (response.number("offset"), "the earliest offset is");
            let checked = response.equal_number(what, got, got.clamp(start, next));
            let pattern = json!({"offset": {"$least": start, "$most": next}});
            checked.map_err(|problem| problem.unless_it_matches(pattern))?;
            Ok(got)
        })
        .await?;
        for limit in [LIMITS[0], LIMITS[3]] {
            fetches(client, written, earliest, (isolation, limit)).await?;
        }
    }
    Ok(())
}

cases!(
    /// A consumer can start at every offset, under every limit.
    #[case("KIP-74")]
    async fn every_offset(client: &Client) -> Outcome {
        fetches_everywhere(client, &plain(client, &[]).await?, READ_UNCOMMITTED).await
    }

    /// A search for every time finds the lowest offset whose time is late enough.
    #[case("KIP-33")]
    async fn every_time(client: &Client) -> Outcome {
        searches_everywhere(client, &plain(client, &[]).await?).await
    }

    /// Fetches and searches find every record of a log with small segments.
    #[case("KIP-33")]
    async fn small_segments(client: &Client) -> Outcome {
        let written = plain(client, &SMALL_SEGMENTS).await?;
        fetches_everywhere(client, &written, READ_UNCOMMITTED).await?;
        searches_everywhere(client, &written).await
    }

    /// Wherever a deletion ends, a consumer gets the records that follow.
    #[case("KIP-107")]
    async fn moving_start(client: &Client) -> Outcome {
        client.version(DeleteRecords)?;
        starts_everywhere(client, &plain(client, &[]).await?, READ_UNCOMMITTED).await
    }

    /// A read_committed consumer can start at every offset among overlapping transactions.
    #[case("KIP-98")]
    async fn every_offset_of_transactions(client: &Client) -> Outcome {
        fetches_everywhere(client, &transactional(client).await?, READ_COMMITTED).await
    }

    /// A transaction stays aborted when its first records are deleted.
    #[case("KIP-107")]
    async fn moving_start_in_transactions(client: &Client) -> Outcome {
        client.version(DeleteRecords)?;
        starts_everywhere(client, &transactional(client).await?, READ_COMMITTED).await
    }

    /// Every version of Fetch that has an isolation level hides the aborted transactions.
    #[case("KIP-98")]
    async fn transactions_in_every_version(client: &Client) -> Outcome {
        let written = transactional(client).await?;
        for _ in client.use_each_version(Fetch, 4..)? {
            for limit in LIMITS {
                fetches(client, &written, 1, (READ_COMMITTED, limit)).await?;
            }
        }
        Ok(())
    }

    /// Every version of ListOffsets that can search by time finds a record inside a batch.
    #[case("KIP-79")]
    async fn time_in_every_version(client: &Client) -> Outcome {
        let (topic, log) = client.sample().await?;
        for _ in client.use_each_version(ListOffsets, 1..)? {
            client
                .expect_offset(&topic, log.create_times()?[6], log.offsets()[6])
                .await?;
        }
        Ok(())
    }
);
