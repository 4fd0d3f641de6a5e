//! The compression codecs of record batches.

use std::borrow::Cow;
use std::io::{Read, Write};

use ruzstd::decoding::StreamingDecoder;
use ruzstd::encoding::CompressionLevel;

mod lz4;

/// The header of Java clients' snappy framing: a magic and two versions. Length-prefixed blocks
/// follow. librdkafka sends a single raw block instead.
const XERIAL: &[u8; 16] = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
const XERIAL_MARK: usize = 8;
const XERIAL_BLOCK: usize = 32 << 10;
/// Three bytes of snappy expand to at most 64.
const SNAPPY_RATIO: usize = 22;
/// The maximum decompressed size of a zstd block.
const ZSTD_BLOCK: usize = 128 << 10;

/// A compression codec, numbered as in a batch's attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    /// Not compressed.
    None = 0,
    /// RFC 1952.
    Gzip = 1,
    /// Raw, or in xerial framing.
    Snappy = 2,
    /// LZ4 frames.
    Lz4 = 3,
    /// RFC 8878.
    Zstd = 4,
}

/// The reason why decompression failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnpackError {
    /// The decoder's error message.
    #[error("its records cannot be decompressed: {0}")]
    Malformed(String),
    /// The output exceeds this limit.
    #[error("its records are more than {0} bytes when decompressed: send fewer at a time")]
    TooLarge(usize),
}

fn malformed(error: impl ToString) -> UnpackError {
    UnpackError::Malformed(error.to_string())
}

impl Codec {
    /// All codecs, with their names in `compression.type`.
    pub const NAMED: [(&str, Self); 5] = [
        ("uncompressed", Self::None),
        ("gzip", Self::Gzip),
        ("snappy", Self::Snappy),
        ("lz4", Self::Lz4),
        ("zstd", Self::Zstd),
    ];

    /// Looks up a codec by number.
    pub fn of(number: i16) -> Option<Self> {
        Some(Self::NAMED.get(usize::try_from(number).ok()?)?.1)
    }

    /// Decompresses at most `room` bytes, and deducts the output from `room` even on failure.
    ///
    /// # Errors
    /// [`UnpackError`].
    pub fn unpack<'a>(
        self,
        packed: &'a [u8],
        room: &mut usize,
    ) -> Result<Cow<'a, [u8]>, UnpackError> {
        let mut out = Bounded {
            bytes: Vec::new(),
            limit: *room,
            held_back: 0,
        };
        let done = match self {
            Self::None => return Ok(Cow::Borrowed(packed)),
            Self::Gzip => out.drain(flate2::bufread::MultiGzDecoder::new(packed)),
            Self::Snappy => out.snappy(packed),
            Self::Lz4 => out.lz4(packed),
            Self::Zstd => out.zstd(packed),
        };
        *room = room.saturating_sub(out.bytes.len() + out.held_back);
        done.map(|()| Cow::Owned(out.bytes))
    }

    /// Compresses, in the form that every client reads.
    pub fn pack(self, plain: &[u8]) -> Vec<u8> {
        const TAKEN: &str = "a Vec takes every byte";
        match self {
            Self::None => plain.to_vec(),
            Self::Gzip => {
                let mut out =
                    flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
                out.write_all(plain).expect(TAKEN);
                out.finish().expect(TAKEN)
            }
            Self::Snappy => {
                let (mut out, mut encoder) = (XERIAL.to_vec(), snap::raw::Encoder::new());
                for block in plain.chunks(XERIAL_BLOCK) {
                    let block = encoder.compress_vec(block).expect("a block is small");
                    let length = u32::try_from(block.len()).expect("a block is small");
                    out.extend(length.to_be_bytes());
                    out.extend(block);
                }
                out
            }
            Self::Lz4 => {
                use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
                let info = FrameInfo::new().block_size(BlockSize::Max64KB);
                let mut out = FrameEncoder::with_frame_info(info, Vec::new());
                out.write_all(plain).expect(TAKEN);
                out.finish().expect(TAKEN)
            }
            Self::Zstd => ruzstd::encoding::compress_to_vec(plain, CompressionLevel::Fastest),
        }
    }
}

/// A size-limited output buffer: a few kilobytes can expand to gigabytes.
struct Bounded {
    bytes: Vec<u8>,
    limit: usize,
    /// An upper bound on the output that a failed decoder produced but did not return.
    held_back: usize,
}

impl Bounded {
    fn drain(&mut self, from: impl Read) -> Result<(), UnpackError> {
        let left = (self.limit - self.bytes.len()) as u64;
        from.take(left.saturating_add(1))
            .read_to_end(&mut self.bytes)
            .map_err(malformed)?;
        match self.bytes.len() <= self.limit {
            true => Ok(()),
            false => Err(UnpackError::TooLarge(self.limit)),
        }
    }

    fn zstd(&mut self, mut packed: &[u8]) -> Result<(), UnpackError> {
        while !packed.is_empty() {
            let mut frame = StreamingDecoder::new(&mut packed).map_err(malformed)?;
            let before = self.bytes.len();
            if let Err(error) = self.drain(&mut frame) {
                self.held_back = frame.decoder.blocks_decoded().saturating_mul(ZSTD_BLOCK);
                return Err(error);
            }
            let frame = frame.into_frame_decoder();
            let (sum, size) = (frame.get_checksum_from_data(), frame.content_size());
            if sum.is_some() && sum != frame.get_calculated_checksum()
                || size != 0 && size != (self.bytes.len() - before) as u64
            {
                return Err(malformed("a zstd frame is not of its checksum or size"));
            }
        }
        Ok(())
    }

    fn snappy(&mut self, packed: &[u8]) -> Result<(), UnpackError> {
        if !packed.starts_with(&XERIAL[..XERIAL_MARK]) {
            return self.snappy_block(packed);
        }
        let short = || malformed("a snappy block is cut short");
        let mut rest = packed.get(XERIAL.len()..).ok_or_else(short)?;
        while !rest.is_empty() {
            let (length, after) = rest.split_first_chunk().ok_or_else(short)?;
            let length = u32::from_be_bytes(*length) as usize;
            let (block, after) = after.split_at_checked(length).ok_or_else(short)?;
            self.snappy_block(block)?;
            rest = after;
        }
        Ok(())
    }

    fn snappy_block(&mut self, block: &[u8]) -> Result<(), UnpackError> {
        let (at, length) = (
            self.bytes.len(),
            snap::raw::decompress_len(block).map_err(malformed)?,
        );
        if length / SNAPPY_RATIO > block.len() {
            return Err(malformed("a snappy block cannot be as long as it says"));
        }
        if length > self.limit - at {
            return Err(UnpackError::TooLarge(self.limit));
        }
        self.bytes.resize(at + length, 0);
        let done = snap::raw::Decoder::new().decompress(block, &mut self.bytes[at..]);
        done.map(drop).map_err(malformed)
    }
}
