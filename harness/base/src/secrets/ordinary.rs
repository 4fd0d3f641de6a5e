//! Recognises a text that may as well be one of our own words, numbers or names.

use std::ops::Range;

/// The lengths at which a value may or may not be one of our own words and names.
const ORDINARY_BYTES: Range<usize> = 6..20;

/// Whether a text looks like a word, a number or a name of ours, such as `Valid`, `lost-write`,
/// `orders-0` or `TIMED_OUT`.
pub(super) fn is_ordinary(text: &str) -> bool {
    if !ORDINARY_BYTES.contains(&text.len()) {
        return text.len() < ORDINARY_BYTES.start;
    }
    let is_name = |is_letter: fn(&u8) -> bool| {
        let mut pieces = text.split(['-', '_', '.', ':', '/', ' ']);
        pieces.all(|piece| is_number(piece) || piece.as_bytes().iter().all(is_letter))
    };
    let bytes = text.as_bytes();
    let is_word = bytes[0].is_ascii_uppercase() && bytes[1..].iter().all(u8::is_ascii_lowercase);
    is_word || is_name(u8::is_ascii_lowercase) || is_name(u8::is_ascii_uppercase)
}

pub(super) fn is_number(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_digit())
}
