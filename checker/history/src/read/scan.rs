//! A forward-only JSON scanner over one line, which allocates only for what is kept.
//!
//! Histories have millions of lines, nearly all of one shape, so the reader scans the bytes instead
//! of building a tree. Invariants: no input panics; nesting is bounded by [`DEPTH_MAX`]; an error's
//! position is where scanning stopped, so a truncated line fails exactly at its end. Skipped values
//! are deliberately checked only for proper nesting.

use std::borrow::Cow;

use serde_json::Value as Json;

/// Deeper nesting is rejected: no history needs it, and recursion must be bounded.
pub const DEPTH_MAX: usize = 64;

/// A parse error and its position. Boxed, because errors are rare and results are frequent.
#[derive(Debug)]
pub struct SyntaxError {
    /// Byte in the line at which reading stopped, from 0.
    pub at: usize,
    /// Path of the field, outermost first.
    pub field: String,
    /// The expected input.
    pub expected: Cow<'static, str>,
}

/// Result of scanning.
pub type Scan<T> = Result<T, Box<SyntaxError>>;

/// Adds the enclosing field to a parse error's path.
pub trait Within<T> {
    /// Prefixes the error's path with `name`.
    fn within(self, name: &str) -> Scan<T>;
    /// Prefixes the error's path with `[index]`.
    fn within_item(self, index: usize) -> Scan<T>;
}

fn prefix(error: &mut SyntaxError, outer: &str) {
    let inner = std::mem::take(&mut error.field);
    let dot = if inner.is_empty() || inner.starts_with('[') {
        ""
    } else {
        "."
    };
    error.field = format!("{outer}{dot}{inner}");
}

impl<T> Within<T> for Scan<T> {
    fn within(self, name: &str) -> Scan<T> {
        self.map_err(|mut error| {
            prefix(&mut error, name);
            error
        })
    }

    fn within_item(self, index: usize) -> Scan<T> {
        self.map_err(|mut error| {
            prefix(&mut error, &format!("[{index}]"));
            error
        })
    }
}

/// A position in one line.
#[derive(Clone)]
pub struct Scanner<'a> {
    pub(super) line: &'a [u8],
    pub(super) at: usize,
    /// The piece that contains the line, which allows multi-byte lookahead at the line's end.
    pub(super) piece: &'a [u8],
    /// The line's start in the piece.
    pub(super) begins: usize,
}

impl<'a> Scanner<'a> {
    /// Creates a scanner at the start of a line.
    pub fn new(line: &'a [u8]) -> Scanner<'a> {
        Scanner {
            line,
            at: 0,
            piece: line,
            begins: 0,
        }
    }

    /// Creates a scanner at the start of a line within a piece of a file.
    pub fn within(piece: &'a [u8], line: std::ops::Range<usize>) -> Scanner<'a> {
        Scanner {
            line: &piece[line.clone()],
            at: 0,
            piece,
            begins: line.start,
        }
    }

    /// The current position, in bytes.
    pub fn at(&self) -> usize {
        self.at
    }

    /// The same line, at another position.
    pub fn moved_to(&self, at: usize) -> Scanner<'a> {
        Scanner { at, ..*self }
    }

    /// An error at the current position.
    pub fn syntax_error<T>(&self, expected: impl Into<Cow<'static, str>>) -> Scan<T> {
        fault_at(self.at, expected)
    }

    /// The next byte that is not white space, without consuming it.
    #[inline]
    pub fn peek(&mut self) -> Option<u8> {
        loop {
            let byte = *self.line.get(self.at)?;
            if byte > b' ' || !matches!(byte, b' ' | b'\t' | b'\r' | b'\n') {
                return Some(byte);
            }
            self.at += 1;
        }
    }

    /// Consumes the byte if it is the next one.
    #[inline]
    pub fn eat(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    /// Consumes the byte, or fails with `expected`.
    #[inline]
    pub fn expect(&mut self, byte: u8, expected: &'static str) -> Scan<()> {
        if self.eat(byte) {
            Ok(())
        } else {
            self.syntax_error(expected)
        }
    }

    /// Consumes exactly these bytes if they are next, with no white space before them.
    #[inline]
    pub fn eat_exact<const N: usize>(&mut self, text: &[u8; N]) -> bool {
        let rest = self.line.get(self.at..).and_then(<[u8]>::first_chunk::<N>);
        let found = rest == Some(text);
        if found {
            self.at += N;
        }
        found
    }

    /// The bytes between an earlier position and this one.
    pub fn since(&self, before: &Scanner) -> &'a [u8] {
        &self.line[before.at..self.at]
    }

    /// After an element: another one follows (`true`), or `close` ends the list.
    #[inline]
    pub fn more(&mut self, close: u8, expected: &'static str) -> Scan<bool> {
        match self.peek() {
            Some(b',') => {
                self.at += 1;
                Ok(true)
            }
            Some(byte) if byte == close => {
                self.at += 1;
                Ok(false)
            }
            _ => self.syntax_error(expected),
        }
    }

    /// Reads a list. `item` reads each of its items, and is given the item's position.
    #[inline]
    pub fn list(
        &mut self,
        expected: &'static str,
        mut item: impl FnMut(&mut Self, usize) -> Scan<()>,
    ) -> Scan<()> {
        self.expect(b'[', expected)?;
        let mut position = 0;
        let mut more = !self.eat(b']');
        while more {
            item(self, position).within_item(position)?;
            more = self.more(b']', "`,` or `]`")?;
            position += 1;
        }
        Ok(())
    }

    /// Reads an object. `member` reads the name, the colon and the value of each of its members.
    #[inline]
    pub fn object(
        &mut self,
        expected: &'static str,
        mut member: impl FnMut(&mut Self) -> Scan<()>,
    ) -> Scan<()> {
        self.expect(b'{', expected)?;
        let mut more = !self.eat(b'}');
        while more {
            member(self)?;
            more = self.more(b'}', "`,` or `}`")?;
        }
        Ok(())
    }

    /// Consumes `null` if it is next.
    #[inline]
    pub fn null(&mut self) -> Scan<bool> {
        if self.peek() == Some(b'n') {
            self.literal(b"null").map(|()| true)
        } else {
            Ok(false)
        }
    }

    fn literal(&mut self, word: &[u8]) -> Scan<()> {
        for &byte in word {
            if self.line.get(self.at) != Some(&byte) {
                return self.syntax_error("a JSON value");
            }
            self.at += 1;
        }
        Ok(())
    }

    /// An integer within 64 bits; `None` (and no movement) if what follows is something else.
    #[inline]
    pub fn try_integer(&mut self) -> Option<i64> {
        self.peek();
        let start = self.at;
        let negative = self.line.get(start) == Some(&b'-');
        let mut at = start + usize::from(negative);
        let first = at;
        let mut magnitude: u64 = 0;
        while let Some(digit) = self.line.get(at).map(|byte| byte.wrapping_sub(b'0')) {
            if digit > 9 {
                break;
            }
            magnitude = magnitude.checked_mul(10)?.checked_add(u64::from(digit))?;
            at += 1;
        }
        let leading_zero = at - first > 1 && self.line.get(first) == Some(&b'0');
        if at == first || leading_zero || matches!(self.line.get(at), Some(b'.' | b'e' | b'E')) {
            return None;
        }
        let value = if negative {
            0i64.checked_sub_unsigned(magnitude)?
        } else {
            i64::try_from(magnitude).ok()?
        };
        self.at = at;
        Some(value)
    }

    /// An integer within 64 bits.
    #[inline]
    pub fn integer(&mut self) -> Scan<i64> {
        match self.try_integer() {
            Some(integer) => Ok(integer),
            // A line that was cut in the middle of a number fails at its end, not at the number.
            None if self.rest_is_cut_number() => fault_at(self.line.len(), "an integer"),
            None => self.syntax_error("an integer within 64 bits"),
        }
    }

    /// An integer, or `None` for `null`.
    #[inline]
    pub fn nullable_integer(&mut self) -> Scan<Option<i64>> {
        if self.null()? {
            Ok(None)
        } else {
            self.integer().map(Some)
        }
    }

    fn rest_is_cut_number(&self) -> bool {
        let rest = self.line.get(self.at..).unwrap_or_default();
        rest.iter()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.'))
    }

    /// A string's raw bytes without its quotes, and whether they contain escapes.
    #[inline]
    pub fn raw_text(&mut self) -> Scan<(&'a [u8], bool)> {
        self.expect(b'"', "a string")?;
        let start = self.at;
        let mut escaped = false;
        while let Some(&byte) = self.line.get(self.at) {
            match byte {
                b'"' => {
                    self.at += 1;
                    return Ok((&self.line[start..self.at - 1], escaped));
                }
                b'\\' => {
                    escaped = true;
                    self.at += 2;
                }
                0..=0x1f => return self.syntax_error("a string without control characters"),
                _ => self.at += 1,
            }
        }
        fault_at(self.line.len(), "the string's closing quote")
    }

    /// A string.
    pub fn text(&mut self) -> Scan<Cow<'a, str>> {
        self.peek();
        let start = self.at;
        let (raw, escaped) = self.raw_text()?;
        if escaped {
            let quoted = &self.line[start..self.at];
            return match serde_json::from_slice::<String>(quoted) {
                Ok(text) => Ok(Cow::Owned(text)),
                Err(_) => fault_at(start, "a string with valid escapes, in UTF-8"),
            };
        }
        match std::str::from_utf8(raw) {
            Ok(text) => Ok(Cow::Borrowed(text)),
            Err(_) => fault_at(start, "a string in UTF-8"),
        }
    }

    /// Skips one value. Numbers are checked only for their characters.
    pub fn skip(&mut self) -> Scan<()> {
        let mut depth = 0usize;
        let mut objects = 0u64; // One bit for each open bracket, the innermost lowest.
        loop {
            match self.peek() {
                Some(b'"') => {
                    self.raw_text()?;
                }
                Some(open @ (b'[' | b'{')) => {
                    self.at += 1;
                    let object = open == b'{';
                    if !self.eat(if object { b'}' } else { b']' }) {
                        if depth == DEPTH_MAX {
                            return self.syntax_error("less nesting");
                        }
                        depth += 1;
                        objects = objects << 1 | u64::from(object);
                        if object {
                            self.member_name()?;
                        }
                        continue;
                    }
                }
                Some(b't') => self.literal(b"true")?,
                Some(b'f') => self.literal(b"false")?,
                Some(b'n') => self.literal(b"null")?,
                Some(b'-' | b'0'..=b'9') => self.skip_number(),
                _ => return self.syntax_error("a JSON value"),
            }
            loop {
                if depth == 0 {
                    return Ok(());
                }
                let object = objects & 1 == 1;
                let close = if object { b'}' } else { b']' };
                if self.more(close, "`,` or the closing bracket")? {
                    if object {
                        self.member_name()?;
                    }
                    break;
                }
                depth -= 1;
                objects >>= 1;
            }
        }
    }

    fn member_name(&mut self) -> Scan<()> {
        self.raw_text()?;
        self.expect(b':', "`:`")
    }

    fn skip_number(&mut self) {
        while matches!(
            self.line.get(self.at),
            Some(b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')
        ) {
            self.at += 1;
        }
    }

    /// One value as a tree.
    pub fn json(&mut self) -> Scan<Json> {
        self.peek();
        let start = self.at;
        self.skip()?;
        match serde_json::from_slice(&self.line[start..self.at]) {
            Ok(json) => Ok(json),
            Err(error) => fault_at(start + error.column().saturating_sub(1), "a JSON value"),
        }
    }

    /// A string, number, boolean or `null`. An integer beyond 64 bits is kept as text, so that
    /// different numbers stay different.
    pub fn scalar(&mut self) -> Scan<Json> {
        match self.peek() {
            Some(b'[' | b'{') => self.syntax_error("a scalar value"),
            Some(b'-' | b'0'..=b'9') => {
                let before = self.clone();
                let json = self.json()?;
                let text = std::str::from_utf8(self.since(&before)).unwrap_or_default();
                let whole = !text.contains(['.', 'e', 'E']);
                Ok(match (whole && json.is_f64(), text.parse::<f64>()) {
                    (true, _) => Json::from(text),
                    (_, Ok(float)) if json.is_f64() => Json::from(float),
                    _ => json,
                })
            }
            _ => self.json(),
        }
    }
}

pub(super) fn fault_at<T>(at: usize, expected: impl Into<Cow<'static, str>>) -> Scan<T> {
    Err(Box::new(SyntaxError {
        at,
        field: String::new(),
        expected: expected.into(),
    }))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn scan(text: &str) -> Scanner<'_> {
        Scanner::new(text.as_bytes())
    }

    #[test]
    fn integers_up_to_their_limits() {
        for integer in [0, -1, 7, i64::MAX, i64::MIN] {
            assert_eq!(scan(&integer.to_string()).integer().ok(), Some(integer));
        }
        for bad in ["9223372036854775808", "01", "-", "1.5", "1e3", "x", "\"1\""] {
            assert!(scan(bad).integer().is_err(), "{bad}");
        }
    }

    #[test]
    fn strings_with_and_without_escapes() {
        assert_eq!(
            scan(r#" "orders-0" "#).text().ok().as_deref(),
            Some("orders-0")
        );
        assert_eq!(scan(r#""a\"\u00e9""#).text().ok().as_deref(), Some("a\"é"));
        assert!(scan(r#""open"#).text().is_err());
        assert!(Scanner::new(b"\"\xff\"").text().is_err());
    }

    #[test]
    fn a_cut_line_fails_at_its_end() {
        let line = r#"{"index": 12, "value": [["send", "x", [3, 4]]], "f": "send", "e": null}"#;
        for cut in 0..line.len() {
            let mut scanner = scan(&line[..cut]);
            let error = scanner.skip().expect_err("the object is open");
            assert_eq!(error.at, cut, "{}", &line[..cut]);
        }
        assert!(scan(line).skip().is_ok());
    }

    #[test]
    fn nesting_is_bounded() {
        let deep = "[".repeat(100_000);
        assert!(scan(&deep).skip().is_err());
        assert!(scan(&deep).json().is_err());
    }

    #[test]
    fn brackets_must_match() {
        for bad in [
            "[1}",
            "{\"a\":1]",
            "[\"a\":1]",
            "{\"a\"}",
            "{1:2}",
            "[1,]",
            "{,}",
        ] {
            assert!(scan(bad).skip().is_err(), "{bad}");
        }
        assert_eq!(
            scan("{\"a\":[1,{}]} x").json().ok(),
            Some(json!({"a": [1, {}]}))
        );
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Scanner::new(&bytes).skip();
            let _ = Scanner::new(&bytes).json();
            let _ = Scanner::new(&bytes).text();
            let _ = Scanner::new(&bytes).integer();
        }

        #[test]
        fn any_valid_json_is_skipped(
            numbers in proptest::collection::vec(any::<i64>(), 0..8),
            text in ".*",
        ) {
            let json = json!({"n": numbers, "t": text, "o": {"a": [], "b": {}, "c": [true, null]}});
            let line = json.to_string();
            let mut scanner = scan(&line);
            prop_assert!(scanner.skip().is_ok());
            prop_assert_eq!(scanner.at(), line.len());
            prop_assert_eq!(scan(&line).json().ok(), Some(json));
        }
    }
}
