//! The folder that stores everything about one run.

use std::io;
use std::path::{Path, PathBuf};

use crate::secrets;
use serde::Serialize;

/// A run's folder under `results/`.
#[derive(Clone, Debug)]
pub struct Folder {
    path: PathBuf,
    parent: PathBuf,
}

impl Folder {
    /// Creates `out/<UTC time>-<seed>`; a second run in the same second gets a numeric suffix.
    pub fn create(out: &Path, seed: u64) -> io::Result<Self> {
        std::fs::create_dir_all(out)?;
        let parent = out.canonicalize()?;
        let stamp = jiff::Timestamp::now()
            .strftime("%Y%m%dT%H%M%SZ")
            .to_string();
        for attempt in 0..100 {
            let suffix = if attempt == 0 {
                String::new()
            } else {
                format!("-{attempt}")
            };
            let path = parent.join(format!("{stamp}-{seed}{suffix}"));
            match std::fs::create_dir(&path) {
                Ok(()) => {
                    let made = std::fs::create_dir(path.join("brokers"));
                    made.inspect_err(|_| _ = std::fs::remove_dir(&path))?;
                    return Ok(Self { path, parent });
                }
                Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
                Err(e) => return Err(e),
            }
        }
        Err(io::ErrorKind::AlreadyExists.into())
    }

    /// Opens a folder that [`Folder::create`] made.
    pub fn open(path: &Path) -> io::Result<Self> {
        let path = path.canonicalize()?;
        let parent = path.parent().unwrap_or(&path).to_owned();
        Ok(Self { path, parent })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// The run's name, which is its folder's.
    pub fn name(&self) -> String {
        let name = self.path.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }

    /// Writes a file atomically, as indented JSON without secrets.
    pub fn write_json(&self, name: &str, value: &impl Serialize) -> io::Result<()> {
        let half = self.file(&format!(".{name}.half"));
        let mut text = serde_json::to_string_pretty(value)?;
        text.push('\n');
        std::fs::write(&half, secrets::publishable_json(&text))?;
        std::fs::rename(&half, self.file(name))
    }

    /// Points the symlink `latest` at this run.
    pub fn make_latest(&self) -> io::Result<()> {
        let latest = self.parent.join("latest");
        if latest.symlink_metadata().is_ok_and(|it| !it.is_symlink()) {
            let why = "is not a link to a run; move it, or give another --out";
            return Err(io::Error::other(format!("{} {why}", latest.display())));
        }
        // Named after the run: shards in containers that share a volume have the same pid.
        let half = self.parent.join(format!(".latest-{}", self.name()));
        std::os::unix::fs::symlink(self.name(), &half)?;
        std::fs::rename(&half, latest)
    }

    /// A file's path for display: relative to the working directory, if it is below it.
    pub fn shown(&self, file: &str) -> String {
        let path = self.file(file);
        let here = std::env::current_dir().unwrap_or_default();
        let shown = path.strip_prefix(&here).unwrap_or(&path);
        shown.display().to_string()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_run_has_its_own_folder_and_latest_is_the_newest() {
        let out = tempfile::tempdir().expect("temp dir");
        let first = Folder::create(out.path(), 7).expect("created");
        first.make_latest().expect("linked");
        let second = Folder::create(out.path(), 7).expect("created");
        assert_ne!(first.path(), second.path());
        assert!(first.name().contains("Z-7"), "{}", first.name());
        second.make_latest().expect("linked");
        second
            .write_json("run.json", &json!({"seed": 7}))
            .expect("written");
        let text = std::fs::read_to_string(out.path().join("latest/run.json")).expect("read");
        assert!(text.contains("\"seed\": 7"));
    }

    #[test]
    fn a_file_of_the_user_is_not_replaced_by_the_link() {
        let out = tempfile::tempdir().expect("a folder");
        let latest = out.path().join("latest");
        std::fs::write(&latest, "mine").expect("written");
        let folder = Folder::create(out.path(), 1).expect("created");
        assert!(folder.make_latest().is_err());
        assert_eq!(std::fs::read_to_string(latest).expect("kept"), "mine");
    }
}
