//! The masters' keys for secrets, and the encryption of a value with ChaCha20-Poly1305. Both are a stored format.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::hmac;
use serde::{Deserialize, Serialize};

use super::error::SecretError;

const KEY_CHARS_MIN: usize = 32;

/// The first key encrypts, and each one decrypts.
#[derive(Debug, Default)]
pub(crate) struct Keyring(Vec<MasterKey>);

#[derive(Debug)]
struct MasterKey {
    id: String,
    encryption: LessSafeKey,
    fingerprint: hmac::Key,
}

impl MasterKey {
    /// Derives the id, and separate keys for encryption and fingerprints, from one line of the key file.
    fn derive(line: &str) -> Self {
        let secret = Salt::new(HKDF_SHA256, b"regency secrets").extract(line.as_bytes());
        let key = secret
            .expand(&[b"encryption"], &CHACHA20_POLY1305)
            .expect("a key is short enough for HKDF");
        let tag = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, line.as_bytes()),
            b"regency key id",
        );
        Self {
            id: tag.as_ref()[..4]
                .iter()
                .map(|it| format!("{it:02x}"))
                .collect(),
            encryption: LessSafeKey::new(key.into()),
            fingerprint: secret
                .expand(&[b"fingerprint"], hmac::HMAC_SHA256)
                .expect("as above")
                .into(),
        }
    }
}

/// An encrypted value.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Ciphertext {
    /// The id of its key.
    pub(crate) key: String,
    /// The nonce, the encrypted bytes and their tag, in base64.
    data: String,
}

impl Keyring {
    /// Parses a key file. Each line is a key, unless it is empty or begins with `#`. No error quotes a key.
    pub(crate) fn parse(text: &str) -> Result<Self, SecretError> {
        let lines = text
            .split(['\n', '\r'])
            .map(str::trim)
            .filter(|it| !it.is_empty() && !it.starts_with('#'));
        let keys = lines.zip(1..).map(|(line, number)| {
            if line.len() < KEY_CHARS_MIN || !line.bytes().all(|it| it.is_ascii_graphic()) {
                return Err(SecretError::InvalidKey {
                    number,
                    chars_min: KEY_CHARS_MIN,
                });
            }
            Ok(MasterKey::derive(line))
        });
        let keys: Vec<_> = keys.collect::<Result<_, _>>()?;
        if keys.is_empty() {
            Err(SecretError::EmptyKeyFile)
        } else {
            Ok(Self(keys))
        }
    }

    pub(crate) fn is_encryption_key(&self, key: &str) -> bool {
        self.0.first().is_some_and(|it| it.id == key)
    }

    /// A digest of a value under the first key. Without that key, the digest cannot be used to guess the value.
    /// Empty if there is no key.
    pub(crate) fn fingerprint(&self, value: &[u8]) -> Bytes {
        let tag = self
            .0
            .first()
            .map(|key| hmac::sign(&key.fingerprint, value));
        tag.map(|it| Bytes::copy_from_slice(it.as_ref()))
            .unwrap_or_default()
    }

    /// `nonce` must be random. The name is authenticated, so that a value cannot be moved to another secret.
    pub(crate) fn encrypt(
        &self,
        name: &str,
        value: &[u8],
        nonce: [u8; NONCE_LEN],
    ) -> Result<Ciphertext, SecretError> {
        let key = self.0.first().ok_or(SecretError::NoKeyFile)?;
        let mut bytes = value.to_vec();
        key.encryption
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(name),
                &mut bytes,
            )
            .map_err(|_| SecretError::ValueTooLong)?;
        Ok(Ciphertext {
            key: key.id.clone(),
            data: BASE64_STANDARD.encode([&nonce[..], &bytes].concat()),
        })
    }

    fn key(&self, name: &str, value: &Ciphertext) -> Result<&LessSafeKey, SecretError> {
        let key = self
            .0
            .iter()
            .find(|it| it.id == value.key)
            .map(|it| &it.encryption);
        key.ok_or_else(|| SecretError::UnknownKey {
            name: name.to_owned(),
            key: value.key.clone(),
        })
    }

    /// Checks that the keyring has the key that encrypted a value.
    pub(crate) fn check(&self, name: &str, value: &Ciphertext) -> Result<(), SecretError> {
        self.key(name, value).map(drop)
    }

    pub(crate) fn decrypt(&self, name: &str, value: &Ciphertext) -> Result<Bytes, SecretError> {
        let key = self.key(name, value)?;
        let damaged = || SecretError::Damaged(name.to_owned());
        let mut bytes = BASE64_STANDARD.decode(&value.data).map_err(|_| damaged())?;
        let (nonce, sealed) = bytes
            .split_first_chunk_mut::<NONCE_LEN>()
            .ok_or_else(damaged)?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let plaintext = key
            .open_in_place(nonce, Aad::from(name), sealed)
            .map_err(|_| damaged())?;
        Ok(Bytes::copy_from_slice(plaintext))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "0123456789abcdef0123456789abcdef";
    const NEW: &str = "fedcba9876543210fedcba9876543210";

    #[test]
    fn a_stored_value_opens_only_with_its_key_and_its_name() {
        // Computed with Python's `cryptography`.
        let stored = serde_json::json!({"key": "761d01c6", "data": "BwcHBwcHBwcHBwcHzRiZamiSL/ctlJ/Uv4xYrkYsrjjRmIs="});
        let written = Keyring::parse(OLD)
            .unwrap()
            .encrypt("db", b"hunter2", [7; NONCE_LEN])
            .unwrap();
        assert_eq!(serde_json::json!(written), stored);
        let both = Keyring::parse(&format!("# rotated\r\n {NEW}\r\n\r\n{OLD} ")).unwrap();
        assert_eq!(both.decrypt("db", &written).unwrap(), "hunter2");
        assert!(!both.is_encryption_key(&written.key));
        assert!(
            both.decrypt("other", &written)
                .unwrap_err()
                .to_string()
                .contains("damaged")
        );
        assert!(
            Keyring::parse(NEW)
                .unwrap()
                .decrypt("db", &written)
                .unwrap_err()
                .to_string()
                .contains(&written.key)
        );
    }

    #[test]
    fn an_invalid_key_is_named_and_not_quoted() {
        let error = Keyring::parse(&format!("{OLD}\nhunter2"))
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with("key 2 ") && !error.contains("hunter2"),
            "{error}"
        );
        assert!(Keyring::parse("# none").is_err());
    }
}
