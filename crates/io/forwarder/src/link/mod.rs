//! The link between agents and their discovery: an abstract Unix socket that is named by the cluster id.
//!
//! Its scope is the network namespace, as that of loopback (network_namespaces(7)). A connection carries one
//! [`Request`] and one [`Response`], each as JSON up to the end of its direction. The two sides may be of different
//! releases, so fields are only added.

mod messages;
mod server;
pub(crate) mod socket;

pub use messages::{Gateway, Request, Response, UNBOUND_PORTS_MAX};
pub(crate) use server::LinkServer;
pub use socket::LinkError;

/// Sends a request to the discovery of `cluster` on this machine.
///
/// # Errors
/// When none runs, it is not trusted, or it does not respond within two seconds.
pub async fn query(cluster: &str, request: &Request) -> Result<Response, LinkError> {
    socket::with_timeout(async {
        let mut stream = socket::connect(cluster).await?;
        socket::send(&mut stream, request).await?;
        socket::receive(&mut stream).await
    })
    .await
}
