//! Java's key store formats JKS and JCEKS: a list of entries, and a digest of the password and the
//! entries. They differ in how keys are encrypted.

use ring::digest::{Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};

/// The file's magic number and version.
pub const MAGIC: [u8; 8] = [0xFE, 0xED, 0xFE, 0xED, 0, 0, 0, 2];
pub const JCEKS_MAGIC: [u8; 8] = [0xCE, 0xCE, 0xCE, 0xCE, 0, 0, 0, 2];

const DAMAGED: &str = "it is a damaged JKS store";
pub const JCEKS_KEYS: &str = "keys in a JCEKS store are not supported; `keytool -importkeystore \
    -srckeystore OLD -srcstoretype JCEKS -destkeystore NEW -deststoretype PKCS12` converts it";

/// Trusted certificates, or a key with its chain.
pub struct Entry<'a> {
    /// An `EncryptedPrivateKeyInfo`, whose data [`unprotect`] reads.
    pub key: Option<&'a [u8]>,
    pub certificates: Vec<&'a [u8]>,
}

/// Parses a store. As in Java, the digest is not verified without a password.
pub fn entries<'a>(
    bytes: &'a [u8],
    password: Option<&str>,
) -> Result<Vec<Entry<'a>>, &'static str> {
    let (body, sum) = bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(DAMAGED)?;
    let mut rest = body.get(MAGIC.len()..).ok_or(DAMAGED)?;
    let count = number(&mut rest, 4).ok_or(DAMAGED)?;
    let entries: Option<Vec<_>> = (0..count).map(|_| entry(&mut rest)).collect();
    // The secret keys of JCEKS are serialized Java objects, whose length is not stated.
    let is_jceks = bytes.starts_with(&JCEKS_MAGIC);
    let entries = entries.ok_or(if is_jceks { JCEKS_KEYS } else { DAMAGED })?;
    let fits = |password| keyed(password, &[b"Mighty Aphrodite", body].concat()).as_ref() == sum;
    match password.is_none_or(fits) {
        true => Ok(entries),
        false => Err("the store's password is wrong"),
    }
}

/// Decrypts a key (salt, key XOR a digest stream, checksum). `None` means a wrong password.
pub fn unprotect(data: &[u8], password: &str) -> Option<Vec<u8>> {
    let (salt, rest) = data.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
    let (covered, sum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let (mut key, mut pad) = (Vec::new(), keyed(password, salt));
    for block in covered.chunks(SHA1_OUTPUT_LEN) {
        key.extend(block.iter().zip(pad.as_ref()).map(|(a, b)| a ^ b));
        pad = keyed(password, pad.as_ref());
    }
    (keyed(password, &key).as_ref() == sum).then_some(key)
}

fn keyed(password: &str, data: &[u8]) -> Digest {
    let mut all: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    all.extend_from_slice(data);
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &all)
}

fn entry<'a>(rest: &mut &'a [u8]) -> Option<Entry<'a>> {
    let (tag, _alias, _date) = (number(rest, 4)?, field(rest, 2)?, rest.split_off(..8)?);
    let (key, count) = match tag {
        1 => (Some(field(rest, 4)?), number(rest, 4)?),
        2 => (None, 1),
        _ => return None,
    };
    let certificates = (0..count).map(|_| field(rest, 2).and_then(|_kind| field(rest, 4)));
    Some(Entry {
        key,
        certificates: certificates.collect::<Option<_>>()?,
    })
}

fn number(rest: &mut &[u8], width: usize) -> Option<usize> {
    let bytes = rest.split_off(..width)?;
    Some(
        bytes
            .iter()
            .fold(0, |sum, byte| sum << 8 | usize::from(*byte)),
    )
}

fn field<'a>(rest: &mut &'a [u8], width: usize) -> Option<&'a [u8]> {
    let length = number(rest, width)?;
    rest.split_off(..length)
}
