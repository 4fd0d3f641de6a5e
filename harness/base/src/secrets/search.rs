//! Finds a secret in another program's output, which may have escaped it.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use memchr::memmem;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::names::APOSTROPHES;
use crate::java_properties::escaped_value;

/// The most bytes into which escaping turns one, as in `&amp;quot;`.
const ESCAPE_BYTES_MAX: usize = 10;
/// With fewer letters and digits than these, a text would be found in too many places.
const ALPHANUMERIC_BYTES_MIN: usize = 6;
const LONGEST_WORD_BYTES_MIN: usize = 3;
/// The most bytes between a setting's name and its value, as in `\": \"`.
const SEPARATOR_BYTES_MAX: usize = 16;

/// Something to search for.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Pattern {
    /// These bytes, anywhere.
    Literal(Vec<u8>),
    /// This text, unless it is part of a longer word or number.
    Word(String),
    /// This value, where it follows the name of its setting.
    Assigned { name: String, value: String },
    /// The letters and digits of this text, with any short spelling of the characters between them.
    /// JSON, HTML, URLs and properties each have several ways to escape those.
    Escaped(String),
}

impl Pattern {
    /// The patterns that find a secret anywhere, however it is spelled.
    pub(super) fn of_secret(secret: &str) -> BTreeSet<Self> {
        let mut spellings = vec![secret.to_owned()];
        if !secret.is_ascii() {
            // Java reads a properties file as Latin-1, even if it was saved as UTF-8.
            spellings.push(secret.bytes().map(char::from).collect());
        }
        let mut patterns = BTreeSet::new();
        for spelling in spellings {
            patterns.extend(common_escapes(&spelling).map(|text| Self::Literal(text.into())));
            let latin_1: Result<Vec<u8>, _> = spelling.chars().map(u8::try_from).collect();
            patterns.extend(latin_1.map(Self::Literal));
            patterns.insert(Self::Literal(spelling.into()));
        }
        let lengths = Vec::from_iter(words(secret).iter().map(Range::len));
        if lengths.iter().sum::<usize>() >= ALPHANUMERIC_BYTES_MIN
            && lengths.iter().max() >= Some(&LONGEST_WORD_BYTES_MIN)
            && lengths != [secret.len()]
        {
            patterns.insert(Self::Escaped(secret.to_owned()));
        }
        patterns
    }

    pub(super) fn find_in(&self, text: &[u8]) -> Vec<Range<usize>> {
        match self {
            Self::Literal(bytes) => occurrences(text, bytes).collect(),
            Self::Word(word) => occurrences(text, word.as_bytes())
                .filter(|place| is_whole_word(text, place))
                .collect(),
            Self::Assigned { name, value } => occurrences(text, name.as_bytes())
                .filter(|place| !text[..place.start].ends_with(b"."))
                .filter(|place| is_whole_word(text, place))
                .filter_map(|place| value_after(text, place.end, value.as_bytes()))
                .collect(),
            Self::Escaped(secret) => find_escaped(text, secret),
        }
    }

    /// The first place at which a match may begin that the end of `text` has cut short.
    pub(super) fn open_from(&self, text: &[u8]) -> Option<usize> {
        let reach = match self {
            Self::Literal(bytes) => bytes.len() - 1,
            Self::Word(word) => word.len(),
            Self::Assigned { name, value } => name.len() + SEPARATOR_BYTES_MAX + value.len(),
            Self::Escaped(secret) => secret.len() * ESCAPE_BYTES_MAX,
        };
        let mut starts = text.len().saturating_sub(reach)..text.len();
        match self {
            Self::Literal(bytes) => starts.find(|at| bytes.starts_with(&text[*at..])),
            Self::Word(word) => starts.find(|at| word.as_bytes().starts_with(&text[*at..])),
            Self::Assigned { name, value } => starts.find(|at| {
                let Some(rest) = text[*at..].strip_prefix(name.as_bytes()) else {
                    return name.as_bytes().starts_with(&text[*at..]);
                };
                (0..=separator_length(rest)).any(|end| value.as_bytes().starts_with(&rest[end..]))
            }),
            Self::Escaped(secret) => {
                let words = words(secret);
                starts.find(|at| begins_escaped(&text[*at..], secret, &words))
            }
        }
    }
}

/// These also cover the punctuation at a secret's ends, and a secret with few ASCII letters.
fn common_escapes(text: &str) -> impl Iterator<Item = String> {
    let in_json = |text: &str| {
        let json = serde_json::Value::from(text).to_string();
        json[1..json.len() - 1].to_owned()
    };
    let in_shell = text.replace('\'', APOSTROPHES[0]);
    let html = text
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;");
    let properties = escaped_value(text);
    // `Properties.store` writes its hex digits in uppercase.
    let stored = text.chars().map(|c| match c {
        '=' | ':' | '#' | '!' => format!("\\{c}"),
        _ if c.is_ascii() => escaped_value(&c.to_string()).replace("\\ ", " "),
        _ => escaped_value(&c.to_string())
            .to_ascii_uppercase()
            .replace('U', "u"),
    });
    [
        in_json(text),
        in_json(&in_json(text)),
        in_json(&in_shell),
        in_shell,
        html,
        properties,
        stored.collect(),
        utf8_percent_encode(text, NON_ALPHANUMERIC).to_string(),
    ]
    .into_iter()
}

fn occurrences<'a>(text: &'a [u8], bytes: &'a [u8]) -> impl Iterator<Item = Range<usize>> + 'a {
    memmem::find_iter(text, bytes).map(|start| start..start + bytes.len())
}

fn is_whole_word(text: &[u8], place: &Range<usize>) -> bool {
    let neighbours = [text[..place.start].last(), text.get(place.end)];
    let mut neighbours = neighbours.into_iter().flatten();
    !neighbours.any(u8::is_ascii_alphanumeric)
}

/// After its name, a value of this length is masked whatever follows it.
const UNBOUNDED_BYTES_MIN: usize = 4;

fn separator_length(text: &[u8]) -> usize {
    let separator = text.iter().take(SEPARATOR_BYTES_MAX);
    separator
        .take_while(|byte| b" \t=:\"'\\[".contains(byte))
        .count()
}

fn value_after(text: &[u8], name_end: usize, value: &[u8]) -> Option<Range<usize>> {
    let starts = name_end + 1..=name_end + separator_length(&text[name_end..]);
    let mut places = starts.map(|start| start..start + value.len());
    // A file without a final line break runs into the next line of a log.
    let is_distinct =
        |place: &Range<usize>| value.len() >= UNBOUNDED_BYTES_MIN || is_whole_word(text, place);
    places.find(|place| text.get(place.clone()) == Some(value) && is_distinct(place))
}

/// The places of the runs of ASCII letters and digits.
fn words(text: &str) -> Vec<Range<usize>> {
    let mut words = Vec::new();
    let mut start = 0;
    for run in text
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_alphanumeric() == b.is_ascii_alphanumeric())
    {
        if run[0].is_ascii_alphanumeric() {
            words.push(start..start + run.len());
        }
        start += run.len();
    }
    words
}

fn find_escaped(text: &[u8], secret: &str) -> Vec<Range<usize>> {
    let words = words(secret);
    let bytes_of = |word: &Range<usize>| &secret.as_bytes()[word.clone()];
    let longest = words.iter().max_by_key(|word| word.len());
    if longest.is_none_or(|word| memmem::find(text, bytes_of(word)).is_none()) {
        return Vec::new();
    }
    let whole_secret = |first: Range<usize>| {
        // A short word may also occur within an escape, so every possible end is kept.
        let mut ends = BTreeSet::from([first.end]);
        for pair in words.windows(2) {
            let punctuation = &secret[pair[0].end..pair[1].start];
            let word = bytes_of(&pair[1]);
            let starts = ends
                .iter()
                .flat_map(|end| ends_of_escapes(text, *end, punctuation));
            let starts = starts.filter(|start| text[*start..].starts_with(word));
            ends = starts.map(|start| start + word.len()).collect();
            ends.first()?;
        }
        Some(first.start..*ends.last()?)
    };
    let firsts = occurrences(text, bytes_of(&words[0]));
    firsts.filter_map(whole_secret).collect()
}

/// Whether `text` is the beginning of a spelling of `secret`, which has these `words`.
fn begins_escaped(text: &[u8], secret: &str, words: &[Range<usize>]) -> bool {
    let [first, later @ ..] = words else {
        return false;
    };
    let word = &secret.as_bytes()[first.clone()];
    let Some((rest, next)) = text.strip_prefix(word).zip(later.first()) else {
        return text.len() < word.len() && word.starts_with(text);
    };
    let mut starts = ends_of_escapes(rest, 0, &secret[first.end..next.start]);
    starts.any(|start| begins_escaped(&rest[start..], secret, later))
}

/// Each place at which a spelling of `punctuation` could end, if it begins at `start`. It may have
/// letters and digits only within escapes, such as `\u00e9`, `%2F` and `&#34;`.
fn ends_of_escapes(text: &[u8], start: usize, punctuation: &str) -> RangeInclusive<usize> {
    let mut end = start;
    let mut is_in_escape = false;
    for byte in text[start..]
        .iter()
        .take(punctuation.len() * ESCAPE_BYTES_MAX)
    {
        if !byte.is_ascii_alphanumeric() {
            is_in_escape = b"\\%&#;".contains(byte);
        } else if !is_in_escape {
            break;
        }
        if *byte == b'\n' && !punctuation.contains('\n') {
            break;
        }
        end += 1;
    }
    start..=end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_found_after_its_name_even_if_a_timestamp_follows() {
        let pattern = Pattern::Assigned {
            name: "vendor.pin".to_owned(),
            value: "73914682".to_owned(),
        };
        let found = pattern.find_in(b"vendor.pin=739146822026-12-29");
        assert_eq!(found.first(), Some(&(11..19)));
    }
}
