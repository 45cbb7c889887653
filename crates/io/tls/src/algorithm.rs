//! The algorithms of keys and signatures: their names, and which of them can be verified.
//!
//! The supported ones are those of `src/ring_algs.rs` in rustls-webpki. The OIDs are from RFC 3279, 4055, 5480, 5758
//! and 8410.

use x509_parser::public_key::PublicKey;
use x509_parser::x509::{AlgorithmIdentifier, SubjectPublicKeyInfo};

/// The supported algorithms, for error messages.
pub(crate) const SUPPORTED_ALGORITHMS: &str = "ECDSA P-256 or P-384 with SHA-256 or SHA-384, Ed25519, or RSA of 2048 to 8192 bits with SHA-256, SHA-384 or SHA-512";
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;
/// `id-ecPublicKey`: an ECDSA key, whose parameters name the curve.
const EC_PUBLIC_KEY_OID: &str = "1.2.840.10045.2.1";
/// The name of a signature whose parameters decide whether it can be verified.
pub(crate) const RSA_PSS: &str = "RSA-PSS";

/// The algorithm of a key or a signature.
#[derive(Debug, Clone)]
pub(crate) struct Algorithm {
    pub(crate) name: String,
    pub(crate) is_supported: bool,
}

impl Algorithm {
    fn supported(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            is_supported: true,
        }
    }

    fn unsupported(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            is_supported: false,
        }
    }

    pub(crate) fn from_key(key: &SubjectPublicKeyInfo<'_>) -> Self {
        if let Ok(PublicKey::RSA(rsa)) = key.parsed() {
            let bits = 8 * rsa.modulus.iter().skip_while(|byte| **byte == 0).count();
            return Self {
                name: format!("RSA of {bits} bits"),
                is_supported: RSA_BITS.contains(&bits),
            };
        }
        let parameters = key.algorithm.parameters.as_ref();
        let curve = parameters.and_then(|it| Some(it.as_oid().ok()?.to_id_string()));
        match &*key.algorithm.algorithm.to_id_string() {
            EC_PUBLIC_KEY_OID => match curve.as_deref() {
                Some("1.2.840.10045.3.1.7") => Self::supported("ECDSA P-256"),
                Some("1.3.132.0.34") => Self::supported("ECDSA P-384"),
                Some("1.3.132.0.35") => Self::unsupported("ECDSA P-521"),
                Some("1.3.132.0.10") => Self::unsupported("ECDSA secp256k1"),
                Some(other) => Self::unsupported(format!("ECDSA on the curve {other}")),
                None => Self::unsupported("ECDSA with explicit curve parameters"),
            },
            "1.3.101.112" => Self::supported("Ed25519"),
            "1.3.101.113" => Self::unsupported("Ed448"),
            "1.2.840.113549.1.1.10" => Self::unsupported("RSA restricted to PSS"),
            "1.2.840.10040.4.1" => Self::unsupported("DSA"),
            other => Self::unsupported(format!("OID {other}")),
        }
    }

    pub(crate) fn from_signature(signature: &AlgorithmIdentifier<'_>) -> Self {
        match &*signature.algorithm.to_id_string() {
            "1.2.840.113549.1.1.4" => Self::unsupported("RSA with MD5"),
            "1.2.840.113549.1.1.5" => Self::unsupported("RSA with SHA-1"),
            "1.2.840.113549.1.1.10" => Self::supported(RSA_PSS),
            "1.2.840.113549.1.1.11" => Self::supported("RSA with SHA-256"),
            "1.2.840.113549.1.1.12" => Self::supported("RSA with SHA-384"),
            "1.2.840.113549.1.1.13" => Self::supported("RSA with SHA-512"),
            "1.2.840.113549.1.1.14" => Self::unsupported("RSA with SHA-224"),
            "1.2.840.10045.4.1" => Self::unsupported("ECDSA with SHA-1"),
            "1.2.840.10045.4.3.1" => Self::unsupported("ECDSA with SHA-224"),
            "1.2.840.10045.4.3.2" => Self::supported("ECDSA with SHA-256"),
            "1.2.840.10045.4.3.3" => Self::supported("ECDSA with SHA-384"),
            "1.2.840.10045.4.3.4" => Self::unsupported("ECDSA with SHA-512"),
            "1.3.101.112" => Self::supported("Ed25519"),
            "1.3.101.113" => Self::unsupported("Ed448"),
            other => Self::unsupported(format!("OID {other}")),
        }
    }
}
