//! HTTP and TCP connections from the agent to the server that a check probes.
//!
//! An *external* check behaves like a client on another machine: it sends the agent's host name as `Host`, and falls
//! back from loopback to the address that others use. It follows no redirects. A *relay* carries HTTP requests into the
//! network of a Docker container.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use anyhow::Context as _;
use reqwest::header::HOST;
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use tokio::net::TcpStream;

use super::docker_network::{ContainerNetwork, HttpRelay};
use super::plan::{CheckPlan, Probe};

/// The HTTP clients that all checks share.
#[derive(Debug, Clone)]
pub(super) struct HttpClients {
    following_redirects: Client,
    external: Client,
    /// The agent's host name.
    hostname: String,
}

impl HttpClients {
    pub(super) fn new(hostname: String) -> reqwest::Result<Self> {
        let direct_client = |is_external| http_client(None, is_external);
        Ok(Self {
            following_redirects: direct_client(false)?,
            external: direct_client(true)?,
            hostname,
        })
    }
}

/// Checks go to this host and only test that a server responds, so certificates are not verified and no proxy is used.
/// With `socket`, all requests go through it.
pub(super) fn http_client(socket: Option<&Path>, is_external: bool) -> reqwest::Result<Client> {
    let client = Client::builder()
        .no_proxy()
        .redirect(if is_external {
            Policy::none()
        } else {
            Policy::default()
        })
        .danger_accept_invalid_certs(true)
        .pool_max_idle_per_host(0);
    match socket {
        Some(path) => client.unix_socket(path).build(),
        None => client.build(),
    }
}

/// A check tries loopback in the network of its task. An external one then tries the address that others use: that of
/// the container if it has a network, or else the agent's host name.
#[derive(Debug)]
pub(super) struct ProbeRoute {
    clients: HttpClients,
    network: Option<ContainerNetwork>,
    relay: Option<HttpRelay>,
    is_external: bool,
}

impl ProbeRoute {
    pub(super) fn new(
        clients: HttpClients,
        network: Option<ContainerNetwork>,
        plan: &CheckPlan,
    ) -> anyhow::Result<Self> {
        let relay = match (&plan.probe, &network) {
            (Probe::Http(url), Some(network)) => Some(network.http_relay(url, plan.is_external)?),
            _ => None,
        };
        Ok(Self {
            clients,
            network,
            relay,
            is_external: plan.is_external,
        })
    }

    /// Returns the host to try when loopback fails. Only an external check has one.
    fn fallback_host(&self) -> Option<String> {
        if !self.is_external {
            return None;
        }
        match &self.network {
            Some(network) => Some(network.address?.to_string()),
            None => Some(self.clients.hostname.clone()),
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
    /// external check repeats the request at its fallback host. The body is not read; dropping the answer closes the
    /// connection.
    pub(super) async fn get(&self, url: &str) -> anyhow::Result<u16> {
        let url = Url::parse(url)?;
        let error = match self.http_status(self.loopback_client(), &url).await {
            Ok(status) => return Ok(status),
            Err(error) => error,
        };
        let Some(host) = self.fallback_host() else {
            return Err(error).with_context(|| format!("no answer of {url}"));
        };
        let mut fallback_url = url.clone();
        fallback_url.set_host(Some(&url_host(&host)))?;
        let fallback_result = self.http_status(self.direct_client(), &fallback_url).await;
        fallback_result.with_context(|| format!("no answer of {url}, nor of {fallback_url}"))
    }

    async fn http_status(&self, client: &Client, url: &Url) -> reqwest::Result<u16> {
        let mut request = client.get(url.clone());
        if self.is_external {
            let host = url_host(&self.clients.hostname);
            let port = url.port_or_known_default().unwrap_or_default();
            request = request.header(HOST, format!("{host}:{port}"));
        }
        Ok(request.send().await?.status().as_u16())
    }

    /// A container's loopback can be reached only through the relay.
    fn loopback_client(&self) -> &Client {
        match &self.relay {
            Some(relay) => &relay.client,
            None => self.direct_client(),
        }
    }

    fn direct_client(&self) -> &Client {
        if self.is_external {
            &self.clients.external
        } else {
            &self.clients.following_redirects
        }
    }
}

/// Formats a host for a URL, in which an IPv6 address needs brackets.
fn url_host(host: &str) -> String {
    match host.parse() {
        Ok(IpAddr::V6(address)) => format!("[{address}]"),
        _ => host.to_owned(),
    }
}
