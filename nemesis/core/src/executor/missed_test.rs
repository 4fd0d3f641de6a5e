//! Faults whose commands succeed on the fake cluster, and change nothing.

use super::*;
use crate::clients::{Client, ClientFault, FaultedClient};

fn why_without_effect(execution: Execution) -> String {
    assert_eq!(execution.faults[0].effective_ms, None);
    match execution.error {
        Some(NemesisError::NoEffect { why, .. }) => why,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_the_broker_does_not_read_has_no_effect() {
    let skew = Skew {
        jump_ms: 60_000,
        drift_ppm: 0,
    };
    let target = LEADER;
    let fixture = Fixture::new(Defect::None, Some(1));
    let why = why_without_effect(fixture.run(&[Action::Clock { target, skew }]).await);
    assert!(why.contains("is 0 ms ahead"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_that_leaves_the_port_open_has_no_effect() {
    let fixture = Fixture::new(Defect::LeavesServer, Some(1));
    let schedule = schedule(&[Action::Stop { target: LEADER }]);
    let (executor, stop) = (fixture.executor(), fixture.stop.subscribe());
    let why = why_without_effect(executor.run_foreign(&schedule, Instant::now(), stop).await);
    assert!(why.contains("may only have launched the server"), "{why}");
}

/// Runs a fault that must be skipped before it has done anything, and returns the reason.
async fn why_skipped_without_side_effects(action: Action) -> String {
    let fixture = Fixture::new(Defect::ShowsNothing, Some(1));
    let mut execution = fixture.run(&[action]).await;
    let step = fixture.value(1, StepKind::Skipped);
    assert_eq!(step.get("side-effects"), None);
    execution.faults.remove(0).skipped.expect("it is skipped")
}

#[tokio::test(start_paused = true)]
async fn a_truncation_of_empty_files_kills_nothing() {
    let why = why_skipped_without_side_effects(Action::Truncation { target: LEADER }).await;
    assert!(why.ends_with("has written no file"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn no_pressure_is_put_on_a_broker_that_cannot_be_observed() {
    let action = Action::Pressure {
        target: LEADER,
        threads_per_cpu: 4,
        mib: 0,
    };
    let why = why_skipped_without_side_effects(action).await;
    assert!(why.contains("cannot be observed"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_broker_whose_release_cannot_be_read_is_not_upgraded() {
    let action = Action::Upgrade {
        target: LEADER,
        back: false,
        finish: true,
    };
    let why = why_skipped_without_side_effects(action).await;
    assert!(why.ends_with("no such command"), "{why}");
}

/// Its clients survive every signal.
struct Survivors;

const CLIENT: Client = Client::Producer { number: 0 };

#[async_trait]
impl ClientControl for Survivors {
    async fn strike(&self, _: &str, _: Client, _: ClientFault, _: u32) -> Result<bool, String> {
        Ok(true)
    }

    async fn release(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    async fn struck(&self, _: &str) -> Option<FaultedClient> {
        Some(FaultedClient {
            client: CLIENT,
            state: NodeState::Running,
            answered: true,
            successes: 1,
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_of_a_client_that_goes_on_has_no_effect() {
    let fixture = Fixture::new(Defect::None, Some(1));
    let mut executor = fixture.executor();
    executor.clients = Some(Arc::new(Survivors));
    let schedule = schedule(&[Action::ClientCrash {
        client: CLIENT,
        after_ms: 1,
    }]);
    let execution = executor.run(&schedule, Instant::now(), fixture.stop.subscribe());
    assert_eq!(why_without_effect(execution.await), "producer-0 is Running");
}

/// The cluster serves none of its replacements.
struct Unserved;

#[async_trait]
impl ClientControl for Unserved {
    async fn strike(&self, _: &str, _: Client, _: ClientFault, _: u32) -> Result<bool, String> {
        Ok(true)
    }

    async fn release(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    async fn struck(&self, _: &str) -> Option<FaultedClient> {
        Some(FaultedClient {
            client: CLIENT,
            state: NodeState::Stopped { code: None },
            answered: false,
            successes: 0,
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_replacement_that_is_never_served_is_awaited_and_is_no_failure_of_the_test_bed() {
    let fixture = Fixture::new(Defect::None, Some(1));
    let mut executor = fixture.executor();
    executor.clients = Some(Arc::new(Unserved));
    let schedule = schedule(&[Action::ClientCrash {
        client: CLIENT,
        after_ms: 1,
    }]);
    let execution = executor.run(&schedule, Instant::now(), fixture.stop.subscribe());
    let execution = execution.await;
    assert!(execution.error.is_none(), "{:?}", execution.error);
    let fault = &execution.faults[0];
    assert!(fault.verified_ms >= fault.healed_ms.map(|ms| ms + 15_000));
    let step = fixture.value(1, StepKind::Verified);
    assert_eq!(step["measured"]["unserved"], "producer-0");
}
