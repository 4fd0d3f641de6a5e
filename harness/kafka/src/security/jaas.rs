//! JAAS: a login module, `LoginModule required name="value" ...;`, as the value of
//! `sasl.jaas.config` or in a file's section `KafkaClient { ... };`.

use std::collections::BTreeMap;
use std::str::Chars;

const FORM: &str = "it is not `LoginModule required name=\"value\" ...;` (a continued line must \
                    end in a backslash)";
const NO_SECTION: &str = "it has no section `KafkaClient { LoginModule required ...; };`";

pub type Options = BTreeMap<String, String>;

/// Parses the login module's options. Errors never quote them.
pub fn options(mut text: &str) -> Result<Options, &'static str> {
    let options = module(&mut text)?;
    text.is_empty().then_some(options).ok_or(FORM)
}

/// The options of the first login module in the section that Kafka's clients use.
pub fn options_in_file(mut text: &str) -> Result<Options, &'static str> {
    let rest = &mut text;
    loop {
        let name = word(rest).map_err(|_| NO_SECTION)?;
        if !symbol(rest, '{') {
            return Err(NO_SECTION);
        }
        if name == "KafkaClient" {
            return module(rest);
        }
        while !symbol(rest, '}') {
            module(rest)?;
        }
        symbol(rest, ';');
    }
}

fn module(rest: &mut &str) -> Result<Options, &'static str> {
    let (_module, flag) = (word(rest)?, word(rest)?.to_ascii_lowercase());
    if !["required", "requisite", "sufficient", "optional"].contains(&flag.as_str()) {
        return Err(FORM);
    }
    let mut options = Options::new();
    while !symbol(rest, ';') {
        let name = word(rest)?;
        if !symbol(rest, '=') {
            return Err(FORM);
        }
        options.insert(name, word(rest)?);
    }
    Ok(options)
}

/// Skips whitespace and comments.
fn skip(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let comment = match (text.strip_prefix("//"), text.strip_prefix("/*")) {
            (Some(comment), _) => comment.split_once(['\n', '\r']),
            (_, Some(comment)) => comment.split_once("*/"),
            (None, None) => return text,
        };
        text = comment.map_or("", |(_, after)| after);
    }
}

/// Consumes `symbol` if it comes next.
fn symbol(rest: &mut &str, symbol: char) -> bool {
    let after = skip(rest).strip_prefix(symbol);
    *rest = after.map_or(rest, skip);
    after.is_some()
}

/// Consumes a bare or quoted word.
fn word(rest: &mut &str) -> Result<String, &'static str> {
    let text = skip(rest);
    let mut chars = text.chars();
    let Some(quote @ ('"' | '\'')) = chars.next() else {
        let end = text.find(|c: char| c.is_whitespace() || "=;{".contains(c));
        let (word, after) = text.split_at(end.filter(|end| *end > 0).ok_or(FORM)?);
        *rest = after;
        return Ok(word.to_owned());
    };
    let mut word = String::new();
    loop {
        match chars.next().ok_or("a quote is not closed")? {
            '\\' => word.extend(escaped(&mut chars)),
            end if end == quote => break,
            other => word.push(other),
        }
    }
    *rest = chars.as_str();
    Ok(word)
}

/// Consumes what follows a backslash, as `java.io.StreamTokenizer` does.
fn escaped(chars: &mut Chars<'_>) -> Option<char> {
    let text = chars.as_str();
    let most = if text.starts_with(['0', '1', '2', '3']) {
        3
    } else {
        2
    };
    let octal = text.chars().take(most).take_while(|c| c.is_digit(8));
    let (digits, after) = text.split_at(octal.count());
    if let Ok(code) = u8::from_str_radix(digits, 8) {
        *chars = after.chars();
        return Some(code.into());
    }
    Some(match chars.next()? {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        itself => itself,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(options: Result<Options, &str>) -> Vec<String> {
        options.unwrap().into_values().collect()
    }

    #[test]
    fn values_are_bare_or_in_either_quotes() {
        let read = options(r#"a.B required u=x v = 'y; z' w="q\"\\" ;"#);
        assert_eq!(values(read), ["x", "y; z", "q\"\\"]);
        for wrong in [
            "",
            "a.B required",
            "a.B u=x;",
            "a.B required u=\"x;",
            "a.B required u;",
            "a.B required u=x; v=y;",
        ] {
            assert!(options(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn comments_and_octal_escapes_are_read_as_in_java() {
        let text = "/* a */ a.B required // u=no\n u=\"\\101\\0618\\477\" v='/* // */'; // end";
        assert_eq!(values(options(text)), ["A18'7", "/* // */"]);
    }

    #[test]
    fn a_file_is_searched_for_the_client_section() {
        let server = "// for brokers\r\nKafkaServer {\r\n a.B required u=\"}\";\r\n};\r\n";
        let both = format!("{server}KafkaClient{{ a.B required\r\n u=\"x\";\r\n}};");
        assert_eq!(values(options_in_file(&both)), ["x"]);
        assert_eq!(options_in_file(server), Err(NO_SECTION));
    }
}
