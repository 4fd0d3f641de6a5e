//! Parses one LZ4 frame, and lets the library decode its blocks.
//!
//! The library's own frame reader zeroes a buffer of the maximum block size, which is 4 MiB per
//! batch for some clients. It also accepts a frame without an end mark, which clients reject.

use lz4_flex::block::{DecompressError, decompress_into, decompress_into_with_dict};
use twox_hash::XxHash32;

use super::{Bounded, UnpackError, malformed};

const MAGIC: u32 = 0x184d_2204;
const VERSION_1: u8 = 1 << 6;
const INDEPENDENT_BLOCKS: u8 = 1 << 5;
const BLOCK_CHECKSUMS: u8 = 1 << 4;
const CONTENT_SIZE: u8 = 1 << 3;
const CONTENT_CHECKSUM: u8 = 1 << 2;
const OPTIONS: u8 = INDEPENDENT_BLOCKS | BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM;
/// Flag in a block's length: the block is uncompressed.
const STORED: u32 = 1 << 31;
/// A block's decompressed size is unknown, so the buffer grows by this factor until it fits.
const GROWTH: usize = 8;

fn check(holds: bool, part: &str) -> Result<(), UnpackError> {
    match holds {
        true => Ok(()),
        false => Err(malformed(format!("the {part} of an LZ4 frame is wrong"))),
    }
}

fn take<'a>(from: &mut &'a [u8], count: usize) -> Result<&'a [u8], UnpackError> {
    from.split_off(..count)
        .ok_or_else(|| malformed("an LZ4 frame is cut short"))
}

fn word(from: &mut &[u8]) -> Result<u32, UnpackError> {
    Ok(u32::from_le_bytes(
        take(from, 4)?.try_into().expect("four bytes"),
    ))
}

impl Bounded {
    pub(super) fn lz4(&mut self, mut packed: &[u8]) -> Result<(), UnpackError> {
        let (from, sum) = (&mut packed, |bytes: &[u8]| XxHash32::oneshot(0, bytes));
        check(word(from)? == MAGIC, "beginning")?;
        let flags = from.first().copied().unwrap_or(0);
        let has = |flag: u8| flags & flag != 0;
        let header = take(from, if has(CONTENT_SIZE) { 10 } else { 2 })?;
        let known = flags & !OPTIONS == VERSION_1 && matches!(header[1], 0x40 | 0x50 | 0x60 | 0x70);
        check(
            known && take(from, 1)?[0] == sum(header).to_le_bytes()[1],
            "header",
        )?;
        let block_max = 256 << (2 * (header[1] >> 4));
        while let length @ 1.. = word(from)? {
            let block = take(from, (length & !STORED) as usize)?;
            check(block.len() <= block_max, "size of a block")?;
            check(
                !has(BLOCK_CHECKSUMS) || word(from)? == sum(block),
                "checksum of a block",
            )?;
            match length & STORED {
                0 => self.lz4_block(block, block_max, has(INDEPENDENT_BLOCKS))?,
                _ => self.drain(block)?,
            }
        }
        let size = (self.bytes.len() as u64).to_le_bytes();
        // 0 means that the size was unknown.
        check(
            header[2..].iter().all(|byte| *byte == 0) || header[2..] == size,
            "size",
        )?;
        check(
            !has(CONTENT_CHECKSUM) || word(from)? == sum(&self.bytes),
            "checksum",
        )?;
        check(from.is_empty(), "end")
    }

    fn lz4_block(
        &mut self,
        block: &[u8],
        most: usize,
        independent: bool,
    ) -> Result<(), UnpackError> {
        let (at, mut room) = (self.bytes.len(), block.len());
        loop {
            room = (room * GROWTH).min(most);
            self.bytes.resize(at + room, 0);
            let (before, out) = self.bytes.split_at_mut(at);
            let done = match independent {
                true => decompress_into(block, out),
                false => decompress_into_with_dict(block, out, before),
            };
            match done {
                Ok(length) if at + length > self.limit => {
                    return Err(UnpackError::TooLarge(self.limit));
                }
                Ok(length) => {
                    self.bytes.truncate(at + length);
                    return Ok(());
                }
                Err(DecompressError::OutputTooSmall { .. }) if room < most => {}
                Err(error) => return Err(malformed(error)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
    use rand::{RngCore, SeedableRng};

    use crate::records::codec::Codec;

    #[test]
    fn frames_with_any_options_are_read() {
        // Blocks that are incompressible, slightly compressible and highly compressible.
        let mut plain = vec![0; 270_000];
        rand_chacha::ChaCha8Rng::seed_from_u64(1).fill_bytes(&mut plain[..70_000]);
        plain.copy_within(60_000..70_000, 80_000);
        for options in 0..32 {
            let bit = |at: usize| options >> at & 1;
            let info = FrameInfo::new()
                .block_size([BlockSize::Max64KB, BlockSize::Max4MB][bit(0)])
                .block_mode([BlockMode::Independent, BlockMode::Linked][bit(1)])
                .block_checksums(bit(2) == 1)
                .content_checksum(bit(3) == 1)
                .content_size((bit(4) == 1).then_some(plain.len() as u64));
            let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
            encoder.write_all(&plain).unwrap();
            let mut packed = encoder.finish().unwrap();
            assert!(
                *Codec::Lz4.unpack(&packed, &mut plain.len()).unwrap() == plain,
                "{options}"
            );
            packed[1_000] ^= 1;
            let noticed = Codec::Lz4.unpack(&packed, &mut plain.len()).is_err();
            assert_eq!(noticed, bit(2) + bit(3) > 0, "{options}");
        }
    }
}
