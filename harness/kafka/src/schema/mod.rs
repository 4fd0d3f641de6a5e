//! Kafka's own definitions of its messages, and a codec that follows them.
//!
//! `kafka-protocol` lacks the oldest and the newest versions, does not say which field it cannot
//! decode, and allocates as much as a length claims. The reference broker uses it too, so their
//! agreement would prove little.
//!
//! A message is a JSON object, in which bytes and UUIDs are hexadecimal strings.

mod decode;
mod encode;
mod layout;
mod variation;

use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;

pub use decode::Malformed;
pub(crate) use decode::Visitor;
pub use variation::unvaried_fields;

/// The definition of a request or a response, in all its versions.
pub struct Message {
    pub name: &'static str,
    key: i16,
    pub last_version: i16,
    flexible_since: i16,
    fields: Vec<Field>,
    /// How often this process has sent it.
    sent: AtomicU64,
}

struct Field {
    name: &'static str,
    kind: Kind,
    is_array: bool,
    versions: RangeInclusive<i16>,
    nullable: Option<RangeInclusive<i16>>,
    tag: Option<u32>,
    default: Option<&'static str>,
    /// Those of a struct.
    fields: Vec<Field>,
    /// The values with which this process has sent it.
    values: variation::Values,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Bool,
    /// With its size in bytes.
    Integer(usize),
    Uuid,
    String,
    Bytes,
    Struct,
}

/// Sorted by API key, each request before its response.
static MESSAGES: LazyLock<Vec<Message>> = LazyLock::new(|| {
    let mut lines = include_str!("messages.txt")
        .lines()
        .filter(|it| !it.starts_with('#'))
        .peekable();
    std::iter::from_fn(|| {
        let words = Vec::from_iter(lines.next()?.split(' '));
        let [key, last_version, flexible_since] =
            [1, 2, 3].map(|at| words[at].parse().unwrap_or(i16::MAX));
        Some(Message {
            name: words[0],
            key,
            last_version,
            flexible_since,
            fields: parse_fields(&mut lines, " "),
            sent: AtomicU64::new(0),
        })
    })
    .collect()
});

fn parse_fields(
    lines: &mut Peekable<impl Iterator<Item = &'static str>>,
    indent: &str,
) -> Vec<Field> {
    let mut fields = Vec::new();
    while let Some(line) = lines.next_if(|it| it.starts_with(indent)) {
        let words = Vec::from_iter(line.split_whitespace());
        let option = |name| words.iter().find_map(|it| it.strip_prefix(name));
        fields.push(Field {
            name: words[0],
            kind: match words[1].trim_start_matches("[]") {
                "bool" => Kind::Bool,
                "int8" => Kind::Integer(1),
                "int16" | "uint16" => Kind::Integer(2),
                "int32" => Kind::Integer(4),
                "int64" => Kind::Integer(8),
                "uuid" => Kind::Uuid,
                "string" => Kind::String,
                "bytes" | "records" => Kind::Bytes,
                "struct" => Kind::Struct,
                other => unreachable!("messages.txt has the new type {other}"),
            },
            is_array: words[1].starts_with("[]"),
            versions: parse_versions(words[2]),
            nullable: option("nullable=").map(parse_versions),
            tag: option("tag=").and_then(|it| it.parse().ok()),
            default: option("default="),
            fields: parse_fields(lines, &format!("{indent} ")),
            values: variation::Values::default(),
        });
    }
    fields
}

/// `3`, `3-7` or `3+`.
fn parse_versions(text: &str) -> RangeInclusive<i16> {
    let (first, last) = text.split_once(['-', '+']).unwrap_or((text, text));
    first.parse().unwrap_or(0)..=last.parse().unwrap_or(i16::MAX)
}

impl Message {
    /// The request and the response of an API, if the harness uses it.
    pub fn of(key: i16) -> Option<&'static [Self; 2]> {
        let from = MESSAGES.partition_point(|it| it.key < key);
        MESSAGES[from..]
            .first_chunk()
            .filter(|[it, _]| it.key == key)
    }

    /// The API's name, such as `Produce`.
    pub fn api(&self) -> &'static str {
        let of_request = self.name.strip_suffix("Request");
        of_request.unwrap_or(self.name.trim_end_matches("Response"))
    }

    /// Whether this version has compact lengths and tagged fields (KIP-482).
    pub fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible_since
    }

    /// Whether any version has a field of this name, at any depth.
    pub fn has_field(&self, name: &str) -> bool {
        fn among(fields: &[Field], name: &str) -> bool {
            fields
                .iter()
                .any(|it| it.name == name || among(&it.fields, name))
        }
        among(&self.fields, name)
    }
}

impl Field {
    fn is_nullable(&self, version: i16) -> bool {
        self.nullable
            .as_ref()
            .is_some_and(|it| it.contains(&version))
    }
}

#[cfg(test)]
mod tests;
