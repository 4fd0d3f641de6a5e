//! Tables of availability per fault and of errors by code.

use crate::data::faults::{OnAxis, ns};
use checker_analysis::timeline::Fault;
use checker_base::text::{count, duration, moment};

use crate::data::availability::Recovery;

use crate::data::names::Names;
use crate::facts::Facts;

/// The impact of one fault.
pub struct AvailabilityRow {
    /// Its position, for highlighting.
    pub position: u32,
    /// `fault 3 (kill)`
    pub label: String,
    /// Whether the first incident names it.
    pub is_suspect: bool,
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
    /// One row per fault that has acted.
    pub rows: Vec<AvailabilityRow>,
    /// The others, each with the reason.
    pub skipped: Vec<String>,
    /// The longest gap outside all faults, for comparison.
    pub outside: String,
}

/// Builds the table of faults.
pub fn availability(facts: &Facts<'_>) -> AvailabilityTable {
    let names = Names::new(facts.keys());
    let (faults, suspects) = (facts.time_axis().faults, facts.time_axis().suspects);
    let windows = facts.verdict.map_or(&[][..], |verdict| &verdict.faults);
    let acted = faults
        .iter()
        .enumerate()
        .filter(|(_, fault)| fault.has_acted());
    let rows = acted.map(|(at, fault)| {
        let from = fault.injected().or(fault.began.ns()).unwrap_or(0);
        let from = ns(fault.effective).unwrap_or(from);
        let cost = facts.availability.cost(from, fault.ceased(facts.end));
        AvailabilityRow {
            position: fault.position,
            label: fault.label(),
            is_suspect: suspects.contains(&fault.id),
            targets: targets(fault),
            from: moment(from),
            until: ns(fault.healed).map_or_else(|| "never healed".to_owned(), moment),
            lasted: duration(fault.until(facts.end) - from),
            ops: count(cost.ops),
            acknowledged: count(
                windows
                    .get(at)
                    .map_or(cost.acknowledged, |window| window.acknowledged),
            ),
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
            elections: count(
                windows
                    .get(at)
                    .map_or(fault.leader_changes, |window| window.leader_changes),
            ),
            missed: match (fault.took_effect(), fault.skipped) {
                (true, _) => "",
                (false, true) => "missed its target",
                (false, false) => "did not take effect",
            },
        }
    });
    let with_reason = |fault: &Fault| {
        let why = fault.why_skipped().unwrap_or("it found no target");
        format!("{}: {}", fault.label(), checker_base::text::clip(why, 200))
    };
    AvailabilityTable {
        rows: rows.collect(),
        skipped: faults
            .iter()
            .filter(|fault| !fault.has_acted())
            .map(with_reason)
            .collect(),
        outside: outside(facts, &names),
    }
}

/// `leader of t-0 → broker 2`
pub fn targets(fault: &Fault) -> String {
    let mut parts = Vec::from_iter(fault.role());
    parts.extend(Some(fault.targets_in_words()).filter(|targets| !targets.is_empty()));
    parts.join(" → ")
}

/// The longest gap that touches no fault.
fn outside(facts: &Facts<'_>, names: &Names<'_>) -> String {
    let gaps = facts.availability.keys.iter().enumerate();
    let free = gaps.flat_map(|(key, gaps)| gaps.iter().map(move |gap| (key, *gap)));
    let longest = free
        .filter(|(_, gap)| {
            facts
                .faults
                .iter()
                .filter(|fault| fault.has_acted())
                .all(|fault| {
                    let from = fault.injected().unwrap_or(i64::MAX);
                    gap.until <= from || gap.from >= fault.ceased(facts.end)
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
