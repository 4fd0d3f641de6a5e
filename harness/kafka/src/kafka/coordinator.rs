//! FindCoordinator: which broker coordinates a group, or a producer's transactions.

use std::time::Duration;

use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use super::{BrokerView, Conn, RequestError, name_of};

/// Later versions are batched.
const VERSION_MAX: i16 = 3;

/// What to find the coordinator of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorKey<'a> {
    Group(&'a str),
    /// A transactional id.
    Transactions(&'a str),
}

/// Queries one broker for the coordinator; `None` while there is none.
pub(super) async fn locate(
    conn: &mut Conn,
    coordinator_key: CoordinatorKey<'_>,
    within: Duration,
) -> Result<Option<BrokerView>, RequestError> {
    let (key, key_type) = match coordinator_key {
        CoordinatorKey::Group(name) => (name, 0_i8),
        CoordinatorKey::Transactions(id) => (id, 1),
    };
    // Version 0 has no key type.
    let oldest = i16::from(key_type);
    let version = conn.version_within::<FindCoordinatorRequest>(oldest..=6, VERSION_MAX)?;
    if version < oldest {
        return Err(conn.unsupported::<FindCoordinatorRequest>(VERSION_MAX));
    }
    let key = StrBytes::from_string(key.to_owned());
    let request = FindCoordinatorRequest::default().with_key_type(key_type);
    let request = match version {
        ..=VERSION_MAX => request.with_key(key),
        _ => request.with_coordinator_keys(vec![key]),
    };
    let mut response = conn.request(&request, version, within).await?;
    if let Some(one) = response.coordinators.pop() {
        (response.error_code, response.node_id) = (one.error_code, one.node_id);
        (response.host, response.port) = (one.host, one.port);
    }
    let refused = |_| conn.refused("FindCoordinator", response.error_code, None);
    let id = named(&response).map_err(refused)?;
    let address = format!("{}:{}", response.host, response.port);
    Ok(id.map(|id| BrokerView { id, address }))
}

fn named(response: &FindCoordinatorResponse) -> Result<Option<i32>, String> {
    match name_of(response.error_code) {
        _ if response.error_code == 0 => Ok(Some(response.node_id.0).filter(|id| *id >= 0)),
        code if code == "COORDINATOR_NOT_AVAILABLE" => Ok(None),
        code => Err(code),
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId;

    use super::*;

    #[test]
    fn an_unavailable_coordinator_is_none() {
        let response = |code, id| {
            FindCoordinatorResponse::default()
                .with_error_code(code)
                .with_node_id(BrokerId(id))
        };
        assert_eq!(named(&response(0, 3)), Ok(Some(3)));
        assert_eq!(named(&response(15, -1)), Ok(None));
        let refused = "GROUP_AUTHORIZATION_FAILED".to_owned();
        assert_eq!(named(&response(30, -1)), Err(refused));
    }
}
