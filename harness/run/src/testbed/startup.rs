//! Waits for a new cluster, and explains within seconds why one does not come up.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{anyhow, bail};
use futures_util::future::join_all;
use harness_base::limits::InterruptCheck;
use harness_cluster::runtime::{self, RuntimeKind};
use harness_kafka::kafka::describe_cluster;
use nemesis_core::NodeId;
use tokio::time::Instant;

use super::{NotReady, Testbed, WITHIN};

/// After this time the user is told what the cluster still lacks.
const REPORT_AFTER: Duration = Duration::from_secs(15);
const RESPONSE_SAMPLES: u32 = 3;

impl Testbed {
    /// [`Testbed::ready`] for the first start.
    pub(crate) async fn started(&self, is_interrupted: InterruptCheck<'_>) -> anyhow::Result<()> {
        let wait = self.limits().start().wait(is_interrupted);
        let managed = self.runtime.as_deref();
        let Some(cluster) = managed.filter(|it| it.kind() != RuntimeKind::External) else {
            return Ok(self.formed(wait).await?);
        };
        // Only the reference broker has an admin port.
        let is_target = self.admin.is_empty();
        let ready = tokio::select! {
            ready = self.formed(wait) => ready,
            error = runtime::startup_failure(cluster, is_target) => return Err(error.into()),
            error = self.watch_metadata() => return error,
        };
        match ready {
            Ok(()) if is_target => self.check_target_advertises().await,
            Err(NotReady::Late { silent, proof }) => {
                if let Some(node) = silent.map(NodeId).or(cluster.nodes().first().copied()) {
                    notice!("{}", cluster.log_tail_of(node));
                }
                let late = NotReady::Late { silent, proof };
                // Brokers that advertise a wrong address may not find each other either.
                if is_target
                    && silent.is_none()
                    && let Err(error) = self.check_target_advertises().await
                {
                    bail!("{error:#}; also, {late}");
                }
                Err(late.into())
            }
            ready => Ok(ready?),
        }
    }

    /// Measures the response time of a cluster that has started.
    pub(crate) async fn measure_response_time(&self) {
        self.limits().forget_response_times();
        let address = self.any_address().await;
        let sample = |_| async {
            let mut conn = self.brokers.open(&address, WITHIN).await?;
            describe_cluster(&mut conn, None, WITHIN).await
        };
        // The connections note the times. Whatever fails here fails again with the first topic.
        join_all((0..RESPONSE_SAMPLES).map(sample)).await;
    }

    async fn check_target_advertises(&self) -> anyhow::Result<()> {
        let views = self.direct.views(None, WITHIN).await;
        let brokers = views
            .values()
            .filter(|view| !view.brokers.is_empty())
            .take(1)
            .flat_map(|view| &view.brokers);
        let advertised = Vec::from_iter(brokers.map(|it| (it.id, it.address.as_str())));
        // Behind a proxy of the harness, the login is the proxy's, and was checked already.
        if self.client_access.access.connector.is_some() {
            return Ok(());
        }
        let checked = self.check_advertised(&advertised).await;
        checked.map_err(|error| anyhow!("{error:#} (in a target file: `{{{{ advertised }}}}`)"))
    }

    /// Fails as soon as Metadata lists an unexpected broker id.
    async fn watch_metadata(&self) -> anyhow::Result<()> {
        let expected = BTreeSet::from_iter(self.direct.ids());
        let mut report_at = Some(Instant::now() + REPORT_AFTER);
        loop {
            tokio::time::sleep(WITHIN).await;
            let views = self.direct.views(None, WITHIN).await;
            let mut brokers = views.values().flat_map(|view| &view.brokers);
            if let Some(stranger) =
                brokers.find(|it| !expected.contains(&it.id) && !self.may_hide_brokers())
            {
                let (id, address) = (stranger.id, &stranger.address);
                bail!(
                    "the cluster lists broker {id} at {address}, which is neither the id nor the \
                     address of a broker that was started; pass `{{{{ advertised }}}}` or \
                     `{{{{ id }}}}` to the broker in the target file, or declare \
                     `leaderless = true` if Metadata lists virtual brokers"
                );
            }
            let all_respond = views.len() == expected.len();
            if report_at
                .take_if(|at| all_respond && Instant::now() >= *at)
                .is_some()
            {
                let each = views.iter().map(|(id, view)| {
                    let listed = BTreeSet::from_iter(view.brokers.iter().map(|it| it.id));
                    format!("broker {id} lists {listed:?}")
                });
                let each = Vec::from_iter(each).join(", ");
                notice!("waiting for one cluster with a controller: {each}");
            }
        }
    }
}
