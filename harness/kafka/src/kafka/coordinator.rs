//! FindCoordinator: which broker coordinates a group, or a producer's transactions.

use std::time::Duration;

use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use super::{BrokerView, Conn, RequestError, name_of};

/// Later versions are batched.
const VERSION_MAX: i16 = 3;

/// What to find the coordinator of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coordinated<'a> {
    /// A group id.
    Group(&'a str),
    /// A transactional id.
    Transactions(&'a str),
}

/// Queries one broker for the coordinator's id; `None` while there is no coordinator.
pub async fn find_coordinator(
    conn: &mut Conn,
    whose: Coordinated<'_>,
    within: Duration,
) -> Result<Option<i32>, RequestError> {
    Ok(locate(conn, whose, within).await?.map(|broker| broker.id))
}

/// Like [`find_coordinator`], with the address.
pub(super) async fn locate(
    conn: &mut Conn,
    whose: Coordinated<'_>,
    within: Duration,
) -> Result<Option<BrokerView>, RequestError> {
    let version = conn.version_of::<FindCoordinatorRequest>(VERSION_MAX)?;
    let (key, key_type) = match whose {
        Coordinated::Group(name) => (name, 0),
        Coordinated::Transactions(id) => (id, 1),
    };
    let request = FindCoordinatorRequest::default()
        .with_key(StrBytes::from_string(key.to_owned()))
        .with_key_type(key_type);
    let answer = conn
        .ask("FindCoordinator", &request, version, within)
        .await?;
    let id = named(&answer).map_err(|code| RequestError::Refused {
        address: conn.address().to_owned(),
        what: "FindCoordinator",
        code,
        message: String::new(),
    })?;
    let address = format!("{}:{}", answer.host, answer.port);
    Ok(id.map(|id| BrokerView { id, address }))
}

fn named(answer: &FindCoordinatorResponse) -> Result<Option<i32>, String> {
    match name_of(answer.error_code) {
        _ if answer.error_code == 0 => Ok(Some(answer.node_id.0).filter(|id| *id >= 0)),
        code if code == "COORDINATOR_NOT_AVAILABLE" => Ok(None),
        code => Err(code),
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId;

    use super::*;

    #[test]
    fn who_is_not_in_office_is_nobody() {
        let answer = |code, id| {
            FindCoordinatorResponse::default()
                .with_error_code(code)
                .with_node_id(BrokerId(id))
        };
        assert_eq!(named(&answer(0, 3)), Ok(Some(3)));
        assert_eq!(named(&answer(15, -1)), Ok(None));
        let refused = "GROUP_AUTHORIZATION_FAILED".to_owned();
        assert_eq!(named(&answer(30, -1)), Err(refused));
    }
}
