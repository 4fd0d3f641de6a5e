//! Maps a position in a JSON event back to the EDN text of its operation, to locate errors that are
//! detected in the event.

use super::scan::{Scan, Scanner};
use crate::edn::Edn;
use crate::edn::parse::Parser;

/// One step into an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PathSegment {
    /// To a member of an object.
    Member(String),
    /// To an item of a list.
    Item(usize),
}

/// The path to the value at a byte of an event.
pub(super) fn path_to(event: &[u8], at: usize) -> Vec<PathSegment> {
    let mut path = Vec::new();
    // Follow it as far as it is well-formed.
    let _ = walk(&mut Scanner::new(event), at, &mut path);
    path
}

fn walk(scanner: &mut Scanner, at: usize, path: &mut Vec<PathSegment>) -> Scan<()> {
    let object = match scanner.peek() {
        Some(b'{') => true,
        Some(b'[') => false,
        _ => return Ok(()),
    };
    let close = if object { b'}' } else { b']' };
    scanner.eat(if object { b'{' } else { b'[' });
    for item in 0.. {
        let step = match object {
            true => {
                let name = scanner.text()?.into_owned();
                scanner.expect(b':', "`:`")?;
                PathSegment::Member(name)
            }
            false => PathSegment::Item(item),
        };
        let mut inside = scanner.clone();
        if scanner.at() > at {
            return Ok(());
        }
        if scanner.skip().is_err() || scanner.at() > at {
            path.push(step);
            return walk(&mut inside, at, path);
        }
        if !scanner.more(close, "`,` or the closing bracket")? {
            return Ok(());
        }
    }
    Ok(())
}

/// The position in a form's text at which a path ends, as far as the form matches the path.
pub(super) fn place(text: &[u8], path: &[PathSegment]) -> usize {
    let mut at = 0;
    let mut left = path.iter();
    loop {
        let mut parser = Parser::new(&text[at..]);
        let first = parser.peek().ok().flatten();
        at += parser.at();
        let tag = match first {
            Some(b'#') => text[at..].iter().position(|byte| b"{[(".contains(byte)),
            Some(b'{' | b'[' | b'(') => Some(0),
            _ => None,
        };
        let inside = left.next().zip(tag);
        let inside = inside.and_then(|(step, tag)| {
            let begins = at + tag + 1;
            Some(begins + within(&text[begins..], step)?)
        });
        match inside {
            Some(inside) => at = inside,
            None => return at,
        }
    }
}

/// The start of the item, or of the member's value, after an opening bracket.
fn within(text: &[u8], step: &PathSegment) -> Option<usize> {
    let mut parser = Parser::new(text);
    match step {
        PathSegment::Item(item) => {
            for _ in 0..*item {
                parser.form().ok()?;
            }
        }
        PathSegment::Member(name) => {
            let named = |key: &Edn| match key {
                Edn::Keyword(word) | Edn::Text(word) | Edn::Word(word) => word == name,
                other => other.to_string() == *name,
            };
            while !named(&parser.form().ok()?) {
                parser.form().ok()?;
            }
        }
    }
    let next = parser.peek().ok()??;
    (!b"}])".contains(&next)).then(|| parser.at())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_positions_map_to_operation_positions() {
        let event = br#"{"f":"txn","value":[["append",1,1],["poll",{"7":[[0,true]]}],["w",2,2]]}"#;
        let text = b"#jepsen.history.Op{:index 1, :value [[:append 1 1]\n [:poll {7 [[0 true]]}] \
            ([:w 2 2])], :f :txn}";
        let found = |part: &str| {
            let whole = String::from_utf8_lossy(event);
            let at = whole.find(part).expect("it is there");
            let path = path_to(event, at);
            let place = place(text, &path);
            String::from_utf8_lossy(&text[place..]).into_owned()
        };
        assert!(found("true").starts_with("true]]}"), "{}", found("true"));
        assert!(found("[0,").starts_with("[0 true]"));
        assert!(found("\"txn").starts_with(":txn"));
        // If the form does not match the path, the last matching position is used.
        assert!(found("2,2").starts_with("([:w 2 2])"), "{}", found("2,2"));
        assert_eq!(path_to(event, 0), []);
    }
}
