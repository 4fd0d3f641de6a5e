//! Decodes as strictly as Kafka's Java client, and says where a message is malformed.

use serde_json::{Map, Value as Json};

use super::{Field, Kind, Message};

/// The most array elements of a message. Each takes some hundred bytes once it is decoded.
const ELEMENTS_MAX: usize = 500_000;
/// The most bytes that an error quotes.
const QUOTED_MAX: usize = 16;

/// Where and why a message cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} {why}, at byte {position} of the body ({bytes})", if field.is_empty() { "the body" } else { field })]
pub struct Malformed {
    /// Its path, such as `topics[0].name`.
    pub field: String,
    pub why: String,
    pub position: usize,
    /// Those from that position on, in hexadecimal.
    pub bytes: String,
    /// The message may be correct, but is larger than the harness decodes.
    pub is_over_limit: bool,
}

impl Malformed {
    fn inside(mut self, outer: &str) -> Self {
        let dot = if self.field.is_empty() || self.field.starts_with('[') {
            ""
        } else {
            "."
        };
        self.field = format!("{outer}{dot}{}", self.field);
        self
    }
}

/// It is shown the values of a message in their order, each with the name of its field.
pub(crate) trait Visitor {
    /// A struct begins, by itself or as an element of an array.
    fn enter(&mut self, _field: &'static str) {}
    fn leave(&mut self, _field: &'static str) {}
    /// An integer or a boolean.
    fn integer(&mut self, field: &'static str, value: i64);
    /// A string, a UUID or bytes, unless they are null.
    fn bytes(&mut self, field: &'static str, value: &[u8]);
}

impl Message {
    /// Returns the fields that this version has, and the number of bytes that follow them.
    pub fn decode(&self, version: i16, body: &[u8]) -> Result<(Json, usize), Malformed> {
        let mut decoder = self.decoder(version, body, false);
        Ok((decoder.fields(&self.fields)?, body.len() - decoder.position))
    }

    /// Checks, without allocating, that every length fits. Another decoder can then trust them.
    pub(crate) fn check_lengths(&self, version: i16, body: &[u8]) -> Result<(), Malformed> {
        self.decoder(version, body, true)
            .fields(&self.fields)
            .map(drop)
    }

    /// Shows a visitor the values, without copying any.
    pub(crate) fn visit(
        &self,
        version: i16,
        body: &[u8],
        visitor: &mut dyn Visitor,
    ) -> Result<(), Malformed> {
        let mut decoder = self.decoder(version, body, true);
        decoder.visitor = Some(visitor);
        decoder.fields(&self.fields).map(drop)
    }

    /// Shows each field its value, as far as the body is well-formed.
    pub(super) fn visit_values(&self, version: i16, body: &[u8]) {
        let mut decoder = self.decoder(version, body, true);
        decoder.notes_values = true;
        // The broker will say what is wrong with a request.
        let _ = decoder.fields(&self.fields);
    }

    fn decoder<'a>(&self, version: i16, body: &'a [u8], lengths_only: bool) -> Decoder<'a> {
        Decoder {
            body,
            position: 0,
            began: 0,
            elements: 0,
            version,
            is_flexible: self.is_flexible(version),
            lengths_only,
            notes_values: false,
            visitor: None,
        }
    }
}

struct Decoder<'a> {
    body: &'a [u8],
    position: usize,
    /// Where the current value begins.
    began: usize,
    elements: usize,
    version: i16,
    is_flexible: bool,
    lengths_only: bool,
    notes_values: bool,
    visitor: Option<&'a mut dyn Visitor>,
}

impl<'a> Decoder<'a> {
    fn fields(&mut self, fields: &[Field]) -> Result<Json, Malformed> {
        let mut object = Map::new();
        for field in fields {
            if field.tag.is_none() && field.versions.contains(&self.version) {
                self.insert(field, &mut object)?;
            }
        }
        self.began = self.position;
        let in_tags = |error: Malformed| error.inside("_tagged_fields");
        for _ in 0..if self.is_flexible {
            self.varint().map_err(in_tags)?
        } else {
            0
        } {
            self.began = self.position;
            let tag = self.varint().map_err(in_tags)?;
            let size = self.varint().map_err(in_tags)? as usize;
            let Some(field) = fields.iter().find(|it| it.tag == Some(tag)) else {
                self.take(size).map_err(in_tags)?;
                continue;
            };
            if !field.versions.contains(&self.version) {
                let why = format!(
                    "(tag {tag}) exists only from version {} on",
                    field.versions.start()
                );
                return Err(self.error(why).inside(field.name));
            }
            let start = self.position;
            self.insert(field, &mut object)?;
            if self.position - start != size {
                self.began = start;
                return Err(self
                    .error(format!(
                        "does not have the {size} bytes that its tag announces"
                    ))
                    .inside(field.name));
            }
        }
        Ok(Json::Object(object))
    }

    fn insert(&mut self, field: &Field, object: &mut Map<String, Json>) -> Result<(), Malformed> {
        let value = match field.is_array {
            true => self.array(field),
            false => self.value(field, field.is_nullable(self.version)),
        };
        let value = value.map_err(|it| it.inside(field.name))?;
        if !self.lengths_only {
            object.insert(field.name.to_owned(), value);
        }
        Ok(())
    }

    fn array(&mut self, field: &Field) -> Result<Json, Malformed> {
        self.began = self.position;
        let length = self.length(4, field.is_nullable(self.version))?;
        // The elements of a list of plain values stand for the list.
        if field.kind == Kind::Struct || length != Some(1) {
            self.note(field, length);
        }
        let Some(length) = length else {
            return Ok(Json::Null);
        };
        // A typed decoder needs no more memory for integers than their bytes take.
        if !(self.lengths_only && matches!(field.kind, Kind::Integer(_))) {
            self.elements += length;
        }
        if self.elements > ELEMENTS_MAX {
            let why = format!("exceeds the harness's limit of {ELEMENTS_MAX} elements");
            return Err(Malformed {
                is_over_limit: true,
                ..self.error(why)
            });
        }
        let mut elements = Vec::new();
        for index in 0..length {
            let element = self
                .value(field, false)
                .map_err(|it| it.inside(&format!("[{index}]")))?;
            if !self.lengths_only {
                elements.push(element);
            }
        }
        Ok(Json::Array(elements))
    }

    fn value(&mut self, field: &Field, is_nullable: bool) -> Result<Json, Malformed> {
        self.began = self.position;
        let length = match field.kind {
            Kind::Bool => return Ok((self.integer_of(field, 1)? != 0).into()),
            Kind::Integer(size) => return Ok(self.integer_of(field, size)?.into()),
            Kind::Struct => {
                return match if is_nullable { self.integer(1)? } else { 1 } {
                    1 => self.structure(field),
                    ..=-1 => Ok(Json::Null),
                    // Clients disagree on what the others mean.
                    _ => Err(self.error("begins with neither -1 nor 1 (KIP-893)")),
                };
            }
            Kind::Uuid => Some(16),
            Kind::String => self.length(2, is_nullable)?,
            Kind::Bytes => self.length(4, is_nullable)?,
        };
        let bytes = length.map(|length| self.take(length)).transpose()?;
        self.note(field, bytes);
        if let Some((visitor, bytes)) = self.visitor.as_mut().zip(bytes) {
            visitor.bytes(field.name, bytes);
        }
        Ok(match bytes.filter(|_| !self.lengths_only) {
            None => Json::Null,
            Some(bytes) if field.kind == Kind::String => String::from_utf8_lossy(bytes).into(),
            Some(bytes) => hex::encode(bytes).into(),
        })
    }

    fn structure(&mut self, field: &Field) -> Result<Json, Malformed> {
        if let Some(visitor) = &mut self.visitor {
            visitor.enter(field.name);
        }
        let object = self.fields(&field.fields)?;
        if let Some(visitor) = &mut self.visitor {
            visitor.leave(field.name);
        }
        Ok(object)
    }

    fn integer_of(&mut self, field: &Field, size: usize) -> Result<i64, Malformed> {
        let number = self.integer(size)?;
        self.note(field, number);
        if let Some(visitor) = &mut self.visitor {
            visitor.integer(field.name, number);
        }
        Ok(number)
    }

    fn note(&self, field: &Field, value: impl std::hash::Hash) {
        if self.notes_values {
            field.values.note(value);
        }
    }

    /// `None` stands for null. `size` is that of a length before flexible versions.
    fn length(&mut self, size: usize, is_nullable: bool) -> Result<Option<usize>, Malformed> {
        let length = match self.is_flexible {
            true => i64::from(self.varint()?) - 1,
            false => self.integer(size)?,
        };
        let left = self.body.len() - self.position;
        match usize::try_from(length) {
            Ok(length) if length <= left => Ok(Some(length)),
            Ok(_) => Err(self.error(format!(
                "has the length {length}, but {left} bytes are left"
            ))),
            Err(_) if is_nullable || self.lengths_only => Ok(None),
            Err(_) => Err(self.error("is null, which this version does not allow")),
        }
    }

    fn integer(&mut self, size: usize) -> Result<i64, Malformed> {
        let mut bytes = [0; 8];
        bytes[..size].copy_from_slice(self.take(size)?);
        Ok(i64::from_be_bytes(bytes) >> (64 - 8 * size))
    }

    fn varint(&mut self) -> Result<u32, Malformed> {
        let mut number = 0;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.take(1)?[0];
            number |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(self.error("has a varint of more than five bytes"))
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        let bytes = self.body[self.position..]
            .get(..count)
            .ok_or_else(|| self.error("is cut off"))?;
        self.position += count;
        Ok(bytes)
    }

    fn error(&self, why: impl Into<String>) -> Malformed {
        let bytes = match &self.body[self.began..] {
            [] => "its end".to_owned(),
            rest => format!("0x{}", hex::encode(&rest[..rest.len().min(QUOTED_MAX)])),
        };
        Malformed {
            field: String::new(),
            why: why.into(),
            position: self.began,
            bytes,
            is_over_limit: false,
        }
    }
}
