//! Lists a program's shared libraries, as reported by its dynamic loader.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use object::Endianness;
use object::elf::FileHeader64;
use object::read::elf::{FileHeader as _, ProgramHeader as _};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Libraries {
    /// The loader's path; `None` for a static binary.
    pub loader: Option<PathBuf>,
    /// The name and the resolved path of each library.
    pub files: Vec<(String, PathBuf)>,
}

/// Lists the libraries of the binary `content` at `path`. Fails if one is missing.
pub fn of(path: &Path, content: &[u8]) -> Result<Libraries, String> {
    let Some(loader) = loader(content).map_err(|error| format!("{}: {error}", path.display()))?
    else {
        return Ok(Libraries::default());
    };
    let output = Command::new(&loader).arg("--list").arg(path).output();
    let output = output.map_err(|error| format!("{}: {error}", loader.display()))?;
    let lines = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        let (path, why) = (path.display(), why.trim());
        return Err(format!("{path} needs libraries that are missing: {why}"));
    }
    let files = lines
        .lines()
        .filter_map(library)
        .collect::<Result<_, _>>()?;
    Ok(Libraries {
        loader: Some(loader),
        files,
    })
}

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

/// Parses a line such as `libc.so.6 => /lib/libc.so.6 (0x7f..)`. The vDSO and the loader itself
/// have no arrow.
fn library(line: &str) -> Option<Result<(String, PathBuf), String>> {
    let (name, found) = line.trim().split_once(" => ")?;
    let location = found
        .rsplit_once(" (0x")
        .map_or(found, |(location, _)| location);
    Some(if location.starts_with('/') {
        Ok((name.to_owned(), location.into()))
    } else {
        Err(format!("the library {name} is {location}"))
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
        for (name, location) in &libraries.files {
            assert!(
                location.is_file(),
                "{name} is not at {}",
                location.display()
            );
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
