//! The client's watch for a newer leader. It runs while the client is subscribed, or waits for a leader to answer.
//!
//! The client sends a *poll* to each of the other masters: a status request that the master holds until it knows a
//! leader of a later term. Meanwhile the client refreshes its list of members, so that new masters are polled too.
//!
//! A follower that names a new leader is only a hint. That *reported leader* is then asked directly, and the watch
//! ends when a master itself confirms that it leads.

use std::collections::BTreeSet;
use std::time::Duration;

use regency_api::routes::STATUS;
use regency_api::status::Status;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::{ClusterView, Leader, MEMBERS_MAX, Probe};

/// The time for which a call to the leader may go unanswered before the client starts the watch. Most calls are
/// answered by then, and no silent leader is replaced much sooner.
pub const WATCH_DELAY: Duration = Duration::from_millis(100);
/// Masters hold a request for 20 seconds.
const POLL_TIMEOUT: Duration = Duration::from_secs(25);
/// The poll interval for a master that is down or is at its limit of held requests.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The poll interval for a server that responds without a status of this cluster.
const REFUSED_INTERVAL: Duration = Duration::from_secs(2);
/// Interval for refreshing the members. A long poll would report a change only after 20 seconds, and the polled masters
/// may be gone.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(5);

/// One request of a watch.
struct TermPoll {
    /// The master holds the request until it has a leader of a later term than this.
    after_term: u64,
    /// The time at which the request is sent.
    send_at: Instant,
    /// Whether the request is sent again after its response.
    repeats: bool,
}

impl TermPoll {
    fn repeating(after_term: u64) -> Self {
        Self {
            after_term,
            send_at: Instant::now(),
            repeats: true,
        }
    }

    fn once(after_term: u64) -> Self {
        Self {
            repeats: false,
            ..Self::repeating(after_term)
        }
    }

    async fn send(self, cluster: ClusterView, address: String) -> (Self, Probe) {
        sleep_until(self.send_at).await;
        let path = format!("{STATUS}?after_term={}", self.after_term);
        (self, cluster.probe(address, path, POLL_TIMEOUT).await)
    }
}

impl Leader {
    /// Whether the master at `address` is another one than this leader, and leads in a later term.
    fn is_replaced_by(&self, address: &str, status: &Status) -> bool {
        let advertised = status
            .leader
            .as_ref()
            .map_or(address, |leader| leader.http.as_str());
        let is_same_master = match self.node {
            Some(node) => node == status.node_id,
            None => self.address == address || self.address == advertised,
        };
        status.leads() && status.term > self.term && !is_same_master
    }
}

impl ClusterView {
    /// Waits for the interval of refreshes, and then reads the members from the master at `address`.
    pub async fn refresh_members_after_interval(&self, address: &str) {
        sleep(MEMBERS_INTERVAL).await;
        let probe = self.probe_status(address, POLL_TIMEOUT);
        self.learn_from(&probe.await);
    }

    /// Waits until another master of this cluster itself reports that it serves in a later term than `current`.
    pub async fn newer_leader(&self, current: &Leader) -> Leader {
        let mut watch = TermWatch::new(self, current);
        let mut member_refresh = Box::pin(self.refresh_members_after_interval(&current.address));
        loop {
            watch.poll_new_masters();
            let finished = tokio::select! {
                biased;
                Some(finished) = watch.polls.join_next() => finished,
                // The address is empty if the caller knows no leader yet.
                () = &mut member_refresh, if !current.address.is_empty() => {
                    member_refresh.set(self.refresh_members_after_interval(&current.address));
                    continue;
                }
                // There is no master to ask, so no leader can be found.
                else => return std::future::pending().await,
            };
            let (mut poll, probe) = match finished {
                Ok(finished) => finished,
                Err(error) => {
                    tracing::warn!(%error, "cannot watch master");
                    continue;
                }
            };
            if let Some(leader) = watch.handle_response(&mut poll, &probe) {
                return leader;
            }
            if poll.repeats {
                watch.repeat_if_still_known(poll, probe.address);
            }
        }
    }
}

/// The polls that wait for a successor of `current`.
struct TermWatch<'a> {
    cluster: &'a ClusterView,
    current: &'a Leader,
    polls: JoinSet<(TermPoll, Probe)>,
    /// The addresses that need no new poll.
    watched: BTreeSet<String>,
    /// The leader of the latest term that is known so far.
    reported_leader: Leader,
}

impl<'a> TermWatch<'a> {
    fn new(cluster: &'a ClusterView, current: &'a Leader) -> Self {
        let mut watched = BTreeSet::new();
        // The current leader's address is polled only if it may also lead to the other masters.
        if !cluster.may_be_load_balancer(&current.address) {
            watched.insert(current.address.clone());
        }
        Self {
            cluster,
            current,
            polls: JoinSet::new(),
            watched,
            reported_leader: current.clone(),
        }
    }

    /// Starts a poll for each master that has none, up to a limit.
    fn poll_new_masters(&mut self) {
        let mut addresses = self.cluster.addresses();
        if self.reported_leader.term > self.current.term {
            addresses.push(self.reported_leader.address.clone());
        }
        for address in addresses {
            let has_room = self.watched.len() <= self.cluster.configured.len() + MEMBERS_MAX;
            if has_room && self.watched.insert(address.clone()) {
                self.start(TermPoll::repeating(self.current.term), address);
            }
        }
    }

    /// Returns the new leader if the response confirms one. Otherwise prepares `poll` for its next request.
    fn handle_response(&mut self, poll: &mut TermPoll, probe: &Probe) -> Option<Leader> {
        let Some(status) = self.cluster.learn_from(probe) else {
            poll.send_at += if probe.has_response() {
                REFUSED_INTERVAL
            } else {
                POLL_INTERVAL
            };
            return None;
        };
        let is_replaced = self.current.is_replaced_by(&probe.address, status);
        match Leader::from_status(&probe.address, status) {
            Some(leader) if is_replaced => return Some(leader),
            // Only a hint. This master is polled again without a pause, now for a still later term.
            Some(leader) if leader.term > poll.after_term => {
                poll.after_term = leader.term;
                self.verify_hint(leader);
            }
            // The interval counts from the last request, so a master that has held it is polled again immediately.
            _ => poll.send_at += POLL_INTERVAL,
        }
        None
    }

    /// Polls a newly reported leader now, because its regular poll may be paused, or on a dead connection.
    fn verify_hint(&mut self, leader: Leader) {
        if leader.term > self.reported_leader.term {
            // Given the term before its own, it responds as soon as it leads.
            self.start(TermPoll::once(leader.term - 1), leader.address.clone());
            self.reported_leader = leader;
        }
    }

    fn repeat_if_still_known(&mut self, mut poll: TermPoll, address: String) {
        if address == self.reported_leader.address || self.cluster.addresses().contains(&address) {
            // The next interval would otherwise count from a time in the past.
            poll.send_at = poll.send_at.max(Instant::now());
            self.start(poll, address);
        } else {
            self.watched.remove(&address);
        }
    }

    fn start(&mut self, poll: TermPoll, address: String) {
        self.polls.spawn(poll.send(self.cluster.clone(), address));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_another_master_that_serves_in_a_later_term_replaces_a_leader() {
        for known_node in [Some(1), None] {
            let current = Leader {
                address: "m1:5050".to_owned(),
                term: 4,
                node: known_node,
            };
            for (node, term, serving, expected) in [
                (2, 5, true, true),
                (2, 5, false, false),
                (2, 3, true, false),
                (1, 5, true, false),
            ] {
                let json = json!({"node_id": node, "term": term, "role": "leader", "serving": serving,
                    "leader": {"id": node, "http": format!("m{node}:5050")}});
                let status: Status = serde_json::from_value(json).unwrap();
                assert_eq!(current.is_replaced_by("alias:5050", &status), expected);
            }
        }
    }
}
