//! Every operation must be either in the page or in the file beside it.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use checker_report::{render, render_within};
use checker_simulate::{Injection, Plan, generate};
use serde_json::Value as Json;

fn packed(page: &str) -> Json {
    let (_, rest) = page.split_once("id=\"packed\">").expect("operations");
    serde_json::from_str(rest.split('<').next().expect("text")).expect("JSON")
}

fn list(json: &Json) -> std::slice::Iter<'_, Json> {
    json.as_array().expect("a list").iter()
}

fn held(chunks: &Json) -> Vec<Vec<u8>> {
    let texts = list(chunks).filter_map(|chunk| chunk["held"].as_str());
    texts
        .map(|text| STANDARD.decode(text).expect("base64"))
        .collect()
}

fn indexes(chunks: &[Vec<u8>]) -> Vec<i64> {
    let mut all = Vec::new();
    for chunk in chunks {
        let text =
            std::io::read_to_string(flate2::read::ZlibDecoder::new(&chunk[..])).expect("zlib");
        let (columns, mut index): (Json, i64) = (serde_json::from_str(&text).expect("JSON"), 0);
        for step in list(&columns["index"]) {
            index += step.as_i64().expect("a step");
            all.push(index);
        }
    }
    all.sort_unstable();
    all
}

#[test]
fn a_page_that_is_thinned_out_says_so_and_keeps_what_violations_name() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let file = |name: &str| dir.path().join(name);
    let lost = Injection::ALL
        .iter()
        .find(|one| one.name() == "lost-write")
        .expect("known");
    let plan = Plan {
        operations: 14_000,
        inject: [(*lost, 0.02)].into(),
        ..Plan::default()
    };
    let mut text = Vec::new();
    generate(&plan, &mut text).expect("generated");
    fs::write(file("history.jsonl"), text).expect("writable");
    let history = checker_history::read::read_path(dir.path()).expect("a history");
    let verdict =
        checker::api::check(&history, &checker::api::Options::default()).expect("a verdict");
    fs::write(
        file("verdict.json"),
        serde_json::to_string(&verdict).expect("JSON"),
    )
    .expect("writable");

    let whole = fs::read_to_string(render(dir.path()).expect("rendered").html).expect("written");
    let chunks = held(&packed(&whole)["chunks"]);
    let mut all: Vec<i64> = history.ops().iter().map(|op| op.index).collect();
    all.sort_unstable();
    assert!(indexes(&chunks) == all && !file("operations.bin").exists());

    let most = whole.len() - chunks.concat().len() / 2;
    let thin = fs::read_to_string(render_within(dir.path(), most).expect("rendered").html)
        .expect("written");
    assert!(thin.len() <= most && thin.contains("To limit its size, this page contains"));
    assert!(thin.contains(&format!("The next {}<", verdict.totals["lost-write"] - 32)));
    let named = indexes(&held(&packed(&thin)["extra"]));
    for witness in list(&verdict.anomalies["lost-write"]) {
        let ops = checker_report::witness::points_at(witness);
        assert!(
            !ops.is_empty() && ops.iter().all(|op| named.contains(op)),
            "{witness}"
        );
    }
    assert!(
        fs::read(file("operations.bin"))
            .expect("written")
            .ends_with(&chunks.concat())
    );
}
