//! Reads certificates and keys from PEM, DER, PKCS #12, JKS and JCEKS, detected by content.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use p12_keystore::error::Error;
use p12_keystore::{KeyStore, Pkcs12Archive, Pkcs12ImportPolicy};
use pkcs5::der::asn1::AnyRef;
use pkcs5::der::{Decode as _, Encode as _, Length, Reader as _, SliceReader};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::security::jks;
use user_file::lossy_text_of;

const WRONG_KEY_PASSWORD: &str = "the key is encrypted, and ssl.key.password does not decrypt it";
/// Java 17 cannot read the PBES2 keys that OpenSSL writes by default.
const OTHER_CIPHER: &str = "the key's cipher is not supported; `openssl pkcs8 -topk8 -v1 \
                            PBE-SHA1-3DES` converts it to one that Java's clients read too";

/// A certificate chain. If there is a key, its certificate comes first.
pub type Chain = Vec<CertificateDer<'static>>;

/// Every certificate in a store.
pub fn certificates(bytes: &[u8], password: Option<&str>) -> Result<Chain, String> {
    let blocks = pem(bytes)?;
    let found: Vec<Vec<u8>> =
        if bytes.starts_with(&jks::MAGIC) || bytes.starts_with(&jks::JCEKS_MAGIC) {
            let entries = jks::entries(bytes, password)?.into_iter();
            entries
                .flat_map(|entry| entry.certificates)
                .map(Vec::from)
                .collect()
        } else if !blocks.is_empty() {
            blocks
                .into_iter()
                .filter(|(label, _)| label == "CERTIFICATE")
                .map(|(_, der)| der)
                .collect()
        } else if x509_parser::parse_x509_certificate(bytes).is_ok() {
            vec![bytes.to_vec()]
        } else {
            let archive =
                Pkcs12Archive::from_pkcs12(bytes, password.unwrap_or("")).map_err(unopened)?;
            archive
                .certs
                .iter()
                .map(|bag| bag.cert.as_der().to_vec())
                .collect()
        };
    Ok(found.into_iter().map(CertificateDer::from).collect())
}

/// The first private key in a store, with whatever certificates the store has for it.
pub fn key(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<(PrivateKeyDer<'static>, Chain), String> {
    const NONE: &str = "there is no private key in it";
    if bytes.starts_with(&jks::JCEKS_MAGIC) {
        return Err(jks::JCEKS_KEYS.to_owned());
    }
    let key_password = key_password.or(password).unwrap_or("");
    let blocks = pem(bytes)?;
    let (key, chain) = if bytes.starts_with(&jks::MAGIC) {
        let mut entries = jks::entries(bytes, password)?.into_iter();
        let (key, chain) = entries
            .find_map(|entry| Some((entry.key?, entry.certificates)))
            .ok_or(NONE)?;
        let key = jks::unprotect(encrypted(key)?.1, key_password).ok_or(WRONG_KEY_PASSWORD)?;
        (
            key,
            chain.into_iter().map(|der| der.to_vec().into()).collect(),
        )
    } else if !blocks.is_empty() {
        let (label, mut key) = blocks
            .into_iter()
            .find(|(label, _)| label.ends_with("PRIVATE KEY"))
            .ok_or(NONE)?;
        if label.starts_with("ENCRYPTED") {
            key = decrypt(&key, key_password)?;
        }
        (key, certificates(bytes, None)?)
    } else {
        let store = KeyStore::from_pkcs12(
            bytes,
            password.unwrap_or(key_password),
            Pkcs12ImportPolicy::Strict,
        )
        .map_err(unopened)?;
        let (_, entry) = store.private_key_chain().ok_or(NONE)?;
        let chain = entry
            .certs()
            .iter()
            .map(|certificate| certificate.as_der().to_vec().into());
        (entry.key().as_der().to_vec(), chain.collect())
    };
    Ok((PrivateKeyDer::try_from(key)?, chain))
}

/// Decrypts an `EncryptedPrivateKeyInfo`.
fn decrypt(der: &[u8], password: &str) -> Result<Vec<u8>, String> {
    let (scheme, data) = encrypted(der)?;
    let scheme = pkcs5::EncryptionScheme::from_der(scheme).ok();
    if let Some(scheme) = scheme.filter(|scheme| scheme.pbes2().is_some()) {
        return Ok(scheme
            .decrypt(password, data)
            .map_err(|_| WRONG_KEY_PASSWORD)?);
    }
    // PBE-SHA1-3DES is a scheme of PKCS #12, whose library decrypts only whole stores.
    let key = match Pkcs12Archive::from_pkcs12(&as_pkcs12(der), password) {
        Ok(archive) => archive.keys.first().map(|bag| bag.key.as_der().to_vec()),
        Err(Error::UnpadError) => None,
        Err(_) => return Err(OTHER_CIPHER.to_owned()),
    };
    Ok(key.ok_or(WRONG_KEY_PASSWORD)?)
}

/// A PKCS #12 store without a MAC that holds only this encrypted key (RFC 7292, section 4).
fn as_pkcs12(key: &[u8]) -> Vec<u8> {
    const VERSION: &[u8] = b"\x02\x01\x03";
    const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY_BAG: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    let tagged = |tag: u8, parts: &[&[u8]]| {
        let body = parts.concat();
        let length = Length::try_from(body.len()).and_then(|length| length.to_der());
        [vec![tag], length.unwrap_or_default(), body].concat()
    };
    let sequence = |parts: &[&[u8]]| tagged(0x30, parts);
    let typed = |oid: &[u8], value: &[u8]| sequence(&[oid, &tagged(0xA0, &[value])]);
    let data = |item: &[u8]| typed(DATA, &tagged(0x04, &[&sequence(&[item])]));
    sequence(&[VERSION, &data(&data(&typed(SHROUDED_KEY_BAG, key)))])
}

fn unopened(error: Error) -> String {
    match error {
        Error::MacError(_) => "the store's password is wrong or missing".to_owned(),
        other => format!("it cannot be read as PEM, JKS or PKCS #12 ({other})"),
    }
}

/// The algorithm and the data of an `EncryptedPrivateKeyInfo`.
fn encrypted(der: &[u8]) -> Result<(&[u8], &[u8]), String> {
    let parts = || -> pkcs5::der::Result<_> {
        let mut reader = SliceReader::new(AnyRef::from_der(der)?.value())?;
        Ok((reader.tlv_bytes()?, AnyRef::decode(&mut reader)?.value()))
    };
    parts().map_err(|error| format!("its key is damaged ({error})"))
}

/// Parses PEM into labels and contents. PEM libraries need line breaks, which properties lose.
fn pem(bytes: &[u8]) -> Result<Vec<(String, Vec<u8>)>, &'static str> {
    const DAMAGED: &str = "its PEM is damaged or cut short";
    let text = lossy_text_of(bytes).replace("\\n", "\n");
    let blocks = text.split("-----BEGIN ").skip(1).map(|block| {
        let (label, rest) = block.split_once("-----").ok_or(DAMAGED)?;
        let (body, _) = rest.split_once("-----END ").ok_or(DAMAGED)?;
        if body.contains("Proc-Type:") {
            return Err(OTHER_CIPHER);
        }
        let der = BASE64_STANDARD.decode(body.split_whitespace().collect::<String>());
        Ok((label.to_owned(), der.map_err(|_| DAMAGED)?))
    });
    blocks.collect()
}
