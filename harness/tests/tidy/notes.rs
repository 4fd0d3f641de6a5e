//! Every note and warning of the harness has a kind, which says what follows from it.

use clap::ValueEnum as _;
use harness_base::note::Kind;

use crate::source::{self, Source};

const HOME: &str = "harness/base/src/note/";
/// What records notes, and what prints those of a verdict.
const OF_VERDICTS: [&str; 2] = [
    "harness/base/src/history/observation.rs",
    "harness/src/runs/console.rs",
];
const BARE: [&str; 3] = ["\"warning: ", "\"note: ", "(NOTE,"];

fn is_of_harness(source: &Source) -> bool {
    let path = &source.path;
    path.starts_with("harness/") && !path.contains("/tests/") && !path.starts_with(HOME)
}

pub fn untyped(source: &Source) -> Vec<String> {
    if !is_of_harness(source) || OF_VERDICTS.contains(&source.path.as_str()) {
        return Vec::new();
    }
    let is_bare = |line: &str| BARE.iter().any(|text| line.contains(text));
    let lines = source.production().filter(|(_, line)| is_bare(line));
    let fix = format!("give it a kind in {HOME}kinds.rs");
    lines.map(|(at, _)| source.breach(at, &fix)).collect()
}

#[test]
fn every_kind_of_note_is_used() {
    let mut sources = source::tracked();
    sources.retain(is_of_harness);
    for kind in Kind::value_variants() {
        let name = format!("{kind:?},");
        let mut lines = sources.iter().flat_map(Source::production);
        let is_used =
            lines.any(|(_, line)| line.contains(&name) || line.ends_with(&format!("::{kind:?}")));
        assert!(is_used, "nothing raises {kind:?}");
    }
}
