//! `sasl.jaas.config`: `LoginModule required name="value" ...;`

use std::collections::BTreeMap;

const FORM: &str = "it is not `LoginModule required name=\"value\" ...;` (a line that goes on ends in a backslash)";

/// Parses the login module's options. Errors never quote them.
pub fn options(text: &str) -> Result<BTreeMap<String, String>, &'static str> {
    let mut rest = text;
    let (_module, flag) = (word(&mut rest)?, word(&mut rest)?.to_ascii_lowercase());
    if !["required", "requisite", "sufficient", "optional"].contains(&flag.as_str()) {
        return Err(FORM);
    }
    let mut options = BTreeMap::new();
    while rest != ";" {
        let name = word(&mut rest)?;
        rest = rest.strip_prefix('=').ok_or(FORM)?;
        options.insert(name, word(&mut rest)?);
    }
    Ok(options)
}

/// Consumes a bare or quoted word and the surrounding whitespace.
fn word(rest: &mut &str) -> Result<String, &'static str> {
    let text = rest.trim_start();
    let mut chars = text.chars();
    let Some(quote @ ('"' | '\'')) = chars.next() else {
        let end = text.find(|c: char| c.is_whitespace() || "=;".contains(c));
        let (word, after) = text.split_at(end.filter(|end| *end > 0).ok_or(FORM)?);
        *rest = after.trim();
        return Ok(word.to_owned());
    };
    let mut word = String::new();
    loop {
        match chars.next().ok_or("a quote is not closed")? {
            '\\' => word.extend(chars.next().map(|escaped| match escaped {
                'n' => '\n',
                't' => '\t',
                itself => itself,
            })),
            end if end == quote => break,
            other => word.push(other),
        }
    }
    *rest = chars.as_str().trim();
    Ok(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_bare_or_in_either_quotes() {
        let read = options(r#"a.B required u=x v = 'y; z' w="q\"\\" ;"#).unwrap();
        assert_eq!(
            read.into_values().collect::<Vec<_>>(),
            ["x", "y; z", "q\"\\"]
        );
        for wrong in [
            "",
            "a.B required",
            "a.B u=x;",
            "a.B required u=\"x;",
            "a.B required u;",
        ] {
            assert!(options(wrong).is_err(), "{wrong}");
        }
    }
}
