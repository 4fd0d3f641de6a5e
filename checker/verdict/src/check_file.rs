//! Checks a file or a stream: whole if it fits into memory, otherwise in parts.

use std::io::Read;
use std::path::Path;

use checker_base::{CheckError, Options, memory};
use checker_history::History;
use checker_history::read::{STDIN, read_parallel, read_part};
use checker_history::select::Selection;

use crate::{Verdict, check, in_parts};

/// Checks a history file, the history of a run's folder, or standard input (`-`). A file that does
/// not fit into memory ([`Options::memory`]) is read once for each subset of its keys. Anomalies
/// that span subsets are not searched for, and the verdict reports that.
///
/// # Errors
/// [`CheckError`] if the history cannot be read or an option names something that does not exist.
/// Anomalies in the history are not errors: they are part of the verdict.
pub fn check_path(path: &Path, options: &Options) -> Result<Verdict, CheckError> {
    let bound = bound(options);
    let part = read_part(path, Selection::new(bound, None))?;
    let again = (path != Path::new(STDIN)).then_some(path);
    check_parts(part, again, options, bound)
}

/// Checks a history from any reader; errors refer to it as `name`. If it does not fit into memory,
/// only some keys are checked, and the verdict reports the others.
///
/// # Errors
/// As [`check_path`].
pub fn check_reader(
    reader: impl Read,
    name: &str,
    options: &Options,
) -> Result<Verdict, CheckError> {
    let bound = bound(options);
    let part = read_parallel(reader, name, Selection::new(bound, None))?;
    check_parts(part, None, options, bound)
}

/// The memory limit of a check, in bytes.
pub fn bound(options: &Options) -> usize {
    let bound = options.memory.unwrap_or_else(memory::available);
    usize::try_from(bound).unwrap_or(usize::MAX)
}

/// Checks the loaded part, and the remaining keys if the file can be read again.
fn check_parts(
    (history, selection): (History, Selection),
    again: Option<&Path>,
    options: &Options,
    bound: usize,
) -> Result<Verdict, CheckError> {
    if selection.whole() {
        return check(&history, options);
    }
    let first = in_parts::Part { history, selection };
    in_parts::check_rest(first, again, options, bound)
}
