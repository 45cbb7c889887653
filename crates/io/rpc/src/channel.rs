//! gRPC client channels, which connect lazily and reconnect after a failure.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use regency_runtime::dial;
use regency_runtime::net;
use regency_tls::{Connector, Stream};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

/// Timeout for a ping on a connection that may carry large messages. The ping or its answer waits behind the socket's
/// buffer, and other bytes do not extend the wait (`maybe_timeout` in hyper's `src/proto/h2/ping.rs`).
pub const BULK_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// TLS, connect timeout and keep-alive of a channel.
#[derive(Debug, Clone)]
pub struct ChannelSettings {
    /// Whether it uses TLS, and whose certificate it accepts.
    pub connector: Connector,
    /// Which of the addresses of the host name to connect to; by default the first that accepts. TLS and HTTP/2 still
    /// use the name.
    pub socket: Option<SocketAddr>,
    /// Longest time to wait for a TCP connection.
    pub connect_timeout: Duration,
    /// Interval of HTTP/2 keep-alive pings, also on an idle connection.
    /// `None` for a protocol with pings of its own.
    pub keepalive_interval: Option<Duration>,
    /// Timeout for the answer to a ping, after which the connection is closed. Without it, a connection whose peer
    /// vanished would be used forever.
    pub keepalive_timeout: Duration,
}

impl Default for ChannelSettings {
    fn default() -> Self {
        Self {
            connector: Connector::default(),
            socket: None,
            connect_timeout: Duration::from_secs(1),
            keepalive_interval: Some(Duration::from_secs(2)),
            keepalive_timeout: Duration::from_secs(3),
        }
    }
}

/// An address that is not of the form `host:port`.
#[derive(Debug, thiserror::Error)]
#[error("'{address}' is not an address of the form host:port")]
pub struct AddressError {
    /// The invalid address.
    pub address: String,
    #[source]
    source: Option<tonic::transport::Error>,
}

/// Window of one HTTP/2 stream and of a whole connection: enough to keep a stream of log entries
/// going over a round trip of several milliseconds.
const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 8 * 1024 * 1024;

/// A channel to `address` ("host:port"). Nothing is sent before the first call.
///
/// # Errors
/// When `address` has not that form.
pub fn channel(address: &str, settings: &ChannelSettings) -> Result<Channel, AddressError> {
    let endpoint = endpoint(address)?;
    let endpoint = match settings.keepalive_interval {
        Some(interval) => endpoint.http2_keep_alive_interval(interval),
        None => endpoint,
    };
    let endpoint = endpoint
        .keep_alive_timeout(settings.keepalive_timeout)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .tcp_nodelay(true);
    let settings = settings.clone();
    let connector = tower::service_fn(move |uri| {
        // Spawned, because a handshake must continue after the call that started it has timed out, and a channel is
        // polled only while a call waits (`poll_next_msg` in tower's `src/buffer/worker.rs`).
        let connecting = tokio::spawn(connect(uri, settings.clone()));
        async { connecting.await? }
    });
    Ok(endpoint.connect_with_connector_lazy(connector))
}

pub(crate) fn endpoint(address: &str) -> Result<Endpoint, AddressError> {
    check_address(address)?;
    Endpoint::from_shared(format!("http://{address}")).map_err(|source| AddressError {
        address: address.to_owned(),
        source: Some(source),
    })
}

/// Opens a connection, with TLS if the settings have it. `connect_timeout` covers only TCP, and the handshake has its
/// own timeout: a master to which all agents reconnect at the same time is busy, not down.
pub(crate) async fn connect(uri: Uri, settings: ChannelSettings) -> io::Result<TokioIo<Stream>> {
    let address = uri.authority().map_or("", |authority| authority.as_str());
    let dial = || connect_tcp(address, &settings);
    let stream = settings.connector.connect(address, dial).await?;
    Ok(TokioIo::new(stream))
}

async fn connect_tcp(address: &str, settings: &ChannelSettings) -> io::Result<net::TcpStream> {
    if regency_runtime::simulated() {
        return timeout(settings.connect_timeout, net::TcpStream::connect(address)).await?;
    }
    let stream = match settings.socket {
        Some(socket) => dial::connect_staggered([socket], settings.connect_timeout).await,
        None => dial::connect(address, settings.connect_timeout).await,
    };
    stream.map(net::TcpStream::from)
}

/// Makes a connection to `address` ("host:port") and closes it again.
///
/// # Errors
/// When no connection can be made.
pub async fn probe_port(address: &str) -> io::Result<()> {
    connect_tcp(address, &ChannelSettings::default())
        .await
        .map(drop)
}

fn check_address(address: &str) -> Result<(), AddressError> {
    let well_formed = address
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|p| p != 0));
    if well_formed {
        Ok(())
    } else {
        Err(AddressError {
            address: address.to_owned(),
            source: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_given_socket_is_used_instead_of_the_name() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
            .await
            .expect("loopback");
        let settings = ChannelSettings {
            socket: listener.local_addr().ok(),
            ..ChannelSettings::default()
        };
        assert!(
            connect(Uri::from_static("http://localhost:0"), settings)
                .await
                .is_ok()
        );
    }

    #[tokio::test]
    async fn an_address_needs_a_host_and_a_port() {
        for bad in [
            "",
            "localhost",
            ":5060",
            "localhost:0",
            "localhost:x",
            "a b:1",
        ] {
            let error = channel(bad, &ChannelSettings::default()).expect_err(bad);
            assert_eq!(error.address, bad);
        }
        for good in ["localhost:5060", "10.0.0.1:1", "[::1]:5060"] {
            channel(good, &ChannelSettings::default()).expect(good);
        }
    }
}
