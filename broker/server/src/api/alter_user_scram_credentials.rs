//! AlterUserScramCredentials (51): creates, updates and deletes users (KIP-554). The changes to one
//! user are atomic.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::security::scram::{self, ITERATIONS};
use crate::security::users_file::MAX_NAME_BYTES;
use broker_rules::controller::command::{Command, Rejected};
use broker_rules::controller::users::{Credential, ScramHash};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use tokio::time::Instant;

use crate::api::proposal::{self, Refusal, refuse};
use crate::api::{Context, Reply, encode};

const MAX_SALT_BYTES: usize = 256;

/// A mechanism's id and its new credential; `None` deletes it.
type Change = (i8, Option<ScramCredentialUpsertion>);

/// Returns one result per user.
pub async fn handle(
    ctx: Arc<Context>,
    version: i16,
    request: AlterUserScramCredentialsRequest,
) -> Reply {
    let mut by_user = BTreeMap::<String, Vec<Change>>::new();
    for deletion in request.deletions {
        let changes = by_user.entry(deletion.name.to_string()).or_default();
        changes.push((deletion.mechanism, None));
    }
    for upsertion in request.upsertions {
        let changes = by_user.entry(upsertion.name.to_string()).or_default();
        changes.push((upsertion.mechanism, Some(upsertion)));
    }
    let deadline = proposal::deadline(0);
    let mut results = Vec::new();
    for (name, changes) in by_user {
        let (code, message) =
            proposal::code_and_message(alter(&ctx, &name, changes, deadline).await);
        results.push(
            AlterUserScramCredentialsResult::default()
                .with_user(name.into())
                .with_error_code(code)
                .with_error_message(message),
        );
    }
    let response = AlterUserScramCredentialsResponse::default().with_results(results);
    encode(&response, version)
}

async fn alter(
    ctx: &Context,
    name: &str,
    changes: Vec<Change>,
    deadline: Instant,
) -> Result<(), Refusal> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        return Err(unacceptable(format!(
            "a name has 1 to {MAX_NAME_BYTES} bytes"
        )));
    }
    let mut wanted = BTreeMap::new();
    for (number, upsertion) in changes {
        let Some(hash) = ScramHash::ALL
            .into_iter()
            .find(|hash| *hash as i8 == number)
        else {
            let text = "mechanisms are SCRAM-SHA-256 and SCRAM-SHA-512";
            return Err(refuse(ResponseError::UnsupportedSaslMechanism, text));
        };
        let credential = upsertion
            .map(|given| credential(hash, &given))
            .transpose()?;
        if wanted.insert(hash, credential).is_some() {
            return Err(refuse(
                ResponseError::DuplicateResource,
                "the request alters one credential twice",
            ));
        }
    }
    // The user may have just been created through another broker.
    proposal::catch_up(ctx, deadline).await?;
    loop {
        let mut user = ctx
            .meta
            .image()
            .users
            .get(name)
            .cloned()
            .unwrap_or_default();
        for (hash, credential) in &wanted {
            if let Some(credential) = credential {
                user.credentials.insert(*hash, credential.clone());
            } else if user.credentials.remove(hash).is_none() {
                return Err(refuse(
                    ResponseError::ResourceNotFound,
                    "the user has no such credential",
                ));
            }
        }
        let command = Command::SetUser {
            name: name.to_owned(),
            seen: user.index,
            credentials: user.credentials,
        };
        let decision = proposal::decision(ctx, command, deadline).await?;
        if decision != Err(Rejected::ConfigsChanged) {
            return decision.map_err(proposal::translate);
        }
    }
}

fn credential(hash: ScramHash, given: &ScramCredentialUpsertion) -> Result<Credential, Refusal> {
    let iterations = u16::try_from(given.iterations).unwrap_or(0);
    if !ITERATIONS.contains(&iterations) {
        let (least, most) = ITERATIONS.into_inner();
        return Err(unacceptable(format!("iterations are {least} to {most}")));
    }
    // As in Kafka, a salted password may have any length, even one that no login can match.
    if !(1..=MAX_SALT_BYTES).contains(&given.salt.len()) {
        let text = format!("a salt has 1 to {MAX_SALT_BYTES} bytes");
        return Err(unacceptable(text));
    }
    Ok(scram::from_salted(
        hash,
        &given.salted_password,
        &given.salt,
        iterations,
    ))
}

fn unacceptable(text: String) -> Refusal {
    refuse(ResponseError::UnacceptableCredential, text)
}
