//! Tests `reassign` against a controller that loses, refuses or never finishes what it is asked.

use std::collections::VecDeque;

use super::*;
use crate::{Admin, AdminError, PartitionState, Reassignment};

/// Finishes a move at once, unless it hangs. Broker 1 leads, and broker 3 has no replica.
struct Controller {
    replicas: Mutex<Vec<NodeId>>,
    /// The outcomes of the next requests. Those that fail have no effect.
    outcomes: Mutex<VecDeque<Result<(), AdminError>>>,
    hangs: bool,
}

#[async_trait]
impl Roles for Controller {
    fn partition_name(&self, partition: u32) -> String {
        format!("topic-{partition}")
    }

    async fn leader(&self, _: u32) -> Option<Leadership> {
        None
    }

    async fn in_sync(&self, _: u32) -> Option<Vec<NodeId>> {
        None
    }

    async fn controller(&self) -> Option<NodeId> {
        None
    }

    fn admin(&self) -> Option<&dyn Admin> {
        Some(self)
    }
}

#[async_trait]
impl Admin for Controller {
    fn replication_factor(&self) -> usize {
        2
    }

    fn min_in_sync(&self) -> usize {
        1
    }

    fn recovery_limit(&self) -> Duration {
        Duration::from_secs(30)
    }

    async fn brokers(&self) -> Vec<NodeId> {
        Vec::new()
    }

    async fn state(&self, _: u32) -> Option<PartitionState> {
        let replicas = self.replicas.lock().unwrap().clone();
        Some(PartitionState {
            leader: replicas.first().copied(),
            isr: replicas.clone(),
            replicas,
            epoch: 0,
        })
    }

    async fn is_reassigning(&self, _: u32) -> Option<bool> {
        Some(self.hangs)
    }

    async fn reassign(&self, _: u32, replicas: Option<&[NodeId]>) -> Result<(), AdminError> {
        self.outcomes
            .lock()
            .unwrap()
            .pop_front()
            .unwrap_or(Ok(()))?;
        *self.replicas.lock().unwrap() = replicas.unwrap().to_vec();
        Ok(())
    }

    async fn elect_preferred(&self, _: u32) -> Result<(), AdminError> {
        Ok(())
    }

    async fn read(&self, _: u32) -> u32 {
        7
    }
}

async fn remove_replica(outcomes: Vec<Result<(), AdminError>>, hangs: bool) -> ExecutedFault {
    let controller = Arc::new(Controller {
        replicas: Mutex::new(vec![NodeId(1), NodeId(2)]),
        outcomes: Mutex::new(outcomes.into()),
        hangs,
    });
    let (cluster, log) = (Fake::new(Defect::None, None), Arc::new(StepLog::default()));
    let executor = Executor::new(cluster, controller, log, Arc::new(Journal::unwritten()));
    let schedule = schedule(&[Action::Reassign {
        partition: 0,
        change: Reassignment::RemoveReplica,
        replicas: Vec::new(),
    }]);
    let (_stop, stopped) = watch::channel(false);
    let mut execution = executor.run(&schedule, Instant::now(), stopped).await;
    assert!(execution.error.is_none(), "{:?}", execution.error);
    execution.faults.remove(0)
}

#[tokio::test(start_paused = true)]
async fn the_replication_factor_returns_although_healing_is_lost_and_refused() {
    let lost = Err(AdminError::Indeterminate("timeout".to_owned()));
    let refused = Err(AdminError::Refused("broker 2 is down".to_owned()));
    let fault = remove_replica(vec![Ok(()), lost, refused], false).await;
    assert_eq!(fault.measured["effective"]["replicas"], json!([1]));
    let healed = json!({"finished": true, "replicas": [2, 1], "elected": 2, "records-read": 7});
    assert_eq!(fault.measured["verified"], healed);
}

#[tokio::test(start_paused = true)]
async fn a_refused_move_is_skipped_with_its_reason_and_nothing_else_is_asked() {
    let refused = Err(AdminError::Refused("POLICY_VIOLATION".to_owned()));
    let fault = remove_replica(vec![refused], false).await;
    assert_eq!(fault.skipped.as_deref(), Some("POLICY_VIOLATION"));
    assert_eq!(fault.measured["verified"], json!({}));
}

#[tokio::test(start_paused = true)]
async fn a_move_that_stays_listed_has_the_recovery_limit() {
    let fault = remove_replica(Vec::new(), true).await;
    assert_eq!(fault.measured["verified"]["listed"], true);
    let waited = fault.verified_ms.unwrap() - fault.healed_ms.unwrap();
    assert!((30_000..31_000).contains(&waited), "{waited}");
}
