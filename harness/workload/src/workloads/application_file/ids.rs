//! Where a record has the id of an input.

use checker_base::text::{clip, visible};
use harness_base::payload::first_number;
use harness_base::record::Record;
use harness_base::secrets;
use regex_lite::Regex;
use serde_json::Value as Json;

use super::json_spans;

/// The UUID of an input is this, and its number in twelve digits.
const UUID_PREFIX: &str = "00000000-0000-4000-8000-";
/// A schema registry's serializers put a zero byte and the schema's id before the value.
const SCHEMA_ID_BYTES: usize = 5;
/// The most characters that a message quotes of a key, a value or a header.
const QUOTED: usize = 200;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::workloads) enum Part {
    #[default]
    Value,
    Key,
    Header(String),
}

/// A part of a record, then optionally a JSON pointer into that, and then a pattern.
#[derive(Clone, Debug, Default, serde::Deserialize)]
#[serde(try_from = "PlaceTable")]
pub(in crate::workloads) struct IdPlace {
    pub part: Part,
    pub pointer: Option<String>,
    pub pattern: Option<Regex>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
#[serde(
    expecting = r#"a table such as { json = "/order" }, { key = true } or { header = "NAME" }"#
)]
struct PlaceTable {
    json: Option<String>,
    #[serde(default)]
    key: bool,
    header: Option<String>,
    pattern: Option<String>,
}

impl TryFrom<PlaceTable> for IdPlace {
    type Error = String;

    fn try_from(table: PlaceTable) -> Result<Self, String> {
        let part = match (table.key, table.header) {
            (true, Some(_)) => {
                return Err("this names both the key and a header; remove one".into());
            }
            (true, None) => Part::Key,
            (false, name) => name.map_or(Part::Value, Part::Header),
        };
        if let Some(path) = &table.json
            && !path.is_empty()
            && !path.starts_with('/')
        {
            let meant = path.trim_start_matches(['$', '.']).replace('.', "/");
            return Err(format!(
                "a JSON pointer begins with `/`; did you mean `/{meant}`?"
            ));
        }
        let pattern = table.pattern.as_deref().map(Regex::new).transpose();
        Ok(Self {
            part,
            pointer: table.json,
            pattern: pattern.map_err(|error| format!("invalid regular expression: {error}"))?,
        })
    }
}

impl IdPlace {
    /// The ids in a record. A list, or a pattern that matches again, gives several.
    pub fn find(&self, record: &Record<&[u8]>) -> Vec<String> {
        self.find_in(self.part_of(record).unwrap_or_default())
    }

    fn part_of<'r>(&self, record: &Record<&'r [u8]>) -> Option<&'r [u8]> {
        match &self.part {
            Part::Value => record.value,
            Part::Key => record.key,
            Part::Header(name) => {
                let mut headers = record.headers.iter();
                headers
                    .rfind(|it| it.0 == name.as_bytes())
                    .and_then(|it| it.1)
            }
        }
    }

    /// Whether it is a whole part, without a pointer or a pattern.
    pub fn is_whole(&self) -> bool {
        self.pointer.is_none() && self.pattern.is_none()
    }

    /// The number at this place, in digits or in binary.
    pub fn find_number(&self, record: &Record<&[u8]>) -> Option<f64> {
        let parsed = self.find_one(record).and_then(|text| text.parse().ok());
        // The bytes of a Double may happen to be text, as those of 19.2 are.
        let double = || match self.part_of(record).filter(|_| self.is_whole())? {
            bytes @ [b'?' | b'@' | b'A', ..] => Some(f64::from_be_bytes(bytes.try_into().ok()?)),
            _ => None,
        };
        parsed.or_else(double).filter(|number| number.is_finite())
    }

    /// The first text at this place. A whole part that is a binary number gives its digits.
    pub fn find_one(&self, record: &Record<&[u8]>) -> Option<String> {
        let bytes = self.part_of(record)?;
        let number = binary_number(bytes).filter(|_| self.is_whole());
        number.or_else(|| self.find_in(bytes).into_iter().next())
    }

    /// The ids in a line of a list, which is a record's part or just an id.
    pub fn find_in_line(&self, line: &str) -> Vec<String> {
        let found = self.find_in(line.as_bytes());
        let is_one_word = !line.contains(|c: char| c.is_whitespace() || "{}[]\"".contains(c));
        match found.is_empty() && is_one_word {
            true => vec![line.to_owned()],
            false => found,
        }
    }

    pub fn find_in(&self, bytes: &[u8]) -> Vec<String> {
        let mut texts = match &self.pointer {
            Some(pointer) => at_pointer(bytes, pointer),
            None => vec![String::from_utf8_lossy(bytes).trim().to_owned()],
        };
        if let Some(pattern) = &self.pattern {
            let all = texts.iter().flat_map(|it| pattern.captures_iter(it));
            let ids = all.filter_map(|it| Some(it.get(1).or(it.get(0))?.as_str().to_owned()));
            texts = ids.collect();
        }
        texts.retain(|it| !it.is_empty());
        texts
    }

    /// A sample value in which the id is one of the same shape for this number.
    pub fn renumber(&self, sample: &str, number: i64) -> Option<String> {
        let in_text = |text: &str| {
            let range = match &self.pattern {
                Some(pattern) => pattern
                    .captures(text)
                    .and_then(|it| it.get(1).or(it.get(0)))?
                    .range(),
                None => 0..text.len(),
            };
            let (before, after) = (&text[..range.start], &text[range.end..]);
            Some(format!(
                "{before}{}{after}",
                shaped_like(&text[range], number)
            ))
        };
        let Some(pointer) = &self.pointer else {
            return in_text(sample);
        };
        let span = json_spans::find(sample, pointer)?;
        let id = match serde_json::from_str(&sample[span.clone()]).ok()? {
            Json::Number(_) => number.to_string(),
            Json::String(text) => Json::from(in_text(&text)?).to_string(),
            _ => return None,
        };
        Some(format!(
            "{}{id}{}",
            &sample[..span.start],
            &sample[span.end..]
        ))
    }
}

/// What Kafka's serializers of Integer, Long and Double write. An integer of ordinary size begins
/// with a byte with which neither text nor an ordinary Double begins.
fn binary_number(bytes: &[u8]) -> Option<String> {
    let is_integer = matches!(bytes.first()?, 0 | 0xff);
    let is_text = str::from_utf8(bytes).is_ok_and(|text| !text.trim().contains(char::is_control));
    match bytes.len() {
        _ if is_text => None,
        4 => Some(i32::from_be_bytes(bytes.try_into().ok()?).to_string()),
        8 if is_integer => Some(i64::from_be_bytes(bytes.try_into().ok()?).to_string()),
        8 => Some(f64::from_be_bytes(bytes.try_into().ok()?).to_string()),
        _ => None,
    }
}

fn at_pointer(bytes: &[u8], pointer: &str) -> Vec<String> {
    let framed = bytes.get(SCHEMA_ID_BYTES..).filter(|_| bytes[0] == 0);
    let json: Json = serde_json::from_slice(framed.unwrap_or(bytes)).unwrap_or_default();
    let text = |it: &Json| match it {
        Json::String(text) => Some(text.clone()),
        Json::Number(number) => Some(number.to_string()),
        _ => None,
    };
    match json.pointer(pointer) {
        Some(Json::Array(list)) => list.iter().filter_map(text).collect(),
        found => found.and_then(text).into_iter().collect(),
    }
}

fn shaped_like(id: &str, number: i64) -> String {
    if id.len() == uuid(0).len() && uuid::Uuid::try_parse(id).is_ok() {
        return uuid(number);
    }
    let is_digit = |c: char| c.is_ascii_digit();
    match id.rfind(is_digit) {
        Some(last) => {
            let prefix = id[..=last].trim_end_matches(is_digit);
            let digits = &id[prefix.len()..=last];
            let width = if digits.starts_with('0') {
                digits.len()
            } else {
                0
            };
            format!("{prefix}{number:0width$}{}", &id[last + 1..])
        }
        None => format!("{id}-{number}"),
    }
}

pub(in crate::workloads) fn uuid(number: i64) -> String {
    format!("{UUID_PREFIX}{number:012}")
}

/// The number in an id that a template has made of `{{ uuid }}` or `{{ id }}`.
pub(in crate::workloads) fn number_in(id: &str) -> Option<i64> {
    match id.split_once(UUID_PREFIX) {
        Some((_, rest)) => rest.get(..12)?.parse().ok(),
        None => first_number(id.as_bytes()),
    }
}

pub(in crate::workloads) fn quoted(text: &str) -> String {
    format!("`{}`", visible(&clip(&secrets::hidden(text), QUOTED)))
}

/// A record for a message: its value, and its key and headers if it has any.
pub(in crate::workloads) fn quote(record: &Record<&[u8]>) -> String {
    let text = |bytes: &[u8]| quoted(&String::from_utf8_lossy(bytes));
    let headers = record.headers.iter().take(3);
    let headers =
        headers.map(|(name, it)| format!("header {} {}", text(name), text(it.unwrap_or_default())));
    let others = Vec::from_iter(
        record
            .key
            .map(|it| format!("key {}", text(it)))
            .into_iter()
            .chain(headers),
    );
    let value = record.value.map_or("a tombstone".to_owned(), text);
    match others.is_empty() {
        true => value,
        false => format!("{value} ({})", others.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(pointer: Option<&str>, pattern: Option<&str>) -> IdPlace {
        IdPlace {
            part: Part::Value,
            pointer: pointer.map(str::to_owned),
            pattern: pattern.map(|it| Regex::new(it).unwrap()),
        }
    }

    #[test]
    fn an_id_is_found_in_each_part_of_a_record() {
        let record = Record::<&[u8]> {
            key: Some(b"k-4"),
            value: Some(b"\0\0\0\0\x07{\"v\":2,\"order\":17,\"of\":[\"a\",3],\"ref\":\"v2/o-9\"}"),
            headers: vec![(b"cause", Some(b"5"))],
            timestamp: None,
        };
        assert_eq!(place(Some("/order"), None).find(&record), ["17"]);
        assert_eq!(place(Some("/of"), None).find(&record), ["a", "3"]);
        assert_eq!(place(Some("/ref"), Some(r"o-(\d+)")).find(&record), ["9"]);
        assert!(place(Some("/none"), None).find(&record).is_empty());
        for (part, id) in [(Part::Key, "k-4"), (Part::Header("cause".into()), "5")] {
            assert_eq!(
                IdPlace {
                    part,
                    ..IdPlace::default()
                }
                .find(&record),
                [id]
            );
        }
    }

    #[test]
    fn a_line_is_a_value_or_an_id_and_a_sentence_is_neither() {
        let place = place(Some("/id"), None);
        assert_eq!(place.find_in_line(r#"{"id": 3}"#), ["3"]);
        assert_eq!(place.find_in_line("3"), ["3"]);
        assert!(place.find_in_line("Error: no such table").is_empty());
    }

    #[test]
    fn a_samples_id_keeps_its_shape() {
        let renumbered =
            |id: &str| place(Some("/id"), None).renumber(&format!(r#"{{"id":{id}}}"#), 17);
        assert_eq!(renumbered("1001").unwrap(), r#"{"id":17}"#);
        assert_eq!(renumbered(r#""v2-1001x""#).unwrap(), r#"{"id":"v2-17x"}"#);
        assert_eq!(renumbered(r#""é""#).unwrap(), r#"{"id":"é-17"}"#);
        let made = renumbered(r#""3f2504e0-4f89-41d3-9a0c-0305e82c3301""#).unwrap();
        assert_eq!(number_in(&made), Some(17));
        assert_eq!(renumbered("null"), None);
        assert_eq!(
            place(None, Some("^[^;]+;([^;]+)"))
                .renumber("a;7;9", 17)
                .unwrap(),
            "a;17;9"
        );
    }
}
