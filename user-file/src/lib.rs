//! Reads a file that a user has named, for all three programs. By mistake it may be huge, a device,
//! or a pipe that nobody writes to.

mod error;

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use encoding_rs_io::DecodeReaderBytesBuilder;

pub use error::{SourceError, clip, clip_middle};

/// The size limit of settings, certificates and keys. Parsing TOML can take a hundred times as
/// much memory.
pub const SETTINGS_MIB_MAX: u64 = 4;
const PIPE_TIMEOUT: Duration = Duration::from_secs(5);

/// The content in UTF-8, without a byte order mark. Only such a mark announces UTF-16.
pub fn decoded(content: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new()
        .utf8_passthru(true)
        .strip_bom(true)
        .build(content)
}

/// Reads a text of at most `limit_mib` MiB. An error never quotes it.
pub fn read_text(path: &Path, limit_mib: u64) -> io::Result<String> {
    let bytes = in_utf_8(&read(path, limit_mib)?);
    let is_text = |line: &[u8]| str::from_utf8(line).is_ok() && !line.contains(&0);
    let mut lines = bytes.split(|byte| *byte == b'\n');
    if let Some(index) = lines.position(|line| !is_text(line)) {
        let why = format!("line {} is not in UTF-8; save it as UTF-8", index + 1);
        return Err(io::Error::new(ErrorKind::InvalidData, why));
    }
    String::from_utf8(bytes).map_err(io::Error::other)
}

/// The text, with U+FFFD for what is none. It is for formats that have parts which nobody reads.
pub fn lossy_text_of(content: &[u8]) -> String {
    String::from_utf8_lossy(&in_utf_8(content)).into_owned()
}

fn in_utf_8(content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let read = decoded(content).read_to_end(&mut bytes);
    read.expect("memory can be read");
    bytes
}

/// Reads a whole file of at most `limit_mib` MiB.
///
/// # Errors
/// If it is unreadable or larger, or if it is a pipe or a device that does not end soon.
pub fn read(path: &Path, limit_mib: u64) -> io::Result<Vec<u8>> {
    let kind = std::fs::metadata(path)?;
    if kind.is_file() || kind.is_dir() {
        return read_up_to(path, limit_mib);
    }
    // Even opening a pipe can block for ever. The thread then ends with the program.
    let (sender, receiver) = mpsc::channel();
    let owned = path.to_owned();
    std::thread::Builder::new().spawn(move || sender.send(read_up_to(&owned, limit_mib)))?;
    let bytes = receiver.recv_timeout(PIPE_TIMEOUT).map_err(|_| {
        let why = format!(
            "it is a pipe or a device that did not end within {} s; name a regular file",
            PIPE_TIMEOUT.as_secs()
        );
        io::Error::new(ErrorKind::TimedOut, why)
    })??;
    if bytes.is_empty() && path != Path::new("/dev/null") {
        let why = "it is a pipe that is empty or has been read already; name a regular file";
        return Err(io::Error::new(ErrorKind::UnexpectedEof, why));
    }
    Ok(bytes)
}

fn read_up_to(path: &Path, limit_mib: u64) -> io::Result<Vec<u8>> {
    let limit = limit_mib << 20;
    let mut bytes = Vec::new();
    File::open(path)?.take(limit + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        let why = format!(
            "it is larger than the limit of {limit_mib} MiB; check that it is the right file, or \
             shorten it"
        );
        return Err(io::Error::new(ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(bytes: &[u8]) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        read_text(file.path(), 1).map_err(|error| error.to_string())
    }

    #[test]
    fn a_byte_order_mark_names_the_encoding() {
        let text = "seed = 7 # Größe\r\n";
        let marked = format!("\u{feff}{text}");
        let wide = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();
        let forms: [Vec<u8>; 4] = [
            text.into(),
            marked.clone().into(),
            wide(u16::to_le_bytes),
            wide(u16::to_be_bytes),
        ];
        for form in forms {
            assert_eq!(saved(&form).as_deref(), Ok(text));
        }
    }

    #[test]
    fn another_encoding_is_refused_with_its_line() {
        for bytes in [&b"a = 1\n# Gr\xf6\xdfe"[..], b"\n\0a\0"] {
            let refusal = "line 2 is not in UTF-8; save it as UTF-8";
            assert_eq!(saved(bytes), Err(refusal.to_owned()));
        }
    }
}
