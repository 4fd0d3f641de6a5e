//! Printing that never panics: a closed terminal, or a full disk behind a redirection, must not
//! abort a run in the middle of a fault and leave its cluster behind.

use std::fmt;
use std::io::Write;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};

use crate::secrets;
use checker_base::text::{visible, without_runner_commands};
use serde::de::IgnoredAny;

use crate::threads::lock;

/// Prints a line for the user to standard error, ignoring write errors.
#[macro_export]
macro_rules! to_stderr {
    ($($text:tt)*) => {
        $crate::output::write_stderr(format_args!($($text)*))
    };
}

/// Prints a line of results to standard output. A write error goes to [`report_unwritten`].
#[macro_export]
macro_rules! to_stdout {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let line = $crate::output::for_the_log(format!($($text)*));
        let write = || writeln!(std::io::stdout(), "{line}");
        $crate::output::check_stdout($crate::output::above_status(write));
    }};
}

/// Like [`to_stdout`], without the newline.
#[macro_export]
macro_rules! to_stdout_raw {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let text = $crate::output::without_secrets(&format!($($text)*));
        $crate::output::check_stdout(write!(std::io::stdout(), "{text}"));
    }};
}

/// Receives the lines instead of standard error while a full-screen view owns the terminal.
static DIVERTED: Mutex<Option<Sender<String>>> = Mutex::new(None);

/// Writes a line to standard error, or to the receiver from [`divert`].
pub fn write_stderr(line: fmt::Arguments<'_>) {
    write_printable(&for_the_log(line.to_string()));
}

fn write_printable(text: &str) {
    let diverted = lock(&DIVERTED);
    let taken = diverted
        .as_ref()
        .is_some_and(|to| text.lines().all(|line| to.send(line.to_owned()).is_ok()));
    if !taken {
        // There is nowhere to report a failure.
        let _ = above_status(|| writeln!(std::io::stderr(), "{text}"));
    }
}

/// The line at the bottom of the terminal that is redrawn in place. Empty if there is none.
static STATUS: Mutex<String> = Mutex::new(String::new());
/// Moves to the first column, and erases the line.
pub(crate) const ERASE_LINE: &str = "\r\x1b[K";

/// Replaces the status line on standard error, which must be a terminal that is wider than the
/// line. An empty line removes it.
pub fn set_status(line: &str) {
    let mut status = lock(&STATUS);
    *status = visible(&secrets::publishable(line)).replace('\n', " ");
    let _ = std::io::stderr().write_all(format!("{ERASE_LINE}{status}").as_bytes());
}

/// Takes the status line away while `write` prints whole lines, so that no copy of it stays.
pub fn above_status<T>(write: impl FnOnce() -> T) -> T {
    let status = lock(&STATUS);
    if status.is_empty() {
        drop(status);
        return write();
    }
    let _ = std::io::stderr().write_all(ERASE_LINE.as_bytes());
    let result = write();
    let _ = std::io::stderr().write_all(status.as_bytes());
    result
}

pub fn on_github() -> bool {
    std::env::var_os("GITHUB_ACTIONS").is_some_and(|value| value == "true")
}

fn is_json(text: &str) -> bool {
    let beginnings = ["{", "[{", "[\""];
    beginnings.iter().any(|start| text.starts_with(start)) && !text.contains('\u{1b}')
}

/// Masks the secrets in what is printed or stored. JSON stays well-formed.
pub fn without_secrets(text: &str) -> String {
    let masked = secrets::publishable(text);
    if masked != text && is_json(text) && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        return secrets::publishable_json(text);
    }
    masked
}

/// Makes text safe to print. It may quote secrets, brokers and drivers; terminals interpret control
/// characters, and GitHub's runner executes commands in a step's output.
pub fn for_the_log(text: String) -> String {
    let text = without_secrets(&text);
    // JSON has escaped what matters, and must keep its meaning.
    if is_json(&text) {
        return without_runner_commands(&text);
    }
    without_runner_commands(&visible(&text.replace("\r\n", "\n")))
}

/// Diverts lines for standard error to the returned receiver.
pub fn divert() -> Receiver<String> {
    let (to, lines) = channel();
    *lock(&DIVERTED) = Some(to);
    lines
}

pub fn undivert() {
    *lock(&DIVERTED) = None;
}

/// Standard error as a [`Write`]. Each write is treated as complete lines.
#[derive(Clone, Copy, Debug)]
pub struct Lines;

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let text = secrets::publishable(&String::from_utf8_lossy(bytes));
        // Any escape characters are `tracing`'s colours: it escapes those in messages.
        write_printable(&without_runner_commands(text.trim_end_matches('\n')));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Reports a failed write to standard output, except for a closed pipe (`| head`).
pub fn check_stdout(result: std::io::Result<()>) {
    if let Err(error) = result
        && error.kind() != std::io::ErrorKind::BrokenPipe
    {
        report_unwritten(format!("standard output cannot be written: {error}"));
    }
}

static UNWRITTEN: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Says why a result cannot be written. The command goes on, but can no longer pass.
pub fn report_unwritten(why: String) {
    let mut reasons = lock(&UNWRITTEN);
    if !reasons.contains(&why) {
        to_stderr!("error: {why}");
        reasons.push(why);
    }
}

/// Why the first result could not be written, if there was such a one.
pub fn unwritten() -> Option<String> {
    check_stdout(std::io::stdout().flush());
    lock(&UNWRITTEN).first().cloned()
}

/// Whether standard error may have colours: on a terminal, unless `NO_COLOR` is set or `CLICOLOR`
/// is 0; elsewhere only if `CLICOLOR_FORCE` asks for them (bixense.com/clicolors, no-color.org).
pub fn colours() -> bool {
    let set = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let terminal = std::io::IsTerminal::is_terminal(&std::io::stderr());
    wanted(
        set("NO_COLOR"),
        set("CLICOLOR"),
        set("CLICOLOR_FORCE"),
        terminal,
    )
}

fn wanted(
    no_color: Option<String>,
    clicolor: Option<String>,
    force: Option<String>,
    terminal: bool,
) -> bool {
    if no_color.is_some() {
        return false;
    }
    let forced = force.is_some_and(|value| value != "0");
    forced || terminal && clicolor.is_none_or(|value| value != "0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_text_cannot_control_a_runner_or_a_terminal() {
        assert_eq!(
            for_the_log("a::b\r\n ::error::c\r::d\u{1b}[2J".to_owned()),
            "a::b\n>  ::error::c␍::d␛[2J"
        );
        assert_eq!(for_the_log("[  1.0 s] a\rb".to_owned()), "[  1.0 s] a␍b");
        let json = for_the_log("\"a ##[error]\"".to_owned());
        assert!(!json.contains("##["));
        assert_eq!(
            serde_json::from_str::<String>(&json).expect("JSON"),
            "a ##[error]"
        );
    }

    #[test]
    fn colours_are_for_terminals_and_can_be_refused_or_forced() {
        let set = |value: &str| Some(value.to_owned());
        assert!(wanted(None, None, None, true));
        assert!(!wanted(None, None, None, false));
        assert!(!wanted(set("1"), None, set("1"), true));
        assert!(!wanted(None, set("0"), None, true));
        assert!(wanted(None, set("0"), set("1"), false));
        assert!(!wanted(None, None, set("0"), false));
    }
}
