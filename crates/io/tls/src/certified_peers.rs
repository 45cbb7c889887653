//! Registry of the peer certificates of open connections, so that a revocation closes them.

use std::sync::{Mutex, MutexGuard, PoisonError};

use rustls::pki_types::CertificateDer;
use tokio::sync::oneshot;

use crate::trust::{CertificateUsage, TrustStore};

/// The connected peers that presented a certificate.
#[derive(Debug, Default)]
pub(crate) struct CertifiedPeers(Mutex<Vec<Peer>>);

#[derive(Debug)]
struct Peer {
    chain: Vec<CertificateDer<'static>>,
    usage: CertificateUsage,
    /// The time of the handshake: a certificate that has expired since does not end its connection.
    handshake_at: u64,
    revocation_sender: oneshot::Sender<()>,
}

impl CertifiedPeers {
    fn lock(&self) -> MutexGuard<'_, Vec<Peer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lists a peer until the returned receiver is dropped. The receiver gets a message if the peer's certificate is
    /// revoked.
    pub(crate) fn add(
        &self,
        chain: &[CertificateDer<'static>],
        usage: CertificateUsage,
        handshake_at: u64,
    ) -> oneshot::Receiver<()> {
        let (revocation_sender, receiver) = oneshot::channel();
        self.lock().push(Peer {
            chain: chain.to_vec(),
            usage,
            handshake_at,
            revocation_sender,
        });
        receiver
    }

    pub(crate) fn forget_closed(&self) {
        self.lock()
            .retain(|peer| !peer.revocation_sender.is_closed());
    }

    /// Ends the connections of revoked certificates, and returns their number.
    pub(crate) fn close_revoked(&self, trust: &TrustStore) -> usize {
        // The list is taken out of the lock, so that handshakes do not wait for the verification.
        let all = std::mem::take(&mut *self.lock());
        let (revoked, mut kept): (Vec<_>, Vec<_>) = all
            .into_iter()
            .partition(|peer| trust.is_revoked(&peer.chain, peer.usage, peer.handshake_at));
        self.lock().append(&mut kept);
        let mut n_closed = 0;
        for peer in revoked {
            let was_open = peer.revocation_sender.send(()).is_ok();
            if was_open {
                n_closed += 1;
            }
        }
        n_closed
    }
}
