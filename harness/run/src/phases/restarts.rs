//! Records in the journal that a phase takes brokers down, as the nemesis does for its faults. If
//! the harness ends meanwhile, `harness heal` starts them again.

use anyhow::Context as _;
use nemesis_core::NodeId;
use nemesis_core::journal::Lease;

use super::Run;

/// No fault has this id or this kind.
const LEASE_ID: u32 = u32::MAX;
const LEASE_KIND: &str = "restart";

impl Run<'_> {
    /// Awaits `work`, which stops `nodes` and starts them again.
    pub(super) async fn restarting<T>(
        &self,
        nodes: Vec<NodeId>,
        work: impl Future<Output = T>,
    ) -> anyhow::Result<T> {
        let Some(journal) = self.backend.journal() else {
            return Ok(work.await);
        };
        let unwritable = || format!("{} cannot be written", journal.path().display());
        let lease = Lease {
            fault: LEASE_ID,
            kind: LEASE_KIND.to_owned(),
            nodes,
            tag: LEASE_KIND.to_owned(),
            deadline_ms: u64::MAX,
        };
        journal.lease(&lease).with_context(unwritable)?;
        let result = work.await;
        journal.release(LEASE_ID).with_context(unwritable)?;
        Ok(result)
    }
}
