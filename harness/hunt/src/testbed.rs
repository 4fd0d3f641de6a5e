//! Gives up on a test bed that fails again and again.

use checker_verdict::{Conclusion, Verdict};

const FAILURES_IN_A_ROW: u32 = 5;

#[derive(Default)]
pub(crate) struct Testbed {
    failures_in_a_row: u32,
}

impl Testbed {
    /// Takes note of a run. Fails if no further one is worth trying.
    pub fn note(&mut self, verdict: &Verdict) -> anyhow::Result<()> {
        match verdict.verdict {
            Conclusion::Infrastructure => self.failures_in_a_row += 1,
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
