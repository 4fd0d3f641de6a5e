//! Secrets in `KEY=VALUE` settings of brokers or topics. They are stored as `KEY=[hidden]`, read
//! from the environment on a replay, and wiped wherever other users could read them.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use harness_base::interrupt;
use harness_base::threads::lock;
use harness_security::secrets::{self, HIDDEN};

/// The prefix of environment variables that hold hidden values.
pub const VARIABLES: &str = "HARNESS_SECRET_";

/// The variable for a setting: `HARNESS_SECRET_SSL_KEY_PASSWORD`.
#[must_use]
pub fn variable(key: &str) -> String {
    let name = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    format!("{VARIABLES}{}", name.to_ascii_uppercase())
}

/// Redacts a value if its key is secret, or if it is a confidential one of a user's file.
#[must_use]
pub fn value<'a>(key: &str, value: &'a str) -> &'a str {
    if secrets::remember_setting(key, value) || secrets::is_confidential(key, value) {
        HIDDEN
    } else {
        value
    }
}

/// Redacts a secret in an argument of the form `KEY=VALUE` or `--flag=KEY=VALUE`.
#[must_use]
pub fn word(text: &str) -> String {
    match text.split_once('=') {
        Some((flag, rest)) if flag.starts_with("--") => format!("{flag}={}", word(rest)),
        Some((key, value)) if secrets::remember_setting(key, value) => format!("{key}={HIDDEN}"),
        _ => text.to_owned(),
    }
}

/// Restores hidden values from the environment. The error names the missing variable.
pub fn recover(settings: &mut [(String, String)]) -> Result<(), String> {
    for (key, value) in settings.iter_mut().filter(|(_, value)| value == HIDDEN) {
        let variable = variable(key);
        *value = std::env::var(&variable).map_err(|_| {
            format!("the value of {key} is secret and was not stored; set {variable} to it")
        })?;
    }
    Ok(())
}

/// Overwrites secrets in this process's command line, which every user can read. A process that
/// re-executes its command line must do so first.
pub fn wipe_command_line() {
    if let Err(error) = overwrite_arguments() {
        notice!(
            "warning: a secret remains visible in the process list ({error}); put it in \
             harness.toml instead"
        );
    }
}

fn overwrite_arguments() -> io::Result<()> {
    let mut line = Vec::new();
    let mut wiped = false;
    for argument in std::env::args_os() {
        let shown = argument
            .to_str()
            .map(word)
            .filter(|shown| argument != shown.as_str());
        let mut bytes = argument.into_encoded_bytes();
        if let Some(shown) = shown {
            bytes[shown.len() - HIDDEN.len()..].fill(b'*');
            wiped = true;
        }
        line.extend(bytes.into_iter().chain([0]));
    }
    if !wiped {
        return Ok(());
    }
    // Fields 48 and 49 delimit the arguments; field 3 follows the name in parentheses.
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    let ends: Vec<u64> = fields.skip(45).take(2).flat_map(str::parse).collect();
    match ends[..] {
        [start, end] if start + line.len() as u64 == end => OpenOptions::new()
            .write(true)
            .open("/proc/self/mem")?
            .write_all_at(&line, start),
        _ => Err(io::Error::other(
            "the kernel does not report the address of the arguments",
        )),
    }
}

/// The folders of the [`OpenLogs`] that exist.
static OPEN_LOGS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// A folder in which programs are logging. Its secrets are wiped when this is dropped, and also if
/// an interrupt ends the process first.
#[must_use]
pub struct OpenLogs(PathBuf);

impl OpenLogs {
    pub fn new(folder: &Path) -> Self {
        lock(&OPEN_LOGS).insert(folder.to_owned());
        interrupt::wipe_secrets_with(|| {
            let folders = lock(&OPEN_LOGS).clone();
            folders.iter().for_each(|folder| wipe_logs(folder));
        });
        Self(folder.to_owned())
    }
}

impl Drop for OpenLogs {
    fn drop(&mut self) {
        wipe_logs(&self.0);
        lock(&OPEN_LOGS).remove(&self.0);
    }
}

/// Overwrites secrets in what brokers, driver commands and a user's programs logged in a run's
/// folder.
pub fn wipe_logs(run: &Path) {
    let wipe = |path: &Path| {
        let mut bytes = fs::read(path)?;
        // In place: a broker may still append.
        match secrets::hide(&mut bytes) {
            true => OpenOptions::new()
                .write(true)
                .open(path)?
                .write_all_at(&bytes, 0),
            false => Ok(()),
        }
    };
    let files = |dir| {
        fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| it.path())
    };
    let of_programs = files(run.to_owned()).filter(|it| it.extension() == Some("log".as_ref()));
    for path in files(run.join("brokers"))
        .chain(of_programs)
        .filter(|it| it.is_file())
    {
        if let Err(error) = wipe(&path) {
            notice!("warning: {} may hold secrets: {error}", path.display());
        }
    }
}
