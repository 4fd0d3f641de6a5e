//! Splits a file into pieces of whole lines, and parses each piece independently.

use std::io::{self, Read};

use memchr::{memchr, memrchr};

use super::event;
use super::scan::{Scanner, SyntaxError};
use crate::batch::Batch;

/// The approximate size of a piece: large enough to amortize a hand-off, small enough for a CPU
/// cache.
const PIECE_BYTES: usize = 1 << 20;

/// Longer lines are rejected, so that reading one cannot exhaust memory.
pub(super) const LINE_BYTES_MAX: usize = 512 << 20;

fn no_room(bytes: usize) -> io::Error {
    let (read, limit) = (bytes >> 20, LINE_BYTES_MAX >> 20);
    let why = format!(
        "a line of more than {read} MiB does not fit into memory, and the limit is {limit} MiB a \
         line; write one event a line, and smaller batches"
    );
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// The line at which parsing of a piece stopped.
pub(super) struct Stop {
    /// The line's number within the piece, from 1.
    pub line: u64,
    /// Its bytes.
    pub text: Vec<u8>,
    /// Whether it ends in a newline.
    pub whole: bool,
    /// The parse error.
    pub error: Box<SyntaxError>,
}

/// A piece, before and after it is parsed.
#[derive(Default)]
pub(super) struct Piece {
    bytes: Vec<u8>,
    /// Its events.
    pub batch: Batch,
    /// Its number of lines.
    pub lines: u64,
    /// Where parsing stopped early, if it did.
    pub stop: Option<Stop>,
    /// The number of a line that is longer than [`LINE_BYTES_MAX`]. It is neither parsed nor
    /// copied: either would take as much memory again.
    pub too_long: Option<u64>,
}

impl Piece {
    /// Parses the piece's lines, up to the first malformed one.
    pub fn parse(&mut self) {
        self.parse_lines();
        self.batch.note_times();
    }

    fn parse_lines(&mut self) {
        self.lines = 0;
        self.stop = None;
        self.too_long = None;
        self.batch.forget_lists();
        let mut next = 0;
        while next < self.bytes.len() {
            let rest = &self.bytes[next..];
            let (line, whole) = match memchr(b'\n', rest) {
                Some(newline) => (&rest[..=newline], true),
                None => (rest, false),
            };
            let begins = next + line.len() - line.trim_ascii_start().len();
            next += line.len();
            self.lines += 1;
            let content = line.trim_ascii();
            if content.is_empty() {
                continue;
            }
            if line.len() >= LINE_BYTES_MAX && !whole {
                self.too_long = Some(self.lines);
                return;
            }
            let scanner = Scanner::within(&self.bytes, begins..begins + content.len());
            if let Err(error) = event::event(&mut self.batch, scanner) {
                self.batch.abandon_event();
                self.stop = Some(Stop {
                    line: self.lines,
                    text: line.to_owned(),
                    whole,
                    error,
                });
                return;
            }
        }
    }
}

/// Splits a reader into pieces.
pub(super) struct Pieces<R> {
    reader: R,
    /// The beginning of a line whose end has not been read yet.
    rest: Vec<u8>,
    /// Nothing more will be read.
    pub ended: bool,
}

impl<R: Read> Pieces<R> {
    pub fn new(reader: R) -> Pieces<R> {
        Pieces {
            reader,
            rest: Vec::new(),
            ended: false,
        }
    }

    /// Fills the piece with the next lines; `false` if there are none. An unterminated line is
    /// returned at the end of the input, or once it exceeds the limit.
    pub fn fill(&mut self, piece: &mut Piece) -> io::Result<bool> {
        let bytes = &mut piece.bytes;
        bytes.clear();
        bytes.append(&mut self.rest);
        let mut searched = 0;
        while !self.ended {
            let wanted = PIECE_BYTES.saturating_sub(bytes.len()).max(PIECE_BYTES / 4);
            if bytes.capacity() - bytes.len() <= wanted {
                // Doubling would allocate twice the limit for a line that is about to be rejected.
                let room = bytes.len().min(LINE_BYTES_MAX.saturating_sub(bytes.len()));
                bytes
                    .try_reserve_exact(room + wanted + 1)
                    .map_err(|_| no_room(bytes.len()))?;
            }
            let read = self
                .reader
                .by_ref()
                .take(wanted as u64)
                .read_to_end(bytes)?;
            self.ended = read < wanted;
            if self.ended || bytes.len() >= LINE_BYTES_MAX {
                break;
            }
            if let Some(newline) = memrchr(b'\n', &bytes[searched..]) {
                self.rest
                    .extend_from_slice(&bytes[searched + newline + 1..]);
                bytes.truncate(searched + newline + 1);
                break;
            }
            searched = bytes.len();
        }
        Ok(!bytes.is_empty())
    }

    /// Parses each piece on this thread and passes it to `take`, until that returns `false`.
    pub fn each(mut self, mut take: impl FnMut(&mut Piece) -> bool) -> io::Result<()> {
        let mut piece = Piece::default();
        while self.fill(&mut piece)? {
            piece.parse();
            if !take(&mut piece) {
                break;
            }
        }
        Ok(())
    }
}
