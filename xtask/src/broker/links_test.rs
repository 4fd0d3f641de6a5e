//! Checks that the links in the tables of invariants and of seeded bugs exist in the sources.

use std::collections::BTreeSet;
use std::path::Path;

use broker_base::invariants::Invariant;

use super::invariants::{Entry, Link, TABLE};
use super::rules::RULES;
use super::seeded_bugs::{self, Status};

const BROKER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../broker");

/// Returns every Rust file under `broker/`: its relative path and its text.
pub fn sources() -> Vec<(String, String)> {
    let root = Path::new(BROKER);
    let mut found = Vec::new();
    let mut left = vec![root.to_owned()];
    while let Some(dir) = left.pop() {
        for entry in std::fs::read_dir(dir).expect("a directory of the sources") {
            let path = entry.expect("readable").path();
            if path.is_dir() {
                left.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let name = path.strip_prefix(root).expect("below it");
                let text = std::fs::read_to_string(&path).expect("readable");
                found.push((name.display().to_string(), text));
            }
        }
    }
    found
}

/// Whether the link's file contains its text. A test's name must be a function's.
pub fn exists(link: &Link) -> bool {
    let path = Path::new(BROKER).join(link.file);
    let text = std::fs::read_to_string(path).unwrap_or_default();
    text.contains(link.symbol)
}

fn ids() -> Vec<&'static str> {
    TABLE.iter().map(|entry| entry.id).collect()
}

#[test]
fn every_invariant_is_in_the_table_once() {
    let safety = (1..=28).map(|number| format!("I{number}"));
    let liveness = (1..=4).map(|number| format!("L{number}"));
    let expected: Vec<_> = safety.chain(liveness).collect();
    assert_eq!(ids(), expected);
    let named: BTreeSet<_> = TABLE.iter().filter_map(|entry| entry.invariant).collect();
    assert_eq!(named.len(), 27);
    for entry in TABLE {
        let number = |name: Invariant| format!("I{}", name as u8);
        let is_its = entry.invariant.is_none_or(|name| number(name) == entry.id);
        assert!(is_its, "{}", entry.id);
    }
}

#[test]
fn every_invariant_is_asserted_checked_and_tripped() {
    for Entry {
        id,
        asserted,
        checked,
        tripped_by,
        ..
    } in TABLE
    {
        assert!(!asserted.is_empty(), "{id} is asserted nowhere");
        assert!(!checked.is_empty(), "{id} is checked nowhere");
        assert!(!tripped_by.is_empty(), "no seeded bug trips {id}");
        for link in asserted.iter().chain(*checked) {
            assert!(exists(link), "{id}: there is no {link}");
        }
    }
}

/// Some test must show a seeded bug violating each invariant.
#[test]
fn every_invariant_is_seen_tripped() {
    let tests = sources();
    let somewhere = |text: &str| tests.iter().any(|(_, source)| source.contains(text));
    for entry in TABLE {
        let by_name = entry
            .invariant
            .is_some_and(|name| somewhere(&format!("tripped().contains(&Invariant::{name:?})")));
        let in_walks = somewhere(&format!("(\"{}\", SeededBug::", entry.id));
        let in_model = entry.id == "L4" && somewhere("V2, \"hanging transaction\")");
        // It takes two replicas to see, so no broker can assert it.
        let in_replicas = entry.id == "I28" && somewhere("fn m75_brings_back_a_key");
        assert!(
            by_name || in_walks || in_model || in_replicas,
            "nothing is seen to trip {}",
            entry.id
        );
    }
}

#[test]
fn every_invariant_has_its_assertion_by_name() {
    for entry in TABLE {
        let Some(name) = entry.invariant else {
            continue;
        };
        let text = format!("Invariant::{name:?}");
        let asserted = entry.asserted.iter().any(|link| link.symbol == text);
        assert!(asserted, "{} is nowhere asserted as {text}", entry.id);
    }
}

#[test]
fn what_trips_an_invariant_is_found_and_says_so() {
    for entry in TABLE {
        for bug in entry.tripped_by {
            let known = seeded_bugs::entry(*bug);
            let says_so = known.breaks.contains(&entry.id);
            assert!(
                says_so && known.fate == Status::Found,
                "{} and {bug:?}",
                entry.id
            );
        }
    }
    for known in seeded_bugs::entries() {
        for id in known.breaks {
            assert!(ids().contains(id), "{}: there is no {id}", known.id());
        }
    }
}

#[test]
fn every_rule_is_cited_where_it_is_decided_and_every_switch_there_has_one_rule() {
    let sources = sources();
    for rule in RULES {
        let (file, function) = rule.decided;
        let path = format!("rules/src/replication/{file}");
        let (_, text) = sources.iter().find(|(name, _)| *name == path).expect(file);
        let cited = text
            .split(|c: char| !c.is_alphanumeric())
            .any(|word| word == rule.id);
        assert!(
            cited && text.contains(&format!("fn {function}(")),
            "{}",
            rule.id
        );
    }
    for entry in seeded_bugs::entries() {
        let file = entry.decided.strip_prefix("rules/src/replication/");
        if let Some(bug) = entry.bug
            && file.is_some_and(|file| file != "producers.rs")
        {
            let broken = RULES.iter().filter(|rule| rule.switches.contains(&bug));
            assert_eq!(broken.count(), 1, "{}", bug.name());
        }
    }
}

#[test]
fn every_lock_is_made_where_the_registry_says_and_nowhere_else() {
    use broker_runtime::locks::REGISTRY;
    let sources = sources();
    for entry in REGISTRY {
        let name = format!("Lock::{:?},", entry.lock);
        let made: Vec<_> = sources
            .iter()
            .filter(|(path, _)| path.contains("src/") && !path.starts_with("runtime/src/locks"))
            .filter(|(_, text)| text.contains(&name))
            .map(|(path, _)| path.as_str())
            .collect();
        assert_eq!(made, [entry.file], "{}", entry.name);
    }
}
