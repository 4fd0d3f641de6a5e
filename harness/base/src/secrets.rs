//! The registry of this process's secrets, and the masks that keep them out of what is written.
//!
//! Inputs are registered where they enter: the environment, the command line, each hand-written
//! file and each container that is inspected. Text is masked where it leaves, in one of two ways:
//!
//! * Other programs' output ([`Masking`], [`hide`]) loses every secret that is not a common word.
//! * Our own text ([`publishable`], [`mask_json`]) loses a secret that is an ordinary word, name or
//!   number only where it follows its name. A password such as `send` would otherwise change a
//!   history, and the gaps would reveal it.
//!
//! What a replay needs is stored with placeholders instead ([`commands`]).

pub mod commands;
mod names;
mod ordinary;
mod parts;
mod search;
mod stream;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use percent_encoding::percent_decode_str;
use serde_json::Value as Json;

pub use names::is_secret;
use names::{APOSTROPHES, Found};
use search::Pattern;
pub use stream::Masking;

/// The placeholder for a secret, as in Kafka's logs.
pub const HIDDEN: &str = "[hidden]";
/// What is left at least of a secret in our own text.
pub const MASK: &str = "******";
/// The prefix of environment variables that hold hidden values.
pub const VARIABLES: &str = "HARNESS_SECRET_";

/// What this process has registered.
struct Known {
    /// What no text may have.
    everywhere: BTreeSet<Pattern>,
    /// What other programs' output may not have either.
    in_output: BTreeSet<Pattern>,
    /// Each secret that has a name, with the first of its names.
    names: BTreeMap<String, String>,
    /// Names and values.
    confidential: BTreeSet<(String, String)>,
    /// Words that stood on a line of their own.
    stray: BTreeSet<String>,
}

impl Known {
    fn of_output(&self) -> impl Iterator<Item = &Pattern> {
        self.everywhere.union(&self.in_output)
    }
}

fn known() -> MutexGuard<'static, Known> {
    static KNOWN: Mutex<Known> = Mutex::new(Known {
        everywhere: BTreeSet::new(),
        in_output: BTreeSet::new(),
        names: BTreeMap::new(),
        confidential: BTreeSet::new(),
        stray: BTreeSet::new(),
    });
    KNOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns 192 random bits in hexadecimal, from the system and independent of any seed.
///
/// # Panics
/// If the system's random number generator fails.
pub fn random() -> String {
    let bytes: [u8; 24] = rand::random();
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Registers a secret that has no name.
pub fn remember(secret: &str) {
    let mut known = known();
    // A log may put something between the lines of a key.
    let lines = secret.lines().filter(|line| !line.starts_with("-----"));
    for text in BTreeSet::from_iter(lines.map(str::trim).chain([secret])) {
        known.everywhere.extend(parts::of_own_text(text));
        known.in_output.extend(parts::of_output(text));
    }
}

fn remember_named(name: &str, secret: &str) {
    if secret.is_empty() || secret.starts_with(names::PLACEHOLDER) {
        return;
    }
    let mut known = known();
    let is_new = known.everywhere.insert(Pattern::Assigned {
        name: name.to_owned(),
        value: secret.to_owned(),
    });
    if is_new {
        let entry = known.names.entry(secret.to_owned());
        entry.or_insert_with(|| name.to_owned());
        drop(known);
        remember(secret);
    }
}

/// Registers each secret as the text spells it, and as a program may get it.
fn remember_found(text: &str, all: &[Found<'_>]) -> bool {
    for Found { name, place } in all {
        let spelled = &text[place.clone()];
        remember_named(name, spelled);
        let unquoted = APOSTROPHES
            .iter()
            .fold(spelled.to_owned(), |text, escape| text.replace(escape, "'"));
        remember(&unquoted.replace("\\\"", "\"").replace(r"\\", r"\"));
        remember(&percent_decode_str(spelled).decode_utf8_lossy());
        // In a query or a list, the next option follows without a space.
        remember(spelled.split(['&', ',', ')']).next().unwrap_or_default());
    }
    !all.is_empty()
}

/// Registers the secrets in a script or a file (`NAME=value`, `--name value`, `"name": "value"`,
/// `scheme://user:password@`), and returns whether it has any registered secret.
pub fn remember_in(text: &str) -> bool {
    remember_found(text, &names::find(text)) || publishable(text) != text
}

/// Registers the secrets in a setting, and returns whether there are any.
pub fn remember_setting(key: &str, value: &str) -> bool {
    let secret = is_secret(key) && !value.is_empty();
    if secret && value.parse::<bool>().is_err() {
        remember_named(key, value);
    }
    remember_in(value) || secret
}

/// Registers the secrets in an environment variable, or in an entry of a hand-written file.
pub fn remember_variable(name: &str, value: &str) {
    if names::is_secret_variable(name, value) {
        remember_named(name, value);
    } else if let Some(name) = name.strip_prefix(VARIABLES) {
        remember_named(name, value);
    } else if names::hints_at_secret(name, value) {
        known().in_output.extend(parts::of_output(value));
    }
    remember_in(value);
}

/// Registers the secrets among the words of a command line.
pub fn remember_words(words: &[impl AsRef<str>]) {
    let mut previous = "";
    for word in words.iter().map(AsRef::as_ref) {
        remember_found(word, &names::find_in_word(previous, word));
        previous = word;
    }
}

/// Registers the secrets in a parsed file. Each list may be a command line or an environment.
pub fn remember_document(document: &Json) {
    match document {
        Json::Array(items) => {
            remember_words(&Vec::from_iter(items.iter().filter_map(Json::as_str)));
            items.iter().for_each(remember_document);
        }
        Json::Object(fields) => {
            for (name, value) in fields {
                match value {
                    Json::String(text) => remember_variable(name, text),
                    Json::Number(number) => remember_variable(name, &number.to_string()),
                    _ => remember_document(value),
                }
            }
        }
        _ => {}
    }
}

/// Registers the secrets in this process's environment, which every child inherits.
pub fn remember_environment() {
    for (name, value) in std::env::vars_os() {
        remember_variable(&name.to_string_lossy(), &value.to_string_lossy());
    }
}

/// Registers a setting that is not known to be harmless, whatever its name. Its value is not to be
/// stored, and [`hide`] masks it and its parts.
pub fn remember_confidential(key: &str, value: &str) {
    let is_new = known()
        .confidential
        .insert((key.to_owned(), value.to_owned()));
    if !is_new {
        return;
    }
    remember_setting(key, value);
    known().in_output.extend(parts::patterns(key, value));
    if may_be_stray_secret(key, value) {
        remember(key);
    }
}

/// Whether [`remember_confidential`] has registered this setting.
pub fn is_confidential(key: &str, value: &str) -> bool {
    let setting = (key.to_owned(), value.to_owned());
    known().confidential.contains(&setting)
}

/// Registers a word on a line of its own, which Java takes for a setting without a value.
pub fn remember_stray(word: &str) {
    known().stray.insert(word.to_owned());
}

/// Whether a setting may really be a secret on a line of its own, such as a part of a PEM key.
pub fn may_be_stray_secret(key: &str, value: &str) -> bool {
    let is_of_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._".contains(c);
    let is_usual_name = key.contains(['.', '_']) && key.chars().all(is_of_name);
    let has_no_value = value.trim().trim_matches('=').is_empty();
    has_no_value && (!is_usual_name || known().stray.contains(key))
}

/// The variable from which a replay takes a secret: `HARNESS_SECRET_SSL_KEY_PASSWORD`.
pub fn variable(key: &str) -> String {
    let name = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    format!("{VARIABLES}{}", name.to_ascii_uppercase())
}

/// Cuts each line at its first secret, because the end of a malformed secret is unknown.
pub fn masked(text: &str) -> String {
    let line = |line: &str| {
        let found = names::assigned(line).chain(names::in_urls(line));
        match found.map(|found| found.place.start).min() {
            Some(start) => format!("{}{HIDDEN}", &line[..start]),
            None => line.to_owned(),
        }
    };
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// All are found before any is overwritten, because one secret may contain another.
fn places<'a>(patterns: impl IntoIterator<Item = &'a Pattern>, text: &[u8]) -> Vec<Range<usize>> {
    let found = patterns.into_iter().map(|pattern| pattern.find_in(text));
    found.flatten().collect()
}

fn overwrite(bytes: &mut [u8], places: &[Range<usize>]) {
    for place in places {
        let masked = bytes[place.clone()].iter_mut();
        masked
            .filter(|byte| **byte != b'\n')
            .for_each(|byte| *byte = b'*');
    }
}

/// Overwrites the secrets in another program's whole output with asterisks.
pub fn hide(bytes: &mut [u8]) {
    let found = places(known().of_output(), bytes);
    overwrite(bytes, &found);
}

/// [`hide`] for text.
pub fn hidden(text: &str) -> String {
    let mut bytes = text.as_bytes().to_vec();
    hide(&mut bytes);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// [`hide`] for the strings in JSON, which stays well-formed.
pub fn hide_in_json(json: &mut Json) {
    match json {
        Json::String(text) => *text = hidden(text),
        Json::Array(items) => items.iter_mut().for_each(hide_in_json),
        Json::Object(fields) => fields.values_mut().for_each(hide_in_json),
        _ => {}
    }
}

/// Our own text, with asterisks in place of secrets.
pub fn publishable(text: &str) -> String {
    let mut bytes = text.as_bytes().to_vec();
    let found = places(&known().everywhere, &bytes);
    overwrite(&mut bytes, &found);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Like [`publishable`], for whole JSON values. Only the inside of strings changes.
pub fn mask_json(json: &mut [u8]) {
    let found = places(&known().everywhere, json);
    if found.is_empty() {
        return;
    }
    let mut masked = json.to_vec();
    overwrite(&mut masked, &found);
    let mut is_in_string = false;
    let mut at = 0;
    while at < json.len() {
        // An escape or a character is masked as a whole.
        let length = match json[at..] {
            [b'\\', b'u', ..] => 6,
            [b'\\', ..] => 2,
            _ => json[at].leading_ones().max(1) as usize,
        };
        let character = at..json.len().min(at + length);
        at = character.end;
        if json[character.start] == b'"' {
            is_in_string = !is_in_string;
        } else if is_in_string && masked[character.clone()].contains(&b'*') {
            json[character].fill(b'*');
        }
    }
}

/// [`mask_json`] for text.
pub fn publishable_json(json: &str) -> String {
    let mut bytes = json.as_bytes().to_vec();
    mask_json(&mut bytes);
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests;
