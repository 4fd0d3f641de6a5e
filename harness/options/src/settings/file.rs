//! Settings from TOML files. Parsing stops at the first error and reports its line.

use std::ops::Range;

use clap::{Arg, Command};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::{
    COMMANDS, Layer, Origin, RUN, Setting, complaint, flag, flags, is_list, is_pairs, is_switch,
};
use harness_base::source::{Scalar, SourceError, Text};

/// Parses `harness.toml`.
pub fn layer(clap: &Command, name: &str, text: &str) -> Result<Layer, SourceError> {
    let text = Text { name, text };
    let mut layer = Layer::new();
    let top = text.parse()?;
    let others = &COMMANDS[1..];
    for (key, value) in &top {
        let name: &str = key.get_ref();
        match value.get_ref() {
            DeValue::Table(table) if others.contains(&name) => {
                for (key, value) in table {
                    add(&mut layer, clap, text, name, (key, value))?;
                }
            }
            // Stored files may have the tables of these commands of `cargo xtask`.
            DeValue::Table(_) if ["matrix", "power-loss"].contains(&name) => {}
            _ if flag(clap, RUN, name).is_none() => {
                let flags = flags(clap, RUN).filter_map(Arg::get_long);
                let known = flags.chain(others.iter().copied());
                return Err(unknown(text, key.span(), name, known));
            }
            _ => add(&mut layer, clap, text, RUN, (key, value))?,
        }
    }
    Ok(layer)
}

/// Parses the `[run]` table of a schedule file.
pub fn run_layer(clap: &Command, text: Text<'_>) -> Result<Layer, SourceError> {
    let mut layer = Layer::new();
    let top = text.parse()?;
    let Some(run) = top.get("run") else {
        return Ok(layer);
    };
    let DeValue::Table(table) = run.get_ref() else {
        return Err(text.error_at(run.span(), "[run] must be a table of settings"));
    };
    for (key, value) in table {
        let name: &str = key.get_ref();
        if ["nemesis", "overlap", "schedule"].contains(&name) {
            let what = format!("`{name}` is not allowed in a schedule, which lists its own faults");
            return Err(text.error_at(key.span(), what));
        }
        add(&mut layer, clap, text, RUN, (key, value))?;
    }
    Ok(layer)
}

fn unknown<'n>(
    text: Text<'_>,
    at: Range<usize>,
    name: &str,
    known: impl Iterator<Item = &'n str>,
) -> SourceError {
    let known: Vec<&str> = known.collect();
    match checker_base::suggest::nearest(name, known.iter().copied()) {
        Some(_) => text.unknown(at, "setting", name, known),
        None => {
            let what = format!("unknown setting `{name}`; `harness config` lists them");
            text.error_at(at, what)
        }
    }
}

type Pair<'a, 'i> = (
    &'a Spanned<toml::de::DeString<'i>>,
    &'a Spanned<DeValue<'i>>,
);

fn add(
    layer: &mut Layer,
    clap: &Command,
    text: Text<'_>,
    command: &str,
    (key, value): Pair<'_, '_>,
) -> Result<(), SourceError> {
    let long: &str = key.get_ref();
    let Some(arg) = flag(clap, command, long) else {
        let known = flags(clap, command).filter_map(Arg::get_long);
        return Err(unknown(text, key.span(), long, known));
    };
    let setting = Setting {
        values: values(text, arg, value)?,
        switch: is_switch(arg),
        origin: Origin::File {
            name: text.name.to_owned(),
            line: text.line(&key.span()),
        },
    };
    if let Some(what) = complaint(clap, command, &setting.words(long)) {
        return Err(text.error_at(value.span(), what));
    }
    layer.insert((command.to_owned(), long.to_owned()), setting);
    Ok(())
}

fn values(
    text: Text<'_>,
    arg: &Arg,
    value: &Spanned<DeValue<'_>>,
) -> Result<Vec<String>, SourceError> {
    if is_switch(arg) {
        let is_on: bool = text.deserialize_part(value)?;
        return Ok(vec![is_on.to_string()]);
    }
    match value.get_ref() {
        DeValue::Array(_) => {
            let list: Vec<Scalar> = text.deserialize_part(value)?;
            let words = list.iter().map(|item| text.word(item));
            let words = words.collect::<Result<Vec<_>, _>>()?;
            Ok(if is_list(arg) {
                words
            } else {
                vec![words.join(",")]
            })
        }
        DeValue::Table(table) if is_pairs(arg) => pairs(text, "", table),
        DeValue::Table(_) => Err(text.error_at(value.span(), "expected one value")),
        _ => Ok(vec![text.word(&text.deserialize_part(value)?)?]),
    }
}

/// Flattens nested tables, since TOML parses `a.b = 1` as a table within a table.
fn pairs(text: Text<'_>, prefix: &str, table: &DeTable<'_>) -> Result<Vec<String>, SourceError> {
    let mut all = Vec::new();
    for (key, value) in table {
        let name = format!("{prefix}{}", key.get_ref());
        if let Some(inner) = value.get_ref().as_table() {
            all.extend(pairs(text, &format!("{name}."), inner)?);
        } else {
            let word = text.word(&text.deserialize_part(value)?)?;
            all.push(format!("{name}={word}"));
        }
    }
    Ok(all)
}
