//! Writes the table at the end of `docs/faults.md`: each fault kind on each runtime, its fidelity,
//! and the times that the fault suite measured on this machine.
//!
//! `cargo test -p harness --test faults && cargo run -p harness --example fault_table`

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use nemesis_core::{FaultKind, Platform};
use serde_json::Value;

const TABLE: &str = "| kind | what it does |";

/// By kind and runtime, the longest time in milliseconds to take effect, and to heal.
type Times = BTreeMap<(FaultKind, String), (u64, u64)>;

fn main() -> anyhow::Result<()> {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let times = measured(&workspace.join("target/fault-suite"))?;
    let path = workspace.join("docs/faults.md");
    let mut page = std::fs::read_to_string(&path)?;
    let table = page.find(TABLE);
    page.truncate(table.with_context(|| format!("{} must end with `{TABLE}`", path.display()))?);
    let runtimes = Platform::ALL.map(Platform::name);
    writeln!(page, "{TABLE} {} |", runtimes.join(" | "))?;
    writeln!(page, "|---|---|{}", "---|".repeat(runtimes.len()))?;
    for kind in FaultKind::every() {
        let cells = Platform::ALL.map(|platform| cell(kind, platform, &times));
        let (about, cells) = (kind.about(), cells.join(" | "));
        writeln!(page, "| `{kind}` | {about} | {cells} |")?;
    }
    std::fs::write(&path, page)?;
    println!("{}", path.display());
    Ok(())
}

fn measured(dir: &Path) -> anyhow::Result<Times> {
    let none = || format!("no measurements in {}: run the fault suite", dir.display());
    let mut times = Times::new();
    for entry in std::fs::read_dir(dir).with_context(none)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let runtime = name.split('.').next().unwrap_or_default().to_owned();
        let row: Value = serde_json::from_str(&std::fs::read_to_string(&path)?)?;
        let kind: FaultKind = serde_json::from_value(row["kind"].clone())?;
        if let (Some(effect_ms), Some(healing_ms)) =
            (row["bites-ms"].as_u64(), row["heals-ms"].as_u64())
        {
            let most = times.entry((kind, runtime)).or_default();
            *most = (most.0.max(effect_ms), most.1.max(healing_ms));
        }
    }
    ensure!(!times.is_empty(), none());
    Ok(times)
}

fn cell(kind: FaultKind, platform: Platform, times: &Times) -> String {
    let Some(how) = kind.fidelity(platform) else {
        return "-".to_owned();
    };
    let mut grades = ["exact", "fair", "rough"].into_iter();
    let grade = grades.find(|grade| how.starts_with(grade)).unwrap_or("yes");
    match times.get(&(kind, platform.name().to_owned())) {
        Some((effect_ms, healing_ms)) => format!("{grade}, {effect_ms}/{healing_ms}"),
        None => grade.to_owned(),
    }
}
