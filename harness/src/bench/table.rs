//! Formats results: one line per case during the benchmark, and a Markdown page at the end.

use std::fmt::Write as _;

use super::floor::Floor;
use super::groups::Timed;
use super::load::Measured;
use super::results::Report;

fn base(replication_factor: i16) -> String {
    format!(
        "Base case: acks=all, 1,000 bytes, 6 partitions, replication factor {replication_factor}, \
         4 producers, as fast as the client's queue allows. Every other case changes one thing."
    )
}

pub fn line(measured: &Measured) -> String {
    format!(
        "{:28} {:>9.0} msg/s {:>7.1} MB/s   p50 {:>7.1} ms  p99 {:>7.1} ms  \
         max {:>7.1} ms{}{}",
        measured.case.title(),
        measured.messages_per_second,
        measured.megabytes_per_second,
        measured.p50_ms,
        measured.p99_ms,
        measured.max_ms,
        measured
            .read_per_second
            .map_or_else(String::new, |read| format!("  read {read:.0}/s")),
        match measured.failed {
            0 => String::new(),
            failed => format!("  {failed} FAILED"),
        },
    )
}

pub fn floor_line(floor: &Floor) -> String {
    format!(
        "The floor, a plain relay with three copies: {:.1} MB/s and {:.4} CPU s/MB.",
        floor.megabytes_per_second, floor.cpu_per_mb
    )
}

pub fn group_line(timed: &Timed) -> String {
    let timed = timed.begin_to_commit.as_deref().unwrap_or(timed);
    format!(
        "{:28} {:>9.0} per second   p50 {:>7.1} ms  p99 {:>7.1} ms  max {:>7.1} ms",
        timed.name, timed.per_second, timed.p50_ms, timed.p99_ms, timed.max_ms
    )
}

/// Formats the disk alone, and the cases of groups and of transactions.
fn timed_cases(all: &[Report]) -> String {
    timed(all, "append and fdatasync", |it| &it.disk)
        + &timed(all, "groups", |it| &it.groups)
        + &timed(all, "transactions, from begin to commit", |it| {
            &it.transactions
        })
}

/// Formats some cases of every cluster; empty if there are none.
fn timed(all: &[Report], head: &str, cases: fn(&Report) -> &[Timed]) -> String {
    let mut rows = String::new();
    let most = all.iter().map(|results| cases(results).len()).max();
    for at in 0..most.unwrap_or(0) {
        for results in all {
            if let Some(one) = cases(results).get(at) {
                let one = one.begin_to_commit.as_deref().unwrap_or(one);
                let _ = writeln!(
                    rows,
                    "| {} | {} | {:.0} | {:.1} | {:.1} | {:.1} |",
                    one.name, results.cluster, one.per_second, one.p50_ms, one.p99_ms, one.max_ms
                );
            }
        }
    }
    if rows.is_empty() {
        return rows;
    }
    let columns = "cluster | per second | p50 ms | p99 ms | max ms";
    format!("\n| {head} | {columns} |\n|---|---|---:|---:|---:|---:|\n{rows}")
}

pub fn markdown(results: &Report) -> String {
    let mut page = String::new();
    let mut add = |line: &str| {
        page.push_str(line);
        page.push('\n');
    };
    add(&format!(
        "# Benchmark of {}, {}\n",
        results.cluster, results.started
    ));
    add(&format!("{}\n", base(results.replication_factor)));
    if results
        .broker
        .as_ref()
        .is_some_and(|broker| broker["seeded-bugs"] == true)
    {
        add("This is not the shipped broker: it was built with seeded bugs.\n");
    }
    add(
        "| case | msg/s | MB/s | p50 ms | p99 ms | p99.9 ms | max ms | read/s | brokers CPU s/MB \
         | client CPU s/MB | broker memory MB | failed |",
    );
    add("|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|");
    for one in &results.cases {
        add(&row(one));
    }
    if let Some(floor) = &results.floor {
        add(&format!("\n{}", floor_line(floor)));
    }
    if !results.failovers.is_empty() {
        add("\n| killed | broker | write outage, ms | recovered |\n|---|---:|---:|---|");
        for one in &results.failovers {
            let who = match one.controller_too {
                true => "leader and controller",
                false => "leader",
            };
            let back = if one.recovered { "yes" } else { "NO" };
            let (node, waited) = (one.node, one.unavailable_ms);
            add(&format!("| {who} | {node} | {waited:.0} | {back} |"));
        }
    }
    page.push_str(&timed_cases(std::slice::from_ref(results)));
    page.push_str(&machine(results));
    page
}

fn machine(results: &Report) -> String {
    let machine = serde_json::to_string_pretty(&results.machine).unwrap_or_default();
    format!("\nMachine:\n\n```json\n{machine}\n```\n")
}

/// Formats a self-contained page that compares the same cases across clusters.
pub fn compared(all: &[Report]) -> String {
    let names: Vec<&str> = all.iter().map(|one| one.cluster.as_str()).collect();
    let base = all.first().map(|first| base(first.replication_factor));
    let mut page = format!(
        "# Benchmark: {}\n\n{}\n\n",
        names.join("; "),
        base.unwrap_or_default()
    );
    page.push_str(
        "At full speed, latency is mostly time in the client's own queue, so compare the latencies \
         of `half the load`. In that case each cluster runs at half of its own top speed.\n\n",
    );
    for one in all {
        let _ = writeln!(page, "* {}: started {}", one.cluster, one.started);
    }
    page.push_str(&side_by_side(all));
    for floor in all.iter().filter_map(|one| one.floor.as_ref()) {
        let _ = writeln!(page, "\n{}", floor_line(floor));
    }
    page.push_str(&timed_cases(all));
    if let Some(first) = all.first() {
        page.push_str(&machine(first));
    }
    page
}

fn side_by_side(all: &[Report]) -> String {
    let mut page = String::from("\n| case |");
    for results in all {
        let _ = write!(
            page,
            " {}: msg/s | p50 ms | p99 ms | max ms |",
            results.cluster
        );
    }
    page.push_str("\n|---|");
    page.push_str(&"---:|---:|---:|---:|".repeat(all.len()));
    page.push('\n');
    let cases = all.first().map_or(&[][..], |results| &results.cases);
    for case in cases {
        let name = &case.case.name;
        let _ = write!(page, "| {} |", case.case.title());
        for results in all {
            let found = results.cases.iter().find(|one| one.case.name == *name);
            let _ = match found {
                Some(one) => {
                    let (rate, p50, p99) = (one.messages_per_second, one.p50_ms, one.p99_ms);
                    write!(
                        page,
                        " {rate:.0} | {p50:.1} | {p99:.1} | {:.1} |",
                        one.max_ms
                    )
                }
                None => write!(page, " - | - | - | - |"),
            };
        }
        page.push('\n');
    }
    for (who, controller_too) in [("leader", false), ("leader and controller", true)] {
        let _ = write!(page, "| {who} killed: write outage, ms |");
        for results in all {
            let waits = results.failovers.iter();
            let waits: Vec<String> = waits
                .filter(|one| one.controller_too == controller_too)
                .map(|one| format!("{:.0}", one.unavailable_ms))
                .collect();
            let _ = write!(page, " {} | | | |", waits.join(", "));
        }
        page.push('\n');
    }
    page
}

fn row(one: &Measured) -> String {
    let optional = |value: Option<f64>, digits: usize| {
        value.map_or_else(|| "-".to_owned(), |value| format!("{value:.digits$}"))
    };
    let mut row = String::new();
    let Measured { case, .. } = one;
    let _ = write!(
        row,
        "| {} | {:.0} | {:.1} | {:.1} | {:.1} | {:.1} | {:.1} | {} | {} | {:.4} | {} | {} |",
        case.title(),
        one.messages_per_second,
        one.megabytes_per_second,
        one.p50_ms,
        one.p99_ms,
        one.p999_ms,
        one.max_ms,
        optional(one.read_per_second, 0),
        optional(one.brokers_cpu_per_mb, 4),
        one.client_cpu_per_mb,
        optional(one.broker_memory_mb, 0),
        one.failed,
    );
    row
}
