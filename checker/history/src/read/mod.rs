//! Reads `history.jsonl`, or another supported format, into a [`History`].
//!
//! Reading is streaming: besides the history itself, only a few pieces of the file are in memory,
//! and they are parsed on all cores. A truncated last line (the run was killed) is omitted, and
//! sets [`History::truncated`]. Any other line that violates history-format.md is an error with its
//! position.
//!
//! Reading takes about a third of a check. The file is split into `pieces` of about a megabyte of
//! whole lines, which `workers` parse. Compact JSON takes a fast path (`plain`): eight digits at a
//! time, known keys in one comparison, and lists by matching earlier reads (`repeats`). Anything
//! else takes the general path (`scan`), with the same result. Each distinct error is parsed once.

mod companion;
mod control;
mod edn;
mod event;
pub(crate) mod exact;
mod forms;
mod joined;
mod locate;
mod micro_op;
mod order;
mod pieces;
mod plain;
mod printed;
mod repeats;
mod scan;
mod ties;
mod translate;
mod workers;

use std::fs::File;
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};

use checker_base::CheckError;

use crate::History;
use crate::batch::Batch;
use crate::build::Builder;
use crate::compression::decompressed;
use crate::select::Selection;
use companion::Companion;
use pieces::{LINE_BYTES_MAX, Piece, Pieces};
use scan::{Scanner, SyntaxError};

pub use edn::read_edn;
pub use translate::{copy, edn_file_to_jsonl, jsonl_to_edn};

/// Name of a history in a run's folder.
pub(crate) const HISTORY_FILE: &str = "history.jsonl";

/// The path that means standard input.
#[doc(hidden)]
pub const STDIN: &str = "-";

/// Reads a history file, the history in a run's folder, or standard input (`-`), any of which may
/// be compressed.
///
/// # Errors
/// [`CheckError`] names the file and, for malformed content, the line, column and field.
pub fn read_path(path: &Path) -> Result<History, CheckError> {
    read_part(path, Selection::default()).map(|(history, _)| history)
}

/// Like [`read_path`], for only some of the keys. EDN is always read completely, because its files
/// are bounded.
///
/// # Errors
/// As [`read_path`].
#[doc(hidden)]
pub fn read_part(path: &Path, selection: Selection) -> Result<(History, Selection), CheckError> {
    let source = Source::open(path)?;
    let name = &source.name;
    let (history, selection) = match source.format {
        Format::Edn => {
            let history =
                edn::read_with_companion(source.reader, name, Companion::of(&history_file(path)?))?;
            (history, Selection::default())
        }
        Format::JsonLines => read_pieces(source.reader, name, selection)?,
    };
    let history = if path == Path::new(STDIN) {
        order::of_stream(history, name)?
    } else {
        order::reorder(history, &history_file(path)?)?
    };
    Ok((history, selection))
}

/// The file format of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// One JSON object per line.
    JsonLines,
    /// Jepsen's EDN.
    Edn,
}

impl Format {
    /// The format that a file's extension indicates, ignoring a final `.gz` or `.zst`.
    pub fn of(path: &Path) -> Option<Format> {
        let name = path.file_name()?.to_str()?;
        let name = name.strip_suffix(".gz").unwrap_or(name);
        let name = name.strip_suffix(".zst").unwrap_or(name);
        match name.rsplit_once('.')?.1 {
            "edn" => Some(Format::Edn),
            "jsonl" | "json" => Some(Format::JsonLines),
            _ => None,
        }
    }

    /// Detects the format from the first bytes: a JSON event begins with `{"`.
    fn of_content(first: &[u8]) -> Format {
        let text = first.trim_ascii_start();
        let rest = text.get(1..).unwrap_or_default().trim_ascii_start();
        match text.first() {
            None => Format::JsonLines,
            Some(b'{') if matches!(rest.first(), None | Some(b'"' | b'}')) => Format::JsonLines,
            Some(b'[') if joined::is_joined(first) => Format::JsonLines,
            Some(b'{' | b'[' | b'(' | b';' | b'#') => Format::Edn,
            Some(_) if printed::is_printed(first) => Format::Edn,
            Some(_) => Format::JsonLines,
        }
    }
}

/// An opened, decompressed history.
pub struct Source {
    /// Its name in error messages.
    pub name: String,
    /// Its format, from its file name or else its first bytes.
    pub format: Format,
    /// Its text.
    pub reader: Box<dyn Read>,
}

/// The number of bytes used to detect the format.
const FIRST_BYTES: u64 = 4096;

impl Source {
    /// Opens a history file, the history of a run's folder, or standard input (`-`).
    ///
    /// # Errors
    /// [`CheckError::Unreadable`] or [`CheckError::NoHistory`].
    pub fn open(path: &Path) -> Result<Source, CheckError> {
        let unreadable = |path: &Path| {
            let path = path.to_owned();
            move |reason| CheckError::Unreadable { path, reason }
        };
        if path == Path::new(STDIN) {
            let reader = decompressed(io::stdin()).map_err(unreadable(path))?;
            return Source::detect_format(reader, STDIN).map_err(unreadable(path));
        }
        let file = history_file(path)?;
        let opened = File::open(&file).map_err(unreadable(&file))?;
        let reader = decompressed(opened).map_err(unreadable(&file))?;
        let name = file.display().to_string();
        match Format::of(&file) {
            Some(format) => Ok(Source {
                name,
                format,
                reader,
            }),
            None => Source::detect_format(reader, &name).map_err(unreadable(&file)),
        }
    }

    fn detect_format(mut reader: Box<dyn Read>, name: &str) -> io::Result<Source> {
        let mut first = Vec::new();
        reader.by_ref().take(FIRST_BYTES).read_to_end(&mut first)?;
        Ok(Source {
            name: name.to_owned(),
            format: Format::of_content(&first),
            reader: Box::new(Cursor::new(first).chain(reader)),
        })
    }
}

/// Reads a part from any reader, parsed on all cores.
///
/// # Errors
/// As [`read_path`].
#[doc(hidden)]
pub fn read_parallel(
    reader: impl Read,
    name: &str,
    selection: Selection,
) -> Result<(History, Selection), CheckError> {
    let reader = decompressed(reader).map_err(|reason| unreadable(name, reason))?;
    let (history, selection) = read_pieces(reader, name, selection)?;
    Ok((order::of_stream(history, name)?, selection))
}

fn read_pieces(
    reader: impl Read,
    name: &str,
    selection: Selection,
) -> Result<(History, Selection), CheckError> {
    let ((mut history, selection), whole) = joined::lines(reader, name, |reader| {
        let mut assembly = Assembly::new(name);
        assembly.builder.selection = selection;
        let read = workers::each(Pieces::new(reader), |piece| assembly.take(piece));
        assembly.finish(read)
    })?;
    history.truncated |= !whole;
    Ok((history, selection))
}

fn unreadable(name: &str, reason: io::Error) -> CheckError {
    CheckError::Unreadable {
        path: name.into(),
        reason,
    }
}

/// The error for a line, or a form, that has more than [`LINE_BYTES_MAX`] of `what`.
fn too_long(file: &str, line: u64, what: &'static str) -> CheckError {
    CheckError::TooLarge {
        file: file.to_owned(),
        line,
        what,
        limit: LINE_BYTES_MAX as u64,
    }
}

/// The history of a run's folder, or the path itself where it is a file.
///
/// # Errors
/// [`CheckError::NoHistory`] for a folder without one.
pub fn history_file(path: &Path) -> Result<PathBuf, CheckError> {
    if !path.is_dir() {
        // Jepsen's `history.txt` lacks fields that `history.edn` has.
        let edn = path.with_file_name("history.edn");
        let printed = path.ends_with("history.txt") && edn.is_file();
        return Ok(if printed { edn } else { path.to_owned() });
    }
    let names = [HISTORY_FILE, "history.edn", "history.txt"];
    names
        .iter()
        .flat_map(|name| ["", ".zst", ".gz"].map(|end| path.join(format!("{name}{end}"))))
        .find(|file| file.is_file())
        .ok_or_else(|| CheckError::NoHistory {
            path: path.to_owned(),
        })
}

/// Reads a history from any reader; `name` is used in error messages.
///
/// # Errors
/// As [`read_path`].
pub fn read_from(reader: impl Read, name: &str) -> Result<History, CheckError> {
    let (mut history, whole) = joined::lines(reader, name, |reader| {
        let mut assembly = Assembly::new(name);
        let read = Pieces::new(reader).each(|piece| assembly.take(piece));
        assembly.finish(read).map(|(history, _)| history)
    })?;
    history.truncated |= !whole;
    Ok(history)
}

/// Reads one line of a history that is still growing.
#[doc(hidden)]
pub fn read_line(batch: &mut Batch, line: &[u8], number: u64) -> Result<(), CheckError> {
    let content = line.trim_ascii();
    if content.is_empty() {
        return Ok(());
    }
    event::event(batch, Scanner::new(content)).map_err(|error| {
        batch.clear();
        let place = LineLocation {
            file: "the run",
            line: number,
        };
        place.malformed(line, *error)
    })
}

/// The history so far, and the error that stopped reading, if any.
struct Assembly<'a> {
    name: &'a str,
    builder: Builder,
    lines: u64,
    error: Option<CheckError>,
}

impl<'a> Assembly<'a> {
    fn new(name: &'a str) -> Assembly<'a> {
        Assembly {
            name,
            builder: Builder::default(),
            lines: 0,
            error: None,
        }
    }

    /// Takes the next piece. Returns `false` if reading must stop.
    fn take(&mut self, piece: &mut Piece) -> bool {
        let room = self
            .builder
            .require_room(&piece.batch, self.name, self.lines + 1);
        if let Err(error) = room {
            self.error = Some(error);
            return false;
        }
        self.builder.absorb(&mut piece.batch);
        if let Some(line) = piece.too_long {
            self.error = Some(too_long(self.name, self.lines + line, "bytes in one line"));
            return false;
        }
        let Some(stop) = piece.stop.take() else {
            self.lines += piece.lines;
            return true;
        };
        let place = LineLocation {
            file: self.name,
            line: self.lines + stop.line,
        };
        let content = stop.text.trim_ascii();
        let cut_off = stop.error.at >= content.len() || content.iter().all(|&byte| byte == 0);
        if !stop.whole && cut_off {
            self.builder.history.truncated = true;
        } else {
            self.error = Some(place.malformed(&stop.text, *stop.error));
        }
        false
    }

    fn finish(self, read: io::Result<()>) -> Result<(History, Selection), CheckError> {
        read.map_err(|reason| unreadable(self.name, reason))?;
        match self.error {
            Some(error) => Err(error),
            None => Ok(self.builder.finish_part()),
        }
    }
}

struct LineLocation<'a> {
    file: &'a str,
    line: u64,
}

impl LineLocation<'_> {
    fn malformed(&self, line: &[u8], error: SyntaxError) -> CheckError {
        let indent = line.len() - line.trim_ascii_start().len();
        let at = error.at + indent;
        let found = match line.get(at..).unwrap_or_default().trim_ascii() {
            [] => "the end of the line".to_owned(),
            rest => forms::shown(rest),
        };
        CheckError::Malformed {
            file: self.file.to_owned(),
            line: self.line,
            column: at + 1,
            field: if error.field.is_empty() {
                "(line)".to_owned()
            } else {
                error.field
            },
            expected: error.expected.into_owned(),
            found,
        }
    }
}

#[cfg(test)]
mod tests;
