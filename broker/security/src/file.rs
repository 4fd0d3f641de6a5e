//! Reads a file whose path comes from a setting.

use std::path::Path;

use broker_storage::disk::Disk;
use broker_storage::read_small;

/// Returns the file's text without a byte order mark. Errors never quote its contents.
pub fn read(setting: &str, path: &Path) -> Result<String, String> {
    let wrong = |what: &str| format!("{setting}: {}: {what}", path.display());
    let bytes = read_small(&Disk, path)
        .map_err(|error| wrong(&format!("{error}; let the broker's user read it")))?
        .ok_or_else(|| wrong("there is no such file"))?;
    if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, ..] | [0, _, ..] = bytes[..] {
        return Err(wrong("it is saved as UTF-16; save it as UTF-8"));
    }
    let text = String::from_utf8(bytes)
        .map_err(|_| wrong("it is not text; save it as UTF-8, and certificates and keys as PEM"))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}
