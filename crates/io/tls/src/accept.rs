//! Acceptor of incoming connections: TLS and plaintext on the same port, distinguished by the first byte.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use regency_runtime::net::{TcpStream, first_byte};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::handle::SharedTlsState;
use crate::metrics::REFUSED;
use crate::trust::CertificateUsage;
use crate::verifier::{certificate_refusal, tls_error};
use crate::{Expected, Mode, Stream, Tls};

/// The type of TLS' first record (RFC 8446, 5.1). No request of HTTP begins with it.
const HANDSHAKE_RECORD: u8 = 22;
/// Time allowed for a refused client to read the alert. Closing earlier would reset the connection.
const ALERT_LINGER: Duration = Duration::from_secs(1);

/// The purpose of a port, which decides who may connect.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Port {
    /// A master's port for other masters: requires a master's certificate.
    Raft,
    /// A master's port for agents: requires an agent's certificate.
    Agent,
    /// A master's port for clients: a certificate is optional without `--tls-require-client-cert`.
    #[default]
    Http,
    /// An agent's port: like [`Self::Http`], but plaintext connections are accepted in every mode, for executors.
    AgentHttp,
}

impl Port {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Agent => "agent",
            Self::Http | Self::AgentHttp => "http",
        }
    }

    const fn expected_peer(self) -> Option<Expected> {
        match self {
            Self::Raft => Some(Expected::Master),
            Self::Agent => Some(Expected::Agent),
            Self::Http | Self::AgentHttp => None,
        }
    }
}

/// Accepts the connections of one port. The default has no TLS.
#[derive(Debug, Clone, Default)]
pub struct Acceptor {
    pub(crate) tls: Tls,
    pub(crate) port: Port,
}

/// The outcome of accepting a connection. Refusals are already counted and logged.
#[derive(Debug)]
pub enum Accepted {
    /// It is to be served.
    Open(Stream),
    /// It is plaintext; the server must answer in its protocol that TLS is required.
    NeedsTls(Stream),
    /// It was refused, or closed by the client.
    Closed,
}

impl Acceptor {
    /// The TLS that it belongs to.
    #[must_use]
    pub const fn tls(&self) -> &Tls {
        &self.tls
    }

    /// Does the handshake, if the client begins one.
    pub async fn accept(&self, tcp: TcpStream, peer: SocketAddr) -> Accepted {
        let Some(shared) = &self.tls.shared else {
            return Accepted::Open(Stream::plain(tcp, None));
        };
        let accepted = timeout(shared.settings.handshake_timeout, async {
            match first_byte(&tcp).await {
                Ok(Some(HANDSHAKE_RECORD)) => self.handshake(shared, tcp, peer).await,
                Ok(Some(_)) => self.accept_plain(shared, tcp, peer),
                // Health checks, and masters that probe whether the leader is up, connect without sending anything.
                Ok(None) | Err(_) => Accepted::Closed,
            }
        });
        accepted.await.unwrap_or_else(|_| {
            self.record_refusal(
                shared,
                peer,
                "timeout",
                "no handshake within --tls-handshake-timeout",
            );
            Accepted::Closed
        })
    }

    fn accept_plain(&self, shared: &SharedTlsState, tcp: TcpStream, peer: SocketAddr) -> Accepted {
        // Executors have no TLS, so on this port only the request shows whether plaintext is allowed.
        if self.port == Port::AgentHttp {
            return Accepted::Open(Stream::plain(tcp, None));
        }
        if shared.settings.mode == Mode::Require {
            self.record_refusal(shared, peer, "plain", "it has no TLS, and --tls=require");
            return Accepted::NeedsTls(Stream::plain(tcp, None));
        }
        let guard = shared.plain_peers.track_incoming(self.port, peer.ip());
        Accepted::Open(Stream::plain(tcp, Some(guard)))
    }

    async fn handshake(
        &self,
        shared: &SharedTlsState,
        tcp: TcpStream,
        peer: SocketAddr,
    ) -> Accepted {
        let requires_certificate = shared.settings.requires_client_certificate;
        let accepted = match shared
            .material()
            .server_config(self.port.expected_peer(), requires_certificate)
        {
            Ok(config) => {
                TlsAcceptor::from(std::sync::Arc::new(config))
                    .accept(tcp)
                    .into_fallible()
                    .await
            }
            Err(error) => Err((io::Error::other(error), tcp)),
        };
        match accepted {
            Ok(stream) => Accepted::Open(Stream::tls(stream, shared, CertificateUsage::Client)),
            Err((error, tcp)) => {
                self.close_after_failed_handshake(shared, tcp, peer, &error)
                    .await;
                Accepted::Closed
            }
        }
    }

    async fn close_after_failed_handshake(
        &self,
        shared: &SharedTlsState,
        mut tcp: TcpStream,
        peer: SocketAddr,
        error: &io::Error,
    ) {
        let Some(cause) = tls_error(error) else {
            // The client went away.
            return;
        };
        if let Some(refusal) = certificate_refusal(error) {
            let detail = format!("its certificate {refusal}");
            self.record_refusal(shared, peer, refusal.metric_label(), &detail);
        } else if matches!(cause, rustls::Error::NoCertificatesPresented) {
            self.record_refusal(shared, peer, "no_certificate", "it has no certificate");
        } else {
            let detail = format!("TLS handshake failed: {cause}");
            self.record_refusal(shared, peer, "handshake", &detail);
        }
        // Discard the client's input until it has read the alert and closes. The connection ends in any case.
        let _ = timeout(
            ALERT_LINGER,
            tokio::io::copy(&mut tcp, &mut tokio::io::sink()),
        )
        .await;
    }

    fn record_refusal(
        &self,
        shared: &SharedTlsState,
        peer: SocketAddr,
        reason: &'static str,
        detail: &str,
    ) {
        metrics::counter!(REFUSED, "reason" => reason).increment(1);
        shared.log_rate_limited(reason, || {
            tracing::warn!(%peer, port = self.port.name(), "refused connection: {detail}");
        });
    }
}
