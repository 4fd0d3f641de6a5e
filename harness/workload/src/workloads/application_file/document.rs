//! An application file as it is written, with the checks that one value allows.

use std::collections::BTreeMap;
use std::ops::Range;

use checker_history::application::{AT_LEAST_ONCE, EXACTLY_ONCE};
use harness_base::source::{self, OneOrMany, Parsed, Scalar, Text, Within};
use harness_base::template::Template;
use serde::Deserialize;
use toml::Spanned;

use super::ids::IdPlace;

/// The variables of commands and of `[env]`.
pub(super) const OF_RUN: [&str; 6] = ["bootstrap", "group", "dir", "here", "env", "instance"];
/// Those of an input's value. Its key and headers can also read `value`, and conditions `key`.
pub(super) const OF_INPUT: [&str; 5] = ["id", "uuid", "timestamp", "value", "key"];

/// A key that a table may lack, with the place of its value.
pub(super) type Key<T> = Option<Spanned<T>>;

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub(super) struct Document {
    pub guarantee: Option<Guarantee>,
    pub in_order: bool,
    pub partitioned_by_key: bool,
    pub instances: Option<Within<1, 16>>,
    pub topics: Key<OneOrMany<Topic>>,
    pub allow_existing: bool,
    pub restart: bool,
    pub setup: Key<String>,
    pub env: BTreeMap<Spanned<String>, Scalar>,
    pub container: Key<ContainerTable>,
    pub input: Key<InputTable>,
    pub output: Key<OneOrMany<OutputTable>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ContainerTable {
    pub image: Key<String>,
    pub compose: Key<OneOrMany<String>>,
    pub service: Key<String>,
    pub command: Key<OneOrMany<String>>,
    pub replaces: Key<OneOrMany<String>>,
    pub starts: Key<OneOrMany<String>>,
    pub omits: Key<OneOrMany<String>>,
    pub keeps: Key<OneOrMany<String>>,
    pub empties: Key<OneOrMany<String>>,
    pub durable: Key<OneOrMany<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct InputTable {
    pub topic: Key<Topic>,
    pub value: Option<Scalar>,
    pub samples: Key<String>,
    pub key: Option<Scalar>,
    pub headers: Key<BTreeMap<String, Scalar>>,
    pub id: Option<IdPlace>,
    pub filtered: Key<String>,
    pub tombstone: Key<String>,
    pub auto_offset_reset: Key<OffsetReset>,
    pub list: Key<String>,
    pub encode: Key<String>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct OutputTable {
    pub topic: Key<OneOrMany<Topic>>,
    pub list: Key<String>,
    pub list_in: Key<String>,
    pub id: Key<IdPlace>,
    pub when: Key<String>,
    pub guarantee: Key<Guarantee>,
    pub in_order: Key<bool>,
    pub partitioned_by_key: Key<bool>,
    pub decode: Key<String>,
    pub count: Key<bool>,
    pub sum: Key<String>,
    pub group_by: Key<String>,
    pub key: Key<IdPlace>,
    pub total: Key<IdPlace>,
    pub latest: Key<bool>,
    pub deletes: Key<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Guarantee {
    AtLeastOnce,
    ExactlyOnce,
}

impl Guarantee {
    pub fn name(self) -> &'static str {
        match self {
            Self::AtLeastOnce => AT_LEAST_ONCE,
            Self::ExactlyOnce => EXACTLY_ONCE,
        }
    }
}

#[derive(Clone, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum OffsetReset {
    Earliest,
    Latest,
}

#[derive(Clone, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Topic(pub String);

impl TryFrom<String> for Topic {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        if name.starts_with("__") {
            return Err("this is the name of an internal topic; name the application's own");
        }
        if !(1..250).contains(&name.len()) || !name.chars().all(is_legal) {
            return Err("a topic's name has 1 to 249 letters, digits, `.`, `_` and `-`");
        }
        Ok(Self(name))
    }
}

/// A key's name, and the place of its value if the table has it.
pub(super) type Given = (&'static str, Option<Range<usize>>);

/// Lists keys of a table as [`Given`].
macro_rules! given {
    ($table:ident: $($key:ident),+) => {
        [$((stringify!($key), $table.$key.as_ref().map(toml::Spanned::span))),+]
    };
}
pub(super) use given;

/// The first of these keys that the table has, as the file spells it.
pub(super) fn first_of(keys: &[Given]) -> Option<(String, Range<usize>)> {
    keys.iter()
        .find_map(|(key, at)| Some((key.replace('_', "-"), at.clone()?)))
}

/// Refuses any of `others` that stands beside one of `keys`.
pub(super) fn excludes(file: &Text<'_>, keys: &[Given], others: &[Given], why: &str) -> Parsed<()> {
    let Some(((key, _), (other, at))) = first_of(keys).zip(first_of(others)) else {
        return Ok(());
    };
    Err(file.error_at(at, format!("`{other}` excludes `{key}`: {why}; remove one")))
}

pub(super) fn value_of<T: Clone>(key: &Key<T>) -> Option<T> {
    key.clone().map(Spanned::into_inner)
}

/// One value, or a list of them.
pub(super) fn list_of<T>(key: Key<OneOrMany<T>>) -> impl Iterator<Item = T> {
    let items = key.into_iter().flat_map(source::items);
    items.map(Spanned::into_inner)
}

pub(super) fn command(file: &Text<'_>, key: &Key<String>) -> Parsed<Option<Template>> {
    let compile =
        |line: &Spanned<String>| Template::new(file, line.get_ref(), line.span(), &OF_RUN);
    key.as_ref().map(compile).transpose()
}

/// An expression about an input, or a template.
pub(super) fn expression(file: &Text<'_>, key: &Key<String>) -> Parsed<Option<Template>> {
    filtered_expression(file, key, "")
}

/// The same, if it gives `true` or `false`.
pub(super) fn condition(file: &Text<'_>, key: &Key<String>) -> Parsed<Option<Template>> {
    filtered_expression(file, key, " | bool")
}

fn filtered_expression(
    file: &Text<'_>,
    key: &Key<String>,
    filter: &str,
) -> Parsed<Option<Template>> {
    let Some(expression) = key else {
        return Ok(None);
    };
    let mut source = expression.to_string();
    if !source.contains("{{") {
        source = format!("{{{{ ({source}){filter} }}}}");
    }
    Template::new(file, &source, expression.span(), &OF_INPUT).map(Some)
}
