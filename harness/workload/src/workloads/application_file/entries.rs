//! Reads the kinds of entry that several tables of an application file have.

use std::collections::BTreeMap;

use harness_base::table::{Parsed, Table, Value};
use harness_base::template::Template;
use regex_lite::Regex;

use super::ids::{IdPlace, Part};

pub(super) const KEYS: [&str; 12] = [
    "guarantee",
    "in-order",
    "partitioned-by-key",
    "instances",
    "topics",
    "allow-existing",
    "restart",
    "setup",
    "env",
    "container",
    "input",
    "output",
];
const ID_KEYS: [&str; 4] = ["json", "key", "header", "pattern"];
const ID_EXAMPLES: &str =
    r#"{ json = "/order" }, { key = true }, { header = "NAME" } or { pattern = 'order-(\d+)' }"#;
/// The variables of commands and of `[env]`.
pub(super) const OF_RUN: [&str; 6] = ["bootstrap", "group", "dir", "here", "env", "instance"];
/// Those of an input's value. Its key and headers can also read `value`, and conditions `key`.
pub(super) const OF_INPUT: [&str; 5] = ["id", "uuid", "timestamp", "value", "key"];

/// A table below the top of the file, such as `[input]`.
pub(super) fn section<'a>(
    top: &Table<'a>,
    value: &'a Value<'a>,
    header: &str,
    known: &[&str],
) -> Parsed<Table<'a>> {
    let entries = top.table(value, header)?;
    // `topics` is more likely to be a misspelt `topic`.
    let at_the_top = Vec::from_iter(KEYS.into_iter().filter(|key| *key != "topics"));
    Table::new(top.file, entries, value.span(), known, &at_the_top)
}

/// An expression about an input, or a template.
pub(super) fn expression(table: &Table<'_>, key: &str) -> Parsed<Option<Template>> {
    filtered_expression(table, key, "")
}

/// The same, if it gives `true` or `false`.
pub(super) fn condition(table: &Table<'_>, key: &str) -> Parsed<Option<Template>> {
    filtered_expression(table, key, " | bool")
}

fn filtered_expression(table: &Table<'_>, key: &str, filter: &str) -> Parsed<Option<Template>> {
    table.get(key, |value| {
        let expression = table.string(value)?;
        if expression.contains("{{") {
            return table.template(value, &OF_INPUT);
        }
        let source = format!("{{{{ ({expression}){filter} }}}}");
        Template::new(&table.file, &source, value.span(), &OF_INPUT)
    })
}

pub(super) fn one_of(
    table: &Table<'_>,
    key: &str,
    names: [&'static str; 2],
) -> Parsed<Option<&'static str>> {
    table.get(key, |value| {
        let name = table.string(value)?;
        let known = names.into_iter().find(|it| *it == name);
        known.ok_or_else(|| table.file.unknown(value.span(), key, name, names))
    })
}

pub(super) fn command(table: &Table<'_>, key: &str) -> Parsed<Option<Template>> {
    table.get(key, |value| match value.get_ref().as_str() {
        Some(_) => table.template(value, &OF_RUN),
        None => Err(table.expected(value, "a shell command in quotes")),
    })
}

pub(super) fn templates(
    table: &Table<'_>,
    key: &str,
    known: &[&str],
) -> Parsed<BTreeMap<String, Template>> {
    let entries = table.get(key, |it| table.table(it, r#"{ NAME = "TEXT" }"#))?;
    let each = entries.into_iter().flatten().map(|(name, value)| {
        let text: &str = name.get_ref();
        let why = match () {
            () if key != "env" => return Ok((text.to_owned(), table.template(value, known)?)),
            // Released files may set systemd's variable of that name.
            () if KEYS.contains(&text) && text != "container" => {
                "this key is inside a table here; move it above the first [table]"
            }
            () if text.is_empty() || text.contains(['=', '\0']) => {
                "the name of a variable cannot be empty or contain `=`"
            }
            () => return Ok((text.to_owned(), table.template(value, known)?)),
        };
        Err(table.file.error_at(name.span(), why))
    });
    each.collect()
}

pub(super) fn topic<'a>(table: &Table<'a>, value: &'a Value<'a>) -> Parsed<String> {
    let name = table.string(value)?;
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let why = match () {
        () if name.starts_with("__") => {
            "this is the name of an internal topic; name the application's own"
        }
        () if (1..250).contains(&name.len()) && name.chars().all(is_legal) => {
            return Ok(name.to_owned());
        }
        () => "a topic's name has 1 to 249 letters, digits, `.`, `_` and `-`",
    };
    Err(table.file.error_at(value.span(), why))
}

/// One name, or a list of them.
pub(super) fn topics(table: &Table<'_>, key: &str) -> Parsed<Vec<String>> {
    let names = table.get(key, |value| match value.get_ref().as_array() {
        Some(list) => list.iter().map(|it| topic(table, it)).collect(),
        None => Ok(vec![topic(table, value)?]),
    })?;
    Ok(names.unwrap_or_default())
}

pub(super) fn place(of: &Table<'_>, key: &str) -> Parsed<Option<IdPlace>> {
    of.get(key, |value| {
        let entries = of.table(value, ID_EXAMPLES)?;
        let table = Table::new(of.file, entries, value.span(), &ID_KEYS, &[])?;
        let is_key = table.get("key", |it| table.switch(it))?.unwrap_or(false);
        let part = match (is_key, table.get("header", |it| table.string(it))?) {
            (true, Some(_)) => {
                let why = "this names both the key and a header; remove one";
                return Err(of.file.error_at(value.span(), why));
            }
            (true, None) => Part::Key,
            (false, name) => name.map_or(Part::Value, |it| Part::Header(it.to_owned())),
        };
        let pointer = table.get("json", |value| match table.string(value)? {
            pointer if pointer.is_empty() || pointer.starts_with('/') => Ok(pointer.to_owned()),
            path => {
                let meant = path.trim_start_matches(['$', '.']).replace('.', "/");
                let why = format!("a JSON pointer begins with `/`; did you mean `/{meant}`?");
                Err(of.file.error_at(value.span(), why))
            }
        })?;
        let pattern = table.get("pattern", |value| {
            Regex::new(table.string(value)?).map_err(|error| {
                let why = format!("invalid regular expression: {error}");
                of.file.error_at(value.span(), why)
            })
        })?;
        Ok(IdPlace {
            part,
            pointer,
            pattern,
        })
    })
}

/// Refuses the first of `others` that stands beside `key`.
pub(super) fn excludes(table: &Table<'_>, key: &str, others: &[&str], why: &str) -> Parsed<()> {
    let mut keys = table
        .entries
        .keys()
        .filter(|_| table.entries.contains_key(key));
    match keys.find(|it| others.contains(&&**it.get_ref())) {
        Some(other) => {
            let why = format!("`{}` excludes `{key}`: {why}; remove one", other.get_ref());
            Err(table.file.error_at(other.span(), why))
        }
        None => Ok(()),
    }
}
