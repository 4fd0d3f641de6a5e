//! Waits for a new cluster, and explains within seconds why one does not come up.

use std::collections::BTreeSet;

use anyhow::{anyhow, bail};
use harness_cluster::runtime::{self, RuntimeKind};
use nemesis::NodeId;

use super::{NotReady, Testbed, UP_WITHIN, WITHIN};

impl Testbed {
    /// [`Testbed::ready`] for the first start.
    pub(crate) async fn started(&self) -> anyhow::Result<()> {
        let managed = self.runtime.as_deref();
        let Some(cluster) = managed.filter(|it| it.kind() != RuntimeKind::External) else {
            return Ok(self.ready(UP_WITHIN).await?);
        };
        let ready = tokio::select! {
            ready = self.ready(UP_WITHIN.max(cluster.healing_limit())) => ready,
            error = runtime::startup_failure(cluster) => return Err(error.into()),
            mismatch = self.unknown_ids() => return mismatch,
        };
        match ready {
            Err(NotReady::Late { silent, what }) => {
                let node = silent.map(NodeId).or(cluster.nodes().first().copied());
                let tail = node.map(|node| cluster.log_tail_of(node));
                bail!(
                    "the cluster did not come up: {what}; {}",
                    tail.unwrap_or_default()
                )
            }
            Err(denied) => Err(denied.into()),
            // Only the reference broker has an admin port, and it advertises what it is given.
            Ok(()) if !self.admin.is_empty() => Ok(()),
            Ok(()) => self.check_target_advertises().await,
        }
    }

    async fn check_target_advertises(&self) -> anyhow::Result<()> {
        let views = self.direct.views(None, WITHIN).await;
        let brokers = views.values().take(1).flat_map(|view| &view.brokers);
        let advertised = Vec::from_iter(brokers.map(|it| (it.id, it.address.as_str())));
        // Behind a proxy of the harness, the login is the proxy's, and was checked already.
        if self.client_access.access.connector.is_some() {
            return Ok(());
        }
        let checked = self.check_advertised(&advertised).await;
        checked.map_err(|error| anyhow!("{error:#} (in a target file: `{{{{ advertised }}}}`)"))
    }

    /// Fails as soon as Metadata lists a broker id that the harness did not expect.
    async fn unknown_ids(&self) -> anyhow::Result<()> {
        let expected = BTreeSet::from_iter(self.direct.ids());
        loop {
            tokio::time::sleep(WITHIN).await;
            let views = self.direct.views(None, WITHIN).await;
            let listed = views.values().flat_map(|view| &view.brokers);
            let listed = BTreeSet::from_iter(listed.map(|broker| broker.id));
            if let (false, Some(first)) = (listed.is_subset(&expected), listed.first()) {
                bail!(
                    "the cluster lists brokers {listed:?}, but {expected:?} were started; pass \
                     `{{{{ id }}}}` to the broker, or set `first-id = {first}` in the target file"
                );
            }
        }
    }
}
