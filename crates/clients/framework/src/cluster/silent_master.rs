//! The detection of a master that does not respond while others do, also behind a load balancer.
//!
//! While a request is pending, a client runs one of the `wait_for_*` methods beside it. If that method finishes first,
//! it returns an address to which the client can send the request again.
//!
//! A *probe* requests the status of a master; a *ping* only shows whether its process responds. A master counts as
//! silent once it has not responded for `HEDGE_DELAY`.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::{ClusterView, HEDGE_DELAY};

/// Every release serves this route, without credentials, rate limit or leader.
const HEALTH: &str = "/health";
const PING_TIMEOUT: Duration = Duration::from_secs(5);

impl ClusterView {
    /// Whether the process at an address responds.
    pub async fn ping(&self, address: &str) -> bool {
        self.http.get(address, HEALTH, PING_TIMEOUT).await.is_ok()
    }

    /// Waits until a ping to `master` has had no answer for `delay`, and another master, asked later, responds
    /// first. Returns the other's address. This singles out a silent master: a slow client or link would delay
    /// both responses, and a slow request would delay neither.
    pub async fn wait_for_faster_master(&self, master: &str, delay: Duration) -> String {
        loop {
            let other = async {
                sleep(delay).await;
                let mut others = self.addresses();
                others.retain(|address| address != master);
                let probe = self.first_response(&others, PING_TIMEOUT).await?;
                probe.is_from_member().then_some(probe.address)
            };
            tokio::select! {
                biased;
                // `master` responds, so it is not silent. A failed ping does not match `true`, and then the wait for
                // `other` continues.
                true = self.ping(master) => {}
                Some(other) = other => return other,
                // No master has responded, so try again.
                else => {}
            }
            sleep(HEDGE_DELAY).await;
        }
    }

    /// Waits until the load balancer at `address` passes some requests to a silent master and others to several that
    /// respond. Returns the leader's address, if that responds too. Never completes if `address` is only another name
    /// of a single master.
    pub async fn wait_for_balancer_bypass(&self, address: &str) -> String {
        let mut has_timed_out = false;
        let mut responders = BTreeSet::new();
        // A balancer that takes the masters in turn passes about two of these probes to each.
        let n_probes = 2 * self.addresses().len();
        for _ in 0..n_probes {
            let probe = self.probe_status(address, PING_TIMEOUT);
            let Ok(probe) = timeout(HEDGE_DELAY, probe).await else {
                has_timed_out = true;
                continue;
            };
            if let Some(status) = self.learn_from(&probe) {
                responders.insert(status.node_id);
            }
            let is_balancer = responders.len() > 1;
            if is_balancer && has_timed_out {
                let leader = self.leader().address;
                if self.responds_promptly(&leader).await {
                    return leader;
                }
            }
            sleep(HEDGE_DELAY / 4).await;
        }
        std::future::pending().await
    }

    /// Waits until a master behind the load balancer at `address` has a leader of a term after `term`. Returns that
    /// leader's address if this client can reach it, and otherwise `address`.
    pub async fn wait_for_newer_leader_via_balancer(&self, address: &str, term: u64) -> String {
        // Long polling is of no use here: the balancer may pass the request to the silent master.
        while self.leader().term <= term {
            sleep(HEDGE_DELAY).await;
            let probe = self.probe_status(address, 2 * HEDGE_DELAY);
            self.learn_from(&probe.await);
        }
        let leader = self.leader().address;
        if self.responds_promptly(&leader).await {
            leader
        } else {
            address.to_owned()
        }
    }

    async fn responds_promptly(&self, address: &str) -> bool {
        timeout(HEDGE_DELAY, self.ping(address)).await == Ok(true)
    }

    /// Waits while `master` would forward to a leader that responds neither to it nor to this client.
    pub async fn await_responsive_leader(&self, master: &str) {
        let started_at = Instant::now();
        while started_at.elapsed() < PING_TIMEOUT {
            let leader = self.leader();
            let is_leader_id_known = leader.node.is_some();
            let would_forward = is_leader_id_known && leader.address != master;
            if !would_forward {
                return;
            }
            // A ping that fails quickly ends the wait too: only silence would stall a request.
            let ping = timeout(HEDGE_DELAY, self.ping(&leader.address)).await;
            let is_leader_silent = ping.is_err();
            if !is_leader_silent {
                return;
            }
            if !self
                .follows_silent_leader(master, started_at.elapsed())
                .await
            {
                return;
            }
        }
    }

    /// Whether `master` reports a leader from which it has not heard for at least `silence`.
    async fn follows_silent_leader(&self, master: &str, silence: Duration) -> bool {
        let probe = self.probe_status(master, HEDGE_DELAY).await;
        let Some(status) = self.learn_from(&probe) else {
            return false;
        };
        let since_contact = status.last_leader_contact_ms.map(Duration::from_millis);
        status.leader.is_some() && since_contact.is_some_and(|elapsed| elapsed >= silence)
    }
}
