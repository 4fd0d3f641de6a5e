//! Message formats 0 and 1, which Produce has up to version 2, and Fetch up to version 3.

use bytes::{Buf as _, BufMut as _, Bytes};
use harness_kafka::kafka::Codec;

/// The position of the magic byte, in a message set as in a record batch.
pub const MAGIC_AT: usize = 16;
const UNPACKED_MAX: usize = 1 << 20;

fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

/// A message set of values without keys.
pub fn encode(magic: u8, codec: Codec, values: &[&str], now: i64) -> Bytes {
    let entry = |offset: usize, codec: Codec, value: &[u8]| {
        let mut message = vec![magic, codec as u8];
        if magic > 0 {
            message.put_i64(now);
        }
        message.put_i32(-1);
        message.put_u32(value.len() as u32);
        message.extend(value);
        [
            &(offset as u64).to_be_bytes()[..],
            &(message.len() as u32 + 4).to_be_bytes(),
            &crc32(&message).to_be_bytes(),
            &message,
        ]
        .concat()
    };
    let plain = Vec::from_iter(
        values
            .iter()
            .enumerate()
            .flat_map(|(at, it)| entry(at, Codec::None, it.as_bytes())),
    );
    match codec {
        Codec::None => plain.into(),
        _ => entry(values.len() - 1, codec, &codec.pack(&plain)).into(),
    }
}

/// The offsets and values of the whole messages at the front; `None` if one is corrupt.
pub fn take(set: &mut Bytes) -> Option<Vec<(i64, Bytes)>> {
    take_nested(set, true)
}

fn take_nested(set: &mut Bytes, may_be_compressed: bool) -> Option<Vec<(i64, Bytes)>> {
    let mut all = Vec::new();
    while let Some(&magic @ ..2) = set.get(MAGIC_AT) {
        let (offset, length) = (set.get_i64(), set.get_u32() as usize);
        if length > set.len() {
            set.clear();
            break;
        }
        let mut message = set.split_to(length);
        if message.try_get_u32().ok()? != crc32(&message) {
            return None;
        }
        let codec = Codec::of(message.try_get_i16().ok()? & 7)?;
        message.try_get_uint(8 * usize::from(magic)).ok()?;
        let key = message.try_get_i32().ok()?.max(0) as usize;
        let value = message.slice_ref(message.get(key + 4..)?);
        if codec == Codec::None {
            all.push((offset, value));
            continue;
        }
        let plain = codec
            .unpack(&value, &mut { UNPACKED_MAX })
            .ok()
            .filter(|_| may_be_compressed)?;
        let inner = take_nested(&mut plain.into_owned().into(), false)?;
        // In format 1, inner offsets are relative, and the outer one is the last (KIP-31).
        let base = if magic == 0 {
            0
        } else {
            offset.checked_sub(inner.last()?.0)?
        };
        all.extend(
            inner
                .into_iter()
                .map(|(at, value)| (base.saturating_add(at), value)),
        );
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_come_back_unless_a_bit_is_flipped() {
        for (magic, codec) in [
            (0, Codec::None),
            (0, Codec::Gzip),
            (1, Codec::None),
            (1, Codec::Gzip),
        ] {
            let mut set = encode(magic, codec, &["a", "b"], 7).to_vec();
            assert_eq!(
                take(&mut set.clone().into()),
                Some(vec![(0, "a".into()), (1, "b".into())])
            );
            set[20] ^= 1;
            assert_eq!(take(&mut set.into()), None);
        }
    }
}
