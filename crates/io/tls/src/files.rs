//! Reading of the PEM files of certificates, keys and revocation lists.

use std::io;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};

use crate::TlsError;
use crate::certificate::Certificate;

/// The labels of PEM blocks that hold certificates in another form, each with advice for the operator.
const UNSUPPORTED_BLOCKS: [(&str, &str); 3] = [
    (
        "TRUSTED CERTIFICATE",
        "convert it with `openssl x509 -in FILE`",
    ),
    (
        "X509 CERTIFICATE",
        "convert it with `openssl x509 -in FILE`",
    ),
    (
        "PKCS7",
        "convert it with `openssl pkcs7 -print_certs -in FILE`",
    ),
];
const CRL_LABEL: &str = "X509 CRL";
/// The first byte of a SEQUENCE in DER.
const DER_SEQUENCE: u8 = 0x30;

/// The files of one process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Files {
    /// The certificates of the trusted CAs: a file, or a directory of `*.pem`, `*.crt` and OpenSSL's `HASH.N`.
    /// Revocation lists may be among them.
    pub ca: PathBuf,
    /// The certificate and key of this process. Optional for clients.
    pub own: Option<KeyFiles>,
}

/// A certificate and its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyFiles {
    /// The certificate, followed by those of intermediate CAs.
    pub cert: PathBuf,
    /// The private key, not encrypted.
    pub key: PathBuf,
}

/// The content of a file. Not `Debug`: it may be a key.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PemFile {
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

/// The contents of all TLS files, read at one time.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PemContents {
    pub(crate) cas: Vec<PemFile>,
    /// The file of `--tls-crl`.
    pub(crate) crl: Option<PemFile>,
    pub(crate) own: Option<OwnPems>,
}

/// The contents of this process's [`KeyFiles`].
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct OwnPems {
    pub(crate) cert: PemFile,
    pub(crate) key: PemFile,
}

impl Files {
    /// The flags that name these files to `regency`.
    #[must_use]
    pub fn flags(&self) -> Vec<String> {
        let mut flags = Vec::new();
        if let Some(own) = &self.own {
            flags.push(format!("--tls-cert={}", own.cert.display()));
            flags.push(format!("--tls-key={}", own.key.display()));
        }
        flags.push(format!("--tls-ca={}", self.ca.display()));
        flags
    }

    pub(crate) fn read(&self, crl: Option<&Path>) -> Result<PemContents, TlsError> {
        let own = match &self.own {
            Some(own) => Some(OwnPems {
                cert: PemFile::read(&own.cert)?,
                key: PemFile::read(&own.key)?,
            }),
            None => None,
        };
        let cas = ca_files(&self.ca)?.into_iter().map(|path| {
            if path.extension().is_some_and(|it| it == "crl") {
                PemFile::read_revocation_lists(&path)
            } else {
                PemFile::read(&path)
            }
        });
        let mut cas: Vec<PemFile> = cas.collect::<Result<_, _>>()?;
        // The directory of the CAs often holds our own certificate and key too. Skip them, as OpenSSL does, which finds
        // only CAs there, by the hash of their names.
        if let Some(OwnPems { cert, key }) = &own
            && self.ca.is_dir()
        {
            cas.retain(|file| file.text != cert.text && file.text != key.text);
        }
        if cas.is_empty() {
            return Err(TlsError::file(
                &self.ca,
                "no *.pem or *.crt of a CA in this directory; put the certificates of the CAs there",
            ));
        }
        let crl = crl.map(PemFile::read_revocation_lists).transpose()?;
        Ok(PemContents { cas, crl, own })
    }
}

fn ca_files(path: &Path) -> Result<Vec<PathBuf>, TlsError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let listing = std::fs::read_dir(path)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = listing.map_err(|error| unreadable(path, &error))?;
    paths.retain(|path| has_ca_file_extension(path));
    paths.sort();
    Ok(paths)
}

fn has_ca_file_extension(path: &Path) -> bool {
    let Some(extension) = path.extension().and_then(|it| it.to_str()) else {
        return false;
    };
    // `openssl rehash` names certificates HASH.N, and revocation lists HASH.rN.
    let number = extension.strip_prefix('r').unwrap_or(extension);
    matches!(extension, "pem" | "crt" | "crl") || number.parse::<u8>().is_ok()
}

fn unreadable(path: &Path, error: &io::Error) -> TlsError {
    let problem = format!("cannot read: {error}; check the path and its permissions");
    TlsError::file(path, problem)
}

pub(crate) fn revocation_list_pem(der: &[u8]) -> String {
    // RFC 7468 has lines of 64 characters, which encode 48 bytes.
    let lines = der.chunks(48).map(|it| BASE64_STANDARD.encode(it) + "\n");
    let lines: String = lines.collect();
    format!("-----BEGIN {CRL_LABEL}-----\n{lines}-----END {CRL_LABEL}-----\n")
}

impl PemFile {
    pub(crate) fn read(path: &Path) -> Result<Self, TlsError> {
        let bytes = std::fs::read(path).map_err(|error| unreadable(path, &error))?;
        let file = Self {
            path: path.to_owned(),
            // Blocks are ASCII, and any data may stand around them (RFC 7468, section 2).
            text: regency_runtime::text::decode_lossy(&bytes),
        };
        // The reader of rustls would silently skip such a block, which may be a revocation list.
        let is_misplaced =
            |line: &str| !line.starts_with('#') && line.rfind("-----BEGIN ") > Some(0);
        if let Some(index) = file.text.lines().position(is_misplaced) {
            return Err(file.error(format!(
                "-----BEGIN is not at the start of line {}; remove the indentation, or add a line break before it",
                index + 1
            )));
        }
        Ok(file)
    }

    /// A file with at least one revocation list. CAs publish theirs as DER, which is taken too.
    pub(crate) fn read_revocation_lists(path: &Path) -> Result<Self, TlsError> {
        let bytes = std::fs::read(path).map_err(|error| unreadable(path, &error))?;
        // `DER_SEQUENCE` is also the digit `0`, with which a text may begin.
        let is_der = bytes.first() == Some(&DER_SEQUENCE) && str::from_utf8(&bytes).is_err();
        let file = if is_der {
            Self {
                path: path.to_owned(),
                text: revocation_list_pem(&bytes),
            }
        } else {
            Self::read(path)?
        };
        if file.has_block(CRL_LABEL) {
            Ok(file)
        } else {
            Err(file.error(
                "no revocation list in this file; give one in DER, or with a BEGIN X509 CRL block",
            ))
        }
    }

    fn has_block(&self, label: &str) -> bool {
        self.text.contains(&format!("-----BEGIN {label}-----"))
    }

    pub(crate) fn has_only_revocation_lists(&self) -> bool {
        self.has_block(CRL_LABEL) && !self.has_block("CERTIFICATE")
    }

    pub(crate) fn revocation_lists(
        &self,
    ) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
        let lists = CertificateRevocationListDer::pem_slice_iter(self.text.as_bytes());
        lists.collect::<Result<_, _>>().map_err(|_| self.damaged())
    }

    pub(crate) fn error(&self, problem: impl Into<String>) -> TlsError {
        TlsError::file(&self.path, problem)
    }

    fn damaged(&self) -> TlsError {
        self.error("a PEM block is incomplete or damaged; copy the file again")
    }

    /// Its certificates, at least one.
    pub(crate) fn certificates(&self) -> Result<Vec<Certificate>, TlsError> {
        let mut certificates = Vec::new();
        for (der, number) in CertificateDer::pem_slice_iter(self.text.as_bytes()).zip(1..) {
            let parsed = Certificate::parse(&der.map_err(|_| self.damaged())?);
            certificates.push(parsed.map_err(|reason| {
                self.error(format!("certificate {number} {reason}; replace it"))
            })?);
        }
        for (label, advice) in UNSUPPORTED_BLOCKS
            .iter()
            .filter(|(label, _)| self.has_block(label))
        {
            let problem = self.error(format!("a {label} block is not read; {advice}"));
            if certificates.is_empty() {
                return Err(problem);
            }
            tracing::warn!("{problem}");
        }
        if certificates.is_empty() && self.text.contains("CERTIFICATE REQUEST-----") {
            return Err(self
                .error("this is a signing request; give the certificate that the CA made of it"));
        }
        if certificates.is_empty() {
            return Err(
                self.error("no certificate in PEM in this file; give one with a BEGIN CERTIFICATE block, or convert DER or PKCS #12 with openssl")
            );
        }
        Ok(certificates)
    }

    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        PrivateKeyDer::from_pem_slice(self.text.as_bytes()).map_err(|error| match error {
            _ if self.text.contains("ENCRYPTED") => {
                self.error("the key is encrypted; decrypt it with `openssl pkey`")
            }
            _ if self.has_block("OPENSSH PRIVATE KEY") => {
                self.error("the key is in the format of OpenSSH; convert it with `ssh-keygen -p -m PKCS8 -f FILE`")
            }
            pem::Error::NoItemsFound => {
                self.error("no private key in PEM in this file; give one with a BEGIN PRIVATE KEY block, or convert DER or PKCS #12 with openssl")
            }
            _ => self.damaged(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_that_would_be_skipped_is_refused_with_its_line() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("ca.pem");
        let block = revocation_list_pem(b"list");
        for (text, line) in [
            (format!("{block}  {block}"), 4),
            (format!("{}{block}", block.trim_end()), 3),
        ] {
            std::fs::write(&path, text).expect("written");
            let error = PemFile::read(&path).err().expect("refused").to_string();
            assert!(error.contains(&format!("start of line {line};")), "{error}");
        }
    }

    #[test]
    fn the_own_files_in_a_directory_of_cas_are_no_cas() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, text).expect("written");
            path
        };
        let files = Files {
            ca: dir.path().to_owned(),
            own: Some(KeyFiles {
                cert: write("mesos.crt", "own\n"),
                key: write("key.pem", "key\n"),
            }),
        };
        write("0a1b2c3d.0", "own\n");
        let error = files.read(None).err().expect("no CA").to_string();
        assert!(error.contains("of a CA in this directory"), "{error}");
        let root = write("root.crt", "root\n");
        let cas = files.read(None).expect("read").cas;
        assert_eq!(cas.iter().map(|it| &it.path).collect::<Vec<_>>(), [&root]);
    }
}
