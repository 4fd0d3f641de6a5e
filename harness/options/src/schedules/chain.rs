//! Reads, checks and writes the `[[chain]]` tables of a schedule file.

use harness_base::source::{Parsed, SourceError, Text};
use nemesis_core::{Chain, Target, Timing, Trigger};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use toml::Spanned;
use toml::de::DeValue;

use super::fault::{self, Milliseconds};
use super::{Entry, Limits, tables};

/// The default of `timeout-ms`.
const TIMEOUT_MS: u32 = 10_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Header {
    at_ms: Milliseconds,
    #[serde(default)]
    partition: u32,
    timeout_ms: Option<Milliseconds>,
    #[serde(default)]
    fault: Vec<IgnoredAny>,
}

/// What a fault has only in a chain.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Triggers {
    when: Option<Spanned<Trigger>>,
    wait_ms: Option<Milliseconds>,
    until: Option<Spanned<Trigger>>,
}

/// Reads the chain with this index, and appends its faults to `entries`.
pub(super) fn read(
    text: Text<'_>,
    written: &Spanned<DeValue<'_>>,
    index: usize,
    entries: &mut Vec<Entry>,
) -> Parsed<Chain> {
    let header: Header = text.deserialize_part(written)?;
    if header.fault.is_empty() {
        let why = "this chain has no fault; write them as [[chain.fault]]";
        return Err(text.error_at(written.span(), why));
    }
    for written in tables(written.get_ref().get("fault")) {
        let mut entry = fault::read(text, written, Some(header.at_ms))?;
        entry.chain = Some((index, timing(text, text.deserialize_part(written)?)?));
        entries.push(entry);
    }
    let timeout_ms = header.timeout_ms.map_or(TIMEOUT_MS, |ms| ms.0);
    Ok(Chain::new(header.partition, timeout_ms.into()))
}

fn timing(text: Text<'_>, triggers: Triggers) -> Parsed<Timing> {
    let checked = |name: &str, given: Option<Spanned<Trigger>>, fits: fn(Trigger) -> bool| {
        if let Some(unfit) = given.as_ref().filter(|given| !fits(*given.get_ref())) {
            let fitting = Trigger::ALL.iter().filter(|trigger| fits(**trigger));
            let names: Vec<_> = fitting.map(|trigger| json!(trigger).to_string()).collect();
            let why = format!("`{name}` must be one of {}", names.join(", "));
            return Err(text.error_at(unfit.span(), why));
        }
        Ok(given.map(Spanned::into_inner))
    };
    let mut timing = Timing::default();
    timing.when = checked("when", triggers.when, Trigger::can_start)?.unwrap_or_default();
    timing.wait_ms = triggers.wait_ms.map_or(0, |ms| ms.0.into());
    timing.until = checked("until", triggers.until, Trigger::can_end)?;
    Ok(timing)
}

pub(super) fn check(
    text: Text<'_>,
    entries: &[Entry],
    chains: &[Chain],
    limits: &Limits,
) -> Result<(), SourceError> {
    for entry in entries {
        let (action, last) = (&entry.fault.action, limits.partitions.saturating_sub(1));
        let index = entry.chain.map(|it| it.0);
        let first = entries.iter().find(|it| it.chain.map(|it| it.0) == index);
        let what = match index.map(|it| chains[it].partition) {
            Some(_) if first.is_some_and(|it| it.fault.topic != entry.fault.topic) => {
                "a chain watches one topic, so give all its faults the same `topic`".to_owned()
            }
            None if matches!(action.target(), Some(Target::Replica { .. })) => {
                "the role `replica` exists only in a [[chain]]".to_owned()
            }
            Some(_) if !action.kind().can_be_chained() => format!(
                "{} cannot be part of a chain; write it as a [[fault]]",
                action.kind()
            ),
            Some(partition) if partition > last => format!(
                "this fault's chain watches partition {partition}, but the partitions are 0 to \
                 {last} (--partitions)"
            ),
            _ => continue,
        };
        return Err(text.error_at(entry.target.clone(), what));
    }
    Ok(())
}

pub(super) fn header(chain: &Chain, at_ms: u64) -> String {
    let (partition, timeout_ms) = (chain.partition, chain.timeout_ms);
    format!("\n[[chain]]\nat-ms = {at_ms}\npartition = {partition}\ntimeout-ms = {timeout_ms}")
}

pub(super) fn fault_header(timing: &Timing) -> String {
    let mut lines = vec!["[[chain.fault]]".to_owned()];
    let when = Some(timing.when).filter(|it| *it != Trigger::PreviousFault);
    lines.extend(when.map(|it| format!("when = {}", json!(it))));
    lines.extend((timing.wait_ms > 0).then(|| format!("wait-ms = {}", timing.wait_ms)));
    lines.extend(timing.until.map(|it| format!("until = {}", json!(it))));
    lines.join("\n")
}
