//! Writes the files that commands produce.

use std::io::Write;
use std::path::Path;

use checker_base::CheckError;
use checker_history::compression::Output;
use checker_history::read::Format;

/// The format that the output's name implies; for standard output, the opposite of the input's.
pub fn convert_to(output: &Path, from: Format) -> Result<Format, CheckError> {
    if output == Path::new("-") {
        return Ok(match from {
            Format::Edn => Format::JsonLines,
            Format::JsonLines => Format::Edn,
        });
    }
    Format::of(output).ok_or_else(|| {
        CheckError::Usage(format!(
            "cannot tell the format of {}: its name must end in .jsonl or .edn, optionally \
             followed by .gz or .zst",
            output.display()
        ))
    })
}

/// Writes a file atomically, so that a failure leaves no half of a history.
pub fn into_file(
    output: &Path,
    write: impl FnOnce(&mut dyn Write) -> Result<bool, CheckError>,
) -> Result<bool, CheckError> {
    let name = output.file_name().unwrap_or_default().to_string_lossy();
    // Keep the extension, which selects the compression.
    let part = output.with_file_name(format!(".{}.{name}", std::process::id()));
    let written = Output::create(&part)
        .map_err(|error| unwritable(output, &error))
        .and_then(|mut out| {
            let whole = write(&mut out)?;
            out.finish()
                .and_then(|()| std::fs::rename(&part, output))
                .map_err(|error| unwritable(output, &error))?;
            Ok(whole)
        });
    if written.is_err() {
        // Remove the partial file. If that fails too, report the first error.
        let _ = std::fs::remove_file(&part);
    }
    written
}

/// The error for a file that cannot be written.
pub fn unwritable(path: &Path, error: &std::io::Error) -> CheckError {
    CheckError::Usage(format!("cannot write {}: {error}", path.display()))
}
