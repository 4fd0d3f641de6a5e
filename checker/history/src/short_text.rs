//! Short names as numbers, so that a key met before is known again by one comparison.

/// One byte in each of eight places.
pub const fn each(byte: u8) -> u64 {
    u64::from_ne_bytes([byte; 8])
}

/// A text of up to 15 bytes, or a number that stands for itself, as one number: equal texts, and no
/// others, are equal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShortText(u128);

impl ShortText {
    /// Its length, and sixteen bytes that begin with it and the quote after it.
    #[inline]
    pub fn of(bytes: [u8; 16]) -> Option<(ShortText, usize)> {
        let text = u128::from_le_bytes(bytes);
        let quotes = |half: u64| {
            let zero = half ^ each(b'"');
            // Exact up to the first one, which is all that is asked for.
            zero.wrapping_sub(each(1)) & !zero & each(0x80)
        };
        let length = match (quotes(text as u64), quotes((text >> 64) as u64)) {
            (0, 0) => return None,
            (0, high) => 8 + high.trailing_zeros() / 8,
            (low, _) => low.trailing_zeros() / 8,
        };
        let text = text & ((1 << (8 * length)) - 1);
        Some((ShortText(text | u128::from(length) << 120), length as usize))
    }

    /// Texts have their length in the highest byte, numbers more than that.
    #[inline]
    pub fn number(number: i64) -> ShortText {
        ShortText(number as u128 | 1 << 127)
    }

    /// A place in a table of 2^`bits`. Texts that differ in their last two digits alone have places
    /// of their own, nearly always.
    #[inline]
    pub fn slot(self, bits: u32) -> usize {
        let length = (self.0 >> 120) as usize;
        if length > 15 {
            return self.0 as usize & ((1 << bits) - 1);
        }
        let last_two = (self.0 >> (8 * length.saturating_sub(2))) as usize;
        let (before, last) = (last_two & 0xff, (last_two >> 8) & 0xff);
        (last + before * 10 + length) & ((1 << bits) - 1)
    }
}
