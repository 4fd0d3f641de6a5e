//! CRC-32C of batches and WAL frames, which every replica computes twice for each byte.
//!
//! The `crc32c` crate calls a function for every eight bytes unless the whole program is compiled
//! for SSE 4.2. This one is chosen at run time, and leaves other processors to that crate.

/// Returns the CRC-32C of `bytes`.
#[must_use]
pub fn crc32c(bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") && is_x86_feature_detected!("pclmulqdq") {
        // SAFETY: the processor has both features.
        return unsafe { x86::crc32c(bytes) };
    }
    crc32c::crc32c(bytes)
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::{
        _mm_clmulepi64_si128, _mm_crc32_u8, _mm_crc32_u64, _mm_cvtsi32_si128, _mm_cvtsi128_si64,
    };

    /// The instruction takes three cycles, so three independent lanes of this many words keep it
    /// busy.
    const LANE_WORDS: usize = 128;
    /// Castagnoli's polynomial, bit-reflected.
    const POLYNOMIAL: u32 = 0x82f6_3b78;

    /// The factor that appends `words` zero words to a CRC: x to the power of their bits, less the
    /// 33 that the multiplication and its reduction add.
    const fn factor(words: usize) -> i32 {
        let (mut power, mut left) = (1_u32 << 31, 64 * words - 33);
        while left > 0 {
            power = (power >> 1) ^ ((power & 1) * POLYNOMIAL);
            left -= 1;
        }
        power.cast_signed()
    }

    #[expect(clippy::cast_possible_truncation, reason = "a CRC has 32 bits")]
    const fn narrow(crc: u64) -> u32 {
        crc as u32
    }

    #[target_feature(enable = "sse4.2,pclmulqdq")]
    fn shift(crc: u64, factor: i32) -> u64 {
        let crc = _mm_cvtsi32_si128(narrow(crc).cast_signed());
        let product = _mm_clmulepi64_si128::<0>(crc, _mm_cvtsi32_si128(factor));
        _mm_crc32_u64(0, _mm_cvtsi128_si64(product).cast_unsigned())
    }

    #[target_feature(enable = "sse4.2,pclmulqdq")]
    pub(super) fn crc32c(bytes: &[u8]) -> u32 {
        let (words, last_bytes) = bytes.as_chunks::<8>();
        let (blocks, last_words) = words.as_chunks::<{ 3 * LANE_WORDS }>();
        let mut crc = u64::from(u32::MAX);
        for block in blocks {
            let (mut first, mut second, mut third) = (crc, 0, 0);
            for at in 0..LANE_WORDS {
                first = _mm_crc32_u64(first, u64::from_le_bytes(block[at]));
                second = _mm_crc32_u64(second, u64::from_le_bytes(block[at + LANE_WORDS]));
                third = _mm_crc32_u64(third, u64::from_le_bytes(block[at + 2 * LANE_WORDS]));
            }
            crc = shift(first, const { factor(2 * LANE_WORDS) })
                ^ shift(second, const { factor(LANE_WORDS) })
                ^ third;
        }
        for word in last_words {
            crc = _mm_crc32_u64(crc, u64::from_le_bytes(*word));
        }
        let mut crc = narrow(crc);
        for byte in last_bytes {
            crc = _mm_crc32_u8(crc, *byte);
        }
        !crc
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn it_agrees_with_the_crate_at_every_length_and_alignment() {
        assert_eq!(super::crc32c(b"123456789"), 0xe306_9283);
        let bytes = (0..10_000_u32).map(|at| at.wrapping_mul(2_654_435_761).to_be_bytes()[0]);
        let bytes: Vec<u8> = bytes.collect();
        for end in 0..bytes.len() {
            let some = &bytes[end % 13 % (end + 1)..end];
            assert_eq!(super::crc32c(some), crc32c::crc32c(some), "up to {end}");
        }
    }
}
