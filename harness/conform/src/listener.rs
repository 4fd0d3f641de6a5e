//! What the suite needs of the run that it is part of.

use async_trait::async_trait;
use checker_history::conformance::CaseResult;
use harness_base::history::Proof;

/// What became of the first topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Creation {
    Succeeded,
    /// The user lacks the right.
    Denied,
}

/// What the suite needs of the run that it is part of.
#[async_trait(?Send)]
pub trait Listener {
    fn record(&mut self, result: CaseResult);

    /// Starts the brokers again that have exited. Returns whether there were any.
    async fn restart_exited(&mut self) -> bool;

    /// Records something that a reader of the verdict should know.
    fn note(&mut self, _sentence: String) {}

    /// Records that a broker no longer responds, and that no single case is to blame.
    async fn report_outage(&mut self, _proof: Proof) {}

    /// Fails if the user lacks a right without which the cases cannot run or be removed. `topic`
    /// is the first of their topics.
    async fn check_rights(&mut self, _topic: &str, _creation: Creation) -> anyhow::Result<()> {
        Ok(())
    }

    /// Whether the topics have to be deleted at the end, because the cluster outlives the run.
    fn removes_topics(&self) -> bool {
        false
    }

    /// Whether a selection of cases must end as in a full run. That takes further cases, and
    /// nothing is recorded before the last of them.
    fn needs_results_of_full_run(&self) -> bool {
        true
    }

    /// From then on no case begins. Those that have begun still leave their groups.
    fn is_interrupted(&self) -> bool {
        false
    }
}
