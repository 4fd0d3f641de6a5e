//! Reads, checks and writes the `[[chain]]` tables of a schedule file.

use harness_base::source::{SourceError, Text};
use nemesis_core::{Chain, Target, Timing, Trigger};
use serde_json::json;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::fault::{self, json_of, milliseconds};
use super::{Entry, Limits, tables};

const FIELDS: [&str; 4] = ["at-ms", "partition", "timeout-ms", "fault"];
/// The default of `timeout-ms`.
const TIMEOUT_MS: u64 = 10_000;

/// Reads the chain with this index, and appends its faults to `entries`.
pub(super) fn read(
    text: Text<'_>,
    written: &Spanned<DeValue<'_>>,
    index: usize,
    entries: &mut Vec<Entry>,
) -> Result<Chain, SourceError> {
    let wrong = |what: &str| text.error_at(written.span(), what);
    let table = written.get_ref().as_table();
    let table = table.ok_or_else(|| wrong("a chain must be a table"))?;
    if let Some(key) = table.keys().find(|it| !FIELDS.contains(&&**it.get_ref())) {
        return Err(text.unknown(key.span(), "chain field", key.get_ref(), FIELDS));
    }
    let at_ms = time(text, table, "at-ms")?.ok_or_else(|| wrong("this chain lacks `at-ms`"))?;
    let partition = table.get("partition").map_or(Ok(0), |value| {
        let number = json_of(value).as_u64().and_then(|it| it.try_into().ok());
        number.ok_or_else(|| text.error_at(value.span(), "`partition` must be a number from 0 up"))
    })?;
    let faults = tables(text, table, "fault", "chain.fault")?;
    if faults.is_empty() {
        return Err(wrong(
            "this chain has no fault; write them as [[chain.fault]]",
        ));
    }
    for written in faults {
        let mut entry = fault::read(text, written, Some(at_ms))?;
        let table = written.get_ref().as_table();
        entry.chain = table.map(|it| Ok((index, timing(text, it)?))).transpose()?;
        entries.push(entry);
    }
    let timeout_ms = time(text, table, "timeout-ms")?.unwrap_or(TIMEOUT_MS);
    Ok(Chain::new(partition, timeout_ms))
}

fn time(text: Text<'_>, table: &DeTable<'_>, name: &str) -> Result<Option<u64>, SourceError> {
    let value = table.get(name);
    value.map(|it| milliseconds(text, name, it)).transpose()
}

fn timing(text: Text<'_>, table: &DeTable<'_>) -> Result<Timing, SourceError> {
    let trigger = |name: &str, fits: fn(Trigger) -> bool| {
        let read = table.get(name).map(|value| {
            let read = serde_json::from_value::<Trigger>(json_of(value));
            read.ok().filter(|it| fits(*it)).ok_or_else(|| {
                let fitting = Trigger::ALL.iter().filter(|it| fits(**it));
                let names = Vec::from_iter(fitting.map(|it| json!(it).to_string()));
                text.error_at(
                    value.span(),
                    format!("`{name}` must be one of {}", names.join(", ")),
                )
            })
        });
        read.transpose()
    };
    let mut timing = Timing::default();
    timing.when = trigger("when", Trigger::can_start)?.unwrap_or_default();
    timing.wait_ms = time(text, table, "wait-ms")?.unwrap_or(0);
    timing.until = trigger("until", Trigger::can_end)?;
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
