//! PURE: locates and corrects a single flipped bit by its CRC.
//!
//! CRC-32C distinguishes all single-bit errors in up to 2^31 - 1 bits: each position has its own
//! syndrome (actual CRC XOR expected CRC). If undoing one flip restores the CRC, either that flip
//! was the damage, or a multi-bit error has the same syndrome, with probability 2^-32 for each bit
//! of the frame. The caller must therefore verify the result, or bound that risk.

/// The CRC-32C polynomial in reflected form, as the crc32c crates use it.
const POLYNOMIAL: u32 = 0x82f6_3b78;

const TABLE: [u32; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = byte as u32;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 1 == 1 {
                (crc >> 1) ^ POLYNOMIAL
            } else {
                crc >> 1
            };
            bit += 1;
        }
        table[byte] = crc;
        byte += 1;
    }
    table
};

/// Flips the one bit that makes the CRC-32C of `bytes` equal `crc`, and returns its byte index.
/// Returns `None` and leaves `bytes` unchanged if there is no such bit.
pub(super) fn undo(bytes: &mut [u8], crc: u32) -> Option<usize> {
    let syndrome = crc32c::crc32c(bytes) ^ crc;
    // The syndrome of each bit of the current byte, from the last byte backwards.
    let mut bit_syndromes: [u32; 8] = std::array::from_fn(|bit| TABLE[1 << bit]);
    for at in (0..bytes.len()).rev() {
        if let Some(bit) = bit_syndromes
            .iter()
            .position(|bit_syndromes| *bit_syndromes == syndrome)
        {
            bytes[at] ^= 1 << bit;
            return Some(at);
        }
        for bit_syndromes in &mut bit_syndromes {
            *bit_syndromes = (*bit_syndromes >> 8) ^ TABLE[(*bit_syndromes & 0xff) as usize];
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_single_flip_is_undone(
            bytes in proptest::collection::vec(any::<u8>(), 1..4096),
            place in any::<usize>(),
        ) {
            let crc = crc32c::crc32c(&bytes);
            let (at, bit) = (place % bytes.len(), place / bytes.len() % 8);
            let mut damaged = bytes.clone();
            damaged[at] ^= 1 << bit;
            prop_assert_eq!(undo(&mut damaged, crc), Some(at));
            prop_assert_eq!(damaged, bytes);
        }

        #[test]
        fn two_flips_are_left_as_they_are(
            bytes in proptest::collection::vec(any::<u8>(), 2..512),
            (one, other) in (any::<usize>(), any::<usize>()),
        ) {
            let crc = crc32c::crc32c(&bytes);
            let bits = bytes.len() * 8;
            prop_assume!(one % bits != other % bits);
            let mut damaged = bytes;
            for place in [one % bits, other % bits] {
                damaged[place / 8] ^= 1 << (place % 8);
            }
            let before = damaged.clone();
            // At this length, no two-bit error has the syndrome of a single-bit error.
            prop_assert_eq!(undo(&mut damaged, crc), None);
            prop_assert_eq!(damaged, before);
        }
    }
}
