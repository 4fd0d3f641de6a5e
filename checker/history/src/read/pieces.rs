//! Cuts a file into pieces of whole lines, and parses each of them by itself.

use std::io::{self, Read};

use memchr::{memchr, memrchr};

use super::event;
use super::scan::{Fault, Scanner};
use crate::batch::Batch;

/// Bytes in a piece, about: large enough to be worth a hand-over, small enough for a cache.
const PIECE_BYTES: usize = 1 << 20;

/// A longer line is no event: reading it must not fill the memory.
pub(super) const LINE_BYTES_MAX: usize = 512 << 20;

fn no_room(bytes: usize) -> io::Error {
    let (read, limit) = (bytes >> 20, LINE_BYTES_MAX >> 20);
    let why = format!(
        "a line of more than {read} MiB does not fit into memory, and the limit is {limit} MiB a \
         line; write one event a line, and smaller batches"
    );
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Why a piece was not read to its end.
pub(super) struct Stop {
    /// The line's number within the piece, from 1.
    pub line: u64,
    /// Its bytes.
    pub text: Vec<u8>,
    /// Whether it ends in a newline.
    pub whole: bool,
    /// What was wrong with it.
    pub fault: Box<Fault>,
}

/// A piece, before and after it is parsed.
#[derive(Default)]
pub(super) struct Piece {
    bytes: Vec<u8>,
    /// Its events.
    pub batch: Batch,
    /// How many lines it has.
    pub lines: u64,
    /// Where it was given up.
    pub stop: Option<Stop>,
    /// The number of a line that is longer than [`LINE_BYTES_MAX`]. It is neither parsed nor
    /// copied: either would take as much memory again.
    pub too_long: Option<u64>,
}

impl Piece {
    /// Parses its lines, up to the first that is no event.
    pub fn parse(&mut self) {
        self.parse_lines();
        self.batch.note_times();
    }

    fn parse_lines(&mut self) {
        self.lines = 0;
        self.stop = None;
        self.too_long = None;
        self.batch.forget_places();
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
            if let Err(fault) = event::event(&mut self.batch, scanner) {
                self.batch.abandon_event();
                self.stop = Some(Stop {
                    line: self.lines,
                    text: line.to_owned(),
                    whole,
                    fault,
                });
                return;
            }
        }
    }
}

/// A reader, piece by piece.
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

    /// Fills the piece with the next lines; `false` if there are none. A line without an end is
    /// given out last, or when it is too long to be one.
    pub fn fill(&mut self, piece: &mut Piece) -> io::Result<bool> {
        let bytes = &mut piece.bytes;
        bytes.clear();
        bytes.append(&mut self.rest);
        let mut searched = 0;
        while !self.ended {
            let wanted = PIECE_BYTES.saturating_sub(bytes.len()).max(PIECE_BYTES / 4);
            if bytes.capacity() - bytes.len() <= wanted {
                // Doubling would take twice the limit for a line that is about to be refused.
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

    /// Gives every piece to `take`, in order, parsed by this thread, until it says `false`.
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
