//! Writes the manual's page about fatal errors from the table that the checker uses.

use std::path::Path;

use checker::api::{Options, check, read_from, read_path};
use checker_analysis::Kind;
use checker_analysis::excuses::Excuse;
use checker_history::fatal_errors::{Api, Cause, Codes, Judgement, Row, TABLE};

const BEGIN: &str =
    "<!-- UPDATE_DOCS=1 cargo test -p checker --test suite fatal_errors writes the rest. -->\n";

fn joined<'t>(texts: impl Iterator<Item = &'t str>, separator: &str) -> String {
    Vec::from_iter(texts).join(separator)
}

fn line(row: &Row) -> String {
    let apis = if row.apis == Api::ALL {
        "any".to_owned()
    } else {
        joined(row.apis.iter().map(|api| api.name()), ", ")
    };
    let codes = match row.codes {
        Codes::Named(names) => names.join(", "),
        Codes::Retriable => "any other retriable code".to_owned(),
        _ => "any other".to_owned(),
    };
    let judgement = match row.judgement {
        Judgement::Needs([]) => "**Always a finding.**".to_owned(),
        Judgement::Needs(causes) => {
            let link = |cause: &Cause| {
                let name = Excuse::Error(*cause).definition().name;
                format!("[{}](excuses.md#{name})", cause.phrase())
            };
            let links: Vec<String> = causes.iter().map(link).collect();
            format!("**Needs one of:** {}.", links.join("; "))
        }
        Judgement::LeftTo(anomaly) => {
            assert!(Kind::named(anomaly).is_some(), "{anomaly}");
            format!("Judged by `{anomaly}`.")
        }
        Judgement::Undecidable(reason) => format!("Not judged. {reason}"),
        _ => "Not fatal.".to_owned(),
    };
    format!("| {apis} | {codes} | {} | {judgement} |\n", row.clients)
}

fn generated_part() -> String {
    format!(
        "\n## The codes\n\nThe first row that matches a response applies.\n\n\
         | API | code | what clients do | what the checker does |\n|---|---|---|---|\n{}",
        String::from_iter(TABLE.iter().map(line)),
    )
}

#[test]
fn the_page_about_fatal_errors_is_true() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/fatal-errors.md");
    let page = std::fs::read_to_string(&path).expect("the page");
    let (written, _) = page.split_once(BEGIN).expect("the mark");
    let expected = format!("{written}{BEGIN}{}", generated_part());
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return std::fs::write(&path, &expected).expect("it can be written");
    }
    assert!(
        page == expected,
        "docs/fatal-errors.md is out of date: UPDATE_DOCS=1 writes it"
    );
}

#[test]
fn an_incident_names_the_api_the_code_the_client_and_what_would_justify_it() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/hard-cases");
    let history = read_path(&folder.join("fatal-beside-a-library.jsonl")).expect("a history");
    let verdict = check(&history, &Options::default()).expect("a verdict");
    let [incident] = verdict.incidents.as_slice() else {
        panic!("{:?}", verdict.incidents);
    };
    let told = incident.lines().join("\n");
    for text in [
        "JoinGroup",
        "UNKNOWN_SERVER_ERROR",
        "onsumer-1",
        "a broken disk",
    ] {
        assert!(told.contains(text), "{text}: {told}");
    }
    assert_eq!(serde_json::json!(incident.blame), "broker");
}

#[test]
fn the_verdict_lists_an_excused_error_with_its_fault() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/hard-cases");
    let path = folder.join("fatal-corrupt-batch-long-after-a-flipped-bit.jsonl");
    let verdict = check(&read_path(&path).expect("a history"), &Options::default());
    let verdict = verdict.expect("a verdict");
    let printed = checker::command_line::print::verdict(&verdict, |_| None);
    let line = "CORRUPT_MESSAGE from Fetch on broker 1, 1 time.";
    assert!(printed.contains(line), "{printed}");
    let [errors] = &verdict.excused_errors[..] else {
        panic!("it has one error");
    };
    assert_eq!(
        (errors.error.as_str(), errors.broker),
        ("CORRUPT_MESSAGE", Some(1))
    );
    assert_eq!(errors.operations, [13]);
    assert_eq!(errors.reason.excuse.as_deref(), Some("broken-disk"));
    assert_eq!(errors.reason.faults, ["1"]);
}

#[test]
fn an_error_with_a_misspelt_name_is_listed_as_not_checked() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/hard-cases");
    let path = folder.join("fatal-corrupt-batch-long-after-a-flipped-bit.jsonl");
    let text = std::fs::read_to_string(path).expect("a history");
    let is_checked = |text: String| {
        let history = read_from(text.as_bytes(), "history.jsonl").expect("a history");
        let verdict = check(&history, &Options::default()).expect("a verdict");
        !verdict.not_checked.contains_key("fatal-error")
    };
    assert!(!is_checked(text.replace("\"Fetch\"", "\"fetch\"")));
    assert!(is_checked(text));
}
