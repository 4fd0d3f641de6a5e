//! The list in `docs/excuses.md`, which is generated from the definitions, and its examples.

use checker::api::Conclusion;
use checker_analysis::excuses::{Definition, Excuse, Lack};

use super::{Sample, excuses, tests_folder};

const BEGIN: &str =
    "<!-- UPDATE_DOCS=1 cargo test -p checker --test suite excuses::manual writes the rest. -->\n";

fn example(name: &str) -> Sample {
    Sample::read(&tests_folder().join(format!("{name}.jsonl"))).expect("a good history")
}

#[test]
fn every_excuse_has_a_history_inside_it_and_one_outside() {
    for definition in Excuse::ALL.iter().map(|it| it.definition()) {
        let (name, inside) = (definition.name, example(definition.inside).check());
        assert_eq!(
            inside.verdict,
            Conclusion::Valid,
            "{name}: {}",
            inside.sentence
        );
        assert!(
            excuses(&inside).contains(name),
            "{name}: {:?}",
            excuses(&inside)
        );
        let outside = example(definition.outside).check();
        assert_eq!(
            outside.verdict,
            Conclusion::Invalid,
            "{name}: {}",
            outside.sentence
        );
    }
}

fn section(definition: &Definition) -> String {
    let Definition {
        name,
        what,
        only_if,
        source,
        inside,
        outside,
        ..
    } = definition;
    format!(
        "\n### `{name}`\n\n**{what}** {only_if}\n\nRule: {source}. Histories: \
         [inside](../checker/tests/{inside}.jsonl), [outside](../checker/tests/{outside}.jsonl).\n"
    )
}

fn generated_part() -> String {
    let sections = |is_harmful: bool| {
        let definitions = Excuse::ALL.iter().map(|it| it.definition());
        String::from_iter(
            definitions
                .filter(|it| it.is_harmful == is_harmful)
                .map(section),
        )
    };
    let lacks = Lack::ALL
        .iter()
        .map(|it| format!("| `{}` | {} |\n", it.name(), it.says()));
    format!(
        "\n## Ordinary behaviour\n{}\n## Harm that the settings or the protocol allow\n{}\n\
         ## What a history can lack\n\n| name | why a message is not judged, and what to record |\n\
         |---|---|\n{}",
        sections(false),
        sections(true),
        String::from_iter(lacks)
    )
}

#[test]
fn the_page_about_excuses_is_true() {
    let path = tests_folder().join("../../docs/excuses.md");
    let page = std::fs::read_to_string(&path).expect("the page");
    let (written, _) = page
        .split_once(BEGIN)
        .expect("the mark of the generated part");
    let expected = format!("{written}{BEGIN}{}", generated_part());
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return std::fs::write(&path, &expected).expect("it can be written");
    }
    assert!(
        page == expected,
        "docs/excuses.md is out of date: UPDATE_DOCS=1 writes it"
    );
}

#[test]
fn a_search_may_be_early_by_the_declared_tolerance_and_no_more() {
    // The record that this history finds has the timestamp 10.
    let is_reported = |timestamp: i64| {
        let mut sample = example("gallery/kafka/search-too-early/bad");
        sample.config().expect("it has settings")["search-tolerance"] = 5.into();
        for event in &mut sample.events {
            if event["f"] == "offset-for-time" {
                event["value"]["at"] = timestamp.into();
            }
        }
        sample.check().totals.contains_key("search-too-early")
    };
    assert!(!is_reported(15));
    assert!(is_reported(16));
}

#[test]
fn without_leaders_only_a_crash_excuses_a_loss_with_acks_1() {
    let verdict_after = |fault: &str| {
        let mut sample = example("hard-cases/acks1-one-replica-lost-with-power");
        let config = sample.config().expect("it has settings");
        config["leaderless"] = true.into();
        config["replication-factor"] = 3.into();
        for event in &mut sample.events {
            if event["process"] == "nemesis" {
                event["f"] = fault.into();
                event["value"]["fault"] = fault.into();
            }
        }
        sample.check().verdict
    };
    assert_eq!(verdict_after("kill"), Conclusion::Valid);
    assert_eq!(verdict_after("pause"), Conclusion::Invalid);
}

#[test]
fn with_shared_storage_no_broker_has_the_only_copy() {
    let mut sample = example("hard-cases/one-copy-lost-with-power");
    sample.config().expect("it has settings")["durability"] = "shared".into();
    assert_eq!(sample.check().verdict, Conclusion::Invalid);
}
