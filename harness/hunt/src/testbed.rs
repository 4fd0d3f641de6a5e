//! Gives up on a test bed that fails again and again.

use std::time::Instant;

use checker_verdict::Conclusion;

use crate::Ran;

const FAILURES_IN_A_ROW: u32 = 5;

#[derive(Default)]
pub(crate) struct Testbed {
    failures_in_a_row: u32,
    last_failure: Option<Instant>,
}

impl Testbed {
    /// Takes note of a run. Fails if no further one is worth trying.
    pub fn note(&mut self, ran: &Ran) -> anyhow::Result<()> {
        let verdict = &ran.outcome.verdict;
        match verdict.verdict {
            // One mishap may end the runs of all clusters.
            Conclusion::Infrastructure if Some(ran.start.clock) < self.last_failure => {}
            Conclusion::Infrastructure => {
                self.failures_in_a_row += 1;
                self.last_failure = Some(Instant::now());
            }
            _ => self.failures_in_a_row = 0,
        }
        anyhow::ensure!(
            self.failures_in_a_row < FAILURES_IN_A_ROW,
            "the test bed failed in {FAILURES_IN_A_ROW} runs in a row: {}",
            verdict.sentence
        );
        Ok(())
    }
}
