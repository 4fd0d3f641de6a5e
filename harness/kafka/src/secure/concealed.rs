//! Secrets in `KEY=VALUE` settings of brokers or topics. They are stored as `KEY=[hidden]`, read
//! from the environment on a replay, and wiped from the list of processes.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;

use harness_base::secrets;
use harness_base::secrets::{HIDDEN, commands};
pub use harness_base::secrets::{VARIABLES, variable};

/// Redacts a value if its key is secret, or if it is a confidential one of a user's file.
pub fn value<'a>(key: &str, value: &'a str) -> &'a str {
    if secrets::remember_setting(key, value) || secrets::is_confidential(key, value) {
        HIDDEN
    } else {
        value
    }
}

/// Redacts a secret in an argument of the form `KEY=VALUE` or `--flag=KEY=VALUE`.
pub fn word(text: &str) -> String {
    match text.split_once('=') {
        Some((flag, rest)) if flag.starts_with("--") => format!("{flag}={}", word(rest)),
        Some((key, value)) if !key.contains(' ') && secrets::remember_setting(key, value) => {
            format!("{key}={HIDDEN}")
        }
        _ => text.to_owned(),
    }
}

/// This process's command line, as it is stored and shown.
pub fn arguments() -> Vec<String> {
    let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    commands::conceal(&Vec::from_iter(words))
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
pub fn wipe_command_line() -> anyhow::Result<()> {
    overwrite_arguments().map_err(|error| {
        anyhow::Error::msg(harness_base::refusal!(
            SecretInProcessList,
            "a secret among the flags cannot be wiped from the process list ({error}); put it in \
             harness.toml instead"
        ))
    })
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
