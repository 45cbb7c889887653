//! PEM files of certificates and keys.

use std::io;
use std::path::{Path, PathBuf};

use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::TlsError;
use crate::certificate::Certificate;

/// The files of one process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Files {
    /// The certificates of the trusted CAs: a file, or a directory of `*.pem`, `*.crt` and OpenSSL's `HASH.N`.
    pub ca: PathBuf,
    /// What it proves its identity with. Clients need none.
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
pub(crate) struct Pem {
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

/// The content of all files at one time.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) cas: Vec<Pem>,
    /// Certificate and key.
    pub(crate) own: Option<(Pem, Pem)>,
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

    pub(crate) fn read(&self) -> Result<Contents, TlsError> {
        let own = match &self.own {
            Some(own) => Some((Pem::read(&own.cert)?, Pem::read(&own.key)?)),
            None => None,
        };
        let cas = ca_files(&self.ca)?.into_iter().map(|path| Pem::read(&path));
        let cas = cas.collect::<Result<_, _>>()?;
        Ok(Contents { cas, own })
    }
}

fn ca_files(path: &Path) -> Result<Vec<PathBuf>, TlsError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let listed = std::fs::read_dir(path)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = listed.map_err(|error| unreadable(path, &error))?;
    paths.retain(|path| {
        let extension = path.extension().and_then(|it| it.to_str());
        extension.is_some_and(|it| matches!(it, "pem" | "crt") || it.parse::<u8>().is_ok())
    });
    if paths.is_empty() {
        return Err(TlsError::file(
            path,
            "no *.pem or *.crt in this directory; put the certificates of the CAs there",
        ));
    }
    paths.sort();
    Ok(paths)
}

fn unreadable(path: &Path, error: &io::Error) -> TlsError {
    let problem = match error.kind() {
        io::ErrorKind::InvalidData => {
            "not PEM text; convert DER or PKCS #12 to PEM with openssl".to_owned()
        }
        _ => format!("cannot read: {error}; check the path and its permissions"),
    };
    TlsError::file(path, problem)
}

impl Pem {
    pub(crate) fn read(path: &Path) -> Result<Self, TlsError> {
        let text =
            regency_runtime::text::read_file(path).map_err(|error| unreadable(path, &error))?;
        // Pasted blocks are indented, and concatenated files have byte-order marks in the middle.
        let blank = |it: char| it.is_whitespace() || it == '\u{feff}';
        let lines = text
            .lines()
            .flat_map(|line| [line.trim_matches(blank), "\n"]);
        Ok(Self {
            path: path.to_owned(),
            text: lines.collect(),
        })
    }

    pub(crate) fn error(&self, problem: impl Into<String>) -> TlsError {
        TlsError::file(&self.path, problem)
    }

    fn damaged(&self) -> TlsError {
        self.error("a PEM block is incomplete or damaged; copy the file again")
    }

    /// Its certificates, at least one.
    pub(crate) fn certificates(&self) -> Result<Vec<Certificate>, TlsError> {
        let mut all = Vec::new();
        for (der, number) in CertificateDer::pem_slice_iter(self.text.as_bytes()).zip(1..) {
            let parsed = Certificate::parse(&der.map_err(|_| self.damaged())?);
            all.push(
                parsed
                    .map_err(|why| self.error(format!("certificate {number} {why}; replace it")))?,
            );
        }
        if all.is_empty() {
            return Err(
                self.error("no certificate in this file; give one with a BEGIN CERTIFICATE block")
            );
        }
        Ok(all)
    }

    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        PrivateKeyDer::from_pem_slice(self.text.as_bytes()).map_err(|error| match error {
            _ if self.text.contains("ENCRYPTED") => {
                self.error("the key is encrypted; decrypt it with `openssl pkey`")
            }
            pem::Error::NoItemsFound => {
                self.error("no private key in this file; give one with a BEGIN PRIVATE KEY block")
            }
            _ => self.damaged(),
        })
    }
}
