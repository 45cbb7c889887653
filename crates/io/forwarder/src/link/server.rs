//! The server through which the process `regency discovery` receives requests from the agents on its machine.
//!
//! That process serves *stable ports*: local ports that forward connections to the instances of an app. Agents request
//! the ports that their tasks need over the *link*, a Unix socket that is named after the cluster.
//!
//! The socket also acts as a lock. If several discovery processes run on one machine, the one that holds the socket
//! serves the stable ports, and the others are *standbys*.

use std::time::{Duration, Instant};

use tokio::net::UnixStream;
use tokio::task::JoinSet;

use super::socket::{self, SocketClaim};
use super::{LinkError, Request, Response};
use crate::metrics;

/// Requests that are read concurrently. Others wait in the backlog.
const READERS_MAX: usize = 32;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct LinkServer {
    cluster: String,
    /// The outcome of the last attempt to bind the socket; `None` before the first.
    claim: Option<SocketClaim>,
    readers: JoinSet<Result<(Request, Responder), LinkError>>,
    last_warning: Option<Instant>,
}

impl LinkServer {
    /// Tries to take the socket of `cluster`, and gives up that of any other.
    pub(crate) async fn claim_socket(&mut self, cluster: &str) {
        if self.is_listening() && self.cluster == cluster {
            return;
        }
        let was_standby = self.is_standby();
        self.readers = JoinSet::new();
        self.cluster = cluster.to_owned();
        self.claim = Some(socket::claim(cluster).await);
        ::metrics::gauge!(metrics::STANDBY).set(u8::from(self.is_standby()));
        if self.is_listening() {
            tracing::info!(cluster_id = cluster, "serving stable ports");
        } else if self.is_standby() && !was_standby {
            tracing::info!(
                cluster_id = cluster,
                "standby: another discovery serves the stable ports"
            );
        }
    }

    pub(crate) fn is_listening(&self) -> bool {
        matches!(self.claim, Some(SocketClaim::Held(_)))
    }

    pub(crate) fn is_standby(&self) -> bool {
        matches!(self.claim, Some(SocketClaim::HeldByOtherDiscovery))
    }

    /// Returns a message for operators if the last attempt to take the socket failed. Being a standby is not a failure.
    pub(crate) fn problem(&self) -> Option<String> {
        let Some(SocketClaim::Failed(error)) = &self.claim else {
            return None;
        };
        Some(format!(
            "cannot listen for agents; look for a process on @regency/discovery/{} with `ss -xap`: {error}",
            self.cluster
        ))
    }

    /// Waits for a request of a trusted process. Cancelling it loses none.
    pub(crate) async fn next_request(&mut self) -> (Request, Responder) {
        loop {
            let Some(SocketClaim::Held(listener)) = &self.claim else {
                return std::future::pending().await;
            };
            tokio::select! {
                accepted = listener.accept(), if self.readers.len() < READERS_MAX => match accepted {
                    Ok((stream, _)) => {
                        let reader = socket::with_timeout(read_request(stream));
                        self.readers.spawn(reader);
                    }
                    Err(error) => {
                        self.warn_throttled(&error);
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(read) = self.readers.join_next() => match read {
                    Ok(Ok(request)) => return request,
                    // A standby connects without a request, to find out who holds the socket.
                    Ok(Err(LinkError::Closed)) => {}
                    Ok(Err(error)) => self.warn_throttled(&error),
                    Err(error) => self.warn_throttled(&error),
                },
            }
        }
    }

    fn warn_throttled(&mut self, error: &impl std::error::Error) {
        if self
            .last_warning
            .is_none_or(|time| time.elapsed() >= WARNING_INTERVAL)
        {
            self.last_warning = Some(Instant::now());
            tracing::warn!(%error, "request of an agent refused");
        }
    }
}

async fn read_request(mut stream: UnixStream) -> Result<(Request, Responder), LinkError> {
    socket::check_peer(&stream).await?;
    Ok((socket::receive(&mut stream).await?, Responder(stream)))
}

/// The connection of an agent that waits for its response.
pub(crate) struct Responder(UnixStream);

impl Responder {
    pub(crate) fn send(mut self, response: Response) {
        tokio::spawn(async move {
            if let Err(error) = socket::with_timeout(socket::send(&mut self.0, &response)).await {
                tracing::debug!(%error, "cannot respond to an agent");
            }
        });
    }
}
