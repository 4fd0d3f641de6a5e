//! Manual unclean leader election: `POST /elect-unclean/TOPIC/PARTITION/BROKER`, and the client
//! that `broker elect-unclean` uses.
//!
//! A partition whose in-sync logs are all gone (replaced disks) has no leader, because any choice
//! would decide which acknowledged records are lost. Only an operator who has inspected the
//! replicas (`broker dump-log`) can make that choice. Automatic elections stay clean (invariant
//! I15).

use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, State};
use axum::http::{Request, StatusCode, header};
use broker_runtime::net::transport::Transport;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;

use super::Shared;
use broker_base::types::{BrokerId, TopicPartition};
use broker_rules::controller::command::{Applied, Command};
use broker_rules::controller::image::Endpoint;

/// A request for an unclean election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// The topic's name.
    pub topic: String,
    /// Partition number.
    pub partition: i32,
    /// Id of the new leader.
    pub leader: i32,
}

/// Timeout for the controller's decision, and for connecting.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Limit on a response, which is only a few lines.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

pub(super) async fn handle(
    State(shared): State<Arc<Shared>>,
    Path((topic, partition, leader)): Path<(String, i32, i32)>,
) -> (StatusCode, String) {
    let order = Order {
        topic,
        partition,
        leader,
    };
    let meta = &shared.sources.context.meta;
    let image = meta.image();
    let Some(topic) = image.topic_by_name(&order.topic) else {
        let refusal = format!("there is no topic {:?}\n", order.topic);
        return (StatusCode::NOT_FOUND, refusal);
    };
    let command = Command::ElectUnclean {
        partition: TopicPartition {
            topic: topic.id,
            partition: order.partition,
        },
        leader: BrokerId(order.leader),
    };
    match tokio::time::timeout(TIMEOUT, meta.propose(command)).await {
        Ok(Ok(Applied::PartitionAltered { .. })) => {
            tracing::warn!(?order, "unclean election by order of an operator");
            (StatusCode::OK, lost(&order))
        }
        Ok(Ok(other)) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{other:?}\n")),
        Ok(Err(error)) => (StatusCode::CONFLICT, format!("{error}\n")),
        Err(_) => (
            StatusCode::GATEWAY_TIMEOUT,
            format!("no decision within {TIMEOUT:?}: look at the partition before trying again\n"),
        ),
    }
}

fn lost(order: &Order) -> String {
    let Order {
        topic,
        partition,
        leader,
    } = order;
    format!(
        "broker {leader} leads {topic}-{partition} from here on. Acknowledged records that are not \
         in its log are lost; their offsets will be given to others, and consumers that read them \
         have read what never was. A replica that knows of committed records beyond this log stays \
         out of sync in fsync mode and cuts nothing: dump-log shows them.\n"
    )
}

/// Sends the request to the admin listener of any broker, and returns the response's body.
///
/// # Errors
/// A message for the operator, if no election was confirmed.
pub(crate) async fn send(
    transport: &Transport,
    admin: &Endpoint,
    order: &Order,
) -> Result<String, String> {
    match tokio::time::timeout(TIMEOUT * 2, post(transport, admin, order)).await {
        Ok(response) => response.map_err(|error| match error.source() {
            Some(cause) => format!("{error}: {cause}"),
            None => error.to_string(),
        }),
        Err(_) => Err(format!("no answer within {:?}", TIMEOUT * 2)),
    }
}

async fn post(transport: &Transport, admin: &Endpoint, order: &Order) -> Result<String, BoxError> {
    let Order {
        topic,
        partition,
        leader,
    } = order;
    let (reader, writer) = transport.connect(admin, TIMEOUT).await?;
    let stream = tokio::io::join(reader, writer);
    let request = Request::post(format!("/elect-unclean/{topic}/{partition}/{leader}"))
        .header(header::HOST, &admin.host)
        .header(header::CONNECTION, "close")
        .header(header::CONTENT_LENGTH, 0)
        .body(Body::empty())?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let exchange = async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = to_bytes(Body::new(body), MAX_RESPONSE_BYTES).await?;
        let body = String::from_utf8(body.into())?;
        match head.status {
            StatusCode::OK => Ok(body),
            status => Err(format!("{:?} {status}: {body}", head.version).into()),
        }
    };
    // The connection needs no task: it ends with `sender`, which also reports its errors.
    tokio::join!(exchange, connection).0
}

/// Whether a topic name can appear in a URL without escaping.
pub fn is_plain(topic: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    !topic.is_empty() && topic.chars().all(plain)
}
