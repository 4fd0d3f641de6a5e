//! list-append histories for tests: one transaction per line, as `TYPE [micro-ops]`, executed
//! sequentially by one process.

use std::collections::BTreeMap;
use std::io::Cursor;

use checker_base::Options;
use checker_history::History;
use checker_history::read::read_from;
use serde_json::Value as Json;

use super::{Demand, run};
use crate::kind::Kind;

fn script(text: &str) -> History {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let events = lines.map(|line| {
        let (kind, value) = line.split_once(' ').expect("a type and a value");
        let event = |kind: &str, value: &str| {
            format!(r#"{{"process":0,"type":"{kind}","f":"txn","value":{value}}}"#)
        };
        format!("{}\n{}\n", event("invoke", "[]"), event(kind, value))
    });
    read_from(Cursor::new(events.collect::<String>()), "script").expect("a good script")
}

/// The number of findings under a model, by anomaly name.
pub(crate) fn found_as(text: &str, model: &str) -> BTreeMap<String, u64> {
    let options = Options::default().with_consistency_models(vec![model.to_owned()]);
    let demand = Demand::new(&options).expect("a model");
    let findings = run(&script(text), &demand, &options);
    findings
        .forbidden()
        .map(|(kind, found)| (kind.name().to_owned(), found.total))
        .collect()
}

/// The findings under strict serializability.
pub(crate) fn found(text: &str) -> BTreeMap<String, u64> {
    found_as(text, "strict-serializable")
}

/// One field of each listed finding of a type, under strict serializability.
pub(crate) fn fields(text: &str, kind: Kind, name: &str) -> Vec<Json> {
    let options = Options::default();
    let demand = Demand::new(&options).expect("a model");
    let findings = run(&script(text), &demand, &options);
    let listed = findings.get(kind).expect("found").listed.iter();
    listed
        .map(|finding| finding.details()[name].clone())
        .collect()
}

/// The names of the anomalies found under strict serializability.
pub(crate) fn names(text: &str) -> Vec<String> {
    found(text).into_keys().collect()
}
