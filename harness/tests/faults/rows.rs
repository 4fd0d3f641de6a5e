//! Saves the suite's measurements for the table in the documentation: `cargo run -p harness
//! --example fault_table`.

use std::fs;
use std::path::{Path, PathBuf};

use nemesis::executor::ExecutedFault;
use serde_json::{Value, json};

/// One fault on one runtime.
pub fn row(name: &str, executed: &ExecutedFault) -> Value {
    let held = executed.effective_ms.map(|at| at + executed.fault.for_ms);
    let took = |from: Option<u64>, to: Option<u64>| Some(to?.saturating_sub(from?));
    json!({
        "name": name,
        "kind": executed.fault.action.kind(),
        "bites-ms": took(executed.asked_ms, executed.effective_ms),
        "heals-ms": took(held, executed.verified_ms),
        "effective": executed.measured["effective"],
        "verified": executed.measured["verified"],
    })
}

/// Writes one runtime's rows where the example reads them. A second test of the same runtime adds
/// its own.
pub fn write(runtime: &str, rows: &[Value]) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/fault-suite");
    // An unprivileged user cannot write here; the table uses the other tests' rows.
    if fs::create_dir_all(&dir).is_err() {
        return;
    }
    for row in rows {
        let name = row["name"]
            .as_str()
            .expect("a name")
            .replace([' ', ','], "-");
        let path: PathBuf = dir.join(format!("{runtime}.{name}.json"));
        let _ = fs::write(path, row.to_string());
    }
}
