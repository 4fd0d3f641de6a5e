//! What becomes of a pod's results when its command has ended.
//!
//! A finished pod has no files any more, but it still has its log. So without a launcher, the
//! results are printed there. A pod whose results are too large for that waits for a launcher.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use harness_base::interrupt;

use super::state;
use crate::pods::archive;
use crate::pods::protocol::{Assignment, JOURNAL, LOG_MARK, OVERTIME, RESULTS, parse_journal};

/// By default a kubelet rotates a log at 10 MiB, and `kubectl logs` shows only the newest part.
const LOG_BYTES: usize = 8 << 20;
/// The settings, the schedule and the verdict of a run are smaller than this.
const SMALL_FILE_BYTES: u64 = 512 << 10;
/// A pod stops waiting this long before the Job's deadline, which would delete it with its log.
const BEFORE_DEADLINE: Duration = Duration::from_secs(300);
/// Lets the launcher's last call return before the container ends.
const LAST_CALL: Duration = Duration::from_secs(1);

pub fn hand_over(assignment: &Assignment) -> anyhow::Result<()> {
    state::wait_until(|| state::is_all_acknowledged() || state::is_launcher_gone(assignment));
    let mut text = results_as_text(0, u64::MAX)?;
    if text.len() > LOG_BYTES {
        text = results_as_text(state::acknowledged_position(), u64::MAX)?;
    }
    if text.len() > LOG_BYTES {
        to_stderr!("the results are too large for this log, so they wait for `harness collect`");
        let latest = assignment.time + OVERTIME - BEFORE_DEADLINE;
        state::wait_until(|| {
            state::is_all_acknowledged()
                || interrupt::is_interrupted()
                || assignment.elapsed() > latest
        });
        text = results_as_text(state::acknowledged_position(), SMALL_FILE_BYTES)?;
    }
    std::io::stdout().write_all(text.as_bytes())?;
    std::thread::sleep(LAST_CALL);
    Ok(())
}

/// The folders that the journal names after `position`, and then the whole journal.
fn results_as_text(position: u64, largest_file_bytes: u64) -> anyhow::Result<String> {
    let line_of =
        |name: &str, bytes| format!("{LOG_MARK} {name} {}\n", BASE64_STANDARD.encode(bytes));
    let mut text = String::new();
    if !state::is_all_acknowledged() {
        let lines = parse_journal(&state::read_journal(position)?, position)?;
        for name in BTreeSet::from_iter(lines.iter().flat_map(|line| line.message.folders())) {
            let packed = archive::pack(Path::new(RESULTS), &name, largest_file_bytes)?;
            text += &line_of(&name, packed);
        }
    }
    Ok(text + &line_of(JOURNAL, archive::compress(&state::read_journal(0)?)?))
}
