//! Checking in parts gives the same per-key findings as checking the whole, and never `valid`.

use std::io::Write;

use checker_simulate::{Injection, Plan, generate};

use super::*;
use crate::check_path;

fn plan(seed: u64, model: Model) -> Plan {
    let inject = Injection::ALL.iter().map(|&one| (one, 0.002));
    Plan {
        seed,
        model,
        operations: 3000,
        transactions: [0.0, 0.3, 1.0][(seed % 3) as usize],
        partitions: 7,
        drains: seed.is_multiple_of(2),
        inject: if seed < 3 {
            Vec::new()
        } else {
            inject.collect()
        },
        ..Plan::default()
    }
}

/// One clean history, and a damaged one for each share of transactions; `all` histories with
/// `CHECKER_EXHAUSTIVE=1`.
fn seeds(all: u64) -> std::ops::Range<u64> {
    match std::env::var_os("CHECKER_EXHAUSTIVE") {
        Some(_) => 0..all,
        None => 2..6,
    }
}

fn written(plan: &Plan) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().expect("a file");
    let mut bytes = Vec::new();
    generate(plan, &mut bytes).expect("writing to memory cannot fail");
    file.write_all(&bytes).expect("a disk");
    file
}

fn checked(path: &Path, model: Model, memory: Option<u64>) -> Verdict {
    let options = Options::default().with_model(model).with_memory(memory);
    check_path(path, &options).expect("a good history")
}

/// Whether the anomaly can span keys, so that the parts may miss it.
fn spans_keys(name: &str) -> bool {
    let kind = Kind::named(name).expect("a type");
    matches!(
        kind,
        Kind::TornTransaction | Kind::ReadSkew | Kind::EmptyTransactionGraph | Kind::ZombieWrite
    ) || (kind >= Kind::G0 && kind <= Kind::G1cRealtime)
        || (kind >= Kind::GSingleItem && kind <= Kind::G2ItemRealtime)
        || name.ends_with("cycle-exists")
}

fn compare(seed: u64, model: Model, share: u64) -> usize {
    let file = written(&plan(seed, model));
    let whole = checked(file.path(), model, None);
    let needed = {
        let (history, _) = read_part(file.path(), Selection::default()).expect("readable");
        select::bytes(&history) as u64
    };
    // If one key holds most of the history, it does not fit into a small part.
    let shares = (2..=share).rev();
    let mut parts = shares.map(|share| checked(file.path(), model, Some(needed / share)));
    let parts = parts.find(|parts| !parts.sentence.contains("by itself"));
    let parts = parts.expect("half of it holds any key");
    assert_ne!(parts.verdict, Conclusion::Valid);
    assert!(parts.sentence.contains("--memory"), "{}", parts.sentence);
    let sentence = &parts.sentence;
    assert_eq!(
        whole.counts.ops, parts.counts.ops,
        "seed {seed}: {sentence}"
    );
    assert_eq!(
        whole.counts.acknowledged, parts.counts.acknowledged,
        "seed {seed}: {sentence}"
    );
    assert_eq!(whole.counts.polled, parts.counts.polled);
    // A lower bound: a part has less information about each process's progress.
    let lag = |verdict: &Verdict| verdict.worst_realtime_lag.as_ref().map(|lag| lag.lag);
    assert!(lag(&parts) <= lag(&whole), "seed {seed}");
    for (name, total) in &whole.totals {
        let found = parts.totals.get(name).copied().unwrap_or(0);
        match spans_keys(name) {
            // The number of reported cycles depends on where components end.
            true => {}
            false => assert_eq!(found, *total, "{name}, seed {seed}"),
        }
    }
    // A cycle's class also depends on which edges are present.
    let spanning = whole.totals.keys().any(|name| spans_keys(name));
    for name in parts.totals.keys() {
        let known = whole.totals.contains_key(name) || spanning && spans_keys(name);
        assert!(known, "{name}, seed {seed}");
    }
    whole.totals.len()
}

#[test]
fn parts_of_logs_show_what_the_whole_shows() {
    // If each operation touches most keys, one key's part is nearly half of the whole.
    let share = |seed| if seed % 3 == 2 { 2 } else { 2 + seed % 2 };
    let types = seeds(12).map(|seed| compare(seed, Model::Kafka, share(seed)));
    assert!(types.sum::<usize>() > 40, "there was something to find");
}

#[test]
fn parts_of_lists_show_what_the_whole_shows() {
    let types = seeds(9).map(|seed| compare(seed, Model::ListAppend, 2 + seed % 4));
    assert!(types.sum::<usize>() > 10, "there was something to find");
}

#[test]
fn keys_too_large_for_the_bound_are_named() {
    let file = written(&plan(0, Model::Kafka));
    let verdict = checked(file.path(), Model::Kafka, Some(0));
    assert_eq!(verdict.verdict, Conclusion::Unknown);
    let says = "(and 6 more) was not checked: it does not fit by itself";
    assert!(verdict.sentence.contains(says), "{}", verdict.sentence);
    assert!(verdict.notes.iter().any(|note| note.contains(says)));
}

#[test]
fn the_sentence_leads_with_the_more_severe_finding() {
    let mut verdict = Verdict::default();
    for name in ["broker-exit", "resurrected-key"] {
        verdict.anomalies.insert(name.to_owned(), Json::Null);
    }
    assert_eq!(found(&verdict, Model::Kafka)[0], "1 deleted key came back");
}

#[test]
fn a_part_knows_the_late_requests_of_transactions_on_other_keys() {
    for (unanswered, is_excused) in [(r#""EndTxn""#, true), ("", false)] {
        let config = r#""value":{"profile":"txn","transaction-version":1}"#;
        let abort = r#""process":0,"type":"fail","f":"txn","value":[["send","y",1]]"#;
        let whole = checker_history::script::script(&format!(
            r#"{{"process":"sampler","type":"ok","f":"config",{config}}}
               {{{abort},"unanswered":[{unanswered}]}}
               0 ok txn x=1@0
               0 ok txn x=2@2
               1 ok poll x:2@2"#
        ));
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        whole.write_to(&mut file).expect("a disk");
        let only_x = Selection::new(usize::MAX, Some(["x".to_owned()].into_iter().collect()));
        let (part, _) = checker_history::read::read_part(file.path(), only_x).expect("readable");
        let verdict = crate::check(&part, &Options::default()).expect("a verdict");
        assert_eq!(verdict.has(Kind::LostWrite), !is_excused);
    }
}
