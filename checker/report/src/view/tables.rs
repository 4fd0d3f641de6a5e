//! Tables of availability per fault and of errors by code.

use checker_base::text::{count, duration, moment};

use crate::data::availability::Recovery;
use crate::data::faults::DRAWN;
use crate::data::names::Names;
use crate::facts::Facts;

/// The impact of one fault.
pub struct AvailabilityRow {
    /// Its number, for highlighting.
    pub number: usize,
    /// Its kind.
    pub kind: String,
    /// Its targets.
    pub targets: String,
    /// When it took effect.
    pub from: String,
    /// When it was healed.
    pub until: String,
    /// Its duration.
    pub lasted: String,
    /// Operations invoked during it.
    pub ops: String,
    /// Messages acknowledged during it.
    pub acknowledged: String,
    /// The longest gap.
    pub gap: String,
    /// That gap's partition.
    pub gap_on: String,
    /// The time until the last gap ended.
    pub recovery: String,
    /// Leader changes.
    pub elections: String,
    /// Why it had no effect; empty if it had one.
    pub missed: &'static str,
}

/// The table.
pub struct AvailabilityTable {
    /// One row per fault.
    pub rows: Vec<AvailabilityRow>,
    /// The longest gap outside all faults, for comparison.
    pub outside: String,
}

/// Builds the table of faults.
pub fn availability(facts: &Facts<'_>) -> AvailabilityTable {
    let names = Names::new(facts.keys());
    let rows = facts.faults.iter().take(DRAWN).map(|fault| {
        let (from, until) = (fault.from().unwrap_or(0), fault.over(facts.end));
        let cost = facts.availability.cost(from, until);
        let inside = facts.availability.cost(from, fault.until(facts.end));
        // An election may begin before the effect is measured, and end after the healing.
        let injected = fault.asked.unwrap_or(from);
        AvailabilityRow {
            number: fault.number,
            kind: checker_verdict::fault_name(&fault.kind),
            targets: match &fault.role {
                Some(role) if fault.targets.is_empty() => role.clone(),
                Some(role) => format!("{role} → {}", fault.targets),
                None => fault.targets.clone(),
            },
            from: moment(from),
            until: fault
                .healed
                .map_or_else(|| "never healed".to_owned(), moment),
            lasted: duration(fault.until(facts.end) - from),
            ops: count(inside.ops),
            acknowledged: count(inside.acknowledged),
            gap: cost.gap.map_or_else(
                || format!("< {}", duration(facts.availability.floor)),
                |(_, gap)| duration(gap.length()),
            ),
            gap_on: cost
                .gap
                .map_or_else(String::new, |(key, _)| names.short(key).to_owned()),
            recovery: match cost.recovery {
                Recovery::AtOnce => "at once".to_owned(),
                Recovery::After(time) => duration(time),
                Recovery::Never => "never".to_owned(),
            },
            elections: count(facts.leaders.changes_within(injected, until)),
            missed: match (fault.took_effect(), fault.skipped) {
                (true, _) => "",
                (false, true) if fault.why_missed().is_some() => "missed its target",
                (false, true) => "skipped",
                (false, false) => "did not take effect",
            },
        }
    });
    AvailabilityTable {
        rows: rows.collect(),
        outside: outside(facts, &names),
    }
}

/// The longest gap that touches no fault.
fn outside(facts: &Facts<'_>, names: &Names<'_>) -> String {
    let gaps = facts.availability.keys.iter().enumerate();
    let free = gaps.flat_map(|(key, gaps)| gaps.iter().map(move |gap| (key, *gap)));
    let longest = free
        .filter(|(_, gap)| {
            facts.faults.iter().all(|fault| {
                let from = fault.asked.or(fault.effective).unwrap_or(i64::MAX);
                gap.until <= from || gap.from >= fault.over(facts.end)
            })
        })
        .max_by_key(|(key, gap)| (gap.length(), std::cmp::Reverse(*key)));
    match longest {
        None => format!(
            "Outside faults there was no gap of {} or more.",
            duration(facts.availability.floor)
        ),
        Some((key, gap)) => format!(
            "Outside faults the longest gap was {}, on {} at {}.",
            duration(gap.length()),
            names.short(checker_history::KeyId(key as u32)),
            moment(gap.from)
        ),
    }
}

/// One code.
pub struct ErrorView {
    /// The operation.
    pub function: String,
    /// The code.
    pub code: String,
    /// Certainly failed.
    pub fail: String,
    /// May have happened.
    pub info: String,
    /// Succeeded despite the error.
    pub ok: String,
    /// The first and last occurrence.
    pub when: String,
    /// A sample error message.
    pub message: String,
}

/// The table of errors.
pub struct ErrorTable {
    /// By code.
    pub rows: Vec<ErrorView>,
    /// A summary of the sends' outcomes.
    pub summary: String,
}

/// Builds the table of errors.
pub fn errors(facts: &Facts<'_>) -> ErrorTable {
    let rows: Vec<ErrorView> = facts
        .errors
        .iter()
        .map(|row| ErrorView {
            function: row.function.clone(),
            code: row.code.clone(),
            fail: count(row.fail),
            info: count(row.info),
            ok: count(row.ok),
            when: format!("{} – {}", moment(row.first), moment(row.last)),
            message: row.message.clone(),
        })
        .collect();
    let [ok, info, fail, _] = facts.rates.totals();
    let all = ok + info + fail;
    let summary = match (all, info * 10 > all) {
        (0, _) => "No message was sent.".to_owned(),
        (all, weak) => format!(
            "Of {} messages sent, {} were acknowledged, {} definitely failed, and {} were \
             indeterminate.{}",
            count(all),
            count(ok),
            count(fail),
            count(info),
            match weak {
                true =>
                    " More than one in ten is indeterminate. That weakens the test, because only \
                     an acknowledged message can be proven lost.",
                false => "",
            }
        ),
    };
    ErrorTable { rows, summary }
}
