//! Which container of a compose project a broker runs in. The container that publishes its port may
//! be a proxy, and to restart that one would prove nothing.
//!
//! Large requests with small responses are sent to the broker, and the engine's counters show where
//! they end: a proxy sends on as much as it receives.

use std::collections::BTreeMap;
use std::time::Duration;

use bollard::Docker;
use bollard::query_parameters::StatsOptionsBuilder;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use harness_kafka::security::Connector;

use harness_kafka::kafka::{Conn, RequestError, describe_cluster};

/// Bytes that are sent in the first attempt. Each further attempt sends eight times as many, to
/// stand out from other traffic.
const FIRST_BYTES: u64 = 256 << 10;
const CLIENT_ID_BYTES: usize = 16 << 10;
const ATTEMPTS: u32 = 3;

/// Bytes received and sent, by container.
type Counters = BTreeMap<String, (u64, u64)>;

/// Where the requests to a broker end.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Destination {
    /// In this container.
    Container(String),
    /// The publishing container forwards them, and no container of the project keeps them.
    Elsewhere,
    /// The engine has no counters, or other traffic hides the requests.
    Unknown,
}

/// Follows requests to the broker at `address`, whose port the container `publisher` publishes.
pub(super) async fn follow(
    docker: &Docker,
    containers: &[&str],
    publisher: &str,
    address: &str,
    connector: Option<&Connector>,
    within: Duration,
) -> Destination {
    let Ok(mut conn) = Conn::secured(address, connector, within).await else {
        return Destination::Unknown;
    };
    let mut found = Destination::Unknown;
    for bytes in (0..ATTEMPTS).map(|attempt| FIRST_BYTES << (3 * attempt)) {
        let before = counters(docker, containers).await;
        if send_padding(&mut conn, bytes, within).await.is_err() {
            return Destination::Unknown;
        }
        let after = counters(docker, containers).await;
        let moved = after.into_iter().filter_map(|(name, (received, sent))| {
            let before = before.get(&name)?;
            Some((
                name,
                (received.checked_sub(before.0)?, sent.checked_sub(before.1)?),
            ))
        });
        found = destination(&moved.collect(), publisher, bytes);
        if matches!(found, Destination::Container(_)) {
            break;
        }
    }
    found
}

/// Sends at least so many bytes in requests that change nothing and have small responses. A gateway
/// may respond to ApiVersions itself, so they are Metadata requests.
async fn send_padding(conn: &mut Conn, bytes: u64, within: Duration) -> Result<(), RequestError> {
    conn.set_client_id(format!("{:-<CLIENT_ID_BYTES$}", "harness"));
    for _ in 0..bytes.div_ceil(CLIENT_ID_BYTES as u64) {
        describe_cluster(conn, None, within).await?;
    }
    Ok(())
}

fn destination(moved: &Counters, publisher: &str, bytes: u64) -> Destination {
    let about = |counted: u64| (bytes..bytes * 3 / 2).contains(&counted);
    let keeps = |&(received, sent): &(u64, u64)| about(received) && sent < bytes / 2;
    let keepers: Vec<&String> = moved.keys().filter(|name| keeps(&moved[*name])).collect();
    let is_quiet = moved
        .values()
        .all(|(received, _)| *received < bytes * 3 / 2);
    match (moved.get(publisher), keepers.as_slice()) {
        // Several have the same counters if they share a network namespace.
        (Some(counted), [_]) if keeps(counted) => Destination::Container(publisher.to_owned()),
        (Some(&(received, sent)), _) if !about(received) || !about(sent) => Destination::Unknown,
        (Some(_), [only]) => Destination::Container((*only).clone()),
        (Some(_), []) if is_quiet => Destination::Elsewhere,
        _ => Destination::Unknown,
    }
}

async fn counters(docker: &Docker, containers: &[&str]) -> Counters {
    let each = containers.iter().map(|&name| async move {
        let options = StatsOptionsBuilder::default().stream(false).one_shot(true);
        let stats = docker
            .stats(name, Some(options.build()))
            .next()
            .await?
            .ok()?;
        let interfaces = stats.networks?.into_values();
        let sums = interfaces.fold((0, 0), |(received, sent), one| {
            (
                received + one.rx_bytes.unwrap_or(0),
                sent + one.tx_bytes.unwrap_or(0),
            )
        });
        Some((name.to_owned(), sums))
    });
    join_all(each).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_end_in_the_container_that_does_not_send_them_on() {
        let of = |front: (u64, u64), behind: (u64, u64)| {
            let moved = [("front", front), ("behind", behind), ("other", (9, 9))];
            let moved = moved.map(|(name, counted)| (name.to_owned(), counted));
            destination(&moved.into(), "front", 1000)
        };
        let container = |name: &str| Destination::Container(name.to_owned());
        assert_eq!(of((1050, 40), (9, 9)), container("front"));
        assert_eq!(of((1090, 1090), (1050, 40)), container("behind"));
        assert_eq!(of((1090, 1090), (9, 9)), Destination::Elsewhere);
        assert_eq!(of((9000, 9000), (9000, 40)), Destination::Unknown);
        assert_eq!(of((1050, 40), (1050, 40)), Destination::Unknown);
        assert_eq!(of((0, 0), (0, 0)), Destination::Unknown);
    }
}
