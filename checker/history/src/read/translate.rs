//! Converts histories losslessly between JSON lines and Jepsen's EDN, event by event.
//!
//! Values that only one format can represent are written as marked strings ([`crate::edn::json`]).
//! Anything that would still be lost (a number beyond 64 bits, a duplicate name in one object) is
//! an error with its position.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;

use checker_base::CheckError;

use super::companion::Companion;
use super::edn::each_op;
use super::forms::shown;
use super::pieces::LINE_BYTES_MAX;
use super::printed::is_printed;
use super::{FIRST_BYTES, exact, history_file, joined, unreadable};
use crate::edn::json;

/// Converts a history from EDN to JSON lines. Returns whether the file was complete; a truncated
/// one is converted as far as it goes.
///
/// `path` is the file or the run's folder that `reader` reads. Completion values that
/// `history.edn` lacks are taken from Jepsen's `history.txt`, if it is next to it.
///
/// # Errors
/// As [`super::read_edn`]; [`CheckError::Unreadable`] if writing fails.
pub fn edn_file_to_jsonl(
    path: &Path,
    reader: impl Read,
    name: &str,
    out: &mut impl Write,
) -> Result<bool, CheckError> {
    let mut companion = Companion::of(&history_file(path)?);
    each_op(reader, name, companion.as_mut(), |op, place| {
        let event = place.event(op)?;
        writeln!(out, "{event}").map_err(|reason| unreadable(name, reason))
    })
}

/// Converts a history from JSON lines to EDN, one operation per line. Returns whether the file was
/// complete.
///
/// # Errors
/// [`CheckError`] names a malformed line; [`CheckError::Unreadable`] if writing fails.
pub fn jsonl_to_edn(
    reader: impl Read,
    name: &str,
    out: &mut impl Write,
) -> Result<bool, CheckError> {
    each_line(reader, name, |line, number, whole| {
        let content = line.trim_ascii();
        if content.is_empty() {
            return Ok(true);
        }
        let malformed = |at: usize, field: String, expected: String| {
            let at = line
                .len()
                .min(at + (line.len() - line.trim_ascii_start().len()));
            CheckError::Malformed {
                file: name.to_owned(),
                line: number,
                column: at + 1,
                field,
                expected,
                found: shown(&line[at..]),
            }
        };
        let event = match exact::object(content) {
            Ok(event) => event,
            Err(fault) if !whole && fault.at >= content.len() => return Ok(false),
            Err(fault) => {
                let expected = fault.expected.into_owned();
                return Err(malformed(fault.at, fault.field, expected));
            }
        };
        let Some(op) = json::op(&event) else {
            let (field, expected) = ("(line)", "an object: one event a line");
            return Err(malformed(0, field.to_owned(), expected.to_owned()));
        };
        writeln!(out, "{op}").map_err(|reason| unreadable(name, reason))?;
        Ok(true)
    })
}

/// Copies a history, for example to change its compression. The copy has one event per line, even
/// if the original is pretty-printed or in Jepsen's printed format. Returns whether the file was
/// complete, as far as can be detected.
///
/// # Errors
/// [`CheckError::Unreadable`] if reading or writing fails.
pub fn copy(mut reader: impl Read, name: &str, out: &mut impl Write) -> Result<bool, CheckError> {
    let mut first = Vec::new();
    let read = reader.by_ref().take(FIRST_BYTES).read_to_end(&mut first);
    read.map_err(|reason| unreadable(name, reason))?;
    let printed = is_printed(&first);
    let reader = io::Cursor::new(first).chain(reader);
    if printed {
        return each_op(reader, name, None, |op, _| {
            writeln!(out, "{op}").map_err(|reason| unreadable(name, reason))
        });
    }
    let copied = joined::lines(reader, name, |mut reader| {
        io::copy(&mut reader, out).map_err(|reason| unreadable(name, reason))
    });
    copied.map(|(_, whole)| whole)
}

/// Calls `take` with each line, its number and whether it ends in a newline, until it returns
/// `false`. Returns its last result.
fn each_line(
    reader: impl Read,
    name: &str,
    take: impl FnMut(&[u8], u64, bool) -> Result<bool, CheckError>,
) -> Result<bool, CheckError> {
    let taken = joined::lines(reader, name, |reader| each_of(reader, name, take));
    taken.map(|(proceed, whole)| proceed && whole)
}

fn each_of(
    reader: impl Read,
    name: &str,
    mut take: impl FnMut(&[u8], u64, bool) -> Result<bool, CheckError>,
) -> Result<bool, CheckError> {
    let mut reader = BufReader::new(reader);
    let mut line = Vec::new();
    for number in 1.. {
        line.clear();
        let read = reader
            .by_ref()
            .take(LINE_BYTES_MAX as u64)
            .read_until(b'\n', &mut line);
        let read = read.map_err(|reason| unreadable(name, reason))?;
        if read >= LINE_BYTES_MAX {
            return Err(super::too_long(name, number, "bytes in one line"));
        }
        let whole = line.ends_with(b"\n");
        if read == 0 {
            break;
        }
        if !take(&line, number, whole)? {
            return Ok(false);
        }
    }
    Ok(true)
}
