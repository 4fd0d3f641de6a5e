//! Opens and reads the files of a run's folder, any of which may be missing.

use std::fs;
use std::io::{self, Read as _};
use std::path::Path;

use crate::RenderError;

/// The most bytes read from a JSON file. The harness's own files are far smaller.
const MOST_JSON: u64 = 64 << 20;

pub(crate) fn open(path: &Path) -> Result<Option<fs::File>, RenderError> {
    match fs::File::open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(reason) => Err(RenderError::unreadable(path, reason)),
    }
}

/// Reads a file of bounded size, if it exists, without its byte order mark.
pub(crate) fn text(path: &Path) -> Result<Option<String>, RenderError> {
    let Some(file) = open(path)? else {
        return Ok(None);
    };
    let mut bytes = Vec::new();
    let read = file.take(MOST_JSON).read_to_end(&mut bytes);
    read.map_err(|reason| RenderError::unreadable(path, reason))?;
    Ok(Some(user_file::lossy_text_of(&bytes)))
}
