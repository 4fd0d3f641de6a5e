//! A command is stored with `[hidden:NAME]` in place of each secret, and a replay takes that from
//! `HARNESS_SECRET_NAME`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::names::{find_in_word, whole_value};
use super::ordinary::is_ordinary;
use super::parts::is_common;
use super::{HIDDEN, VARIABLES, known, remember_words, variable};

const OPENING: &str = "[hidden:";

/// The secrets that this process has replaced, by their variables. A hunt repeats its stored runs.
pub fn withheld() -> MutexGuard<'static, BTreeMap<String, String>> {
    static WITHHELD: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
    WITHHELD.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Replaces the secrets in a command's words: those with a name, and those that are registered.
pub fn conceal(words: &[String]) -> Vec<String> {
    remember_words(words);
    let mut concealed = Vec::new();
    let mut previous = "";
    for word in words {
        let named = find_in_word(previous, word).into_iter();
        let mut found = Vec::from_iter(named.map(|found| (found.place, found.name.to_owned())));
        for (secret, name) in &known().names {
            let is_argument = !previous.is_empty() && word == secret && !is_common(secret);
            if is_argument || !is_ordinary(secret) {
                let starts = word.match_indices(secret).map(|(start, _)| start);
                found.extend(starts.map(|start| (start..start + secret.len(), name.clone())));
            }
        }
        concealed.push(replace(word, found));
        previous = word;
    }
    concealed
}

fn replace(word: &str, mut found: Vec<(Range<usize>, String)>) -> String {
    found.sort_by_key(|(place, _)| (place.start, Reverse(place.end)));
    let mut replaced = String::new();
    let mut done = 0;
    for (place, name) in found {
        if place.end > done {
            let start = place.start.max(done);
            replaced += &word[done..start];
            replaced += &placeholder(&name, &word[start..place.end]);
            done = place.end;
        }
    }
    replaced + &word[done..]
}

/// Secrets that have the same name are numbered.
fn placeholder(name: &str, secret: &str) -> String {
    let first = match name.strip_prefix("//") {
        Some("") => variable("URL_PASSWORD"),
        Some(user) => variable(&format!("{user}_PASSWORD")),
        None => variable(name.trim_start_matches('-').trim_start_matches(VARIABLES)),
    };
    let mut withheld = withheld();
    let mut variable = first.clone();
    let mut number = 1;
    while supplied(&withheld, &variable).is_some_and(|other| other != secret) {
        number += 1;
        variable = format!("{first}_{number}");
    }
    let placeholder = format!("{OPENING}{}]", &variable[VARIABLES.len()..]);
    withheld.insert(variable, secret.to_owned());
    placeholder
}

fn supplied(withheld: &BTreeMap<String, String>, variable: &str) -> Option<String> {
    let of_environment = || std::env::var(variable).ok().filter(|text| !text.is_empty());
    withheld.get(variable).cloned().or_else(of_environment)
}

/// Puts the secrets back into a command's words. The error says how to supply those that it lacks.
pub fn reveal(words: &[String]) -> Result<Vec<String>, String> {
    let mut revealed = Vec::new();
    let mut missing = Vec::new();
    let mut previous = "";
    for word in words {
        if let Some(found) = whole_value(previous, word) {
            let value = &word[found.place];
            if value == HIDDEN || value.starts_with("**") && value.trim_matches('*').is_empty() {
                let name = found.name;
                return Err(format!(
                    "the value of {name} is only a mask; write the secret in its place"
                ));
            }
        }
        let mut text = String::new();
        let mut rest = word.as_str();
        while let Some((before, after)) = rest.split_once(OPENING)
            && let Some((name, after)) = after.split_once(']')
        {
            text += before;
            let variable = variable(name);
            match supplied(&withheld(), &variable) {
                Some(secret) => text += &secret,
                None => missing.push(format!("{variable} to the value of {OPENING}{name}]")),
            }
            rest = after;
        }
        revealed.push(text + rest);
        previous = word;
    }
    if !missing.is_empty() {
        let missing = missing.join(", and ");
        return Err(format!(
            "the command's secrets were not stored; set {missing}"
        ));
    }
    Ok(revealed)
}
