//! How this program was invoked, so that printed commands can be pasted and run.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Passes the name on to a harness that re-executed itself, whose `argv[0]` is meaningless.
pub const PROGRAM_NAME_VARIABLE: &str = "HARNESS_INTERNAL_CALLED";
/// Set by cargo for what it runs.
const CARGO: &str = "CARGO";

/// The part of the command line that names the program, such as `cargo run -p harness --`.
pub fn program_name() -> String {
    let text = |word: OsString| word.into_string().ok();
    if let Some(already) = env::var_os(PROGRAM_NAME_VARIABLE).and_then(text) {
        return already;
    }
    let first = env::args_os().next().and_then(text);
    command(env::var_os(CARGO).is_some(), first)
}

/// A path to this program's executable, even after a rebuild or an upgrade has replaced its file.
pub fn executable() -> io::Result<PathBuf> {
    // The kernel appends " (deleted)" to the path of a file that was replaced.
    let path = env::current_exe()?;
    Ok(match path.exists() {
        true => path,
        false => Path::new("/proc")
            .join(fs::read_link("/proc/self")?)
            .join("exe"),
    })
}

fn command(by_cargo: bool, first: Option<String>) -> String {
    match first {
        Some(word) if !by_cargo && !word.is_empty() => word,
        None if !by_cargo => "harness".to_owned(),
        _ => "cargo run -p harness --".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_is_named_as_it_was_invoked() {
        let first = |word: &str| Some(word.to_owned());
        assert_eq!(command(false, first("/opt/harness")), "/opt/harness");
        assert_eq!(command(false, None), "harness");
        let by_cargo = command(true, first("target/debug/harness"));
        assert_eq!(by_cargo, "cargo run -p harness --");
    }
}
