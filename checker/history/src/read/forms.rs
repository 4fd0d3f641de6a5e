//! Streams the operations of an EDN file form by form, with only a small part of the file in
//! memory.
//!
//! The file is one vector of forms, or a sequence of forms. A form that reaches the end of the
//! buffer may continue beyond it, so more is read and the form is parsed again. The buffer doubles
//! each time, so on average every byte is parsed at most twice.

use std::io::Read;

use checker_base::CheckError;
use memchr::{memchr_iter, memrchr};

use super::pieces::LINE_BYTES_MAX;
use crate::edn::Edn;
use crate::edn::parse::{Parser, SyntaxError};

/// The minimum number of bytes per read.
const BUFFER_BYTES: usize = 1 << 20;

/// A form with its line and column, both from 1.
pub(super) struct Form {
    pub edn: Edn,
    pub line: u64,
    pub column: usize,
    /// Where in the buffer it begins.
    pub start: usize,
}

/// A file of forms.
pub(super) struct Forms<'n, R> {
    reader: R,
    name: &'n str,
    text: Vec<u8>,
    /// Where in the text the next form is looked for.
    at: usize,
    ended: bool,
    /// The position in the text up to which lines were counted, and its line and column, both from
    /// 1.
    counted: usize,
    line: u64,
    column: usize,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// Nothing was read.
    Begun,
    /// The forms are not enclosed in a vector.
    Bare,
    /// Within the vector.
    Vector,
    /// After the vector.
    Closed,
}

/// The next item in the text.
enum Next {
    Form(Edn, usize),
    Bracket(State),
    End,
}

impl<'n, R: Read> Forms<'n, R> {
    pub fn new(reader: R, name: &'n str) -> Forms<'n, R> {
        Forms {
            reader,
            name,
            text: Vec::new(),
            at: 0,
            ended: false,
            counted: 0,
            line: 1,
            column: 1,
            state: State::Begun,
        }
    }

    /// Whether the file was complete. Valid after the last form.
    pub fn is_whole(&self) -> bool {
        self.at >= self.text.trim_ascii_end().len() && self.state != State::Vector
    }

    /// The next form; `None` at the end of the file, or where it was cut off.
    pub fn next(&mut self) -> Result<Option<Form>, CheckError> {
        loop {
            let mut parser = Parser::new(&self.text[self.at..]);
            let step = step(&mut parser, self.state);
            let (end, rest) = (parser.at(), self.text.len() - self.at);
            let unfinished = match &step {
                Ok(_) => end >= rest,
                Err(error) => parser.is_cut_off(error),
            };
            if unfinished && !self.ended {
                self.fill()?;
                continue;
            }
            match step {
                Ok(Next::Form(edn, start)) => {
                    let start = self.at + start;
                    self.count_to(start);
                    self.at += end;
                    if self.state == State::Begun {
                        self.state = State::Bare;
                    }
                    return Ok(Some(Form {
                        edn,
                        line: self.line,
                        column: self.column,
                        start,
                    }));
                }
                Ok(Next::Bracket(state)) => {
                    self.at += end;
                    self.state = state;
                }
                Ok(Next::End) => {
                    self.at += end;
                    return Ok(None);
                }
                // The file is truncated within this form, unless other forms begin after it.
                Err(error) if unfinished => {
                    return self.cut_off(&error).map_or(Ok(None), Err);
                }
                Err(error) => return Err(self.malformed(&error)),
            }
        }
    }

    /// The text from the start of the most recently returned form, for error messages.
    pub fn text(&self, form: &Form) -> &[u8] {
        &self.text[form.start..]
    }

    /// Reads more input. Drops parsed text and the white space before the next form, so that a file
    /// of only white space needs no memory.
    fn fill(&mut self) -> Result<(), CheckError> {
        let blank = |byte: &&u8| byte.is_ascii_whitespace() || **byte == b',';
        self.at += self.text[self.at..].iter().take_while(blank).count();
        self.count_to(self.at);
        self.text.drain(..self.at);
        (self.at, self.counted) = (0, 0);
        if self.text.len() >= LINE_BYTES_MAX {
            return Err(super::too_long(self.name, self.line, "bytes in one form"));
        }
        let wanted = BUFFER_BYTES.max(self.text.len()) as u64;
        let read = self
            .reader
            .by_ref()
            .take(wanted)
            .read_to_end(&mut self.text);
        let read = read.map_err(|reason| super::unreadable(self.name, reason))?;
        self.ended = (read as u64) < wanted;
        Ok(())
    }

    /// Detects a form that lacks its closing bracket or quote: it extends to the end of the file,
    /// although other forms seem to begin after it in the same column.
    fn cut_off(&mut self, error: &SyntaxError) -> Option<CheckError> {
        let mut parser = Parser::new(&self.text[self.at..]);
        let first = parser.peek().ok()??;
        let start = self.at + parser.at();
        self.count_to(start);
        let rest = &self.text[start..];
        let begins = |line: &usize| {
            let text = &rest[line + 1..];
            let blank = text.iter().take_while(|&&byte| byte == b' ').count();
            blank + 1 == self.column && text.get(blank) == Some(&first)
        };
        let next = memchr_iter(b'\n', rest).find(begins)?;
        let lines = memchr_iter(b'\n', &rest[..=next]).count() as u64;
        Some(CheckError::Malformed {
            file: self.name.to_owned(),
            line: self.line,
            column: self.column,
            field: "(operation)".to_owned(),
            expected: format!(
                "{} before the next operation begins in line {}",
                error.expected,
                self.line + lines
            ),
            found: shown(rest),
        })
    }

    /// Counts lines up to a byte of the text.
    fn count_to(&mut self, to: usize) {
        let passed = &self.text[self.counted..to];
        match memrchr(b'\n', passed) {
            Some(last) => {
                self.line += memchr_iter(b'\n', passed).count() as u64;
                self.column = passed.len() - last;
            }
            None => self.column += passed.len(),
        }
        self.counted = to;
    }

    fn malformed(&mut self, error: &SyntaxError) -> CheckError {
        let at = self.text.len().min(self.at + error.at);
        self.count_to(at);
        CheckError::Malformed {
            file: self.name.to_owned(),
            line: self.line,
            column: self.column,
            field: "(operation)".to_owned(),
            expected: error.expected.to_owned(),
            found: shown(&self.text[at..]),
        }
    }
}

fn step(parser: &mut Parser, state: State) -> Result<Next, SyntaxError> {
    match (parser.peek()?, state) {
        (None, _) => Ok(Next::End),
        (Some(b'['), State::Begun) => parser.eat(b'[').map(|_| Next::Bracket(State::Vector)),
        (Some(b']'), State::Vector) => parser.eat(b']').map(|_| Next::Bracket(State::Closed)),
        (Some(_), State::Closed) => Err(SyntaxError {
            at: parser.at(),
            expected: "the end of the file: one vector of operations",
        }),
        (Some(_), _) => {
            let start = parser.at();
            parser.form().map(|edn| Next::Form(edn, start))
        }
    }
}

/// The start of the unexpected input, for error messages.
pub(super) fn shown(rest: &[u8]) -> String {
    let rest = rest.trim_ascii();
    if rest.is_empty() {
        return "the end of the file".to_owned();
    }
    let text = String::from_utf8_lossy(&rest[..rest.len().min(24)]).into_owned();
    format!("`{}`", text.replace(char::is_control, "?"))
}
