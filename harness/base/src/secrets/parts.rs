//! Decides what a text is searched for, if a value may be a secret or may contain one.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;

use super::names::in_urls;
use super::ordinary::{is_number, is_ordinary};
use super::search::Pattern;

/// Shorter values would match almost any text.
const SEARCHED_BYTES_MIN: usize = 4;
/// A shorter text may occur by chance within a longer word.
const DISTINCTIVE_BYTES_MIN: usize = 8;
/// A shorter number within a value is likely to be a port.
const PART_DIGITS_MIN: usize = 6;

/// Words that say nothing about a deployment, and that logs are full of.
const COMMON_WORDS: [&str; 33] = [
    "true",
    "false",
    "null",
    "none",
    "auto",
    "default",
    "enabled",
    "disabled",
    "trace",
    "debug",
    "info",
    "warn",
    "error",
    "kafka",
    "broker",
    "leader",
    "topic",
    "delete",
    "compact",
    "local",
    "localhost",
    "127.0.0.1",
    "0.0.0.0",
    "plaintext",
    "fatal",
    "exception",
    "password",
    "secret",
    "token",
    "admin",
    "root",
    "test",
    "postgres",
];

/// What separates the options of a JAAS line, a connection string, a query, a list or JSON.
const BETWEEN_OPTIONS: &str = " \t\r\n\"';,&?{}[]()<>|";
/// What else separates the parts of a URL, a path or an option.
const WITHIN_OPTIONS: &str = ":/@=\\";

/// The patterns for a value and its parts. A common value is found only after its setting's name.
pub(super) fn patterns(name: &str, value: &str) -> BTreeSet<Pattern> {
    let value = value.trim();
    let mut patterns = BTreeSet::new();
    if value.is_empty() {
        return patterns;
    }
    patterns.insert(Pattern::Assigned {
        name: name.to_owned(),
        value: value.to_owned(),
    });
    let decoded = percent_decode_str(value).decode_utf8_lossy();
    let passwords = in_urls(value).map(|found| percent_decode_str(&value[found.place]));
    let passwords = Vec::from_iter(passwords.map(|password| password.decode_utf8_lossy()));
    let mut texts = BTreeSet::from([value, &*decoded]);
    texts.extend(parts(value));
    texts.extend(parts(&decoded));
    texts.extend(passwords.iter().map(|password| &**password));
    patterns.extend(texts.into_iter().flat_map(of_text));
    patterns
}

fn of_text(text: &str) -> BTreeSet<Pattern> {
    let is_short = text.len() < DISTINCTIVE_BYTES_MIN;
    if is_common(text) {
        BTreeSet::new()
    } else if is_number(text) || is_short && text.chars().all(|c| c.is_ascii_alphanumeric()) {
        BTreeSet::from([Pattern::Word(text.to_owned())])
    } else {
        Pattern::of_secret(text)
    }
}

/// The patterns for a secret in other programs' output, which is full of ports and years.
pub(super) fn of_output(secret: &str) -> BTreeSet<Pattern> {
    if is_number(secret) && secret.len() < PART_DIGITS_MIN {
        return BTreeSet::new();
    }
    of_text(secret)
}

/// The patterns for a secret in our own text. None of them matches an ordinary word.
pub(super) fn of_own_text(secret: &str) -> BTreeSet<Pattern> {
    if is_ordinary(secret) {
        return BTreeSet::new();
    }
    let mut patterns = Pattern::of_secret(secret);
    // It disregards punctuation, so `offset!` would match `offset`.
    let letters = secret.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    if is_ordinary(letters.trim_matches('-')) {
        patterns.remove(&Pattern::Escaped(secret.to_owned()));
    }
    patterns
}

/// The parts of a value that a log may repeat alone, such as the password of a JAAS line.
fn parts(value: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    for quote in ['"', '\''] {
        let pieces = Vec::from_iter(value.split(quote));
        let quoted = pieces.windows(2).skip(1).step_by(2);
        // In JSON, what precedes a colon is a name.
        let values = quoted.filter(|pair| !pair[1].trim_start().starts_with(':'));
        parts.extend(values.map(|pair| pair[0]));
    }
    let is_separator = |c: char| BETWEEN_OPTIONS.contains(c);
    for option in value.split_inclusive(is_separator) {
        // This is only a name, and the quoted value follows.
        if option.ends_with("=\"") || option.ends_with("='") {
            continue;
        }
        let option = option.trim_end_matches(is_separator);
        let assigned = option.split_once('=');
        let assigned = assigned.filter(|(_, rest)| !rest.trim_matches('=').is_empty());
        let option = assigned.map_or(option, |(_, rest)| rest);
        if assigned.is_some() || is_distinctive(option) {
            parts.push(option);
        }
        // As in `user:password`.
        if let Some((_, password)) = option.split_once(':').filter(|_| !option.contains("://")) {
            parts.push(password);
        }
        let pieces = option.split(|c| WITHIN_OPTIONS.contains(c));
        parts.extend(pieces.filter(|piece| is_distinctive(piece)));
    }
    parts.retain(|part| !is_number(part) || part.len() >= PART_DIGITS_MIN);
    parts
}

/// Whether a text is unlikely to be an ordinary word.
fn is_distinctive(text: &str) -> bool {
    let is_word = text.chars().all(|c| c.is_ascii_lowercase());
    match is_word {
        true => text.len() >= 2 * DISTINCTIVE_BYTES_MIN,
        false => text.len() >= DISTINCTIVE_BYTES_MIN,
    }
}

/// Whether a text is so short or so usual that masking it everywhere would only garble a log.
pub(super) fn is_common(text: &str) -> bool {
    let is_round = |number: u64| {
        let significant_digits = number.to_string().trim_end_matches('0').len();
        significant_digits <= 2 || number.is_power_of_two()
    };
    text.len() < SEARCHED_BYTES_MIN
        || text.parse().is_ok_and(is_round)
        || COMMON_WORDS.contains(&text.to_ascii_lowercase().as_str())
}
