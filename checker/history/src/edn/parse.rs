//! Parses a sequence of EDN forms.
//!
//! Invariants: no input panics; nesting is bounded by [`DEPTH_MAX`]; allocation is bounded by the
//! input size. An error at the end of the input is distinguished from other errors, so that a
//! truncated file can be used up to that point.

use super::Edn;

/// Deeper nesting is rejected: no history needs it, and recursion must be bounded.
pub const DEPTH_MAX: usize = 64;
/// The maximum nesting of discarded forms (`#_`).
const DISCARDS_MAX: usize = 8;

/// A syntax error and its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyntaxError {
    /// Byte at which reading stopped, from 0.
    pub at: usize,
    /// The expected input.
    pub expected: &'static str,
}

/// A position in EDN text.
#[derive(Clone, Debug)]
pub struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    discarding: usize,
}

type Parse<T> = Result<T, SyntaxError>;

impl<'a> Parser<'a> {
    /// Creates a parser at the start of `text`.
    pub fn new(text: &'a [u8]) -> Parser<'a> {
        Parser {
            text,
            at: 0,
            discarding: 0,
        }
    }

    /// The current position, in bytes.
    pub fn at(&self) -> usize {
        self.at
    }

    /// Line and column of a byte, both from 1.
    pub fn place(&self, at: usize) -> (u64, usize) {
        let before = &self.text[..at.min(self.text.len())];
        let line = before.iter().filter(|&&byte| byte == b'\n').count() as u64 + 1;
        let start = before
            .iter()
            .rposition(|&byte| byte == b'\n')
            .map_or(0, |at| at + 1);
        (line, before.len() - start + 1)
    }

    /// Whether an error is at the end of the input, which means that the file was truncated.
    pub fn is_cut_off(&self, error: &SyntaxError) -> bool {
        error.at >= self.text.trim_ascii_end().len()
    }

    fn syntax_error<T>(&self, expected: &'static str) -> Parse<T> {
        Err(SyntaxError {
            at: self.at,
            expected,
        })
    }

    /// The next byte that is not white space, a comment or a discarded form.
    ///
    /// Fails on a malformed discarded form.
    pub fn peek(&mut self) -> Parse<Option<u8>> {
        loop {
            match self.text.get(self.at) {
                Some(b' ' | b'\t' | b'\r' | b'\n' | b',' | 0x0c) => self.at += 1,
                Some(b';') => {
                    while self.text.get(self.at).is_some_and(|&byte| byte != b'\n') {
                        self.at += 1;
                    }
                }
                Some(b'#') if self.text.get(self.at + 1) == Some(&b'_') => {
                    // The current depth is unknown here, so nested discards are counted separately.
                    if self.discarding == DISCARDS_MAX {
                        return self.syntax_error("less nesting of discarded forms");
                    }
                    self.at += 2;
                    self.discarding += 1;
                    self.form_within(DEPTH_MAX / 2)?;
                    self.discarding -= 1;
                }
                byte => return Ok(byte.copied()),
            }
        }
    }

    /// Consumes the byte if it is the next one. Fails like [`Parser::peek`].
    pub(crate) fn eat(&mut self, byte: u8) -> Parse<bool> {
        let found = self.peek()? == Some(byte);
        self.at += usize::from(found);
        Ok(found)
    }

    /// Parses the next form.
    ///
    /// Fails if the input is not a form, or ends within it.
    pub fn form(&mut self) -> Parse<Edn> {
        self.form_within(DEPTH_MAX)
    }

    fn form_within(&mut self, depth: usize) -> Parse<Edn> {
        let Some(depth) = depth.checked_sub(1) else {
            return self.syntax_error("less nesting");
        };
        match self.peek()? {
            None => self.syntax_error("a form"),
            Some(b'"') => self.text().map(Edn::Text),
            Some(b'\\') => Ok(Edn::Word(self.character())),
            Some(b':') => {
                self.at += 1;
                let name = self.word();
                if name.is_empty() {
                    return self.syntax_error("a keyword's name");
                }
                Ok(Edn::Keyword(name))
            }
            Some(b'(') => self.sequence(b')', depth).map(Edn::List),
            Some(b'[') => self.sequence(b']', depth).map(Edn::Vector),
            Some(b'{') => self.map(depth),
            Some(b'#') => self.dispatch(depth),
            // Metadata is not part of the value that follows it.
            Some(b'^') => {
                self.at += 1;
                self.form_within(depth)?;
                self.form_within(depth)
            }
            Some(b')' | b']' | b'}') => self.syntax_error("a form"),
            Some(_) => {
                let start = self.at;
                let word = self.word();
                if word.is_empty() {
                    self.at = start;
                    return self.syntax_error("a form");
                }
                Ok(atom(word))
            }
        }
    }

    fn sequence(&mut self, close: u8, depth: usize) -> Parse<Vec<Edn>> {
        self.at += 1;
        let mut forms = Vec::new();
        while !self.eat(close)? {
            if self.at >= self.text.len() {
                return self.syntax_error("a form, or the closing bracket");
            }
            forms.push(self.form_within(depth)?);
        }
        Ok(forms)
    }

    fn map(&mut self, depth: usize) -> Parse<Edn> {
        let forms = self.sequence(b'}', depth)?;
        if !forms.len().is_multiple_of(2) {
            self.at -= 1;
            return self.syntax_error("a value for the last key");
        }
        let mut entries = Vec::with_capacity(forms.len() / 2);
        let mut forms = forms.into_iter();
        while let (Some(key), Some(value)) = (forms.next(), forms.next()) {
            entries.push((key, value));
        }
        if repeats_a_key(&entries) {
            self.at -= 1;
            return self.syntax_error("each key once");
        }
        Ok(Edn::Map(entries))
    }

    fn dispatch(&mut self, depth: usize) -> Parse<Edn> {
        match self.text.get(self.at + 1) {
            Some(b'{') => {
                self.at += 1;
                self.sequence(b'}', depth).map(Edn::Set)
            }
            Some(b'#') => {
                let start = self.at;
                self.at += 2;
                let word = self.word();
                if word.is_empty() {
                    self.at = start;
                    return self.syntax_error("##NaN, ##Inf or ##-Inf");
                }
                Ok(Edn::Word(format!("##{word}")))
            }
            Some(_) => {
                self.at += 1;
                let tag = self.word();
                if tag.is_empty() {
                    return self.syntax_error("a tag");
                }
                let form = self.form_within(depth)?;
                Ok(Edn::Tagged(tag, Box::new(form)))
            }
            None => {
                self.at += 1;
                self.syntax_error("a form")
            }
        }
    }

    /// The bytes up to the next delimiter. A `#` is a delimiter only at the start of a token.
    fn word(&mut self) -> String {
        let start = self.at;
        let inside = |at: usize, byte: u8| !delimits(byte) || byte == b'#' && at > start;
        while let Some(&byte) = self.text.get(self.at)
            && inside(self.at, byte)
        {
            self.at += 1;
        }
        String::from_utf8_lossy(&self.text[start..self.at]).into_owned()
    }

    /// `\a`, `\newline`, `\(`.
    fn character(&mut self) -> String {
        self.at += 1;
        let start = self.at;
        // The character itself, even if it delimits, with all of its bytes.
        self.at += 1;
        while self
            .text
            .get(self.at)
            .is_some_and(|byte| byte & 0xc0 == 0x80)
        {
            self.at += 1;
        }
        self.at = self.at.min(self.text.len());
        let first = String::from_utf8_lossy(&self.text[start.min(self.at)..self.at]).into_owned();
        format!("\\{first}{}", self.word())
    }

    fn text(&mut self) -> Parse<String> {
        self.at += 1;
        let mut bytes = Vec::new();
        loop {
            match self.text.get(self.at) {
                None => return self.syntax_error("the string's closing quote"),
                Some(b'"') => {
                    self.at += 1;
                    return match String::from_utf8(bytes) {
                        Ok(text) => Ok(text),
                        Err(_) => self.syntax_error("a string in UTF-8"),
                    };
                }
                Some(b'\\') => self.escape(&mut bytes)?,
                Some(&byte) => {
                    bytes.push(byte);
                    self.at += 1;
                }
            }
        }
    }

    fn escape(&mut self, bytes: &mut Vec<u8>) -> Parse<()> {
        let escaped = match self.text.get(self.at + 1) {
            Some(b'n') => b'\n',
            Some(b't') => b'\t',
            Some(b'r') => b'\r',
            Some(b'b') => 0x08,
            Some(b'f') => 0x0c,
            Some(&same @ (b'"' | b'\\' | b'/')) => same,
            Some(b'u') => return self.unicode(bytes),
            Some(_) => {
                return self.syntax_error("an escape: one of \\n \\t \\r \\b \\f \\\" \\\\ \\u");
            }
            None => {
                self.at = self.text.len();
                return self.syntax_error("the string's closing quote");
            }
        };
        bytes.push(escaped);
        self.at += 2;
        Ok(())
    }

    /// `\u0041`, or a surrogate pair for characters beyond the basic plane.
    fn unicode(&mut self, bytes: &mut Vec<u8>) -> Parse<()> {
        let unit = |at: usize| {
            let digits = self.text.get(at..at + 4)?;
            u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
        };
        let Some(first) = unit(self.at + 2) else {
            if self.at + 6 > self.text.len() {
                self.at = self.text.len();
            }
            return self.syntax_error("four hexadecimal digits");
        };
        let pair = (0xd800..0xdc00).contains(&first)
            && self.text.get(self.at + 6..self.at + 8) == Some(b"\\u");
        let second = unit(self.at + 8).filter(|unit| pair && (0xdc00..0xe000).contains(unit));
        let code = second.map_or(first, |second| {
            0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00)
        });
        let letter = char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER);
        bytes.extend(letter.encode_utf8(&mut [0; 4]).bytes());
        self.at += if second.is_some() { 12 } else { 6 };
        Ok(())
    }
}

fn repeats_a_key(entries: &[(Edn, Edn)]) -> bool {
    const FEW: usize = 16;
    if entries.len() <= FEW {
        let known = |at: usize| entries[..at].iter().any(|(key, _)| *key == entries[at].0);
        return (1..entries.len()).any(known);
    }
    let keys = entries.iter().map(|(key, _)| key.to_string());
    let mut keys: Vec<String> = keys.collect();
    keys.sort_unstable();
    keys.windows(2).any(|pair| pair[0] == pair[1])
}

fn delimits(byte: u8) -> bool {
    matches!(
        byte,
        b' ' | b'\t'
            | b'\r'
            | b'\n'
            | b','
            | 0x0c
            | b'"'
            | b';'
            | b'('
            | b')'
            | b'['
            | b']'
            | b'{'
            | b'}'
            | b'\\'
            | b'#'
    )
}

/// Converts a token to its value.
fn atom(word: String) -> Edn {
    match word.as_str() {
        "nil" => return Edn::Nil,
        "true" => return Edn::Bool(true),
        "false" => return Edn::Bool(false),
        _ => {}
    }
    let digits = word.trim_start_matches(['-', '+']);
    if digits.starts_with(|first: char| first.is_ascii_digit()) {
        if let Ok(integer) = word.parse::<i64>()
            && integer.to_string() == word
        {
            return Edn::Int(integer);
        }
        if word.contains(['.', 'e', 'E'])
            && let Ok(float) = word.parse::<f64>()
            && float.is_finite()
        {
            return Edn::Float(float);
        }
    }
    Edn::Word(word)
}
