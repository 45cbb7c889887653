//! HTTP and TCP connections from the agent to the server that a check probes.
//!
//! An *external* check behaves like a client on another machine: it sends the agent's host name as `Host`, and falls
//! back from loopback to the address that others use. It follows no redirects.

use std::io;
use std::net::{IpAddr, SocketAddr};

use anyhow::Context as _;
use reqwest::Url;
use tokio::net::TcpStream;

use super::docker_network::ContainerNetwork;
use super::http;

/// The default of `--max-redirs` in curl(1).
const REDIRECTS_MAX: usize = 50;

/// A check tries loopback in the network of its task. An external one then tries the address that others use: that of
/// the container if it has a network, or else the agent's host name.
#[derive(Debug)]
pub(super) struct ProbeRoute {
    /// The agent's host name.
    hostname: String,
    network: Option<ContainerNetwork>,
    is_external: bool,
}

impl ProbeRoute {
    pub(super) fn new(
        hostname: String,
        network: Option<ContainerNetwork>,
        is_external: bool,
    ) -> Self {
        Self {
            hostname,
            network,
            is_external,
        }
    }

    /// Returns the host to try when loopback fails. Only an external check has one.
    fn fallback_host(&self) -> Option<String> {
        if !self.is_external {
            return None;
        }
        match &self.network {
            Some(network) => Some(network.address?.to_string()),
            None => Some(self.hostname.clone()),
        }
    }

    pub(super) async fn connect(&self, to: SocketAddr) -> anyhow::Result<()> {
        let loopback_result = match &self.network {
            Some(network) => network.connect(to).await,
            None => TcpStream::connect(to).await,
        };
        let Err(error) = loopback_result else {
            return Ok(());
        };
        let Some(host) = self.fallback_host() else {
            return Err(error).with_context(|| format!("cannot connect to {to}"));
        };
        let fallback_result = TcpStream::connect((host.as_str(), to.port())).await;
        fallback_result
            .map(drop)
            .with_context(|| format!("cannot connect to {to} ({error}), nor to {host}"))
    }

    /// Sends a GET request to `url`, which is on loopback, and returns the HTTP status. If there is no answer, an
    /// external check repeats the request at its fallback host. The body is not read.
    pub(super) async fn get(&self, url: &str) -> anyhow::Result<u16> {
        let url = Url::parse(url)?;
        let error = match self.http_status(self.network.as_ref(), &url).await {
            Ok(status) => return Ok(status),
            Err(error) => error,
        };
        let Some(host) = self.fallback_host() else {
            return Err(error).with_context(|| format!("no answer of {url}"));
        };
        let mut fallback_url = url.clone();
        fallback_url.set_host(Some(&url_host(&host)))?;
        let fallback_result = self.http_status(None, &fallback_url).await;
        fallback_result.with_context(|| format!("no answer of {url}, nor of {fallback_url}"))
    }

    /// In a container's `network`, each request goes to the address of the first: names mean something else there.
    async fn http_status(
        &self,
        network: Option<&ContainerNetwork>,
        first: &Url,
    ) -> anyhow::Result<u16> {
        let mut url = first.clone();
        for _ in 0..=REDIRECTS_MAX {
            let stream = match network {
                Some(network) => {
                    let (ip, port) = host_and_port(first)?;
                    network.connect(SocketAddr::new(ip.parse()?, port)).await?
                }
                None => TcpStream::connect(host_and_port(&url)?).await?,
            };
            let head = http::get(stream, &url, &self.host_header(&url)).await?;
            let is_followed = !self.is_external && matches!(head.status, 301..=303 | 307 | 308);
            let location = head.location.filter(|_| is_followed);
            match location.and_then(|it| url.join(&it).ok()) {
                Some(next) => url = next,
                None => return Ok(head.status),
            }
        }
        anyhow::bail!("too many redirects")
    }

    fn host_header(&self, url: &Url) -> String {
        let (host, port) = if self.is_external {
            (url_host(&self.hostname), url.port_or_known_default())
        } else {
            (url.host_str().unwrap_or_default().to_owned(), url.port())
        };
        match port {
            Some(port) => format!("{host}:{port}"),
            None => host,
        }
    }
}

fn host_and_port(url: &Url) -> io::Result<(&str, u16)> {
    let host = url.host_str().map(|it| it.trim_matches(['[', ']']));
    host.zip(url.port_or_known_default())
        .ok_or_else(|| io::Error::other(format!("{url} has no address")))
}

/// Formats a host for a URL, in which an IPv6 address needs brackets.
fn url_host(host: &str) -> String {
    match host.parse() {
        Ok(IpAddr::V6(address)) => format!("[{address}]"),
        _ => host.to_owned(),
    }
}
