//! The fast path for the harness recorder's output: no white space, no escapes, no signs.
//!
//! Most of a history is offsets, values and a few recurring keys, so their bytes are processed
//! eight or sixteen at a time. On any other input, each method returns `None` (or `false`) without
//! advancing. That input may still be valid, which [`Scanner`]'s general methods decide.

use super::scan::Scanner;
use crate::short_text::{ShortText, each};
use crate::{Record, Value};

/// Powers of ten.
const POWERS: [i64; 8] = [1, 10, 100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000];

/// The number of leading digits in eight bytes, and their value.
#[inline(always)]
fn leading_digits(bytes: [u8; 8]) -> (usize, i64) {
    let digits = u64::from_le_bytes(bytes) ^ each(b'0');
    // Adding 0x76 sets the high bit of whatever is above 9, without a carry to its neighbour.
    let above = (((digits & each(0x7f)) + each(0x76)) | digits) & each(0x80);
    let bits = above.trailing_zeros() & !7;
    // The first digit is the lowest byte: pad with leading zeros, then combine neighbours.
    let all = digits.checked_shl(64 - bits).unwrap_or(0);
    let pairs = (all * 10 + (all >> 8)) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs * 100 + (pairs >> 16)) & 0x0000_ffff_0000_ffff;
    let number = (fours * 10_000 + (fours >> 32)) & 0xffff_ffff;
    (bits as usize / 8, number as i64)
}

/// Parses a number of up to seven digits, and returns it with its length.
#[inline(always)]
fn small(bytes: [u8; 8]) -> Option<(i64, usize)> {
    let (count, number) = leading_digits(bytes);
    let leading_zero = bytes[0] == b'0' && count > 1;
    (count.wrapping_sub(1) < 7 && !leading_zero).then_some((number, count))
}

/// A pair of such numbers, and its length.
#[inline(always)]
fn small_pair(bytes: &[u8; 24]) -> Option<(Record, usize)> {
    let eight = |from: usize| bytes.get(from..)?.first_chunk().copied();
    let (offset, first) = small(eight(1)?)?;
    let (value, second) = small(eight(first + 2)?)?;
    let stands = |at: usize, byte: u8| bytes.get(at) == Some(&byte);
    let close = first + 2 + second;
    let framed = stands(0, b'[') & stands(first + 1, b',') & stands(close, b']');
    let value = Value::inline(value)?;
    framed.then_some((Record { offset, value }, close + 1))
}

impl Scanner<'_> {
    /// Consumes exactly these bytes.
    #[inline]
    pub fn exact<const N: usize>(&mut self, text: &[u8; N]) -> Option<()> {
        self.eat_exact(text).then_some(())
    }

    /// The first letter of the string that begins a list.
    #[inline]
    pub fn first_letter(&self) -> Option<u8> {
        self.line.get(self.at + 2).copied()
    }

    /// Parses a non-negative integer, optimized for few digits.
    #[inline]
    pub fn digits(&mut self) -> Option<i64> {
        let found = self.few_digits_at(self.at)?;
        self.unless_more_follows(found)
    }

    /// Like [`Scanner::digits`], optimized for many digits.
    #[inline]
    pub fn many_digits(&mut self) -> Option<i64> {
        let found = self.digits_at(self.at)?;
        self.unless_more_follows(found)
    }

    #[inline]
    fn unless_more_follows(&mut self, (integer, at): (i64, usize)) -> Option<i64> {
        // It must not be the start of a float.
        let whole = !matches!(self.line.get(at), Some(b'.' | b'e' | b'E'));
        whole.then(|| {
            self.at = at;
            integer
        })
    }

    /// Like [`Scanner::digits_at`], with an inline shortcut for few digits.
    #[inline(always)]
    fn few_digits_at(&self, start: usize) -> Option<(i64, usize)> {
        match self.ahead(start).copied().and_then(small) {
            Some((integer, count)) => Some((integer, start + count)),
            None => self.digits_at(start),
        }
    }

    /// Parses up to fifteen digits at `start`, and returns their value and end. The caller checks
    /// what follows.
    #[inline(never)]
    fn digits_at(&self, start: usize) -> Option<(i64, usize)> {
        let bytes: &[u8; 16] = self.ahead(start)?;
        let (mut count, mut number) = leading_digits(*bytes.first_chunk()?);
        if count == 8 {
            let (more, low) = leading_digits(*bytes.last_chunk()?);
            number = number * POWERS.get(more)? + low;
            count += more;
        }
        let leading_zero = count > 1 && bytes[0] == b'0';
        (count > 0 && !leading_zero).then_some((number, start + count))
    }

    /// `[offset,value]`: what nearly every record looks like.
    #[inline(always)]
    pub fn pair(&mut self) -> Option<Record> {
        let Some((record, length)) = self.ahead(self.at).and_then(small_pair) else {
            return self.large_pair();
        };
        self.at += length;
        Some(record)
    }

    #[inline(never)]
    fn large_pair(&mut self) -> Option<Record> {
        let at = self.at_byte(self.at, b'[')?;
        let (offset, at) = self.digits_at(at)?;
        let (value, at) = self.digits_at(self.at_byte(at, b',')?)?;
        self.at = self.at_byte(at, b']')?;
        let value = Value::inline(value)?;
        Some(Record { offset, value })
    }

    /// `[offset,epoch,value]`.
    #[inline]
    pub fn triple(&mut self) -> Option<(i64, i64, Value)> {
        let at = self.at_byte(self.at, b'[')?;
        let (offset, at) = self.digits_at(at)?;
        let (epoch, at) = self.digits_at(self.at_byte(at, b',')?)?;
        let (value, at) = self.digits_at(self.at_byte(at, b',')?)?;
        self.at = self.at_byte(at, b']')?;
        Some((offset, epoch, Value::inline(value)?))
    }

    /// Parses the elements of a list of integers, through its closing bracket (`true`) or up to the
    /// first element that is not plain.
    #[inline]
    pub fn plain_integers(&mut self, mut each: impl FnMut(i64)) -> bool {
        while let Some((integer, at)) = self.few_digits_at(self.at) {
            match self.line.get(at) {
                Some(b',') => self.at = at + 1,
                Some(b']') => {
                    self.at = at + 1;
                    each(integer);
                    return true;
                }
                _ => return false,
            }
            each(integer);
        }
        false
    }

    /// Like [`Scanner::plain_integers`], for a list of [`Scanner::pair`]s.
    #[inline]
    pub fn plain_pairs(&mut self, mut each: impl FnMut(Record)) -> bool {
        loop {
            let before = self.at;
            let Some(record) = self.pair() else {
                return false;
            };
            match self.line.get(self.at) {
                Some(b',') => self.at += 1,
                Some(b']') => {
                    self.at += 1;
                    each(record);
                    return true;
                }
                _ => {
                    self.at = before;
                    return false;
                }
            }
            each(record);
        }
    }

    /// Parses a number, or a string of up to 15 bytes without a quote. The string is not validated
    /// and may contain escapes: equal texts mean the same, so the caller looks it up among texts
    /// that were validated before.
    #[inline(always)]
    pub fn short_text(&mut self) -> Option<ShortText> {
        let Some(start) = self.at_byte(self.at, b'"') else {
            return self.digits().map(ShortText::number);
        };
        let &bytes = self.ahead(start)?;
        let (text, length) = ShortText::of(bytes)?;
        let end = start + length + 1;
        (end <= self.line.len()).then(|| {
            self.at = end;
            text
        })
    }

    /// The `N` bytes at a position in the line, which may extend past its end.
    #[inline]
    fn ahead<const N: usize>(&self, at: usize) -> Option<&[u8; N]> {
        self.piece.get(self.begins + at..)?.first_chunk()
    }

    /// The piece that contains the line.
    #[inline]
    pub fn piece(&self) -> &[u8] {
        self.piece
    }

    /// The scanner's position in the piece.
    #[inline]
    pub fn place(&self) -> usize {
        self.begins + self.at
    }

    /// Skips bytes that were already examined.
    #[inline]
    pub fn pass(&mut self, bytes: usize) {
        self.at += bytes;
    }

    /// The position after `at`, if the byte there is `byte`.
    #[inline]
    fn at_byte(&self, at: usize, byte: u8) -> Option<usize> {
        (self.line.get(at) == Some(&byte)).then_some(at + 1)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A number of any length up to eighteen digits.
    fn number() -> impl Strategy<Value = i64> {
        (0u32..18, any::<u64>()).prop_map(|(length, any)| {
            let lowest = 10i64.pow(length) - i64::from(length == 0);
            lowest + (any % 10u64.pow(length).saturating_mul(9)) as i64
        })
    }

    proptest! {
        #[test]
        fn numbers_parse_to_their_values(a in number(), b in number(), rest in "[],} ]?[0-9,]{0,20}") {
            let line = format!("[{a},{b}]{rest}");
            let mut scanner = Scanner::new(line.as_bytes());
            if let Some(record) = scanner.pair() {
                prop_assert_eq!((record.offset, record.value.as_integer()), (a, Some(b)));
                prop_assert_eq!(&line[scanner.at()..], &rest);
            }
            let mut scanner = Scanner::new(&line.as_bytes()[1..]);
            if let Some(integer) = scanner.digits() {
                prop_assert_eq!((integer, scanner.at()), (a, a.to_string().len()));
            }
        }

        #[test]
        fn the_fast_and_general_paths_agree_on_any_input(
            text in "[\\[\\],0-9.eE\"-]{0,40}",
        ) {
            let line = text.as_bytes();
            let general = Scanner::new(line).try_integer();
            if let Some(integer) = Scanner::new(line).digits() {
                prop_assert_eq!(Some(integer), general);
            }
            let mut scanner = Scanner::new(line);
            if let Some(Record { offset, value }) = scanner.pair() {
                let value = value.as_integer().expect("it is inline");
                prop_assert_eq!(&text[..scanner.at()], format!("[{offset},{value}]"));
            }
        }

        #[test]
        fn short_texts_are_equal_if_they_are(a in "[a-c]{0,16}", b in "[a-c]{0,16}") {
            let short = |text: &str| {
                let line = format!("\"{text}\",{}", "\"".repeat(16));
                let mut scanner = Scanner::new(line.as_bytes());
                let short = scanner.short_text();
                assert_eq!(short.is_some(), text.len() < 16);
                assert_eq!(scanner.at(), short.map_or(0, |_| text.len() + 2));
                short.inspect(|short| assert!(short.slot(6) < 64))
            };
            if let (Some(one), Some(other)) = (short(&a), short(&b)) {
                prop_assert_eq!(one == other, a == b);
            }
        }
    }

    #[test]
    fn usual_records_take_the_fast_path() {
        let line = format!("[12345,1234567],{}", " ".repeat(16));
        let mut scanner = Scanner::new(line.as_bytes());
        let record = scanner.pair().expect("a pair");
        assert_eq!(
            (record.offset, record.value.as_integer()),
            (12345, Some(1_234_567))
        );
        let line = format!("1766268019123,{}", " ".repeat(16));
        assert_eq!(
            Scanner::new(line.as_bytes()).digits(),
            Some(1_766_268_019_123)
        );
    }
}
