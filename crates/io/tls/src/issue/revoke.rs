//! Revocation of certificates by the built-in CAs, which sign the lists in `crl.pem`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use rcgen::{CertificateRevocationListParams, KeyIdMethod, RevokedCertParams};
use time::OffsetDateTime;

use super::{Authority, BACKDATING, PUBLIC_FILE_MODE, SigningCa, write_file};
use crate::files::{PemFile, revocation_list_pem};
use crate::handle::now_seconds;
use crate::revocation::RevocationList;
use crate::{Identity, TlsError};

impl Authority {
    /// The file with the revocation lists of both CAs.
    #[must_use]
    pub fn revocation_lists(&self) -> PathBuf {
        self.dir.join("crl.pem")
    }

    /// Adds the certificate in `file` to the list of its CA, and returns its identity. The list is valid as long as the
    /// CA.
    ///
    /// # Errors
    /// When these CAs did not sign it, or a file cannot be used.
    pub fn revoke(&self, file: &Path) -> Result<Identity, TlsError> {
        let certificate = PemFile::read(file)?.certificates()?.swap_remove(0);
        let Some(name) = &certificate.cluster_identity else {
            return Err(TlsError::file(
                file,
                "not the certificate of a master, agent or client; a CA is replaced, not revoked",
            ));
        };
        let ca = self.signing_ca(name.identity.kind())?;
        if !ca.certificate.has_issued(&certificate) {
            return Err(TlsError::file(
                file,
                format!(
                    "not signed by the CAs in {}; name their directory",
                    self.dir.display()
                ),
            ));
        }
        self.add_to_revocation_list(&ca, &certificate.serial)?;
        Ok(name.identity.clone())
    }

    fn add_to_revocation_list(&self, ca: &SigningCa, serial: &[u8]) -> Result<(), TlsError> {
        let path = self.revocation_lists();
        let existing_lists = if path.exists() {
            PemFile::read_revocation_lists(&path)?.revocation_lists()?
        } else {
            Vec::new()
        };
        let mut lists_of_other_cas = String::new();
        let mut revoked = BTreeMap::from([(serial.to_vec(), now_seconds())]);
        for der in existing_lists {
            let list = RevocationList::parse(&der, &[&ca.certificate]).map_err(|reason| {
                TlsError::file(
                    &path,
                    format!("a revocation list {reason}; restore the file"),
                )
            })?;
            if list.issuer.matches(&ca.certificate.subject) {
                revoked.extend(list.revoked);
            } else {
                lists_of_other_cas += &revocation_list_pem(&der);
            }
        }
        let own_list = sign_revocation_list(ca, revoked).map_err(TlsError::internal)?;
        write_file(&path, &(lists_of_other_cas + &own_list), PUBLIC_FILE_MODE)
    }
}

fn sign_revocation_list(
    ca: &SigningCa,
    revoked: BTreeMap<Vec<u8>, u64>,
) -> Result<String, rcgen::Error> {
    let time = |seconds| OffsetDateTime::from(UNIX_EPOCH + Duration::from_secs(seconds));
    // A CA's CRL numbers must rise. Entries are never removed, so their count serves as the number.
    let crl_number = (revoked.len() as u64).into();
    let entries = revoked.into_iter().map(|(serial, at)| RevokedCertParams {
        serial_number: serial.into(),
        revocation_time: time(at),
        reason_code: None,
        invalidity_date: None,
    });
    let params = CertificateRevocationListParams {
        this_update: time(now_seconds()) - BACKDATING,
        next_update: time(ca.certificate.not_after),
        crl_number,
        issuing_distribution_point: None,
        revoked_certs: entries.collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(&ca.issuer)?.pem()
}
