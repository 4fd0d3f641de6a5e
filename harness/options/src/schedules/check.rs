//! Checks that a run can execute a schedule: its nodes and partitions exist, the runtime supports
//! its faults, and the executor can keep its timing.

use nemesis_core::{FaultKind, Layout, Platform, Target};

use super::{Entry, Limits};
use harness_base::source::{SourceError, Text};

pub(super) fn check(
    text: Text<'_>,
    entries: &[Entry],
    limits: &Limits,
    layout: &Layout,
) -> Result<(), SourceError> {
    for entry in entries {
        offered(text, entry, limits.platform)?;
        check_target(text, entry, limits, layout)?;
        let ends_ms = entry.fault.at_ms + entry.fault.for_ms;
        // The main phase waits for a chain, whose length is not known in advance.
        if ends_ms > limits.main_ms && entry.chain.is_none() {
            let (ends, main) = (seconds(ends_ms), seconds(limits.main_ms));
            let what = format!(
                "this fault ends at {ends} s, after the main phase of {main} s; make `for-ms` \
                 smaller or --time larger"
            );
            return Err(text.error_at(entry.length.clone(), what));
        }
    }
    let timed = Vec::from_iter(entries.iter().filter(|it| it.chain.is_none()).cloned());
    nested(text, &timed)?;
    if layout.has_shared_storage {
        return Ok(());
    }
    keeps_a_copy(text, entries)
}

fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

fn offered(text: Text<'_>, entry: &Entry, platform: Platform) -> Result<(), SourceError> {
    let kind = entry.fault.action.kind();
    if kind.fidelity(platform).is_some() {
        return Ok(());
    }
    let platforms: Vec<&str> = kind
        .platforms()
        .filter(|it| *it != Platform::External)
        .map(Platform::name)
        .collect();
    let fix = if platforms.is_empty() {
        "no runtime supports it".to_owned()
    } else {
        format!("it needs --runtime {}", platforms.join(" or "))
    };
    let here = platform.name();
    let what = format!("the runtime {here} does not offer {kind}; {fix}");
    Err(text.error_at(entry.target.clone(), what))
}

fn check_target(
    text: Text<'_>,
    entry: &Entry,
    limits: &Limits,
    layout: &Layout,
) -> Result<(), SourceError> {
    let action = &entry.fault.action;
    let no_coordinator = match action.target() {
        Some(Target::GroupCoordinator) => limits.no_group,
        Some(Target::TransactionCoordinator) => limits.no_transactions,
        _ => None,
    };
    let result = match no_coordinator {
        Some(why) => Err(why.to_owned()),
        None => layout.check(action, limits.partitions),
    };
    result.map_err(|why| text.error_at(entry.target.clone(), why))
}

/// Overlapping faults must nest: healing cannot be verified while a later fault is still active.
fn nested(text: Text<'_>, entries: &[Entry]) -> Result<(), SourceError> {
    for (at, later) in entries.iter().enumerate() {
        let begins = later.fault.at_ms;
        let across = entries[..at].iter().find(|earlier| {
            let ends = earlier.fault.at_ms + earlier.fault.for_ms;
            begins < ends && !earlier.fault.holds_around(&later.fault)
        });
        if let Some(earlier) = across {
            let (line, id) = (text.line(&earlier.whole), earlier.fault.id);
            let what = format!(
                "this fault begins while fault {id} (line {line}) is active, but is not nested in \
                 it; start it after that fault, or start it later and end it no later. Only the \
                 faults of a [[chain]] overlap freely"
            );
            return Err(text.error_at(later.length.clone(), what));
        }
    }
    Ok(())
}

/// A broker with a new disk catches up only after the outermost fault or the chain is healed. Until
/// then no other fault may destroy data, or a correct cluster could lose all copies.
fn keeps_a_copy(text: Text<'_>, entries: &[Entry]) -> Result<(), SourceError> {
    use FaultKind::{
        BitFlip, Blackout, LoseUnsynced, NewDisk, PowerLossAtPoint, TornWrites, Truncation,
    };
    let destructive = [
        NewDisk,
        LoseUnsynced,
        TornWrites,
        PowerLossAtPoint,
        Blackout,
        BitFlip,
        Truncation,
    ];
    let outermost = |entry: &Entry| {
        let mut timed = entries.iter().filter(|other| other.chain.is_none());
        let outer = timed.find(|other| other.fault.holds_around(&entry.fault));
        outer.unwrap_or(entry).fault.id
    };
    let overlap = |one: &Entry, other: &Entry| match (one.chain, other.chain) {
        (None, None) => outermost(one) == outermost(other),
        (Some((chain, _)), Some((other_chain, _))) => chain == other_chain,
        _ => false,
    };
    let kind = |entry: &Entry| entry.fault.action.kind();
    for new_disk in entries.iter().filter(|entry| kind(entry) == NewDisk) {
        let rival = entries.iter().find(|other| {
            other.fault.id != new_disk.fault.id
                && destructive.contains(&kind(other))
                && overlap(other, new_disk)
        });
        if let Some(rival) = rival {
            let what = format!(
                "new-disk and {} (line {}) together can destroy every copy of a record; put one \
                 after the other, and not inside the same fault or chain",
                kind(rival),
                text.line(&rival.whole)
            );
            return Err(text.error_at(new_disk.target.clone(), what));
        }
    }
    Ok(())
}
