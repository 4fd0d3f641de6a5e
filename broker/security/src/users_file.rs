//! The file of first users: lines of `name=password`, and comments that begin with `#`.

use std::collections::BTreeMap;
use std::path::Path;

/// Passwords by name.
pub type Passwords = BTreeMap<String, String>;

/// Longest name of a user, in bytes.
pub const MAX_NAME_BYTES: usize = 255;

/// # Errors
/// With file and line, and without what the line holds.
pub fn read(path: &Path) -> Result<Passwords, String> {
    parse(&crate::file::read("sasl-users-file", path)?)
        .map_err(|(line, what)| format!("sasl-users-file: {}, line {line}: {what}", path.display()))
}

fn parse(text: &str) -> Result<Passwords, (usize, &'static str)> {
    let mut users = Passwords::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, password) = line.split_once('=').unwrap_or_default();
        let (name, password) = (name.trim(), password.trim());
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
    }
}
