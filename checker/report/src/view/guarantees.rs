//! The guarantees section: every anomaly that is checked, the result, and the amount of evidence.
//! Rows without a finding matter too: they show what was verified.

use checker_analysis::promise::Guarantee;
use checker_analysis::{REASON, anomalies};
use checker_base::text::{clip, count, plural};
use checker_history::{Function, History};

use crate::facts::Facts;
use crate::{glossary, witness};

/// One anomaly type.
pub struct Row {
    /// Name as in the verdict.
    pub name: String,
    /// What must not happen.
    pub what: String,
    /// The result as a class: `held`, `broken`, `allowed`, `unexercised`, `unchecked`.
    pub class: &'static str,
    /// The result in words, with a sign.
    pub result: String,
}

/// The anomalies that violate one guarantee.
pub struct Group {
    /// The guarantee.
    pub promise: &'static str,
    /// The amount of evidence.
    pub evidence: String,
    /// Anomalies.
    pub rows: Vec<Row>,
}

/// The section.
pub struct Guarantees {
    /// One group per guarantee.
    pub groups: Vec<Group>,
    /// The profile.
    pub profile: String,
    /// Found, but allowed: name, total, first witness.
    pub allowed: Vec<(String, String, String)>,
}

impl Guarantees {
    /// How many could not have failed in this run.
    pub fn unexercised(&self) -> usize {
        let rows = self.groups.iter().flat_map(|group| &group.rows);
        rows.filter(|row| row.class == "unexercised").count()
    }
}

/// The amount of each kind of evidence in the history.
struct Amounts {
    acknowledged: u64,
    delivered: u64,
    passes: u64,
    audits: u64,
    answers: u64,
    transactions: u64,
    group_operations: u64,
    healed: u64,
}

fn heading(guarantee: Guarantee) -> &'static str {
    match guarantee {
        Guarantee::Durability => "Acknowledged messages stay readable",
        Guarantee::UniqueOffsets => "One offset, one message",
        Guarantee::Replication => "All replicas hold the same log",
        Guarantee::Order => "Reads and writes keep their order",
        Guarantee::Integrity => "Only written messages are read",
        Guarantee::Watermarks => "High watermarks and leader epochs are consistent",
        Guarantee::TransactionsAndGroups => "Transactions and groups",
        Guarantee::Recovery => "The cluster recovers from faults",
    }
}

/// Describes the evidence for a guarantee, and returns whether there is any.
fn evidence(guarantee: Guarantee, a: &Amounts) -> (String, bool) {
    match guarantee {
        Guarantee::Durability => {
            let text = format!(
                "{} against {} and {}",
                plural(
                    a.acknowledged,
                    "acknowledged message",
                    "acknowledged messages"
                ),
                plural(a.delivered, "delivery", "deliveries"),
                plural(a.passes, "final read", "final reads")
            );
            (text, a.acknowledged > 0)
        }
        Guarantee::UniqueOffsets => {
            let text = format!(
                "offsets of {} and {}",
                plural(a.acknowledged, "acknowledgement", "acknowledgements"),
                plural(a.delivered, "delivery", "deliveries")
            );
            (text, a.acknowledged + a.delivered > 0)
        }
        Guarantee::Replication => {
            let text = plural(a.audits, "replica log", "replica logs");
            (text, a.audits > 1)
        }
        Guarantee::Order => {
            let text = format!(
                "{} and {} in sequence",
                plural(a.delivered, "delivery", "deliveries"),
                plural(a.acknowledged, "acknowledgement", "acknowledgements")
            );
            (text, a.delivered > 0)
        }
        Guarantee::Integrity => {
            let text = plural(a.delivered, "delivery", "deliveries");
            (format!("{text}, each with its checksum"), a.delivered > 0)
        }
        Guarantee::Watermarks => {
            let text = plural(a.answers, "ListOffsets response", "ListOffsets responses");
            (text, a.answers > 0)
        }
        Guarantee::TransactionsAndGroups => {
            let text = format!(
                "{}, {}",
                plural(a.transactions, "transaction", "transactions"),
                plural(a.group_operations, "group operation", "group operations")
            );
            (text, a.transactions + a.group_operations > 0)
        }
        Guarantee::Recovery => {
            let text = plural(a.healed, "fault healed", "faults healed");
            (text, a.healed > 0)
        }
    }
}

/// Builds the section.
pub fn guarantees(facts: &Facts<'_>) -> Guarantees {
    let amounts = amounts(facts);
    let all = anomalies::ALL.iter();
    let promised = all.filter_map(|one| Some((one.logs?.guarantee?, one.rank, one.name)));
    let mut promised: Vec<_> = promised.collect();
    promised.sort_unstable();
    let groups = promised.chunk_by(|a, b| a.0 == b.0).map(|of_one| {
        let guarantee = of_one[0].0;
        let (evidence, exercised) = evidence(guarantee, &amounts);
        let rows = of_one.iter().map(|(.., name)| row(facts, name, exercised));
        Group {
            promise: heading(guarantee),
            evidence,
            rows: rows.collect(),
        }
    });
    let mut groups: Vec<Group> = groups.collect();
    let listed = |name: &str| promised.iter().any(|&(.., known)| known == name);
    let others = facts.verdict.iter().flat_map(|verdict| {
        let found = verdict.anomalies.keys().chain(verdict.allowed.keys());
        found.filter(|name| !listed(name))
    });
    let rows: Vec<Row> = others.map(|name| row(facts, name, true)).collect();
    if !rows.is_empty() {
        groups.push(Group {
            promise: "Other findings",
            evidence: String::new(),
            rows,
        });
    }
    Guarantees {
        groups,
        profile: facts
            .verdict
            .map_or_else(String::new, |verdict| verdict.profile.clone()),
        allowed: allowed(facts),
    }
}

fn row(facts: &Facts<'_>, name: &str, exercised: bool) -> Row {
    let forbidden = facts.verdict.and_then(|verdict| {
        Some(count(witness::total(
            verdict,
            name,
            verdict.anomalies.get(name)?,
        )))
    });
    let allowed = facts.verdict.and_then(|verdict| {
        Some(count(witness::allowed_total(
            verdict,
            name,
            verdict.allowed.get(name)?,
        )))
    });
    let (class, result) = match (facts.verdict, forbidden, allowed) {
        (None, ..) => ("unchecked", "? not checked".to_owned()),
        (_, Some(total), _) => ("broken", format!("✖ found: {total}")),
        (_, _, Some(total)) => ("allowed", format!("○ found, allowed: {total}")),
        (Some(verdict), ..) => match verdict.not_checked.get(name) {
            Some(why) => ("unexercised", format!("– not checked: {}", clip(why, 200))),
            // A stored verdict may be older than `not-checked`.
            None if !exercised && verdict.not_checked.is_empty() => {
                ("unexercised", "– not checked".to_owned())
            }
            None => ("held", "✔ none found".to_owned()),
        },
    };
    let term = glossary::anomaly(name);
    Row {
        name: name.to_owned(),
        what: term.map_or_else(String::new, |term| term.what.to_owned()),
        class,
        result,
    }
}

fn allowed(facts: &Facts<'_>) -> Vec<(String, String, String)> {
    let found = facts.verdict.iter().flat_map(|verdict| {
        let all = verdict.allowed.iter();
        all.map(|(name, details)| {
            let total = count(witness::allowed_total(verdict, name, details));
            let first = witness::list(details).first().copied();
            let reason = first.and_then(|one| one[REASON]["says"].as_str());
            let mut first = first.map_or_else(String::new, |one| witness::sentence(name, one));
            first.extend(reason.map(|says| format!(" {}", clip(says, 1_000))));
            (name.clone(), total, first)
        })
    });
    found.collect()
}

fn amounts(facts: &Facts<'_>) -> Amounts {
    let history: &History = facts.history;
    let [.., delivered] = facts.rates.totals();
    let of = |wanted: Function| {
        let ops = history.ops().iter();
        ops.filter(|op| op.function == wanted).count() as u64
    };
    Amounts {
        acknowledged: facts.unseen.acknowledged_in_all(),
        delivered,
        passes: facts.passes(),
        audits: history.audits.len() as u64,
        answers: history.samples.len() as u64,
        transactions: of(Function::Txn),
        group_operations: of(Function::CommitOffsets) + of(Function::FetchOffsets),
        healed: facts
            .faults
            .iter()
            .filter(|fault| fault.took_effect() && fault.healed.is_some())
            .count() as u64,
    }
}
