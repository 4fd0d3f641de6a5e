//! Records the time in which the harness, its own processes or a broker could not run.

use std::convert::Infallible;

use checker_history::limits::STARVED;
use serde_json::json;

use super::Recorder;
use crate::starvation::{LEAST_FREEZE, TICK, total};

/// Records starved time as soon as it has passed, so that the checker does not count it either.
pub async fn record_starvation(recorder: &Recorder) -> Infallible {
    let mut recorded = total();
    loop {
        tokio::time::sleep(TICK).await;
        let lost = total().saturating_sub(recorded);
        if lost >= LEAST_FREEZE {
            let seconds = lost.as_secs_f64();
            let message =
                format!("the harness, a client or a broker could not run for {seconds:.1} s");
            recorder.observe_with(STARVED, message, json!({"seconds": seconds}));
            recorded += lost;
        }
    }
}
