//! Keeps a command from writing over what it reads. Files are compared by their identity, so no
//! spelling of a path and no link hides that two are the same.

use std::path::{Path, PathBuf};
use std::{fs, io};

use checker_base::CheckError;
use checker_history::read::{STDIN, history_file};
use checker_history::requests;
use same_file::Handle;

use crate::{RenderError, digest};

/// Refuses an `output` that is one of the `inputs`. Each of those is a file, a run's folder, or `-`
/// for standard input.
///
/// # Errors
/// [`CheckError::Usage`], which names both.
pub fn refuse(output: &Path, inputs: &[&Path]) -> Result<(), CheckError> {
    let Some(written) = identity(output) else {
        return Ok(());
    };
    let mut files = inputs.iter().flat_map(|input| files_of(input));
    match files.find(|file| identity(file).as_ref() == Some(&written)) {
        Some(input) => Err(CheckError::Usage(format!(
            "{} would overwrite the input {}; write to another file",
            output.display(),
            input.display()
        ))),
        None => Ok(()),
    }
}

/// The same for each file of an earlier report in `dir`.
pub(crate) fn refuse_report(dir: &Path, input: &Path) -> Result<(), RenderError> {
    let is_of_report = |file: &PathBuf| {
        file.ends_with(digest::FILE) || has_extension(file, &["html", "png", "md", "xml", "bin"])
    };
    let mut outputs = entries(dir).filter(is_of_report);
    let refused = outputs.try_for_each(|output| refuse(&output, &[input]));
    refused.map_err(|error| RenderError::Unwritable {
        path: dir.to_owned(),
        reason: io::Error::new(io::ErrorKind::InvalidInput, error),
    })
}

/// `None` for a terminal or a pipe, which loses nothing when it is written to.
fn identity(path: &Path) -> Option<Handle> {
    path.is_file().then(|| Handle::from_path(path).ok())?
}

fn files_of(input: &Path) -> Vec<PathBuf> {
    if input == Path::new(STDIN) {
        return vec![PathBuf::from("/dev/stdin")];
    }
    let mut files = vec![input.to_owned()];
    if let Ok(history) = history_file(input) {
        // Jepsen's `history.txt` corrects the `history.edn` beside it.
        let name = history.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("history.edn") {
            let companions = ["history.txt", "history.txt.gz", "history.txt.zst"];
            files.extend(companions.map(|name| history.with_file_name(name)));
        }
        files.push(history);
    }
    if input.is_dir() {
        files.extend([requests::FILE, "metrics.jsonl"].map(|name| input.join(name)));
        let all = entries(input).chain(entries(&input.join("brokers")));
        files.extend(all.filter(|file| {
            has_extension(file, &["json", "toml", "log"]) && !file.ends_with(digest::FILE)
        }));
    }
    files
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

fn has_extension(file: &Path, extensions: &[&str]) -> bool {
    let extension = file.extension().and_then(|extension| extension.to_str());
    extension.is_some_and(|extension| extensions.contains(&extension))
}
