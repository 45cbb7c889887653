//! The order in which a request tries the masters: only those that respond, and first the one that did so last.

use std::sync::PoisonError;
use std::time::Duration;

use regency_client::cluster::HEDGE_DELAY;
use tokio::time::timeout;

use crate::client::{ATTEMPT_TIMEOUT, OperatorClient};

/// The reason for a search without any result.
pub(crate) const NO_MASTER: &str = "no master of this cluster is at these addresses";

/// The effect of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// It changes nothing.
    Read,
    /// A change. It goes only to a master that has just responded: a frozen one could carry it out much later.
    Write,
}

/// One round through the masters.
#[derive(Debug)]
pub struct MasterSearch<'a> {
    client: &'a OperatorClient,
    kind: RequestKind,
    remaining: Vec<String>,
    /// Whether this round has tried no master yet.
    is_first_attempt: bool,
    /// Timeout for further masters after one was tried.
    pub(crate) further_masters_timeout: Duration,
    /// The reason why the search found no further master that responds.
    pub failure: Option<String>,
}

impl MasterSearch<'_> {
    /// The next master to try.
    pub async fn next_master(&mut self) -> Option<String> {
        let master = Box::pin(self.find()).await?;
        self.remaining.retain(|address| *address != master);
        self.client.prefer(&master);
        if self.kind == RequestKind::Write {
            // A follower forwards the write, so its leader must not be frozen either.
            Box::pin(self.client.cluster.await_responsive_leader(&master)).await;
        }
        Some(master)
    }

    /// Returns the preferred master, which responded last, or else the first remaining one that responds. If none
    /// responds, it records the reason in `failure` and clears the client's preference.
    async fn find(&mut self) -> Option<String> {
        let is_first_attempt = self.is_first_attempt;
        self.is_first_attempt = false;
        if is_first_attempt && let Some(master) = self.usable_preferred_master().await {
            return Some(master);
        }
        let limit = if is_first_attempt {
            ATTEMPT_TIMEOUT
        } else {
            self.further_masters_timeout
        };
        let cluster = &self.client.cluster;
        let probe = cluster.first_response(&self.remaining, limit).await;
        match probe {
            Some(probe) if probe.has_response() => return Some(probe.address),
            Some(probe) => self.failure = probe.result.err().map(|error| error.to_string()),
            // No address is left, or only those of other clusters. That is a failure only if no master was tried.
            None => self.failure = is_first_attempt.then(|| NO_MASTER.to_owned()),
        }
        // No master served the request, so the next round asks all of them.
        self.client.set_preferred(None);
        None
    }

    /// A read is safe to send without a check. Before a write, a ping must show that the master is not frozen.
    async fn usable_preferred_master(&mut self) -> Option<String> {
        let master = self.client.preferred()?;
        if self.kind == RequestKind::Read
            || timeout(HEDGE_DELAY, self.client.cluster.ping(&master)).await == Ok(true)
        {
            return Some(master);
        }
        // The silent master moves to the end (`true` sorts after `false`).
        self.remaining.sort_by_key(|address| *address == master);
        None
    }
}

impl OperatorClient {
    /// Starts a round through the masters.
    #[must_use]
    pub fn search(&self, kind: RequestKind) -> MasterSearch<'_> {
        MasterSearch {
            client: self,
            kind,
            remaining: self.candidates(),
            is_first_attempt: true,
            further_masters_timeout: Duration::from_secs(1),
            failure: None,
        }
    }

    /// The addresses to try, the preferred one first. A pinned client keeps to the masters that it was given; any
    /// other also tries the members that it has learned of.
    pub(crate) fn candidates(&self) -> Vec<String> {
        let mut addresses = self.masters.clone();
        if !self.is_pinned {
            let members = self.cluster.addresses().into_iter();
            addresses.extend(members.filter(|address| !self.masters.contains(address)));
        }
        let preferred = self.preferred();
        addresses.sort_by_key(|address| Some(address) != preferred.as_ref());
        addresses
    }

    pub(crate) fn preferred(&self) -> Option<String> {
        self.preferred
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub(crate) fn prefer(&self, master: &str) {
        self.set_preferred(Some(master.to_owned()));
    }

    fn set_preferred(&self, master: Option<String>) {
        *self
            .preferred
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = master;
    }
}
