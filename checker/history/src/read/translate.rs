//! Translates histories between JSON lines and Jepsen's EDN, event by event and without loss.
//!
//! What either format can say and the other cannot is written as a string that says so
//! ([`crate::edn::json`]). What would be lost all the same (a number beyond 64 bits, a
//! name that occurs twice in one object) is an error with its place.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;

use checker_base::CheckError;

use super::beside::Beside;
use super::edn::each_op;
use super::forms::shown;
use super::pieces::LINE_BYTES_MAX;
use super::printed::is_printed;
use super::{FIRST_BYTES, exact, history_file, joined, unreadable};
use crate::edn::json;

/// Translates a history in EDN to one in JSON lines. Returns whether the file was whole: one that
/// was cut off is translated up to there.
///
/// # Errors
/// As [`super::read_edn`]; [`CheckError::Unreadable`] where nothing can be written.
pub fn edn_to_jsonl(
    reader: impl Read,
    name: &str,
    out: &mut impl Write,
) -> Result<bool, CheckError> {
    events(reader, name, None, out)
}

/// The same of a file, or of the history of a run's folder: where Jepsen's `history.txt` lies
/// beside it, what operations ended with is taken from there if `history.edn` lacks it.
///
/// # Errors
/// As [`edn_to_jsonl`].
pub fn edn_file_to_jsonl(
    path: &Path,
    reader: impl Read,
    name: &str,
    out: &mut impl Write,
) -> Result<bool, CheckError> {
    let mut beside = Beside::of(&history_file(path)?);
    events(reader, name, beside.as_mut(), out)
}

fn events(
    reader: impl Read,
    name: &str,
    beside: Option<&mut Beside>,
    out: &mut impl Write,
) -> Result<bool, CheckError> {
    each_op(reader, name, beside, |op, place| {
        let event = place.event(op)?;
        writeln!(out, "{event}").map_err(|reason| unreadable(name, reason))
    })
}

/// Translates a history in JSON lines to one in EDN, one operation a line. Returns whether the file
/// was whole.
///
/// # Errors
/// [`CheckError`] names the line that is no event; [`CheckError::Unreadable`] where nothing can be
/// written.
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

/// Copies a history as it stands, into another compression for example. Events that do not stand
/// one a line, or were printed by Jepsen, do so afterwards. Returns whether the file was whole, as
/// far as that shows.
///
/// # Errors
/// [`CheckError::Unreadable`] where it cannot be read, or nothing can be written.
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

/// Calls `take` with each line, its number and whether it ends in a newline, until it says `false`;
/// returns what it said last.
fn each_line(
    reader: impl Read,
    name: &str,
    take: impl FnMut(&[u8], u64, bool) -> Result<bool, CheckError>,
) -> Result<bool, CheckError> {
    let taken = joined::lines(reader, name, |reader| each_of(reader, name, take));
    taken.map(|(said, whole)| said && whole)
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
            return Err(CheckError::TooLarge {
                file: name.to_owned(),
                line: number,
                what: "bytes in one line",
                limit: LINE_BYTES_MAX as u64,
            });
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
