//! Earlier releases of the broker, built from git's history.
//!
//! Their sources are compiled with today's versions of the dependencies and in today's target
//! directory, so that only their own crates are built.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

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

fn root() -> &'static Path {
    let broker = Path::new(env!("CARGO_MANIFEST_DIR"));
    broker.parent().expect("a workspace")
}

/// Unpacks `paths` of `commit` into a directory called `name`, and returns that.
fn unpack(commit: &str, paths: &[&str], name: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    fs::create_dir_all(&dir).expect("a directory");
    let archive = dir.join("sources.tar");
    println!("building {commit}; a shallow clone needs `git fetch --unshallow` first");
    run(Command::new("git")
        .current_dir(root())
        .args(["archive", "-o"])
        .arg(&archive)
        .arg(commit)
        .args(paths));
    run(Command::new("tar")
        .current_dir(&dir)
        .arg("xf")
        .arg(&archive));
    dir
}

/// Today's workspace without its members. Its features and profiles make cargo reuse the builds of
/// the dependencies.
fn workspace() -> toml::Table {
    let mut manifest = read(&root().join("Cargo.toml"));
    let workspace = &mut manifest["workspace"];
    workspace["dependencies"]["workspace-hack"]["path"] =
        root().join("workspace-hack").display().to_string().into();
    workspace
        .as_table_mut()
        .expect("a table")
        .retain(|key, _| !key.ends_with("members"));
    manifest
}

/// Builds the binary `name` of the workspace in `dir`, and returns its path.
fn build(dir: &Path, name: &str) -> PathBuf {
    let scratch = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let target = scratch.parent().expect("a target directory");
    fs::copy(root().join("Cargo.lock"), dir.join("Cargo.lock")).expect("copied");
    // Cargo sets these for a test. The build script of ring watches them, so with them it and all
    // that depends on it would be built again, and once more by the next ordinary build.
    let mut cargo = Command::new(env!("CARGO"));
    for (variable, _) in std::env::vars_os() {
        let prefixes = ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"];
        if prefixes
            .iter()
            .any(|it| variable.to_string_lossy().starts_with(it))
        {
            cargo.env_remove(variable);
        }
    }
    // Without `--bin`, cargo would also put the old library where today's is.
    run(cargo
        .current_dir(root())
        .args(["build", "--offline", "--quiet", "--bin", name])
        .arg("--manifest-path")
        .arg(dir.join("Cargo.toml"))
        .arg("--target-dir")
        .arg(target));
    target.join("debug").join(name)
}

/// Builds the broker of metadata format 1, which was a single crate.
pub fn build_format_1() -> PathBuf {
    const NAME: &str = "broker-format-1";
    let dir = unpack("4ce238e", &["broker/src", "broker/Cargo.toml"], NAME);
    let mut manifest = workspace();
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
    build(&dir, NAME)
}

/// Builds the broker of `commit` and its metadata `format`, whose crates have the names of today's.
pub fn build_format(format: u8, commit: &str) -> PathBuf {
    let name = &format!("broker-format-{format}");
    let dir = unpack(commit, &["broker"], name);
    let mut manifest = workspace();
    let workspace = manifest["workspace"].as_table_mut().expect("a table");
    workspace.insert("members".to_owned(), vec!["broker"].into());
    let needs = root().join("test-needs").display().to_string();
    workspace["dependencies"]["test-needs"]["path"] = needs.into();
    // Cargo tells artifacts apart by name, version and path within the workspace. With today's
    // version, each build would replace the other's.
    workspace["package"]["version"] = format!("0.0.{format}").into();
    fs::write(dir.join("Cargo.toml"), manifest.to_string()).expect("written");

    let path = dir.join("broker/Cargo.toml");
    let binary = format!("[[bin]]\nname = '{name}'\npath = 'src/main.rs'\n");
    fs::write(&path, format!("{}\n{binary}", read(&path))).expect("written");
    build(&dir, name)
}
