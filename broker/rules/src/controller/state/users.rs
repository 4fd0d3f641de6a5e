//! Changes to SCRAM users.

use std::sync::Arc;

use super::MetadataState;
use crate::controller::command::{Applied, Rejected};
use crate::controller::users::{Credentials, User};

/// The maximum number of users, including deleted ones, since they are in every snapshot.
const MAX_USERS: usize = 10_000;

impl MetadataState {
    pub(super) fn set_user(
        &mut self,
        name: String,
        seen: u64,
        credentials: Credentials,
    ) -> Result<Applied, Rejected> {
        let known = self.image.users.get(&name);
        if known.is_some_and(|user| user.credentials == credentials) {
            return Ok(Applied::Done);
        }
        if known.map_or(0, |user| user.index) != seen {
            return Err(Rejected::ConfigsChanged);
        }
        if known.is_none() && self.image.users.len() >= MAX_USERS {
            return Err(Rejected::InvalidRequest(format!(
                "the cluster has had {MAX_USERS} users: use the name of a deleted one"
            )));
        }
        let image = Arc::make_mut(&mut self.image);
        let index = image.index;
        Arc::make_mut(&mut image.users).insert(name, User { credentials, index });
        Ok(Applied::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::command::Command;
    use crate::controller::users::{Credential, ScramHash};

    #[test]
    fn a_deleted_user_stays_deleted_through_a_snapshot_and_a_late_copy() {
        let credential = Credential {
            salt: vec![1],
            iterations: 4096,
            stored_key: vec![2],
            server_key: vec![3],
        };
        let set = |seen, credentials| Command::SetUser {
            name: "app".to_owned(),
            seen,
            credentials,
        };
        let create = set(0, [(ScramHash::Sha256, credential)].into());
        let mut state = MetadataState::default();
        assert_eq!(state.apply(1, create.clone()), Ok(Applied::Done));
        assert_eq!(state.apply(2, create.clone()), Ok(Applied::Done));
        assert_eq!(state.encode()[0], 3, "an older broker must refuse it");
        assert_eq!(MetadataState::decode(&state.encode()).unwrap(), state);
        assert_eq!(
            state.apply(3, set(1, Credentials::new())),
            Ok(Applied::Done)
        );
        let mut state = MetadataState::decode(&state.encode()).unwrap();
        assert_eq!(state.apply(4, create), Err(Rejected::ConfigsChanged));
        assert!(state.image().users["app"].credentials.is_empty());
    }
}
