//! The file of initial SASL users: `name=password` lines, and comments that begin with `#`.

use std::collections::BTreeMap;
use std::path::Path;

/// Passwords by user name.
pub type Passwords = BTreeMap<String, String>;

/// Maximum length of a user name, in bytes.
pub const MAX_NAME_BYTES: usize = 255;

/// Reads the users file.
///
/// # Errors
/// Names the file and line, but never quotes the line.
pub fn read(path: &Path) -> Result<Passwords, String> {
    let text = crate::security::file::read("sasl-users-file", path)?;
    let at = |line: usize| format!("sasl-users-file: {}, line {line}", path.display());
    for (line, what) in suspicious_passwords(&text) {
        tracing::warn!("{}: {what}", at(line));
    }
    parse(&text).map_err(|(line, what)| format!("{}: {what}", at(line)))
}

/// Returns line number, name and password for each line that is neither empty nor a comment.
fn entries(text: &str) -> impl Iterator<Item = (usize, &str, &str)> {
    let lines = text.lines().flat_map(|line| line.split('\r'));
    let lines = (1..).zip(lines.map(str::trim));
    let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    lines.map(|(number, line)| {
        let (name, password) = line.split_once('=').unwrap_or_default();
        (number, name.trim(), password.trim())
    })
}

/// Returns warnings about passwords that look like mistakes. They are still used verbatim, because
/// a password may contain any character.
fn suspicious_passwords(text: &str) -> impl Iterator<Item = (usize, &'static str)> {
    entries(text).filter_map(|(number, _, password)| {
        let is_in =
            |quote| password.len() > 1 && password.starts_with(quote) && password.ends_with(quote);
        if is_in('"') || is_in('\'') {
            Some((
                number,
                "the quotes are part of the password; remove them if they are not meant",
            ))
        } else if password.contains(" #") || password.contains("\t#") {
            Some((
                number,
                "the text from `#` on is part of the password; a comment needs its own line",
            ))
        } else {
            None
        }
    })
}

fn parse(text: &str) -> Result<Passwords, (usize, &'static str)> {
    let mut users = Passwords::new();
    for (number, name, password) in entries(text) {
        if name.is_empty() || name.len() > MAX_NAME_BYTES || password.is_empty() {
            return Err((
                number,
                "write name=password, the name at most 255 bytes long",
            ));
        }
        if users.insert(name.to_owned(), password.to_owned()).is_some() {
            return Err((number, "this name stands here twice; remove one"));
        }
    }
    Ok(users)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_as_people_write_them() {
        let users = parse("# users\r\n\r\n app = a=b#c \r\nops=x").unwrap();
        assert_eq!((users.len(), &*users["app"]), (2, "a=b#c"));
        for wrong in ["app:secret", "app=", "=secret", "ops=y"] {
            assert_eq!(parse(&format!("ops=x\n{wrong}")).unwrap_err().0, 2);
        }
        assert_eq!(parse("app=a\rops=b\r").unwrap()["app"], "a");
    }

    #[test]
    fn quotes_and_trailing_comments_draw_a_warning() {
        let text = "a=\"x\"\nb=x#y\nc=x # the application\nd='x'\ne=x\"";
        let lines: Vec<usize> = suspicious_passwords(text).map(|(line, _)| line).collect();
        assert_eq!(lines, [1, 3, 4]);
    }
}
