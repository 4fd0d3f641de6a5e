//! The flags that vary what is on the wire: the fields of records, codecs, and the versions and
//! fields of requests.
//!
//! With `--random-versions`, the client reconnects often, and leaves out versions that lack a
//! feature of the run. The lowest are Produce 7 and Fetch 10 with zstd, Fetch 12 with
//! `--offset-reset`, OffsetFetch 7 for members, OffsetCommit 9 in the consumer protocol, and
//! TxnOffsetCommit 3. With `--random-records`, a large key or header takes half of the message's
//! size, and no timestamp is old, because retention would delete such a record. Our own client
//! changes the codec with each batch, and librdkafka with each producer.

use harness_base::flag::{Flag, Need, Optional, Theme};

use super::WorkloadSpec;
use super::spec::one_of;
use crate::clients::ClientSettings;

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

harness_base::flags! {
    Workload;

    /// Send null, empty and large keys and values, repeated, empty and null headers, and unordered
    /// timestamps. Consumers compare every field.
    RANDOM_RECORDS: Flag<bool> = Flag::switch("random-records")
        .needs(&[Need::OwnTopic, Need::RecordBatches])
        .drawn("on or off", |draw, rng| draw.switch(&RANDOM_RECORDS, rng.percent(40)))
        .in_stream(10);

    /// The codecs that producers use in turn: none, gzip, snappy, lz4, zstd [default: none].
    COMPRESSION: Optional<String> = Flag::text("compression", "CODEC,..", parse_codecs)
        .shown(String::clone)
        .needs(&[Need::OwnTopic, Need::OwnClient])
        .drawn("any of them", |draw, rng| {
            let codecs = rng.some(&CODECS, 1..=4).join(",");
            if rng.percent(25) && codecs != "none" {
                draw.set(&COMPRESSION, codecs);
            }
        })
        .in_stream(11);

    /// Draw the version of each API for each connection, from the range that the broker advertises,
    /// and use fetch sessions. This selects the harness's own client.
    RANDOM_VERSIONS: Flag<bool> = Flag::switch("random-versions")
        .needs(&[Need::OwnTopic, Need::OwnClient])
        .drawn("on or off", |draw, rng| draw.switch(&RANDOM_VERSIONS, rng.percent(30)))
        .in_stream(12);

    /// Draw the fields of requests that a client may choose freely, such as timeouts and assignors,
    /// and commit metadata with each offset. This selects the harness's own client.
    RANDOM_ARGUMENTS: Flag<bool> = Flag::switch("random-arguments")
        .needs(&[Need::OwnTopic, Need::OwnClient, Need::NoOddity])
        .drawn("on or off", |draw, rng| {
            // These themes check how fast a cluster is, which some of the arguments would hide.
            let is_timed = matches!(draw.theme, Theme::Outage | Theme::Calm);
            // On a real cluster, most plans are left to librdkafka.
            let share = if draw.is_simulated || draw.is_on(&RANDOM_VERSIONS) { 50 } else { 10 };
            draw.switch(&RANDOM_ARGUMENTS, !is_timed && rng.percent(share));
        })
        .in_stream(22);
}

fn parse_codecs(list: &str) -> Result<String, String> {
    (list.split(',')).try_for_each(|codec| one_of(codec.trim(), &CODECS).map(drop))?;
    Ok(list.to_owned())
}

impl WorkloadSpec {
    /// Applies these flags to the clients of a topic with these settings.
    pub fn set_formats(&self, clients: &mut ClientSettings, seed: u64, topic: &[(String, String)]) {
        let codecs = self.text(&COMPRESSION);
        codecs.inspect(|it| clients.use_codecs(it));
        if self.get(&RANDOM_RECORDS) {
            clients.use_random_records();
        }
        if self.get(&RANDOM_ARGUMENTS) {
            clients.use_random_arguments(seed);
        }
        if self.get(&RANDOM_VERSIONS) {
            let mut named = topic.iter().map(|it| it.1.as_str()).chain(codecs);
            clients.use_random_versions(seed, named.any(|it| it.contains("zstd")));
        }
    }
}
