//! Copies of programs that run in any container image, even one with another C library or none.
//!
//! A copy names a loader and a library path in [`DIRECTORY`]. Starting the loader by hand would not
//! do, because the harness starts itself again through `/proc/self/exe`. Nor would
//! `LD_LIBRARY_PATH`, which the image's own programs would inherit.

use std::collections::BTreeMap;
use std::path::Path;

use object::LittleEndian;
use object::elf::{self, FileHeader64};
use object::read::elf::{Dyn as _, FileHeader as _, ProgramHeader as _};

use super::{Executable, libraries};

/// Where the copies must be. It is short, because it must fit twice into the path of the usual
/// loader.
pub const DIRECTORY: &str = "/.harness";
const LOADER: &str = "ld";

/// The files that [`DIRECTORY`] needs for a program called `name`, by their names.
pub fn files_of(program: &Executable, name: &str) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let unreadable = |path: &Path, error| format!("{} cannot be read: {error}", path.display());
    let read = |path: &Path| std::fs::read(path).map_err(|error| unreadable(path, error));
    let path = program.path();
    let mut content = program.read().map_err(|error| unreadable(path, error))?;
    let needed = libraries::of(path, &content)?;

    let mut files = BTreeMap::new();
    if let Some(loader) = needed.loader {
        redirect(&mut content, DIRECTORY).ok_or_else(|| {
            let path = path.display();
            format!("{path} is linked in an unusual way, and cannot be given another loader")
        })?;
        files.insert(LOADER.to_owned(), read(&loader)?);
    }
    for (library, location) in needed.files {
        files.insert(library, read(&location)?);
    }
    content.truncate(loaded_length(&content).unwrap_or(content.len()));
    files.insert(name.to_owned(), content);
    Ok(files)
}

/// The end of a program's last segment. Symbols and debug information follow, and need no copy.
pub(crate) fn loaded_length(content: &[u8]) -> Option<usize> {
    let ends = segments(content)?
        .iter()
        .map(|segment| segment.p_offset(LittleEndian) + segment.p_filesz(LittleEndian));
    let end = usize::try_from(ends.max()?).ok()?;
    Some(end.min(content.len()))
}

fn segments(content: &[u8]) -> Option<&[elf::ProgramHeader64<LittleEndian>]> {
    let header = FileHeader64::<LittleEndian>::parse(content).ok()?;
    header.program_headers(header.endian().ok()?, content).ok()
}

/// Makes a program take its loader and its libraries from `directory`. Nothing in the file moves:
/// both paths replace that of the loader, and `DT_RPATH` replaces an entry that is not needed.
fn redirect(content: &mut [u8], directory: &str) -> Option<()> {
    let segments = segments(content)?;
    let of_type = |kind| {
        let mut all = segments.iter();
        all.find(|segment| segment.p_type(LittleEndian) == kind)
    };
    let interpreter = *of_type(elf::PT_INTERP)?;
    let dynamic = *of_type(elf::PT_DYNAMIC)?;
    let entries = dynamic.dynamic(LittleEndian, &*content).ok()??;
    let position_of = |tag| {
        let mut all = entries.iter();
        all.position(|entry| entry.tag32(LittleEndian) == Some(tag))
    };
    let string_table = entries[position_of(elf::DT_STRTAB)?].d_val(LittleEndian);
    // An earlier search path would win. Only debuggers read `DT_DEBUG`.
    let replaceable = [elf::DT_RUNPATH, elf::DT_RPATH, elf::DT_DEBUG];
    let replaced = replaceable.into_iter().find_map(position_of)?;

    let loader = format!("{directory}/{LOADER}\0");
    let paths = format!("{loader}{directory}\0");
    let start = interpreter.p_offset(LittleEndian) as usize;
    let room = content.get_mut(start..start + interpreter.p_filesz(LittleEndian) as usize)?;
    room.get_mut(..paths.len())?
        .copy_from_slice(paths.as_bytes());

    // The loader adds this offset to the address of the string table, so it may be negative.
    let address = interpreter.p_vaddr(LittleEndian) + loader.len() as u64;
    let entry = [u64::from(elf::DT_RPATH), address.wrapping_sub(string_table)];
    let entry = entry.map(u64::to_le_bytes).concat();
    let start = dynamic.p_offset(LittleEndian) as usize + replaced * entry.len();
    content
        .get_mut(start..start + entry.len())?
        .copy_from_slice(&entry);
    Some(())
}
