//! The host names of a service, and the places where other services' settings have them.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use crate::runtime::docker::compose::document::{fields, items};

/// The environment and the command line of a service, as one text.
pub fn settings(service: &Json) -> String {
    let parts = ["environment", "entrypoint", "command"].map(|key| &service[key]);
    json!(parts).to_string()
}

/// The names under which the other services reach this one.
pub fn hosts(name: &str, service: &Json) -> BTreeSet<String> {
    let aliases = fields(&service["networks"]).flat_map(|(_, network)| items(&network["aliases"]));
    let others = aliases.chain([&service["container_name"], &service["hostname"]]);
    let all = others.filter_map(Json::as_str).chain([name]);
    all.map(str::to_owned).collect()
}

/// The text after each place where `host` stands as a whole name.
pub fn mentions<'t>(text: &'t str, host: &'t str) -> impl Iterator<Item = &'t str> {
    let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    text.match_indices(host).filter_map(move |(start, _)| {
        let after = &text[start + host.len()..];
        let is_whole = !text[..start].ends_with(is_of_name) && !after.starts_with(is_of_name);
        is_whole.then_some(after)
    })
}

pub fn is_named_in(text: &str, name: &str, service: &Json) -> bool {
    let hosts = hosts(name, service);
    hosts
        .iter()
        .any(|host| mentions(text, host).next().is_some())
}
