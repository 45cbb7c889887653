//! Connector for outgoing connections: TLS handshake, and fallback to plaintext under `--tls=offer`.

use std::error::Error;
use std::io;
use std::sync::Arc;

use regency_runtime::net::TcpStream;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, InvalidMessage};
use tokio_rustls::TlsConnector;

use crate::handle::SharedTlsState;
use crate::trust::CertificateUsage;
use crate::verifier::{certificate_refusal, tls_error};
use crate::{Expected, Mode, Stream, Tls};

/// Makes connections to one kind of server. The default has no TLS.
#[derive(Debug, Clone, Default)]
pub struct Connector {
    pub(crate) tls: Tls,
    /// The identity that the server's certificate must have.
    pub(crate) expected: Expected,
}

/// A TLS failure that persists until a setting is changed. Carried inside an [`io::Error`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConnectError {
    /// The server answered the handshake with something other than TLS.
    #[error("it does not speak TLS; start it with --tls=offer, or connect without TLS")]
    Plain,
    /// The server's certificate is not accepted.
    #[error("its certificate {0}")]
    Certificate(String),
    /// The server does not accept our certificate.
    #[error("it refused our certificate, or demands one; its log says why")]
    Rejected,
}

impl ConnectError {
    /// Finds a `ConnectError` among the causes of `error`.
    #[must_use]
    pub fn find<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Self> {
        std::iter::successors(Some(error), |error| (*error).source())
            .find_map(|error| error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())
    }

    pub(crate) fn is_own_certificate_rejected(error: &io::Error) -> bool {
        use AlertDescription::{
            BadCertificate, CertificateExpired, CertificateRequired, CertificateUnknown, UnknownCA,
        };
        matches!(
            tls_error(error),
            Some(rustls::Error::AlertReceived(
                BadCertificate
                    | CertificateExpired
                    | CertificateRequired
                    | CertificateUnknown
                    | UnknownCA
            ))
        )
    }

    fn from_handshake(error: &io::Error) -> Option<Self> {
        if let Some(refusal) = certificate_refusal(error) {
            return Some(Self::Certificate(refusal.to_string()));
        }
        match tls_error(error)? {
            // The status line of HTTP/1, or the SETTINGS frame of HTTP/2.
            rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => Some(Self::Plain),
            rustls::Error::InvalidCertificate(reason) => {
                Some(Self::Certificate(format!("is invalid ({reason})")))
            }
            _ if Self::is_own_certificate_rejected(error) => Some(Self::Rejected),
            _ => None,
        }
    }
}

impl From<ConnectError> for io::Error {
    fn from(error: ConnectError) -> Self {
        Self::other(error)
    }
}

impl Connector {
    /// Whether TLS is off, offered or required.
    #[must_use]
    pub fn mode(&self) -> Mode {
        self.tls.mode()
    }

    /// Connects to `address` ("host:port") through `dial`. Under [`Mode::Offer`] it dials again for a plain
    /// connection if the server answers in another protocol, and never for a bad certificate, silence or a reset.
    ///
    /// # Errors
    /// Those of `dial` and of the network, or one that holds a [`ConnectError`].
    pub async fn connect<F>(&self, address: &str, mut dial: impl FnMut() -> F) -> io::Result<Stream>
    where
        F: Future<Output = io::Result<TcpStream>>,
    {
        let tcp = dial().await?;
        let Some(shared) = &self.tls.shared else {
            return Ok(Stream::plain(tcp, None));
        };
        let error = match self.handshake(shared, address, tcp).await {
            Ok(stream) => return Ok(stream),
            Err(io_error) => match ConnectError::from_handshake(&io_error) {
                Some(error) => error,
                None => return Err(io_error),
            },
        };
        if error == ConnectError::Plain && shared.settings.mode == Mode::Offer {
            let tcp = dial().await?;
            return Ok(Stream::plain(
                tcp,
                Some(shared.plain_peers.track_outgoing(address)),
            ));
        }
        // This process logs the failure only if it is a master or an agent; a client just gets the error.
        if shared.material().trust.is_master_or_agent {
            shared.log_rate_limited("outgoing", || {
                tracing::warn!(peer = address, "cannot connect with TLS: {error}");
            });
        }
        Err(error.into())
    }

    async fn handshake(
        &self,
        shared: &SharedTlsState,
        address: &str,
        tcp: TcpStream,
    ) -> io::Result<Stream> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let server_name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .map_err(io::Error::other)?;
        let config = shared
            .material()
            .client_config(self.expected)
            .map_err(io::Error::other)?;
        let handshake = TlsConnector::from(Arc::new(config)).connect(server_name, tcp);
        let result = tokio::time::timeout(shared.settings.handshake_timeout, handshake).await;
        let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "TLS handshake timed out");
        Ok(Stream::tls(
            result.map_err(timed_out)??,
            shared,
            CertificateUsage::Server,
        ))
    }
}
