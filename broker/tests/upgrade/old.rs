//! The broker of metadata format 1, built from git's history.
//!
//! Its sources are compiled with today's versions of the dependencies and in today's target
//! directory, so that only one crate is built.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const COMMIT: &str = "4ce238e";
const NAME: &str = "broker-format-1";

fn run(command: &mut Command) {
    let status = command.status().expect("it can be started");
    assert!(status.success(), "{command:?}: {status}");
}

fn read(manifest: &Path) -> toml::Table {
    fs::read_to_string(manifest)
        .expect("a manifest")
        .parse()
        .expect("TOML")
}

/// Builds the old broker, and returns its path.
pub fn build() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("a workspace");
    let scratch = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let (dir, target) = (
        scratch.join(NAME),
        scratch.parent().expect("a target directory"),
    );
    fs::create_dir_all(&dir).expect("a directory");
    let archive = dir.join("sources.tar");
    println!("building {COMMIT}; a shallow clone needs `git fetch --unshallow` first");
    run(Command::new("git")
        .current_dir(root)
        .args(["archive", "-o"])
        .arg(&archive)
        .args([COMMIT, "broker/src", "broker/Cargo.toml"]));
    run(Command::new("tar")
        .current_dir(&dir)
        .arg("xf")
        .arg(&archive));

    let mut manifest = read(&root.join("Cargo.toml"));
    let workspace = &mut manifest["workspace"];
    workspace["dependencies"]["workspace-hack"]["path"] =
        root.join("workspace-hack").display().to_string().into();
    workspace
        .as_table_mut()
        .expect("a table")
        .retain(|key, _| !key.ends_with("members"));
    let old = read(&dir.join("broker/Cargo.toml"));
    for part in ["package", "features", "dependencies"] {
        manifest.insert(part.to_owned(), old[part].clone());
    }
    let hack = manifest["workspace"]["dependencies"]["workspace-hack"].clone();
    let dependencies = manifest["dependencies"].as_table_mut().expect("a table");
    dependencies.insert("workspace-hack".to_owned(), hack);
    manifest["package"]["name"] = NAME.into();
    let targets = format!(
        "[lib]\nname = 'broker'\npath = 'broker/src/lib.rs'\n\
         [[bin]]\nname = '{NAME}'\npath = 'broker/src/main.rs'\n"
    );
    fs::write(dir.join("Cargo.toml"), format!("{manifest}\n{targets}")).expect("written");
    fs::copy(root.join("Cargo.lock"), dir.join("Cargo.lock")).expect("copied");
    run(Command::new(env!("CARGO"))
        .current_dir(root)
        .args(["build", "--offline", "--quiet", "--manifest-path"])
        .arg(dir.join("Cargo.toml"))
        .arg("--target-dir")
        .arg(target));
    target.join("debug").join(NAME)
}
