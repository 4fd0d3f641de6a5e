//! Tells the broker which sources it is built from: a checksum of them, and of the versions of what
//! it depends on.

use std::hash::{DefaultHasher, Hasher};
use std::io;
use std::path::{Path, PathBuf};

fn main() -> io::Result<()> {
    let mut files = ["Cargo.toml", "../Cargo.lock"].map(PathBuf::from).to_vec();
    // Outside the workspace there is no lock file of ours.
    files.retain(|file| file.exists());
    collect(Path::new("src"), &mut files)?;
    for entry in std::fs::read_dir(".")? {
        let floor = entry?.path();
        if floor.join("Cargo.toml").exists() && !floor.ends_with("model") {
            files.push(floor.join("Cargo.toml"));
            collect(&floor.join("src"), &mut files)?;
        }
    }
    files.sort();
    let mut sum = DefaultHasher::new();
    for file in &files {
        println!("cargo:rerun-if-changed={}", file.display());
        sum.write(file.as_os_str().as_encoded_bytes());
        sum.write(&std::fs::read(file)?);
    }
    println!("cargo:rerun-if-changed=src");
    println!("cargo:rustc-env=BROKER_SOURCES={:016x}", sum.finish());
    Ok(())
}

fn collect(dir: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            collect(&path, files)?;
        } else {
            files.push(path);
        }
    }
    Ok(())
}
