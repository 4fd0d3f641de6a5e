//! Reads a file whose path comes from a setting.

use std::io::ErrorKind;
use std::path::Path;

/// Errors never quote its contents.
pub fn read(setting: &str, path: &Path) -> Result<String, String> {
    user_file::read_text(path, user_file::SETTINGS_MIB_MAX).map_err(|error| {
        let why = match error.kind() {
            ErrorKind::NotFound => "there is no such file".to_owned(),
            ErrorKind::InvalidData => format!("{error}, and certificates and keys as PEM"),
            ErrorKind::PermissionDenied => format!("{error}; let the broker's user read it"),
            _ => error.to_string(),
        };
        format!("{setting}: {}: {why}", path.display())
    })
}
