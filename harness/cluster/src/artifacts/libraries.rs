//! The shared libraries of a program: what its loader loads, as the loader itself tells.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use object::Endianness;
use object::elf::FileHeader64;
use object::read::elf::{FileHeader as _, ProgramHeader as _};

/// What has to be there for a program to run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Libraries {
    /// Where the program expects its loader; `None`: it is static and needs nothing.
    pub loader: Option<PathBuf>,
    /// Each library by the name under which it is looked for, and where it is.
    pub files: Vec<(String, PathBuf)>,
}

/// The libraries of the program at `path`, whose bytes are `content`.
///
/// # Errors
/// In words: it is no such program, or a library is missing.
pub fn of(path: &Path, content: &[u8]) -> Result<Libraries, String> {
    let Some(loader) = loader(content).map_err(|error| format!("{}: {error}", path.display()))?
    else {
        return Ok(Libraries::default());
    };
    let asked = Command::new(&loader).arg("--list").arg(path).output();
    let asked = asked.map_err(|error| format!("{}: {error}", loader.display()))?;
    let told = String::from_utf8_lossy(&asked.stdout);
    if !asked.status.success() {
        let why = String::from_utf8_lossy(&asked.stderr);
        let (path, why) = (path.display(), why.trim());
        return Err(format!("the libraries of {path} are not all there: {why}"));
    }
    let files = told.lines().filter_map(library).collect::<Result<_, _>>()?;
    Ok(Libraries {
        loader: Some(loader),
        files,
    })
}

/// What a program names as its loader.
fn loader(content: &[u8]) -> object::Result<Option<PathBuf>> {
    let header = FileHeader64::<Endianness>::parse(content)?;
    let endian = header.endian()?;
    for segment in header.program_headers(endian, content)? {
        if let Some(path) = segment.interpreter(endian, content)? {
            return Ok(Some(OsStr::from_bytes(path).into()));
        }
    }
    Ok(None)
}

/// One line of a loader's list: `libc.so.6 => /lib/libc.so.6 (0x7f..)`. The kernel's own library
/// and the loader, which has a place of its own, have no arrow.
fn library(line: &str) -> Option<Result<(String, PathBuf), String>> {
    let (name, found) = line.trim().split_once(" => ")?;
    let place = found.rsplit_once(" (0x").map_or(found, |(place, _)| place);
    Some(if place.starts_with('/') {
        Ok((name.to_owned(), place.into()))
    } else {
        Err(format!("the library {name} is {place}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_needs_what_its_loader_lists() {
        let this = std::env::current_exe().unwrap();
        let content = std::fs::read(&this).unwrap();
        let libraries = of(&this, &content).unwrap();
        assert_eq!(libraries.loader.is_none(), libraries.files.is_empty());
        for (name, place) in &libraries.files {
            assert!(place.is_file(), "{name} is not at {}", place.display());
        }
        assert!(of(&this, b"#!/bin/sh").is_err());
    }

    #[test]
    fn lists_are_read() {
        let found = library("\tlibm.so.6 => /lib/a b/libm.so.6 (0x00007f3eda7fb000)");
        let expected = ("libm.so.6".to_owned(), PathBuf::from("/lib/a b/libm.so.6"));
        assert_eq!(found, Some(Ok(expected)));
        assert_eq!(library("\tlinux-vdso.so.1 (0x00007f3eda90c000)"), None);
        assert_eq!(library("\t/lib64/ld-linux-x86-64.so.2 (0x00007f3e)"), None);
        let missing = library("\tlibz.so.1 => not found").unwrap();
        assert_eq!(missing.unwrap_err(), "the library libz.so.1 is not found");
    }
}
