//! Encodes a message in any version.

use serde_json::Value as Json;

use super::{Field, Kind, Message};

/// No message of Kafka has a tag near this one.
const UNKNOWN_TAG: u32 = 9_999;

impl Message {
    /// Fields that this version lacks are left out, and those that `body` lacks get their defaults.
    ///
    /// # Panics
    /// If `body` has a field that no version has.
    pub fn encode(&self, version: i16, body: &Json) -> Vec<u8> {
        self.encode_with(version, body, false)
    }

    /// The same. With `adds_unknown_tags`, every struct gets an unknown tagged field (KIP-482).
    pub fn encode_with(&self, version: i16, body: &Json, adds_unknown_tags: bool) -> Vec<u8> {
        let mut encoder = Encoder {
            bytes: Vec::new(),
            version,
            is_flexible: self.is_flexible(version),
            adds_unknown_tags,
        };
        encoder.fields(&self.fields, body);
        encoder.bytes
    }
}

struct Encoder {
    bytes: Vec<u8>,
    version: i16,
    is_flexible: bool,
    adds_unknown_tags: bool,
}

impl Encoder {
    fn fields(&mut self, fields: &[Field], object: &Json) {
        for name in object.as_object().iter().flat_map(|it| it.keys()) {
            assert!(
                fields.iter().any(|it| it.name == name),
                "there is no field `{name}`"
            );
        }
        let (mut tagged, version) = (Vec::new(), self.version);
        for field in fields.iter().filter(|it| it.versions.contains(&version)) {
            let (start, given) = (self.bytes.len(), object.get(field.name));
            if given.is_some() || field.tag.is_none() {
                self.field(field, given.unwrap_or(&default(field)));
                tagged.extend(field.tag.map(|tag| (tag, self.bytes.split_off(start))));
            }
        }
        if self.is_flexible {
            tagged.extend(
                self.adds_unknown_tags
                    .then(|| (UNKNOWN_TAG, b"unknown".to_vec())),
            );
            self.varint(tagged.len());
            for (tag, bytes) in tagged {
                self.varint(tag as usize);
                self.varint(bytes.len());
                self.bytes.extend(bytes);
            }
        }
    }

    fn field(&mut self, field: &Field, value: &Json) {
        let is_nullable = field.is_nullable(self.version);
        let is_null = is_nullable && value.is_null();
        if field.is_array {
            let elements = value.as_array().map_or(&[][..], Vec::as_slice);
            self.length(4, (!is_null).then_some(elements.len()));
            return elements.iter().for_each(|it| self.value(field, it));
        }
        match field.kind {
            Kind::Struct if is_nullable => self.integer(1, if is_null { -1 } else { 1 }),
            Kind::String if is_null => self.length(2, None),
            _ if is_null => self.length(4, None),
            _ => {}
        }
        if !is_null {
            self.value(field, value);
        }
    }

    fn value(&mut self, field: &Field, value: &Json) {
        let text = value.as_str().unwrap_or_default();
        let bytes = || hex::decode(text).expect("bytes are hexadecimal");
        match field.kind {
            Kind::Bool => self.integer(1, (*value == true).into()),
            Kind::Integer(size) => self.integer(size, value.as_i64().unwrap_or(0)),
            Kind::Uuid => self
                .bytes
                .extend(<[u8; 16]>::try_from(bytes()).unwrap_or_default()),
            Kind::String => {
                self.length(2, Some(text.len()));
                self.bytes.extend(text.as_bytes());
            }
            Kind::Bytes => {
                self.length(4, Some(text.len() / 2));
                self.bytes.extend(bytes());
            }
            Kind::Struct => self.fields(&field.fields, value),
        }
    }

    fn length(&mut self, size: usize, length: Option<usize>) {
        match self.is_flexible {
            true => self.varint(length.map_or(0, |it| it + 1)),
            false => self.integer(size, length.map_or(-1, |it| it as i64)),
        }
    }

    fn integer(&mut self, size: usize, number: i64) {
        self.bytes.extend(&number.to_be_bytes()[8 - size..]);
    }

    fn varint(&mut self, mut rest: usize) {
        while rest >= 0x80 {
            self.bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.bytes.push(rest as u8);
    }
}

fn default(field: &Field) -> Json {
    match field.default {
        Some("0x7fffffff") => i32::MAX.into(),
        // Every type takes the empty string for its zero.
        text => text.and_then(|it| it.parse().ok()).unwrap_or("".into()),
    }
}
