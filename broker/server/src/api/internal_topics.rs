//! Creates the topics of the group and transaction coordinators when they are first needed.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_base::types::TopicId;
use broker_meta::handle::ProposeError;
use broker_rules::controller::command::{Command, Rejected};
use broker_rules::controller::image::{MIN_INSYNC_REPLICAS, TRANSACTION_STATE_TOPIC};

use crate::api::{Context, proposal};

/// Timeout for creating a topic. Clients retry.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The replication factor, if there are enough brokers.
const REPLICAS: i16 = 3;

/// Creates the internal topic `name` unless it exists. The error says why that is not possible now.
pub(crate) async fn ensure(ctx: &Context, name: &str) -> Result<(), String> {
    let image = ctx.meta.image();
    let is_of_transactions = name == TRANSACTION_STATE_TOPIC;
    if is_of_transactions && image.transactions_since.is_none() {
        return Err(match image.may_enable_transactions() {
            true => "not every broker supports transactions yet: finish the upgrade".to_owned(),
            false => "a client has created a topic of that name: delete it".to_owned(),
        });
    }
    if image.topic_by_name(name).is_some() {
        return Ok(());
    }
    if ctx.replicas.disk_is_full() {
        return Err(format!("the disk of broker {} is full", ctx.config.id));
    }
    if !image.all_upgraded() {
        // An older broker would lead some of its partitions without running a coordinator.
        let upgraded = proposal::catch_up(ctx, tokio::time::Instant::now() + TIMEOUT).await;
        upgraded.map_err(|(_, why)| why)?;
    }
    let replicas = i16::try_from(ctx.config.voters.len()).map_or(REPLICAS, |all| all.min(REPLICAS));
    let command = Command::CreateTopic {
        name: name.to_owned(),
        id: TopicId(ctx.draw_uuid()),
        partitions: match is_of_transactions {
            true => ctx.config.transactions.partitions,
            false => ctx.config.groups.partitions,
        },
        replication_factor: replicas,
        configs: BTreeMap::from([
            ("cleanup.policy".to_owned(), "compact".to_owned()),
            // A majority, whatever other topics use, so that records survive the loss of one disk.
            (
                MIN_INSYNC_REPLICAS.to_owned(),
                (replicas / 2 + 1).to_string(),
            ),
        ]),
    };
    match tokio::time::timeout(TIMEOUT, ctx.meta.propose(command)).await {
        Ok(Ok(_) | Err(ProposeError::Rejected(Rejected::TopicExists(_)))) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("the controller does not respond".to_owned()),
    }
}
