//! The last message of an interrupted harness: what it leaves behind, and how to remove that.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{IsTerminal as _, Write as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::invocation::program_name;
use crate::output::{ERASE_LINE, for_the_log};
use crate::program::quoted;
use crate::threads::lock;

/// Something that no file in a results folder records.
#[derive(Clone, Debug)]
pub enum Leftover {
    /// What `harness heal` finds in the container engine, with any `--out`.
    InEngine(String),
    /// What `harness heal` does not undo, and what the user can do about it.
    ForTheUser(String),
}

/// Describes what `harness heal` would find in a results folder.
type List = fn(&Path) -> Vec<String>;

static FOLDERS: Mutex<BTreeMap<PathBuf, List>> = Mutex::new(BTreeMap::new());
static REMINDERS: Mutex<BTreeMap<u64, Leftover>> = Mutex::new(BTreeMap::new());

/// Makes the last message name what `list` then finds in the results folder `out`.
pub fn report_on_folder(out: &Path, list: List) {
    let out = std::path::absolute(out).unwrap_or_else(|_| out.to_owned());
    lock(&FOLDERS).insert(out, list);
}

/// Keeps a [`Leftover`] in the last message until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Reminder(u64);

pub fn remind_of(leftover: Leftover) -> Reminder {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    lock(&REMINDERS).insert(number, leftover);
    Reminder(number)
}

impl Drop for Reminder {
    fn drop(&mut self) {
        lock(&REMINDERS).remove(&self.0);
    }
}

/// Prints what is left. If nothing is, it says so only if `is_expected`.
pub(super) fn report(killed_commands: &[String], is_expected: bool) {
    let mut in_engine = Vec::new();
    let mut for_the_user = Vec::new();
    for leftover in lock(&REMINDERS).values().cloned() {
        match leftover {
            Leftover::InEngine(what) => in_engine.push(what),
            Leftover::ForTheUser(what) => for_the_user.push(what),
        }
    }
    let mut for_heal = heal_section(&in_engine, None);
    for (out, list) in lock(&FOLDERS).clone() {
        for_heal.extend(heal_section(&list(&out), Some(&out)));
    }
    let killed = |name| format!("interrupted: killed {name}, which may have done part of its work");
    let mut lines = Vec::from_iter(killed_commands.iter().map(killed));
    if for_heal.is_empty() && is_expected {
        lines.push("interrupted: nothing is left for `harness heal` to remove".to_owned());
    }
    lines.extend(for_heal);
    if !for_the_user.is_empty() {
        lines.push("`harness heal` does not undo this:".to_owned());
        lines.extend(for_the_user.iter().map(|what| format!("  {what}")));
    }
    if !lines.is_empty() {
        print(&for_the_log(lines.join("\n")));
    }
}

fn heal_section(leftovers: &[String], out: Option<&Path>) -> Vec<String> {
    if leftovers.is_empty() {
        return Vec::new();
    }
    let mut program = program_name();
    // Otherwise it is a name on the PATH, or a command line of cargo.
    if Path::new(&program).is_file() {
        program = quoted(&program);
    }
    let flag = |out: &Path| format!(" --out {}", quoted(&out.to_string_lossy()));
    let flag = out.map(flag).unwrap_or_default();
    let mut lines = vec!["interrupted: `harness heal` still has to remove".to_owned()];
    lines.extend(leftovers.iter().map(|what| format!("  {what}")));
    lines.push(format!("run: {program} heal{flag}"));
    lines
}

/// Writes to standard error without its lock, which a blocked thread may hold.
fn print(text: &str) {
    let stderr = std::io::stderr();
    let erase = if stderr.is_terminal() { ERASE_LINE } else { "" };
    if let Ok(descriptor) = stderr.as_fd().try_clone_to_owned() {
        // There is nowhere to report a failure.
        let _ = File::from(descriptor).write_all(format!("{erase}{text}\n").as_bytes());
    }
}
