//! Finalized features (KIP-584): `transaction.version` and the metadata version.

use std::sync::Arc;

use broker_base::types::{BrokerEpoch, BrokerId};

use super::MetadataState;
use crate::controller::command::{Applied, Rejected};

impl MetadataState {
    pub(super) fn enable_transactions(
        &mut self,
        voters: &[(BrokerId, BrokerEpoch)],
    ) -> Result<Applied, Rejected> {
        for (id, epoch) in voters {
            self.registered(*id, *epoch)?;
        }
        if self.image.may_enable_transactions() {
            let image = Arc::make_mut(&mut self.image);
            image.transactions_since = Some(image.index);
        }
        Ok(Applied::Done)
    }

    pub(super) fn finalize_version(
        &mut self,
        version: u8,
        voters: &[(BrokerId, BrokerEpoch)],
    ) -> Result<Applied, Rejected> {
        for (id, epoch) in voters {
            self.registered(*id, *epoch)?;
        }
        let version = version.min(self.image.highest_safe_version());
        let image = Arc::make_mut(&mut self.image);
        image.metadata_version = image.metadata_version.max(Some(version));
        Ok(Applied::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::command::Command;
    use crate::controller::image::{METADATA_VERSION, MetadataImage, TRANSACTION_STATE_TOPIC};

    #[test]
    fn the_features_epoch_is_the_first_entry_and_older_brokers_refuse_the_snapshot() {
        let mut state = MetadataState::default();
        let stale = Command::EnableTransactions(vec![(BrokerId(1), BrokerEpoch(1))]);
        assert!(state.apply(1, stale).is_err());
        assert_eq!(state.encode()[0], 1);
        for index in [2, 3] {
            let enable = Command::EnableTransactions(Vec::new());
            assert_eq!(state.apply(index, enable), Ok(Applied::Done));
        }
        assert_eq!(state.image().transactions_since, Some(2));
        assert_eq!(state.encode()[0], 4);
        assert_eq!(MetadataState::decode(&state.encode()).unwrap(), state);
    }

    #[test]
    fn the_metadata_version_needs_current_registrations_and_is_the_snapshot_format() {
        let mut state = MetadataState::default();
        let finalize = |version, voters| Command::FinalizeVersion { version, voters };
        let stale = vec![(BrokerId(1), BrokerEpoch(1))];
        assert!(state.apply(1, finalize(5, stale)).is_err());
        assert!(!state.image().compaction_enabled());
        assert_eq!(state.apply(2, finalize(5, Vec::new())), Ok(Applied::Done));
        assert!(state.image().compaction_enabled());
        assert_eq!(state.encode()[0], 5);
        assert_eq!(MetadataState::decode(&state.encode()).unwrap(), state);
    }

    #[test]
    fn a_broker_cannot_read_that_a_later_version_is_required() {
        let reads = |version| {
            Command::decode(
                &Command::RequireVersion {
                    version,
                    voters: Vec::new(),
                }
                .encode(),
            )
            .is_ok()
        };
        assert!(reads(METADATA_VERSION) && !reads(METADATA_VERSION + 1));
    }

    #[test]
    fn a_clients_topic_is_not_taken_for_the_transaction_log() {
        let image = MetadataImage {
            topic_ids: [(TRANSACTION_STATE_TOPIC.to_owned(), Default::default())].into(),
            ..MetadataImage::default()
        };
        let mut state = MetadataState::from_image(Arc::new(image));
        state
            .apply(1, Command::EnableTransactions(Vec::new()))
            .unwrap();
        assert_eq!(state.image().transactions_since, None);
    }
}
