//! Kafka's primitive types, for messages that kafka-protocol has no schema for (coordinator
//! records) or does not decode safely from untrusted input (subscriptions and assignments).

use std::time::Duration;

use bytes::{BufMut, Bytes};
use uuid::Uuid;

/// Converts protocol milliseconds; negative values become zero.
pub fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// Writes one message.
pub struct Writer {
    bytes: Vec<u8>,
    flexible: bool,
}

impl Writer {
    /// Starts a message with fixed-size lengths, prefixed by its version or type.
    pub fn plain(version: i16) -> Self {
        Self {
            bytes: version.to_be_bytes().to_vec(),
            flexible: false,
        }
    }

    /// Starts a message with compact lengths and tagged fields (KIP-482), prefixed by its version.
    pub fn flexible(version: i16) -> Self {
        Self {
            flexible: true,
            ..Self::plain(version)
        }
    }

    pub fn finish(&self) -> Bytes {
        Bytes::copy_from_slice(&self.bytes)
    }

    fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.bytes.put_slice(bytes);
        self
    }

    pub fn int8(&mut self, value: i8) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn int16(&mut self, value: i16) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn int32(&mut self, value: i32) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn int64(&mut self, value: i64) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn uuid(&mut self, value: Uuid) -> &mut Self {
        self.raw(value.as_bytes())
    }

    pub fn millis(&mut self, value: Duration) -> &mut Self {
        self.int32(i32::try_from(value.as_millis()).unwrap_or(i32::MAX))
    }

    fn varint(&mut self, mut value: usize) -> &mut Self {
        while value >= 0x80 {
            self.bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.raw(&[value as u8])
    }

    fn length(&mut self, length: usize) -> &mut Self {
        match self.flexible {
            true => self.varint(length + 1),
            false => self.int32(i32::try_from(length).expect("no request is that large")),
        }
    }

    pub fn text(&mut self, text: &str) -> &mut Self {
        if self.flexible {
            return self.blob(text.as_bytes());
        }
        let length = i16::try_from(text.len()).expect("longer names are refused");
        self.raw(&length.to_be_bytes()).raw(text.as_bytes())
    }

    pub fn nullable(&mut self, text: Option<&str>) -> &mut Self {
        match text {
            Some(text) => self.text(text),
            None if self.flexible => self.varint(0),
            None => self.raw(&(-1_i16).to_be_bytes()),
        }
    }

    pub fn blob(&mut self, bytes: &[u8]) -> &mut Self {
        self.length(bytes.len()).raw(bytes)
    }

    pub fn array<T>(
        &mut self,
        items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
        each: impl Fn(&mut Self, T) -> &mut Self,
    ) -> &mut Self {
        let items = items.into_iter();
        self.length(items.len());
        items.fold(self, each)
    }

    /// Ends a flexible struct.
    pub fn no_tags(&mut self) -> &mut Self {
        self.varint(0)
    }

    /// Ends a flexible struct with one tagged field.
    pub fn tag(&mut self, tag: usize, field: impl FnOnce(&mut Self) -> &mut Self) -> &mut Self {
        let mut inner = Self {
            bytes: Vec::new(),
            flexible: true,
        };
        field(&mut inner);
        self.varint(1)
            .varint(tag)
            .varint(inner.bytes.len())
            .raw(&inner.bytes)
    }
}

/// Reads one message; `None` means that it is malformed. Never preallocates from a length field.
pub struct Reader<'a> {
    rest: &'a [u8],
    flexible: bool,
}

impl<'a> Reader<'a> {
    /// Opens the output of [`Writer::plain`]. Returns its version or type, and a reader.
    pub fn plain(bytes: &'a [u8]) -> Option<(i16, Self)> {
        let mut reader = Self {
            rest: bytes,
            flexible: false,
        };
        Some((i16::from_be_bytes(reader.fixed()?), reader))
    }

    /// Opens the output of [`Writer::flexible`], if it has this version.
    pub fn flexible(bytes: &'a [u8], version: i16) -> Option<Self> {
        let (found, reader) = Self::plain(bytes)?;
        (found == version).then_some(Self {
            flexible: true,
            ..reader
        })
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..count)
    }

    fn fixed<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    pub fn int8(&mut self) -> Option<i8> {
        self.fixed().map(i8::from_be_bytes)
    }

    pub fn int16(&mut self) -> Option<i16> {
        self.fixed().map(i16::from_be_bytes)
    }

    pub fn int32(&mut self) -> Option<i32> {
        self.fixed().map(i32::from_be_bytes)
    }

    pub fn int64(&mut self) -> Option<i64> {
        self.fixed().map(i64::from_be_bytes)
    }

    pub fn uuid(&mut self) -> Option<Uuid> {
        self.fixed().map(Uuid::from_bytes)
    }

    pub fn millis(&mut self) -> Option<Duration> {
        self.int32().map(millis)
    }

    fn varint(&mut self) -> Option<usize> {
        let mut value = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed()?;
            value |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    /// Reads the length of bytes or an array; null counts as empty.
    fn length(&mut self) -> Option<usize> {
        Some(match self.flexible {
            true => self.varint()?.saturating_sub(1),
            false => usize::try_from(self.int32()?).unwrap_or(0),
        })
    }

    pub fn nullable(&mut self) -> Option<Option<String>> {
        let length = match self.flexible {
            true => self.varint()?.checked_sub(1),
            false => usize::try_from(i16::from_be_bytes(self.fixed()?)).ok(),
        };
        match length {
            Some(length) => String::from_utf8(self.take(length)?.to_vec())
                .ok()
                .map(Some),
            None => Some(None),
        }
    }

    pub fn text(&mut self) -> Option<String> {
        self.nullable()?
    }

    pub fn blob(&mut self) -> Option<Bytes> {
        let length = self.length()?;
        self.take(length).map(Bytes::copy_from_slice)
    }

    pub fn array<T, C: FromIterator<T>>(
        &mut self,
        each: impl Fn(&mut Self) -> Option<T>,
    ) -> Option<C> {
        (0..self.length()?).map(|_| each(self)).collect()
    }

    /// Reads the end of a flexible struct, and returns tagged field 0 if present.
    pub fn tags(&mut self) -> Option<Option<Self>> {
        self.tag(0)
    }

    /// Reads the end of a flexible struct, and returns the tagged field `wanted` if present.
    pub fn tag(&mut self, wanted: usize) -> Option<Option<Self>> {
        let mut found = None;
        for _ in 0..self.varint()? {
            let (tag, size) = (self.varint()?, self.varint()?);
            let rest = self.take(size)?;
            if tag == wanted {
                found = Some(Self {
                    rest,
                    flexible: true,
                });
            }
        }
        Some(found)
    }
}
