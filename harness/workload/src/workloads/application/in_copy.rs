//! Tells of an application that does not work in its containers. Without a fault, the harness's own
//! changes explain that as well as a bug does, so the application gets no blame.

use checker_base::text::{clip, visible};
use harness_base::containers::Deployment;
use harness_base::program::Log;

const LINES_SHOWN: usize = 10;
const LINE_LENGTH_MAX: usize = 200;

/// A clause with what went wrong, the application's last lines, and what the copy has changed.
pub(super) async fn failure(what: &str, deployment: &dyn Deployment, log: Option<&Log>) -> String {
    let mut text = format!("it did not work in the copy: {what}.");
    let lines = log.map(|log| log.last_lines(LINES_SHOWN));
    let lines = lines.unwrap_or_default();
    if !lines.is_empty() {
        text.push_str("\nIts last lines are:");
    }
    for line in lines.iter().rev() {
        text.push_str("\n  ");
        text.push_str(&visible(&clip(line, LINE_LENGTH_MAX)));
    }
    format!("{text}\n{}", deployment.account().await)
}
