//! Finds the files and programs of a stored run in the current checkout. Those of the checkout in
//! which it was stored may be another build.

use std::path::{Component, Path, PathBuf};

use anyhow::bail;
use harness_base::program;

/// Flags whose file is a build, or says how one is started.
const OF_BUILDS: [&str; 5] = [
    "application",
    "broker-binary",
    "compose",
    "driver",
    "target",
];
/// Flags whose file has only settings, and is often kept out of a repository.
const OF_SETTINGS: [&str; 3] = ["broker-config-file", "client-config-file", "pod-patch"];
/// Flags whose value is a command line.
pub(crate) const OF_PROGRAMS: [&str; 4] = [
    "client-command",
    "exec",
    "verifiable-consumer",
    "verifiable-producer",
];

/// The way from the working directory of a stored run to the current one.
pub(super) struct Checkouts {
    there: PathBuf,
    here: PathBuf,
    /// The files that the stored run and its repetition have in common.
    pub shared: Vec<PathBuf>,
}

impl Checkouts {
    /// Returns `None` if the run was started in the current directory, or has not stored its own.
    pub fn of(stored: Option<&str>) -> Option<Self> {
        let there = PathBuf::from(stored?);
        let here = std::env::current_dir().ok()?;
        (there.is_absolute() && there != here).then_some(Self {
            there,
            here,
            shared: Vec::new(),
        })
    }

    /// A stored flag, such as `--target=my.toml`, as it must be spelled here.
    pub fn word(&mut self, word: &str) -> anyhow::Result<String> {
        let Some((flag, value)) = word.trim_start_matches("--").split_once('=') else {
            return Ok(word.to_owned());
        };
        let is_built_in = flag == "target" && ["broker", "kafka"].contains(&value);
        let value = if OF_PROGRAMS.contains(&flag) {
            self.command(flag, value)?
        } else if OF_BUILDS.contains(&flag) && !is_built_in {
            self.build(flag, value)?
        } else if OF_SETTINGS.contains(&flag) {
            self.settings(value)
        } else {
            value.to_owned()
        };
        Ok(format!("--{flag}={value}"))
    }

    fn build(&mut self, flag: &str, path: &str) -> anyhow::Result<String> {
        let stored = self.stored(path);
        if let Some(own) = self.own(path) {
            return Ok(self.take(path, &own));
        }
        if Path::new(path).is_relative() || is_below(&stored, self.top_there()) {
            bail!(
                "the run was started in {there} with {path} (--{flag}), which {} lacks. That file \
                 may belong to another build: run this command in the checkout that you want to \
                 test, such as {there}, or change `{flag}` in the run's schedule.toml",
                self.here.display(),
                there = self.there.display()
            );
        }
        Ok(self.take(path, &stored))
    }

    /// A file that is nowhere is refused later, unless a flag names its new place.
    fn settings(&mut self, path: &str) -> String {
        let stored = Some(self.stored(path)).filter(|stored| stored.exists());
        match self.own(path).or(stored) {
            Some(found) => self.take(path, &found),
            None => path.to_owned(),
        }
    }

    /// Relative paths are left alone, since the command runs in the current directory.
    fn command(&mut self, flag: &str, line: &str) -> anyhow::Result<String> {
        let stored = program::words(line).unwrap_or_default();
        let there = format!("{}/", self.there.display());
        let here = format!("{}/", self.here.display());
        let mut words = Vec::new();
        for word in &stored {
            let is_here_already = here.starts_with(&there) && word.contains(&here);
            let is_unaffected = is_here_already || self.there.parent().is_none();
            words.push(match Path::new(word) {
                path if path.is_absolute() && path.is_file() => self.build(flag, word)?,
                _ if is_unaffected => word.clone(),
                _ => word.replace(&there, &here),
            });
        }
        if words == stored {
            return Ok(line.to_owned());
        }
        Ok(Vec::from_iter(words.iter().map(|word| program::quoted(word))).join(" "))
    }

    /// The file that the run had.
    fn stored(&self, path: &str) -> PathBuf {
        plain(&self.there.join(path))
    }

    /// The file in the same place of the current checkout, if there is one.
    fn own(&self, path: &str) -> Option<PathBuf> {
        let stored = self.stored(path);
        let is_nested = is_below(&self.here, &self.there);
        if is_nested && is_below(&stored, &self.here) {
            return Some(stored);
        }
        // Without Git, only a folder inside the run's directory is known to be in its checkout.
        let top_here =
            top_of(&self.here).unwrap_or(if is_nested { &self.there } else { &self.here });
        let moved = |from: &Path, to: &Path| {
            let below = stored.strip_prefix(from).ok()?;
            is_below(&stored, from).then(|| to.join(below))
        };
        let is_outside = Path::new(path).is_relative() && !is_below(&stored, self.top_there());
        let places = [
            moved(&self.there, &self.here),
            moved(top_of(&stored).unwrap_or(&self.there), top_here),
            is_outside.then(|| self.here.join(path)),
        ];
        places.into_iter().flatten().find(|place| place.exists())
    }

    fn top_there(&self) -> &Path {
        top_of(&self.there).unwrap_or(&self.there)
    }

    /// Uses `found` for the stored `path`, which keeps its spelling if it leads there.
    fn take(&mut self, path: &str, found: &Path) -> String {
        if plain(found) == self.stored(path) {
            self.shared.push(plain(found));
        }
        match plain(&self.here.join(path)) == plain(found) {
            true => path.to_owned(),
            false => found.display().to_string(),
        }
    }
}

/// The top of the Git checkout that holds this path.
fn top_of(path: &Path) -> Option<&Path> {
    path.ancestors().find(|folder| folder.join(".git").exists())
}

/// The root directory is no checkout, although a container's commands may start there.
fn is_below(path: &Path, folder: &Path) -> bool {
    folder.parent().is_some() && path != folder && path.starts_with(folder)
}

/// An absolute path without `..` and links among its folders, even if those are gone. The file
/// itself may be a link to a build.
fn plain(path: &Path) -> PathBuf {
    let folder = path.parent().and_then(|folder| folder.canonicalize().ok());
    if let Some((folder, name)) = folder.zip(path.file_name()) {
        return folder.join(name);
    }
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => _ = plain.pop(),
            _ => plain.push(part),
        }
    }
    plain
}

#[cfg(test)]
#[path = "checkout_test.rs"]
mod tests;
