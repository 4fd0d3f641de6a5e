//! Checks before a run that brokers accept the clients: rejected clients would look like an
//! unresponsive cluster.

use std::net::SocketAddrV4;
use std::time::Duration;

use crate::security::Connector;
use futures_util::future::try_join_all;
use kafka_protocol::messages::SaslHandshakeRequest;
use nemesis_core::agent::ProbeResult;
use tokio::time::Instant;

use crate::kafka::{Conn, RequestError, describe_cluster};

const WITHIN: Duration = Duration::from_secs(5);

/// Tries each address, and returns the first rejection, in one line with its fix. A broker that is
/// down or times out does not count as rejecting.
pub async fn check(addresses: &[&str], connector: Option<&Connector>) -> Result<(), RequestError> {
    let checks = addresses
        .iter()
        .map(|address| one(address.trim(), connector));
    try_join_all(checks).await.map(drop)
}

async fn one(address: &str, connector: Option<&Connector>) -> Result<(), RequestError> {
    let open = || Conn::secured(address, connector, WITHIN);
    // A broker disconnects silently if the client uses the wrong security protocol.
    let why = match open().await {
        Err(denied @ RequestError::Denied { .. }) => return Err(denied),
        Err(RequestError::Broken { .. }) if connector.is_some_and(Connector::has_tls) => {
            let plain = Conn::open(address, WITHIN).await.ok();
            plain.map(|_| "it does not speak TLS; check the port and security.protocol".to_owned())
        }
        Err(_) => None,
        Ok(mut conn) => match describe_cluster(&mut conn, None, WITHIN).await {
            Err(RequestError::Broken { .. }) => {
                mechanisms(open().await.ok()).await.map(|offered| {
                    format!(
                        "it closed the connection at Metadata, so it is still starting, or it \
                         requires SASL authentication ({offered}); then set security.protocol to \
                         SASL_SSL or SASL_PLAINTEXT (--client-config-file)"
                    )
                })
            }
            Ok(_) | Err(_) => None,
        },
    };
    let address = address.to_owned();
    why.map_or(Ok(()), |why| Err(RequestError::Denied { address, why }))
}

/// The SASL mechanisms that a broker lists in response to an empty handshake.
async fn mechanisms(conn: Option<Conn>) -> Option<String> {
    let request = SaslHandshakeRequest::default();
    let response = conn?.request(&request, 1, WITHIN).await.ok()?;
    let offered: Vec<&str> = response
        .mechanisms
        .iter()
        .map(|name| name.as_str())
        .collect();
    (!offered.is_empty()).then(|| offered.join(", "))
}

/// The agent's probe, for a TLS port. `to` is `address`, resolved.
pub async fn probe(
    to: SocketAddrV4,
    address: &str,
    connector: &Connector,
    limit: Duration,
) -> ProbeResult {
    let began = Instant::now();
    let opened = Conn::secured(address, Some(&connector.without_login()), limit).await;
    let took = u64::try_from(began.elapsed().as_micros()).ok();
    let (connect_us, answer_us, error) = match opened {
        // A broker that rejects us is alive, and must not be started a second time.
        Ok(_) | Err(RequestError::Denied { .. }) => (took, took, None),
        Err(RequestError::Unreachable { why, .. }) => (None, None, Some(why)),
        Err(RequestError::Timeout { .. }) => (took, None, Some("timeout".to_owned())),
        Err(other) => (took, None, Some(other.to_string())),
    };
    ProbeResult {
        to,
        connect_us,
        answer_us,
        error,
    }
}
