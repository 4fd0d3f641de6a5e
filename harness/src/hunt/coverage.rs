//! What a hunt has covered: as counts for its summary, and as lists for the index.

use std::collections::BTreeMap;
use std::fmt::{self, Formatter};
use std::path::Path;

use checker_base::text::plural;
use harness_base::output;
use harness_base::program::quoted;
use harness_hunt::hunt::{Clients, Summary};
use harness_run::results::stored::coverage::{Coverage, SCHEMA};

/// Stores the lists under `name`, which no other hunt in the folder `out` has.
pub(super) fn store(summary: &Summary, findings: Vec<String>, out: &Path, name: &str) {
    let mut coverage = Coverage {
        schema: SCHEMA,
        ended: format!("{:.0}", jiff::Timestamp::now()),
        seed: summary.seed,
        runs: summary.runs,
        faults: summary.faults.clone(),
        ..Coverage::default()
    };
    coverage.accepted.clone_from(&summary.accepted);
    coverage.findings = findings;
    // The hunt of an application says nothing about the broker's features.
    if summary.application.is_none() {
        let clients = summary.clients.clone();
        coverage.situations.clone_from(&summary.situations);
        coverage.workloads = clients.workloads;
        coverage.actions = clients.actions;
        coverage.unused_apis = clients.unused_apis;
        coverage.unused_versions = clients.unused_versions;
        coverage.unvaried_fields = clients.unvaried_fields;
        coverage.unvaried_topic_settings = clients.unvaried_topic_settings;
        coverage.refused = clients.refused;
    }
    if let Err(error) = coverage.write(out, name) {
        output::report_unwritten(format!("the hunt's coverage cannot be written: {error:#}"));
    }
}

pub(super) fn write_counts(f: &mut Formatter<'_>, summary: &Summary) -> fmt::Result {
    match &summary.application {
        Some(sentence) => writeln!(f, "{sentence}")?,
        None => {
            writeln!(
                f,
                "Covered: {} situations, and {} actions of clients in {}. The index lists them.",
                share_above_zero(&summary.situations),
                share_above_zero(&summary.clients.actions),
                plural(summary.clients.workloads, "workload", "workloads"),
            )?;
            write_gaps(f, &summary.clients)?;
        }
    }
    write_faults(f, summary)?;
    write_points(f, summary)
}

/// `16 of 22`
pub(super) fn share_above_zero(counts: &BTreeMap<String, u64>) -> String {
    let above_zero = counts.values().filter(|count| **count > 0).count();
    format!("{above_zero} of {}", counts.len())
}

fn write_gaps(f: &mut Formatter<'_>, clients: &Clients) -> fmt::Result {
    let counted = |count: usize, one, many| plural(count as u64, one, many);
    let versions = clients.unused_versions.values().map(Vec::len).sum();
    let fields = clients.unvaried_fields.values().map(Vec::len).sum();
    let settings = clients.unvaried_topic_settings.len();
    // A hunt that has run nothing has not listed these.
    if clients.workloads > 0 {
        writeln!(
            f,
            "Never used: {} and {} of others. Never varied: {} and {}.",
            counted(clients.unused_apis.len(), "API", "APIs"),
            counted(versions, "version", "versions"),
            counted(fields, "field", "fields"),
            counted(settings, "topic setting", "topic settings"),
        )?;
    }
    let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (setting, why) in &clients.refused {
        by_reason.entry(why).or_default().push(setting);
    }
    for (why, settings) in by_reason {
        writeln!(f, "Not drawn again: {} ({why}).", settings.join(", "))?;
    }
    Ok(())
}

fn write_faults(f: &mut Formatter<'_>, summary: &Summary) -> fmt::Result {
    if summary.faults.is_empty() {
        return Ok(());
    }
    let faults = plural(summary.faults.values().sum(), "fault", "faults");
    let changes = plural(summary.leader_changes, "leader change", "leader changes");
    writeln!(
        f,
        "{faults} took effect, and the first workloads saw {changes}."
    )
}

fn write_points(f: &mut Formatter<'_>, summary: &Summary) -> fmt::Result {
    let (Some(points), Some(ledger)) = (&summary.points, &summary.ledger) else {
        return Ok(());
    };
    writeln!(
        f,
        "Brokers crashed at {} of {} points that change their data. Of all {} points, {} got an \
         I/O error, and threads were parked at {}. To continue: --ledger {}",
        points.crashed,
        points.changing,
        points.seen,
        points.failed,
        points.parked,
        quoted(&ledger.display().to_string())
    )
}
