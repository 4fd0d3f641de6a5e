//! Reads `history.txt`, Jepsen's human-readable format: one operation per line, with tabs between
//! process, type, function, value and error.
//!
//! Extra fields are not printed, so whatever they could excuse is assumed: any assign may have
//! sought to the beginning, and a subscribed consumer may have been rebalanced at any time. An
//! error may span several lines.

use std::io::{BufRead, BufReader, Read};
use std::ops::Range;

use checker_base::CheckError;
use rustc_hash::FxHashSet;

use super::forms::{Form, shown};
use super::pieces::LINE_BYTES_MAX;
use crate::edn::Edn;
use crate::edn::parse::Parser;

const TYPES: [&[u8]; 4] = [b":invoke", b":ok", b":fail", b":info"];

/// The byte ranges of a line's parts.
pub(super) struct Parts {
    pub process: Range<usize>,
    pub kind: Range<usize>,
    pub function: Range<usize>,
    pub value: Range<usize>,
    pub error: Range<usize>,
}

impl Parts {
    /// Splits a line, if it begins an operation.
    fn of(line: &[u8]) -> Option<Parts> {
        let mut at = 0;
        let mut part = || {
            let rest = line.get(at..)?;
            let end = at + memchr::memchr(b'\t', rest).unwrap_or(rest.len());
            let part = at..end;
            at = end + 1;
            Some(part)
        };
        let parts = Parts {
            process: part()?,
            kind: part()?,
            function: part()?,
            value: part()?,
            error: at..line.len().max(at),
        };
        let process = &line[parts.process.clone()];
        let named = |rest: &[u8]| !rest.is_empty() && !rest.contains(&b' ');
        let known = match process {
            [b':', name @ ..] => named(name),
            number => named(number) && number.iter().all(u8::is_ascii_digit),
        };
        (known && TYPES.contains(&&line[parts.kind.clone()])).then_some(parts)
    }
}

/// Whether a text begins with an operation in this format.
pub(super) fn is_printed(first: &[u8]) -> bool {
    let text = first.trim_ascii_start();
    let line = text.split(|&byte| byte == b'\n').next();
    line.is_some_and(|line| Parts::of(line).is_some())
}

/// A reader for `history.txt`.
pub(super) struct Printed<R> {
    reader: BufReader<R>,
    name: String,
    line: Vec<u8>,
    /// The line's number, from 1.
    pub number: u64,
    cut_off: bool,
    subscribed: FxHashSet<Vec<u8>>,
}

impl<R: Read> Printed<R> {
    pub fn new(reader: R, name: &str) -> Printed<R> {
        Printed {
            reader: BufReader::new(reader),
            name: name.to_owned(),
            line: Vec::new(),
            number: 0,
            cut_off: false,
            subscribed: FxHashSet::default(),
        }
    }

    /// Whether the file was complete. Valid after the last operation.
    pub fn is_whole(&self) -> bool {
        !self.cut_off
    }

    /// The current line, from position `from` on.
    pub fn text(&self, from: usize) -> &[u8] {
        self.line.get(from..).unwrap_or_default()
    }

    /// Advances to the next line that begins an operation.
    pub fn next_line(&mut self) -> Result<Option<Parts>, CheckError> {
        loop {
            self.line.clear();
            let mut line = self.reader.by_ref().take(LINE_BYTES_MAX as u64);
            let read = line.read_until(b'\n', &mut self.line);
            let read = read.map_err(|reason| super::unreadable(&self.name, reason))?;
            if read == 0 {
                return Ok(None);
            }
            self.number += 1;
            let whole = self.line.ends_with(b"\n");
            let end = self.line.trim_ascii_end().len();
            self.line.truncate(end);
            if let Some(parts) = Parts::of(&self.line) {
                // A line truncated in the middle of a token may still parse as a form.
                self.cut_off = !whole && self.form(&parts.value).is_err();
                return Ok((!self.cut_off).then_some(parts));
            }
            // A line that does not begin an operation continues the previous error.
            let begins = self.line.first();
            self.cut_off = !whole && begins.is_some_and(|byte| b":0123456789".contains(byte));
        }
    }

    /// A part of the line as a form.
    pub fn form(&self, part: &Range<usize>) -> Result<Edn, CheckError> {
        let mut parser = Parser::new(&self.line[part.clone()]);
        let form = parser.form().and_then(|form| {
            let rest = parser.peek()?;
            let at = parser.at();
            let expected = "one value, and a tab before the error";
            match rest {
                None => Ok(form),
                Some(_) => Err(crate::edn::parse::SyntaxError { at, expected }),
            }
        });
        form.map_err(|error| {
            let at = part.start + error.at;
            CheckError::Malformed {
                file: self.name.clone(),
                line: self.number,
                column: at + 1,
                field: "value".to_owned(),
                expected: error.expected.to_owned(),
                found: shown(self.text(at)),
            }
        })
    }

    /// The next operation, located at the position of its value.
    pub fn next(&mut self) -> Result<Option<Form>, CheckError> {
        let Some(parts) = self.next_line()? else {
            return Ok(None);
        };
        let mut entries = Vec::new();
        for (name, part) in [
            ("process", &parts.process),
            ("type", &parts.kind),
            ("f", &parts.function),
            ("value", &parts.value),
        ] {
            entries.push((Edn::keyword(name), self.form(part)?));
        }
        if let Some(error) = self.line.get(parts.error.clone()).filter(|e| !e.is_empty()) {
            let text = || Edn::Text(String::from_utf8_lossy(error).into_owned());
            let form = self.form(&parts.error).unwrap_or_else(|_| text());
            entries.push((Edn::keyword("error"), form));
        }
        self.excuse(&parts, &mut entries);
        Ok(Some(Form {
            edn: Edn::Map(entries),
            line: self.number,
            column: parts.value.start + 1,
            start: parts.value.start,
        }))
    }
}

impl<R> Printed<R> {
    /// Adds the extra fields that the operation may have had.
    fn excuse(&mut self, parts: &Parts, entries: &mut Vec<(Edn, Edn)>) {
        let function = &self.line[parts.function.clone()];
        let subscribes = function == b":subscribe";
        if subscribes || function == b":assign" {
            entries.push((Edn::keyword("seek-to-beginning?"), Edn::Bool(true)));
        }
        let process = &self.line[parts.process.clone()];
        if subscribes {
            self.subscribed.insert(process.to_vec());
            return;
        }
        let value = entries
            .iter()
            .find(|(key, _)| *key == Edn::keyword("value"));
        let keys = value.map_or_else(Vec::new, |(_, value)| polled(value));
        if !keys.is_empty() && self.subscribed.contains(process) {
            let log = [("keys", Edn::Vector(keys)), ("assigned", Edn::Bool(false))];
            let log = log.map(|(name, form)| (Edn::keyword(name), form));
            let log = Edn::Vector(vec![Edn::Map(log.to_vec())]);
            entries.push((Edn::keyword("rebalance-log"), log));
        }
    }
}

/// The keys that the polls in a value returned.
fn polled(value: &Edn) -> Vec<Edn> {
    let (Edn::Vector(ops) | Edn::List(ops)) = value else {
        return Vec::new();
    };
    let maps = ops.iter().filter_map(|op| match op {
        Edn::Vector(parts) | Edn::List(parts) => match (parts.first(), parts.get(1)) {
            (Some(name), Some(Edn::Map(records))) if *name == Edn::keyword("poll") => {
                Some(records.iter().map(|(key, _)| key.clone()))
            }
            _ => None,
        },
        _ => None,
    });
    maps.flatten().collect()
}
