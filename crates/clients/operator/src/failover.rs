//! The ways in which the operator client stops waiting for a master that is silent, or was replaced as the leader.
//!
//! A frozen master accepts connections and never responds. Instead of waiting for a timeout, the client pings it and
//! the other masters, and watches for a leader of a later term. The watch begins after `WATCH_DELAY`, by which time
//! most requests are answered. What the client does next depends on the work:
//!
//! - [`OperatorClient::hedge`] is for a request that may be repeated. It sends a second copy elsewhere.
//! - [`OperatorClient::cancel_if_master_silent`] gives up work that is tied to one master, such as reading a stream.
//! - [`OperatorClient::cancel_if_leader_replaced`] gives up a request that must not be repeated.
//!
//! For example, a read goes to master 1, which is frozen. After `HEDGE_DELAY`, master 2 has responded to a ping and
//! master 1 has not. The read is also sent to master 2, and later requests go there first.
//!
//! If the client was given a single address that no master advertises, that address may be a load balancer. A ping to
//! it can reach another master than the request did, so this case has additional rules.
//!
//! A *pinned* client must use only the addresses that it was given, and never sends a second copy.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use regency_client::cluster::{HEDGE_DELAY, WATCH_DELAY};
use tokio::time::{sleep, timeout};

use crate::client::OperatorClient;
use crate::search::RequestKind;

/// Time for which a response is still awaited after its master was replaced.
const RESPONSE_GRACE: Duration = Duration::from_secs(2);
/// Silence after which a master is abandoned. It is longer than `HEDGE_DELAY`, since work in progress is lost.
const SILENCE_MAX: Duration = Duration::from_millis(500);

/// A master is silent while others respond.
#[derive(Debug, thiserror::Error)]
#[error("no response from {0}, although other masters respond")]
pub struct MasterSilent(String);

/// A request that must not be repeated was not answered before the leader changed.
#[derive(Debug, thiserror::Error)]
#[error("the leader stopped responding, and {0} leads now")]
pub struct LeaderReplaced(String);

/// The result of a request that may have gone to two masters.
#[derive(Debug)]
pub struct Hedged<T> {
    /// The master that the result is from.
    pub master: String,
    /// The successful result, if either copy of the request had one.
    pub result: T,
    /// Whether a second copy was sent, so that the copy without a result here may also have been carried out.
    pub was_repeated: bool,
}

impl OperatorClient {
    /// Sends a repeatable request to `master`, and also to a second one if that is silent or a newer leader serves.
    /// The first request stays open, because its master may only be slow.
    pub async fn hedge<T, F: Future<Output = T>>(
        &self,
        master: &str,
        kind: RequestKind,
        send: impl Fn(String) -> F,
        is_success: impl Fn(&T) -> bool,
    ) -> Hedged<T> {
        if kind == RequestKind::Read {
            self.schedule_refresh(master);
        }
        let mut first = Box::pin(send(master.to_owned()));
        let other = tokio::select! {
            biased;
            result = &mut first => return Hedged { master: master.to_owned(), result, was_repeated: false },
            other = Box::pin(self.wait_for_alternative(master, kind)) => other,
        };
        let mut second = Box::pin(send(other.clone()));
        // Both copies are in flight. If the one that finishes earlier succeeds, its result is returned. If it fails,
        // the remaining copy may get `RESPONSE_GRACE` to finish.
        let (source, result) = tokio::select! {
            biased;
            result = &mut first => {
                // The original master was already suspected, so any result of the other master is preferred to its
                // failure.
                if !is_success(&result)
                    && let Ok(later) = timeout(RESPONSE_GRACE, second).await
                {
                    (other.as_str(), later)
                } else {
                    (master, result)
                }
            }
            result = &mut second => {
                let late_result = if is_success(&result) {
                    None
                } else if other == master {
                    // Both copies went to one address, such as a load balancer, so the later result counts.
                    timeout(RESPONSE_GRACE, first).await.ok()
                } else if kind == RequestKind::Write {
                    // The second copy may have been refused only because the first was carried out.
                    timeout(RESPONSE_GRACE, first).await.ok().filter(&is_success)
                } else {
                    // A read changes nothing, so the first copy cannot have caused this failure, and is not awaited.
                    None
                };
                match late_result {
                    Some(later) => (master, later),
                    None => (other.as_str(), result),
                }
            }
        };
        self.prefer(source);
        Hedged {
            master: source.to_owned(),
            result,
            was_repeated: true,
        }
    }

    /// Refreshes the list of masters in the background. A command that polls needs this, because each of its requests
    /// ends before the watch begins.
    fn schedule_refresh(&self, master: &str) {
        if self.is_pinned {
            return;
        }
        let was_scheduled = self.is_refresh_scheduled.swap(true, Relaxed);
        if was_scheduled {
            return;
        }
        let cluster = self.cluster.clone();
        let master = master.to_owned();
        let is_scheduled = Arc::clone(&self.is_refresh_scheduled);
        tokio::spawn(async move {
            cluster.refresh_members_after_interval(&master).await;
            is_scheduled.store(false, Relaxed);
        });
    }

    /// Waits for a reason to send a request elsewhere, and returns where.
    async fn wait_for_alternative(&self, master: &str, kind: RequestKind) -> String {
        if self.is_pinned {
            return pending().await;
        }
        let mut leader = self.cluster.leader();
        let term = leader.term;
        // Others would forward a write to the same leader, and double its load.
        let may_use_other_master = kind == RequestKind::Read || leader.address != master;
        // Pings say nothing about the master that a load balancer chose for the request.
        let may_be_load_balancer = self.cluster.may_be_load_balancer(master);
        sleep(WATCH_DELAY).await;
        let newer = async {
            loop {
                let had_leader = leader.node.is_some();
                leader = self.cluster.newer_leader(&leader).await;
                // If no leader was known, finding `master` itself as the leader is no news. After a real change the
                // request is sent again even to `master`, whose first copy may be stuck at the old leader.
                if had_leader || leader.address != master {
                    return leader.address.clone();
                }
            }
        };
        tokio::select! {
            biased;
            // A newer leader was elected.
            leader = newer => leader,
            // Another master responds to a ping while `master` does not.
            other = self.cluster.wait_for_faster_master(master, HEDGE_DELAY), if may_use_other_master => other,
            // The load balancer passes some requests to a silent master, so the leader is addressed directly.
            leader = self.cluster.wait_for_balancer_bypass(master), if may_be_load_balancer => leader,
            // A master behind the load balancer reports a newer leader. The route is that leader's address if the
            // client can reach it, and otherwise the load balancer's address.
            route = self.cluster.wait_for_newer_leader_via_balancer(master, term), if may_be_load_balancer => route,
            // As a last resort, a read goes to the load balancer again, which may choose another master.
            () = sleep(SILENCE_MAX), if may_be_load_balancer && kind == RequestKind::Read => master.to_owned(),
        }
    }

    /// Waits until `master` is silent while other masters respond. Later requests then go to one of those.
    pub async fn silence(&self, master: &str) -> MasterSilent {
        let silence_max = self.tolerated_silence(master);
        let leader = self.cluster.leader();
        let is_leader = leader.address == master;
        // Keeps the list of masters current while `master` is a follower. For a leader, `successor` does that.
        let refreshes = async {
            loop {
                self.cluster.refresh_members_after_interval(master).await;
            }
        };
        let successor = async {
            sleep(WATCH_DELAY).await;
            let newer = self.cluster.newer_leader(&leader).await;
            // A replaced leader that still responds is not silent.
            if !self.cluster.may_be_load_balancer(master)
                && timeout(WATCH_DELAY, self.cluster.ping(master)).await == Ok(true)
            {
                return pending().await;
            }
            newer.address
        };
        let other = tokio::select! {
            other = self.cluster.wait_for_faster_master(master, silence_max) => other,
            other = successor, if is_leader => other,
            never = refreshes, if !is_leader => never,
        };
        self.prefer(&other);
        MasterSilent(master.to_owned())
    }

    /// The time for which `master` may be silent before it is abandoned.
    fn tolerated_silence(&self, master: &str) -> Duration {
        let silence_max = if self.was_passed_over(master) {
            HEDGE_DELAY
        } else {
            SILENCE_MAX
        };
        // Connecting to a distant master can take longer than that. The election timeout that the masters report
        // grows with the distance between them, so it serves as a lower bound.
        silence_max.max(self.cluster.election_timeout())
    }

    /// Whether an earlier search has already waited for `master` in vain: it is the first address, and yet another
    /// one is preferred.
    fn was_passed_over(&self, master: &str) -> bool {
        let is_first_address = self
            .cluster
            .addresses()
            .first()
            .is_some_and(|first| first == master);
        is_first_address
            && self
                .preferred()
                .is_some_and(|preferred| preferred != master)
    }

    /// Runs `work`, which waits for `master`, and cancels it if [`Self::silence`] finds that master silent.
    pub async fn cancel_if_master_silent<T>(
        &self,
        master: &str,
        work: impl Future<Output = T>,
    ) -> Result<T, MasterSilent> {
        tokio::select! {
            biased;
            result = work => Ok(result),
            silent = Box::pin(self.silence(master)) => Err(silent),
        }
    }

    /// Runs `work`, which must not be repeated, until two seconds after the leader that was last seen is replaced.
    pub async fn cancel_if_leader_replaced<T>(
        &self,
        work: impl Future<Output = T>,
    ) -> Result<T, LeaderReplaced> {
        let leader = self.cluster.leader();
        let newer = async {
            sleep(WATCH_DELAY).await;
            self.cluster.newer_leader(&leader).await
        };
        // The masters only forward a request for a peer, which is another cluster. That cluster's leader carries it
        // out, so a change of the leader that this client watches is no reason to give up.
        let depends_on_known_leader = leader.node.is_some() && !self.is_for_peer();
        let mut work = pin!(work);
        let newer = tokio::select! {
            biased;
            result = &mut work => return Ok(result),
            newer = newer, if depends_on_known_leader => newer,
        };
        let result = timeout(RESPONSE_GRACE, work).await;
        result.map_err(|_elapsed| LeaderReplaced(newer.address))
    }
}
