//! Reads JSON events that are not one per line: an array of events, or events pretty-printed over
//! several lines.
//!
//! The input is rewritten to one event per line while it is read, byte for byte, so that every
//! position maps back to the file. Histories with one event per line pass through unchanged.

use std::io::{self, Cursor, Read};

use checker_base::CheckError;

use super::{FIRST_BYTES, unreadable};

/// Passes `take` a reader with one event per line, whatever the file's layout. Also returns whether
/// the file is complete, as far as its brackets show.
///
/// # Errors
/// Those of the reader and of `take`, with their positions in the original file.
pub(super) fn lines<T>(
    mut reader: impl Read,
    name: &str,
    take: impl FnOnce(&mut dyn Read) -> Result<T, CheckError>,
) -> Result<(T, bool), CheckError> {
    let mut first = Vec::new();
    let read = reader.by_ref().take(FIRST_BYTES).read_to_end(&mut first);
    read.map_err(|reason| unreadable(name, reason))?;
    let joined = is_joined(&first);
    let mut reader = Cursor::new(first).chain(reader);
    if !joined {
        return take(&mut reader).map(|taken| (taken, true));
    }
    let mut joined = Joined::new(reader);
    match take(&mut joined) {
        Ok(taken) => Ok((taken, !joined.in_list)),
        Err(error) => Err(joined.in_file(error)),
    }
}

/// Whether a text is a list of objects, or one object over several lines.
pub(super) fn is_joined(first: &[u8]) -> bool {
    let text = first.trim_ascii_start();
    if let Some(inside) = text.strip_prefix(b"[") {
        return is_object(inside);
    }
    let ends = memchr::memchr(b'\n', text);
    let next = ends.map(|at| text[at..].trim_ascii_start());
    // No event begins with a member name.
    is_object(text) && next.is_some_and(|next| next.starts_with(b"\""))
}

fn is_object(text: &[u8]) -> bool {
    let inside = text.trim_ascii_start().strip_prefix(b"{");
    inside.is_some_and(|inside| inside.trim_ascii_start().starts_with(b"\""))
}

/// Puts each event on a line of its own.
struct Joined<R> {
    reader: R,
    /// Inside the array that holds all events.
    in_list: bool,
    /// Something other than white space was read.
    begun: bool,
    /// The number of open brackets within an event.
    depth: u64,
    in_text: bool,
    escaped: bool,
    /// The number of bytes read.
    at: u64,
    /// The starts of the lines in the output.
    output: Vec<u64>,
    /// The starts of the lines in the file.
    lines: Vec<u64>,
}

impl<R: Read> Joined<R> {
    fn new(reader: R) -> Joined<R> {
        Joined {
            reader,
            in_list: false,
            begun: false,
            depth: 0,
            in_text: false,
            escaped: false,
            at: 0,
            output: vec![0],
            lines: vec![0],
        }
    }

    fn pass(&mut self, byte: u8) -> u8 {
        self.at += 1;
        if byte == b'\n' {
            self.lines.push(self.at);
        }
        if self.in_text {
            // A newline within a string is invalid JSON, and the parser must see it.
            self.in_text = self.escaped || byte != b'"';
            self.escaped = !self.escaped && byte == b'\\';
            return byte;
        }
        let list_begins = byte == b'[' && !self.begun;
        self.begun |= !byte.is_ascii_whitespace();
        let output = match byte {
            _ if list_begins => {
                self.in_list = true;
                b' '
            }
            b'"' => {
                self.in_text = true;
                byte
            }
            b'{' | b'[' => {
                self.depth += 1;
                byte
            }
            b']' if self.depth == 0 && self.in_list => {
                self.in_list = false;
                b' '
            }
            b'}' | b']' => {
                self.depth = self.depth.saturating_sub(1);
                byte
            }
            b',' if self.depth == 0 && self.in_list => b'\n',
            b'\n' if self.depth > 0 || self.in_list => b' ',
            _ => byte,
        };
        if output == b'\n' {
            self.output.push(self.at);
        }
        output
    }

    /// Maps an error's position back to the file.
    fn in_file(&self, mut error: CheckError) -> CheckError {
        let place = |line: u64, column: usize| {
            let line = usize::try_from(line).unwrap_or(usize::MAX);
            let begins = line.checked_sub(1).and_then(|line| self.output.get(line));
            let at = begins.copied().unwrap_or(self.at) + column as u64 - 1;
            let line = self.lines.partition_point(|&begins| begins <= at);
            let begins = self.lines[line - 1];
            (line as u64, (at - begins) as usize + 1)
        };
        match &mut error {
            CheckError::Malformed { line, column, .. } => (*line, *column) = place(*line, *column),
            CheckError::TooLarge { line, .. } => *line = place(*line, 1).0,
            _ => {}
        }
        error
    }
}

impl<R: Read> Read for Joined<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.reader.read(buffer)?;
        for byte in &mut buffer[..read] {
            *byte = self.pass(*byte);
        }
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use crate::read::read_from;

    const EVENTS: [&str; 2] = [
        r#"{"process": 0, "type": "ok", "f": "send", "value": [["send", "x,]\"", [0, 1]]]}"#,
        r#"{"process": 1, "type": "ok", "f": "poll", "value": [["poll", {"x,]\"": [[0, 1]]}]]}"#,
    ];

    /// Puts each bracket and each comma-separated item on its own line.
    fn pretty(event: &str) -> String {
        let json: serde_json::Value = serde_json::from_str(event).expect("JSON");
        serde_json::to_string_pretty(&json).expect("JSON")
    }

    #[test]
    fn events_are_read_in_any_layout() {
        let [a, b] = EVENTS;
        for text in [
            format!("{a}\n{b}\n"),
            format!("[{a},{b}]"),
            format!(" [\n{a},\r\n  {b}\n]\n"),
            format!("[{}, {}]\n", pretty(a), pretty(b)),
            format!("{}\n{}\n", pretty(a), pretty(b)),
        ] {
            let history = read_from(text.as_bytes(), "test").expect(&text);
            assert_eq!((history.events, history.truncated), (2, false), "{text}");
            assert_eq!(history.keys().len(), 1);
        }
        // Cut off within an event, and between two of them.
        for (text, events) in [(format!("[{a},{}", &b[..40]), 1), (format!("[{a},"), 1)] {
            let history = read_from(text.as_bytes(), "test").expect("a cut is no error");
            assert_eq!((history.events, history.truncated), (events, true));
        }
    }

    #[test]
    fn errors_have_their_positions_in_the_file() {
        let bad = EVENTS[1].replace("\"poll\", {", "\"pool\", {");
        let place = |text: &str| {
            let error = read_from(text.as_bytes(), "test").expect_err("there is no `pool`");
            let text = error.to_string();
            let place = text.split(": ").next().expect("a place");
            place.to_owned()
        };
        let listed = format!("[{},\n {bad}]", EVENTS[0]);
        let column = listed.lines().nth(1).and_then(|line| line.find("\"pool"));
        let column = column.expect("it is there") + 1;
        assert_eq!(place(&listed), format!("test, line 2, column {column}"));
        let pretty = format!("[\n{},\n{}\n]", pretty(EVENTS[0]), pretty(&bad));
        let line = pretty.lines().position(|line| line.contains("\"pool"));
        let line = line.expect("it is there") + 1;
        assert_eq!(place(&pretty), format!("test, line {line}, column 7"));
    }
}
