//! Tests that the recheck rejects false witnesses.

use checker_base::{CheckError, Options};
use checker_history::script::script;
use checker_history::{History, KeyId, Value};
use serde_json::{Value as Json, json};

use crate::Strict;
use crate::facts::{Dialect, Facts};
use crate::findings::{Details, Finding, Findings};
use crate::kind::Kind;
use crate::list_append::Demand;
use crate::recheck;

const TEXT: &str = "
    0 ok send x=1@0 x=2@1 x=3@2
    1 ok poll x:1@0,3@2
    0 fail send x=4
";

#[test]
fn real_findings_pass_the_recheck() {
    let history = script(TEXT);
    let facts = Facts::derive(&history, Dialect::Own);
    let (findings, _) = crate::run(&facts, &Strict, &Options::default());
    assert!(findings.total(Kind::LostWrite) == 1);
    recheck::kafka(&history, &findings).expect("all of it holds");
}

#[test]
fn a_false_finding_is_an_error() {
    let history = script(TEXT);
    let value = |value: i64| Value::inline(value).expect("small");
    let claims = [
        // 1 was read; 4 was never read; 2 is at one offset; there is no cycle.
        (
            Kind::LostWrite,
            Details::new(&history).key(KeyId(0)).value(value(1)),
            "no ok poll",
        ),
        (
            Kind::G1a,
            Details::new(&history)
                .key(KeyId(0))
                .value(value(4))
                .json("reader", 3),
            "polled it",
        ),
        (
            Kind::Duplicate,
            Details::new(&history)
                .key(KeyId(0))
                .value(value(2))
                .json("offsets", json!([1, 2])),
            "seen at each",
        ),
        (
            Kind::G1c,
            Details::new(&history).json("cycle", json!([1, 3, 1])).json(
                "steps",
                json!([
                    {"type": "wr", "key": "x", "value": 1},
                    {"type": "realtime"},
                ]),
            ),
            "was over when",
        ),
    ];
    for (kind, details, says) in claims {
        let mut findings = Findings::new(&Strict, 10);
        findings.add(kind, KeyId(0), || details.finish());
        let error = recheck::kafka(&history, &findings).expect_err("it does not hold");
        assert!(matches!(error, CheckError::Witness { .. }));
        assert_eq!(error.exit_code(), 70);
        assert!(error.to_string().contains(says), "{error}");
    }
}

/// A bad history of the gallery, for its model.
fn gallery(model: &str, kind: Kind) -> Option<History> {
    let place = format!("../tests/gallery/{model}/{}/bad.jsonl", kind.name());
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(place);
    path.is_file()
        .then(|| checker_history::read::read_path(&path).expect("a history"))
}

fn looked_up(model: &str, history: &History, kind: Kind, finding: &Finding) -> bool {
    let mut findings = Findings::new(&Strict, 10);
    findings.add(kind, KeyId(0), || finding.clone());
    match model {
        "kafka" => recheck::kafka(history, &findings).is_ok(),
        _ => recheck::lists(history, &findings).is_ok(),
    }
}

/// A different value of the same JSON type.
fn other(value: &Json) -> Json {
    match value {
        Json::Array(all) => all.iter().map(other).collect(),
        Json::Object(all) => {
            let all = all.iter().map(|(name, value)| (name.clone(), other(value)));
            Json::Object(all.collect())
        }
        Json::String(text) => json!(format!("{text}?")),
        Json::Number(_) => json!(value.as_i64().map_or(-7, |n| n + 1000)),
        _ => json!(77),
    }
}

#[test]
fn every_type_is_rechecked_and_a_tampered_witness_is_rejected() {
    let mut seen = 0;
    for (model, &kind) in ["kafka", "list-append"]
        .iter()
        .flat_map(|model| Kind::ALL.iter().map(move |kind| (*model, kind)))
    {
        let Some(history) = gallery(model, kind) else {
            continue;
        };
        let options = Options::default()
            .with_ww_deps(true)
            .with_model(match model {
                "kafka" => checker_base::Model::Kafka,
                _ => checker_base::Model::ListAppend,
            })
            .with_consistency_models(match kind.name() {
                name if name.ends_with("-process") || name.starts_with("strong-session") => {
                    vec!["strong-session-serializable".to_owned()]
                }
                name if name.starts_with("missed-write") => vec!["causal".to_owned()],
                _ => Vec::new(),
            });
        let demand = Demand::new(&options).expect("good options");
        let facts = Facts::derive(&history, Dialect::Own);
        let findings = match model {
            "kafka" => crate::run(&facts, &Strict, &options).0,
            _ => crate::list_append::run(&history, &demand, &options),
        };
        let mut found = findings.forbidden().chain(findings.allowed());
        let found = found.find(|(of, _)| *of == kind);
        let (_, found) = found.unwrap_or_else(|| panic!("{model} {kind:?} is not found"));
        let finding = &found.listed[0];
        assert!(
            looked_up(model, &history, kind, finding),
            "{model} {kind:?}"
        );
        let details = finding.details();
        let refused = details.keys().filter(|field| {
            let mut tampered = finding.clone();
            let value = other(&details[*field]);
            tampered.wording.insert((*field).clone(), value);
            !looked_up(model, &history, kind, &tampered)
        });
        let fields = details.len();
        assert!(
            refused.count() > 0 || fields == 0,
            "{model} {kind:?}: {finding:?}"
        );
        seen += 1;
    }
    assert!(seen > 60, "{seen}");
}
