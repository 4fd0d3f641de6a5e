//! Packs and unpacks an entry of a results folder. The broker's image need not have `tar`.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use harness_run::results::stored::BROKER_DATA;

pub fn compress(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes)?;
    encoder.finish()
}

pub fn decompress(compressed: &[u8]) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    GzDecoder::new(compressed).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Refuses a name that would lead out of its folder.
pub fn check_name(name: &str) -> io::Result<()> {
    match Path::new(name).file_name() == Some(name.as_ref()) {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "`{name}` is not the name of a run"
        ))),
    }
}

/// A run's name begins with its time.
pub fn is_name_of_run(name: &str) -> bool {
    name.starts_with(|letter: char| letter.is_ascii_digit())
}

/// Packs the entry `name` of `parent`, without files of more than `largest_bytes`. Reports and
/// their pictures are left out too, because they are drawn again, and so is the brokers' data.
pub fn pack(parent: &Path, name: &str, largest_bytes: u64) -> io::Result<Vec<u8>> {
    check_name(name)?;
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::new(4)));
    let mut pending = vec![Path::new(name).to_owned()];
    while let Some(relative) = pending.pop() {
        let path = parent.join(&relative);
        // Shrinking replaces folders, and announces them again.
        let Ok(metadata) = path.symlink_metadata() else {
            continue;
        };
        let is_drawn = path.ends_with("report.html") || path.extension() == Some("png".as_ref());
        if metadata.is_dir() && !path.ends_with(BROKER_DATA) {
            archive.append_dir(&relative, &path)?;
            for entry in fs::read_dir(&path)? {
                pending.push(relative.join(entry?.file_name()));
            }
        } else if metadata.is_file() && !is_drawn && metadata.len() <= largest_bytes {
            let mut header = tar::Header::new_gnu();
            header.set_metadata(&metadata);
            // A log may still be growing.
            let content = fs::File::open(&path)?.take(metadata.len());
            archive.append_data(&mut header, &relative, content)?;
        }
    }
    archive.into_inner()?.finish()
}

/// Fails if an archive is incomplete. `kubectl exec` can end early without an error.
pub fn verify(packed: &[u8]) -> io::Result<()> {
    io::copy(&mut GzDecoder::new(packed), &mut io::sink()).map(drop)
}

/// Unpacks the files and directories of an archive, and nothing outside `parent`.
pub fn unpack(packed: &[u8], parent: &Path) -> io::Result<()> {
    for entry in tar::Archive::new(GzDecoder::new(packed)).entries()? {
        let mut entry = entry?;
        let kind = entry.header().entry_type();
        if kind.is_file() || kind.is_dir() {
            entry.unpack_in(parent)?;
        }
    }
    Ok(())
}
