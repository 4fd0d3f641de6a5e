//! Reads Jepsen's histories: `history.edn`, with one operation map per line or one vector of maps,
//! and `history.txt`, the same operations in printed form.
//!
//! Each map is converted to an event and parsed like a line of `history.jsonl`, so all formats have
//! the same meaning. A file that ends in the middle of a map is used up to that point. Any other
//! malformed input is an error with its line and column.

use std::io::{Cursor, Read};

use checker_base::CheckError;

use super::companion::Companion;
use super::forms::{Form, Forms, shown};
use super::locate::{PathSegment, path_to, place};
use super::printed::{Printed, is_printed};
use super::scan::{Scanner, SyntaxError};
use super::{FIRST_BYTES, event, unreadable};
use crate::History;
use crate::batch::Batch;
use crate::build::Builder;
use crate::edn::{Edn, json};

/// Reads a history in EDN; `name` is used in error messages.
///
/// # Errors
/// [`CheckError`] names the file and, for malformed content, the line and column.
pub fn read_edn(reader: impl Read, name: &str) -> Result<History, CheckError> {
    read_with_companion(reader, name, None)
}

/// Like [`read_edn`], with corrections from the companion `history.txt`.
pub(super) fn read_with_companion(
    reader: impl Read,
    name: &str,
    mut companion: Option<Companion>,
) -> Result<History, CheckError> {
    let mut builder = Builder::default();
    let mut batch = Batch::default();
    let whole = each_op(reader, name, companion.as_mut(), |op, place| {
        let event = place.event(op)?;
        if let Err(error) = event::event(&mut batch, Scanner::new(event.as_bytes())) {
            return Err(place.malformed(&event, *error));
        }
        batch.note_times();
        builder.require_room(&batch, name, place.line)?;
        builder.absorb(&mut batch);
        Ok(())
    })?;
    builder.history.truncated = !whole;
    let mut history = builder.finish();
    history
        .remarks
        .extend(companion.and_then(|companion| companion.remark()));
    Ok(history)
}

/// The location of an operation in the file.
pub(super) struct FormLocation<'a> {
    /// The text from the start of the operation, or of its value.
    text: &'a [u8],
    line: u64,
    column: usize,
    /// `text` starts at the value.
    at_value: bool,
    file: &'a str,
}

impl FormLocation<'_> {
    /// The operation as an event, one line of JSON.
    pub fn event(&self, op: &Edn) -> Result<String, CheckError> {
        let event = json::event(op).map(|event| event.to_string());
        event.ok_or_else(|| {
            let (field, expected) = ("(operation)", "a map: one operation");
            self.error(0, field.to_owned(), expected.to_owned())
        })
    }

    /// Reports an error in the converted event at the corresponding position in the operation.
    fn malformed(&self, event: &str, error: SyntaxError) -> CheckError {
        let path = path_to(event.as_bytes(), error.at);
        let value = PathSegment::Member("value".to_owned());
        let path = match (self.at_value, path.split_first()) {
            (true, Some((first, rest))) if *first == value => rest,
            (true, _) => &[],
            (false, _) => &path[..],
        };
        let at = place(self.text, path);
        self.error(at, error.field, error.expected.into_owned())
    }

    fn error(&self, at: usize, field: String, expected: String) -> CheckError {
        let before = &self.text[..at];
        let lines = memchr::memchr_iter(b'\n', before).count() as u64;
        let column = match memchr::memrchr(b'\n', before) {
            Some(last) => at - last,
            None => self.column + at,
        };
        CheckError::Malformed {
            file: self.file.to_owned(),
            line: self.line + lines,
            column,
            field,
            expected,
            found: shown(&self.text[at..]),
        }
    }
}

/// A source of operations in either of Jepsen's formats.
enum Ops<'n, R> {
    Forms(Forms<'n, R>),
    Printed(Printed<R>),
}

impl<R: Read> Ops<'_, R> {
    fn next(&mut self) -> Result<Option<Form>, CheckError> {
        match self {
            Ops::Forms(forms) => forms.next(),
            Ops::Printed(printed) => printed.next(),
        }
    }

    fn text(&self, form: &Form) -> &[u8] {
        match self {
            Ops::Forms(forms) => forms.text(form),
            Ops::Printed(printed) => printed.text(form.start),
        }
    }
}

/// Calls `take` with each operation. Returns `false` if the file was truncated.
pub(super) fn each_op<R: Read>(
    mut reader: R,
    name: &str,
    mut companion: Option<&mut Companion>,
    mut take: impl FnMut(&Edn, &FormLocation) -> Result<(), CheckError>,
) -> Result<bool, CheckError> {
    let mut first = Vec::new();
    let read = reader.by_ref().take(FIRST_BYTES).read_to_end(&mut first);
    read.map_err(|reason| unreadable(name, reason))?;
    let printed = is_printed(&first);
    let reader = Cursor::new(first).chain(reader);
    let mut ops = if printed {
        Ops::Printed(Printed::new(reader, name))
    } else {
        Ops::Forms(Forms::new(reader, name))
    };
    let mut number = 0;
    while let Some(mut form) = ops.next()? {
        if let Some(companion) = &mut companion {
            companion.correct(number, &mut form.edn);
        }
        number += 1;
        let place = FormLocation {
            text: ops.text(&form),
            line: form.line,
            column: form.column,
            at_value: printed,
            file: name,
        };
        take(&form.edn, &place)?;
    }
    Ok(match ops {
        Ops::Forms(forms) => forms.is_whole(),
        Ops::Printed(printed) => printed.is_whole(),
    })
}
