//! Packs short names into integers, so that a known key is recognized in one comparison.

/// Repeats a byte eight times.
pub const fn each(byte: u8) -> u64 {
    u64::from_ne_bytes([byte; 8])
}

/// A text of up to 15 bytes, or a number, packed into one integer. Two are equal exactly if their
/// texts are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShortText(u128);

impl ShortText {
    /// Packs the text up to the first quote in sixteen bytes, and also returns its length.
    #[inline]
    pub fn of(bytes: [u8; 16]) -> Option<(ShortText, usize)> {
        let text = u128::from_le_bytes(bytes);
        let quotes = |half: u64| {
            let zero = half ^ each(b'"');
            // Exact up to the first match, which is all that is needed.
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

    /// Packs a number. Its highest byte exceeds any text's length, which is stored there.
    #[inline]
    pub fn number(number: i64) -> ShortText {
        ShortText(number as u128 | 1 << 127)
    }

    /// A slot in a table of 2^`bits` entries. Texts that differ only in their last two digits
    /// nearly always get different slots.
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
