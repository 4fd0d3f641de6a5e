//! Masks another program's output while it arrives.

use std::io::{self, Write};

use super::{known, overwrite, places};

/// A writer that passes on one stream without its secrets, however the stream is split into writes.
///
/// Only an end that may be the beginning of a secret is held back, until more follows or this is
/// dropped. So a process that is killed leaves neither a part of a secret nor a gap in its log.
pub struct Masking<W: Write> {
    to: W,
    /// What is held back, as it came.
    held: Vec<u8>,
    /// The same bytes, without the secrets that have been found so far.
    masked: Vec<u8>,
}

impl<W: Write> Masking<W> {
    pub fn new(to: W) -> Self {
        Self {
            to,
            held: Vec::new(),
            masked: Vec::new(),
        }
    }
}

impl<W: Write> Write for Masking<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.held.extend_from_slice(bytes);
        self.masked.extend_from_slice(bytes);
        let known = known();
        overwrite(&mut self.masked, &places(known.of_output(), &self.held));
        let open = known
            .of_output()
            .filter_map(|pattern| pattern.open_from(&self.held));
        let decided = open.min().unwrap_or(self.held.len());
        drop(known);
        let written = self.to.write_all(&self.masked[..decided]);
        self.held.drain(..decided);
        self.masked.drain(..decided);
        written.map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

impl<W: Write> Drop for Masking<W> {
    fn drop(&mut self) {
        // There is nobody left to tell.
        let _ = self
            .to
            .write_all(&self.masked)
            .and_then(|()| self.to.flush());
    }
}
