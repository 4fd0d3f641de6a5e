//! The paths that were released before `checker::api` keep their types and their results.

use std::path::Path;

use checker::analysis::facts::Facts;
use checker::analysis::{Kind, list_append, recheck};
use checker::verdict::profile::AppliedProfile;
use checker::{Model, Options, api, cli, report};
use clap::{CommandFactory, Parser};
use serde_json::{Value as Json, json};

#[expect(dead_code, reason = "it only has to compile")]
#[rustfmt::skip]
mod check_in_code;
#[expect(dead_code, reason = "it only has to compile")]
#[rustfmt::skip]
mod while_it_runs;

fn read(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    std::fs::read_to_string(path).expect("it is in the repository")
}

fn crc(text: &str) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(text.replace("\r\n", "\n").as_bytes());
    crc.sum()
}

/// These were the examples at commit 4ce238e. A breaking change cannot be hidden by editing them.
#[test]
fn the_released_programs_are_unchanged() {
    for (name, released) in [
        ("check_in_code.rs", 0xae41_3d27),
        ("while_it_runs.rs", 0xed21_0176),
    ] {
        let text = read(&format!("tests/suite/released/{name}"));
        assert_eq!(crc(&text), released, "{name} was changed");
    }
}

#[test]
fn the_released_types_of_anomaly_keep_their_numbers_and_definitions() {
    let names = Vec::from_iter(Kind::ALL.iter().map(|kind| format!("{kind:?}")));
    assert_eq!(crc(&names.join(" ")), 0xee63_afcb, "{names:?}");
    assert!(Kind::ALL.is_sorted());
    for (at, &kind) in Kind::ALL.iter().enumerate() {
        assert_eq!((kind as usize, Kind::named(kind.name())), (at, Some(kind)));
        let (frozen, current) = (kind.definition(), api::Kind::from(kind).definition());
        assert_eq!((frozen.name, frozen.rank), (current.name, current.rank));
        let mut tags = frozen.logs.iter().flat_map(|logs| logs.tags);
        assert!(tags.all(|&tag| kind.is(tag)), "{kind:?}");
    }
    let tags = Kind::LostWrite.definition().logs.expect("of logs").tags;
    assert!(tags.contains(&checker::analysis::definition::Tag::Loss));
}

/// Whether `part` has only fields of `whole`, with their values.
fn is_part_of(part: &Json, whole: &Json) -> bool {
    match (part, whole) {
        (Json::Object(part), _) => part.iter().all(|(name, it)| is_part_of(it, &whole[name])),
        (Json::Array(part), Json::Array(whole)) => {
            part.len() == whole.len() && part.iter().zip(whole).all(|(a, b)| is_part_of(a, b))
        }
        _ => part == whole,
    }
}

/// The gallery has every anomaly, and so also those that were added after the release.
#[test]
fn the_released_functions_report_every_anomaly() {
    for case in crate::gallery::table::cases() {
        let (name, options) = (case.name(), Options::from(case.options()));
        let history = api::read_path(&case.path("bad")).expect("a history");
        let current = api::check(&history, &case.options()).expect("a verdict");
        let verdict = checker::check(&history, &options).expect("a verdict");
        assert_eq!(verdict.verdict, current.verdict, "{name}");
        assert_eq!(verdict.anomalies, current.anomalies, "{name}");
        assert!(is_part_of(&json!(verdict), &json!(current)), "{name}");
        let stored = serde_json::from_value::<checker::Verdict>(json!(current));
        assert_eq!(stored.expect("it is readable"), verdict, "{name}");

        let kind = Kind::try_from(case.kind).unwrap_or(Kind::STAND_IN);
        let (applied, demand);
        let findings = if options.model == Model::Kafka {
            applied = AppliedProfile::new(&history, &options).expect("a profile");
            let facts = Facts::judged_by(&history, &applied);
            let findings = checker::analysis::run(&facts, &applied, &options).0;
            recheck::kafka(&history, &findings).expect("they hold");
            findings
        } else {
            demand = list_append::Demand::new(&options).expect("a model");
            let findings = list_append::run(&history, &demand, &options);
            recheck::lists(&history, &findings).expect("they hold");
            findings
        };
        assert!(findings.total(kind) > 0, "{name}");
        // For lists, only the verdict forbids the types that no model allows.
        let by_verdict = options.model == Model::ListAppend
            && checker_verdict::lists::under_every_model(case.kind).is_some();
        let is_forbidden = findings.get(kind).is_some() || by_verdict;
        assert!(is_forbidden || !current.has(case.kind), "{name}");
    }
}

#[test]
fn the_released_types_write_the_json_that_they_wrote() {
    for name in ["verdict", "digest"] {
        let text = read(&format!("tests/suite/released/{name}.json"));
        let stored: Json = serde_json::from_str(&text).expect(name);
        let written = if name == "verdict" {
            json!(serde_json::from_str::<checker::Verdict>(&text).expect(name))
        } else {
            json!(serde_json::from_str::<report::digest::Digest>(&text).expect(name))
        };
        // An incident is not frozen, and may have gained fields.
        assert!(is_part_of(&stored, &written), "{name}");
        let without_incidents = |mut json: Json| (json["incidents"].take(), json).1;
        assert_eq!(without_incidents(written), without_incidents(stored));
    }
}

#[test]
fn the_released_report_is_the_current_one() {
    let dir = tempfile::tempdir().expect("a folder");
    let history = read("tests/gallery/kafka/lost-write/bad.jsonl");
    std::fs::write(dir.path().join("history.jsonl"), history).expect("a disk");
    let nothing = checker::History::default();
    let folder = report::folder::read(dir.path()).expect("a folder");
    let facts = report::facts::Facts::gather(&folder, &nothing);
    let page = report::view::page(&facts, &facts.pictures()).expect("a page");

    let mut current = checker_report::folder::read(dir.path()).expect("a folder");
    assert_eq!(folder.digest(), current.digest().into());
    // The released `Verdict` is exhaustive, and so has no place for the account of the messages.
    current.verdict.as_mut().expect("a verdict").messages = None;
    let facts = checker_report::facts::Facts::gather(&current, &nothing);
    let current = checker_report::view::page(&facts, &facts.pictures());
    assert!(page == current.expect("a page"));
}

#[test]
fn the_released_command_line_parses_as_it_did() {
    cli::Cli::command().debug_assert();
    let parse = |line: &str| {
        cli::Cli::try_parse_from(line.split(' '))
            .expect(line)
            .command
    };
    let cli::Command::Check(check) = parse("checker check x --profile txn --limit 3") else {
        panic!("it is a check");
    };
    let options = check.by.options();
    assert_eq!((&*options.profile, options.limit), ("txn", 3));
    let cli::Command::Generate(generate) = parse("checker generate --inject all") else {
        panic!("it generates");
    };
    let all = checker::simulate::Injection::ALL;
    assert_eq!(generate.plan().inject.len(), all.len());
    let trace = parse("checker trace x --key k --value -1 --json");
    assert!(matches!(trace, cli::Command::Trace(it) if it.value == "-1" && it.shown.json));
    let explain = parse("checker explain x G0/2");
    assert!(matches!(explain, cli::Command::Explain(it) if it.finding == "G0/2"));
}

/// The internal crates cannot reach the released paths, but the command line could.
#[test]
fn the_program_does_not_use_the_released_paths() {
    let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/command_line"));
    let files = folder
        .expect("it exists")
        .map(|it| it.expect("a file").path());
    for file in files.chain(["src/main.rs".into()]) {
        let text = read(&file.to_string_lossy()).replace("checker::command_line", "");
        assert!(
            !text.contains("crate::") && !text.contains("checker::"),
            "{file:?}"
        );
    }
}

#[test]
fn what_was_renamed_has_its_old_name_too() {
    use checker::history::{FaultStage, Step, events};
    use checker::report::{data, scene};
    use checker::verdict::profile::Bench;

    assert_eq!(
        [Step::Healed, events::Step::Healed],
        [FaultStage::Healed; 2]
    );
    assert_eq!(scene::Place::Fixed, scene::OnZoom::Fixed);
    assert_eq!(None::<data::order::Place>, None::<data::order::KeyOffset>);
    assert_eq!(data::faults::people(&serde_json::json!([1, "a"])), "1, a");
    let bench = Bench::new(&checker::History::default(), &checker::Options::default());
    assert_eq!(bench.expect("good options").profile.name, "safe");
}

#[test]
#[expect(deprecated, reason = "the old names are what is tested")]
fn deprecated_names_of_the_report_still_compile() {
    use checker::report::{chart, data, digest, facts, scene};

    assert_eq!(scene::Words::SMALL, scene::TextStyle::SMALL);
    assert_eq!(None::<data::leaders::Reign>, None);
    assert!(!data::faults::Fault::default().bit());
    let _ = (
        chart::lanes::called,
        digest::Finding::told,
        facts::Facts::bitten,
    );
}

#[test]
fn the_search_below_elle_names_the_shortest_cycle_and_the_violated_model() {
    use checker::analysis::cycles::elle;
    use checker::analysis::cycles::graph::{GraphBuilder, Rels};

    let mut graph = GraphBuilder::new(4);
    for (from, to) in [(0, 1), (1, 2), (2, 3), (3, 0)] {
        graph.link(from, to, Rels::WW);
    }
    graph.link(2, 1, Rels::WW);
    let untimed = None::<std::iter::Empty<_>>;
    let cycles = elle::search(&[], &graph.finish(), list_append::ALL_CLASSES, untimed);
    let [named] = &cycles.named[..] else {
        panic!("{cycles:?}");
    };
    assert_eq!(named.kind, Kind::G0);
    assert_eq!(named.steps, [(1, Rels::WW), (2, Rels::WW)]);
    let models = cycles.exist.iter();
    let models = Vec::from_iter(models.map(|cycle| elle::exists::model_of(cycle.kind)));
    assert_eq!(models, [Some("read-uncommitted")]);
}
