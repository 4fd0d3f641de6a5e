//! Adds the users of `--sasl-users-file` to the cluster.

use std::time::Duration;

use crate::security::scram;
use crate::security::users_file::Passwords;
use broker_meta::handle::{MetadataHandle, ProposeError};
use broker_rules::controller::command::{Command, Rejected};
use broker_rules::controller::users::ScramHash;

const RETRY: Duration = Duration::from_secs(1);

/// Returns once every user exists, was deleted earlier, or is permanently rejected.
pub async fn add(meta: MetadataHandle, users: Passwords) {
    for (name, password) in users {
        while !meta.image().users.contains_key(&name) {
            let credentials =
                ScramHash::ALL.map(|hash| (hash, scram::from_password(hash, &password)));
            let command = Command::SetUser {
                name: name.clone(),
                seen: 0,
                credentials: credentials.into(),
            };
            match meta.propose(command).await {
                // `ConfigsChanged`: another broker with the same file added the user first.
                Ok(_) | Err(ProposeError::Rejected(Rejected::ConfigsChanged)) => break,
                Err(
                    error @ (ProposeError::Unknown(_)
                    | ProposeError::Rejected(Rejected::NotUpgraded)),
                ) => {
                    tracing::warn!(name, %error, "sasl-users-file: this user is not added yet");
                    tokio::time::sleep(RETRY).await;
                }
                Err(ProposeError::Rejected(error)) => {
                    tracing::error!(name, %error, "sasl-users-file: this user is not added");
                    break;
                }
                Err(ProposeError::Stopping) => return,
            }
        }
        if let Some(user) = meta.image().users.get(&name)
            && !user
                .credentials
                .iter()
                .any(|(hash, kept)| scram::is_password(*hash, kept, &password))
        {
            tracing::warn!(
                name,
                "sasl-users-file: this line has no effect, as the cluster has deleted the user or \
                 keeps another password; remove it, or use kafka-configs"
            );
        }
        tokio::task::yield_now().await;
    }
}
