//! DescribeUserScramCredentials (50): lists each user's SCRAM mechanisms (KIP-554).

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};

use crate::api::proposal::{self, refuse};
use crate::api::{Context, Reply, encode};

/// Describes the requested users, or all if the list is empty.
pub async fn handle(
    ctx: Arc<Context>,
    version: i16,
    request: DescribeUserScramCredentialsRequest,
) -> Reply {
    let users = ctx.meta.image().users.clone();
    let find = |name: &str| users.get(name).filter(|user| !user.credentials.is_empty());
    let mut names: Vec<_> = request
        .users
        .iter()
        .flatten()
        .map(|user| user.name.to_string())
        .collect();
    if names.is_empty() {
        names.extend(users.keys().filter(|name| find(name).is_some()).cloned());
    }
    let results = proposal::deduplicate(names, String::clone)
        .into_iter()
        .map(|(name, once)| {
            let user = match once {
                Ok(()) => find(&name).ok_or_else(|| {
                    refuse(ResponseError::ResourceNotFound, "there is no such user")
                }),
                Err((_, why)) => Err(refuse(ResponseError::DuplicateResource, why)),
            };
            let infos = user
                .iter()
                .flat_map(|user| &user.credentials)
                .map(|(hash, credential)| {
                    CredentialInfo::default()
                        .with_mechanism(*hash as i8)
                        .with_iterations(credential.iterations.into())
                })
                .collect();
            let (code, message) = proposal::code_and_message(user.map(drop));
            DescribeUserScramCredentialsResult::default()
                .with_user(name.into())
                .with_error_code(code)
                .with_error_message(message)
                .with_credential_infos(infos)
        });
    let response = DescribeUserScramCredentialsResponse::default().with_results(results.collect());
    encode(&response, version)
}
