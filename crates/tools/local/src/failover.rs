//! Failover measurement from outside, by polling the surviving masters and observing the demo framework.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use regency_client::{Http, MasterStatus, Role};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::demo::SubscriptionTimes;
use crate::polling::status_timeout;

/// Polling interval during a failover: the error of detection and election times.
const PAUSE: Duration = Duration::from_millis(3);

/// One failover, in milliseconds since the leader was killed or frozen.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Failover {
    /// Number of the master that was killed or frozen.
    pub killed: u16,
    /// Whether it was frozen.
    pub frozen: bool,
    /// The new leader.
    pub leader: Option<u64>,
    /// Its term.
    pub term: Option<u64>,
    /// A survivor campaigned, or knew of no leader any more.
    pub detection_ms: Option<u64>,
    /// A survivor knew the new leader.
    pub election_ms: Option<u64>,
    /// The new leader had committed and applied its first entry.
    pub first_commit_ms: Option<u64>,
    /// The framework, subscribed again, was sent offers.
    pub first_offer_ms: Option<u64>,
    /// Every agent was attached to the new leader.
    pub agents_back_ms: Option<u64>,
}

impl Failover {
    /// Titles of [`Self::row`].
    pub(crate) fn header(&self) -> String {
        let fault = if self.frozen { "frozen" } else { "killed" };
        format!(
            "failover  {fault}    leads     term  \
             detection  election  first commit  first offer  agents back  (ms)"
        )
    }

    /// One line of a table.
    pub(crate) fn row(&self, number: usize) -> String {
        format!(
            "{number:<9} {:<9} {:<9} {:<5} {:>9}  {:>8}  {:>12}  {:>11}  {:>11}",
            format!("master {}", self.killed),
            format!("master {}", or_dash(self.leader)),
            or_dash(self.term),
            or_dash(self.detection_ms),
            or_dash(self.election_ms),
            or_dash(self.first_commit_ms),
            or_dash(self.first_offer_ms),
            or_dash(self.agents_back_ms),
        )
    }

    /// The durations in one line.
    pub fn durations_text(&self) -> String {
        format!(
            "detection {} ms, election {} ms, first commit {} ms, first offer {} ms, \
             agents back {} ms",
            or_dash(self.detection_ms),
            or_dash(self.election_ms),
            or_dash(self.first_commit_ms),
            or_dash(self.first_offer_ms),
            or_dash(self.agents_back_ms),
        )
    }

    /// Whether a new leader took over.
    pub(crate) fn has_new_leader(&self) -> bool {
        self.first_commit_ms.is_some()
    }
}

fn or_dash(value: Option<u64>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

impl fmt::Display for Failover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "failover from master {} to master {}: {}",
            self.killed,
            or_dash(self.leader),
            self.durations_text()
        )
    }
}

/// A killed or frozen leader, and the members to observe.
pub(crate) struct FailoverMeasurement<'a> {
    pub(crate) http: &'a Http,
    pub(crate) killed: u16,
    pub(crate) frozen: bool,
    pub(crate) fault_at: Instant,
    /// The term of the failed leader.
    pub(crate) term: u64,
    /// `host:port` of the surviving masters.
    pub(crate) survivors: Vec<String>,
    /// Number of running agents.
    pub(crate) n_agents: u64,
    /// The observations of the demo framework; absent if there is no demo framework.
    pub(crate) subscription_times: Option<watch::Receiver<SubscriptionTimes>>,
}

impl FailoverMeasurement<'_> {
    /// Watches until everything is back, or `limit` has passed since the fault.
    pub(crate) async fn run(mut self, limit: Duration) -> Failover {
        let mut failover = Failover {
            killed: self.killed,
            frozen: self.frozen,
            leader: None,
            term: None,
            detection_ms: None,
            election_ms: None,
            first_commit_ms: None,
            first_offer_ms: None,
            agents_back_ms: None,
        };
        // The index of the new leader in `survivors`. Only it knows its agents, so it alone is polled for as long as it
        // responds as leader: a slow follower must not delay the next request.
        let mut new_leader_index: Option<usize> = None;
        while self.fault_at.elapsed() < limit {
            for (index, address) in self.survivors.iter().enumerate() {
                if new_leader_index.is_some_and(|leader_index| leader_index != index) {
                    continue;
                }
                // Unless this master answers as leader, all survivors are polled again.
                new_leader_index = None;
                if let Ok(status) =
                    MasterStatus::get(self.http, address, status_timeout(self.fault_at)).await
                {
                    record_status(&mut failover, &self, &status, ms(self.fault_at.elapsed()));
                    if status.term > self.term && status.leads() {
                        new_leader_index = Some(index);
                    }
                }
            }
            self.record_first_offer(&mut failover);
            let offers_seen =
                self.subscription_times.is_none() || failover.first_offer_ms.is_some();
            if failover.agents_back_ms.is_some() && offers_seen {
                break;
            }
            sleep(PAUSE).await;
        }
        failover
    }

    fn record_first_offer(&mut self, failover: &mut Failover) {
        let Some(subscription_times) = &mut self.subscription_times else {
            return;
        };
        let subscription_times = *subscription_times.borrow_and_update();
        if let (Some(subscribed), Some(offers)) = (
            subscription_times.subscribed_at,
            subscription_times.first_offers_at,
        ) && subscribed > self.fault_at
        {
            let after = ms(offers.duration_since(self.fault_at));
            failover.first_offer_ms.get_or_insert(after);
        }
    }
}

/// Evaluates the status of one master, `now_ms` after the fault.
fn record_status(
    failover: &mut Failover,
    measurement: &FailoverMeasurement<'_>,
    status: &MasterStatus,
    now_ms: u64,
) {
    let killed = u64::from(measurement.killed);
    let is_later_term = status.term > measurement.term;
    let leader = status.leader.as_ref().map(|leader| leader.id);
    if status.role == Role::Candidate || leader.is_none() || is_later_term {
        failover.detection_ms.get_or_insert(now_ms);
    }
    // In a cluster of one, the killed master itself returns in a later term.
    let is_single_master = measurement.survivors.len() == 1;
    if let Some(leader) = leader
        && is_later_term
        && (leader != killed || is_single_master)
    {
        failover.election_ms.get_or_insert(now_ms);
        let is_newest_term = failover.term.is_none_or(|term| term <= status.term);
        if is_newest_term {
            failover.leader = Some(leader);
            failover.term = Some(status.term);
        }
    }
    if is_later_term && status.leads() {
        // The leader reports how long it has served, which is more exact than the time of this poll.
        let serving_since_ms = now_ms.saturating_sub(status.serving_ms.unwrap_or_default());
        let first_commit = *failover.first_commit_ms.get_or_insert(serving_since_ms);
        // Detection and election precede the first commit, even if a poll saw them only later.
        for earlier_step in [&mut failover.detection_ms, &mut failover.election_ms] {
            *earlier_step = earlier_step.map(|ms| ms.min(first_commit));
        }
        if status.agents_attached >= measurement.n_agents {
            failover.agents_back_ms.get_or_insert(now_ms);
        }
    }
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(text: &str) -> MasterStatus {
        serde_json::from_str(text).expect("a status")
    }

    #[test]
    fn the_steps_are_noted_once_in_the_order_in_which_masters_report_them() {
        let http = Http::default();
        let on = FailoverMeasurement {
            http: &http,
            killed: 1,
            frozen: false,
            fault_at: Instant::now(),
            term: 5,
            survivors: vec!["a".into(), "b".into()],
            n_agents: 2,
            subscription_times: None,
        };
        let mut failover = Failover {
            killed: 1,
            frozen: false,
            leader: None,
            term: None,
            detection_ms: None,
            election_ms: None,
            first_commit_ms: None,
            first_offer_ms: None,
            agents_back_ms: None,
        };
        let responses = [
            r#"{"node_id":2,"term":5,"role":"follower","leader":{"id":1,"http":"x"}}"#,
            r#"{"node_id":2,"term":5,"role":"follower","leader":null}"#,
            r#"{"node_id":3,"term":6,"role":"candidate","leader":null}"#,
            r#"{"node_id":3,"term":6,"role":"leader","leader":{"id":3,"http":"x"}}"#,
            r#"{"node_id":3,"term":6,"role":"leader","leader":{"id":3,"http":"x"},
                "serving":true,"serving_ms":4,"agents_attached":1}"#,
            r#"{"node_id":3,"term":6,"role":"leader","leader":{"id":3,"http":"x"},
                "serving":true,"serving_ms":9,"agents_attached":2}"#,
        ];
        for (i, text) in responses.iter().enumerate() {
            record_status(&mut failover, &on, &status(text), 10 * (i as u64 + 1));
        }
        assert_eq!(
            [
                failover.detection_ms,
                failover.election_ms,
                failover.first_commit_ms,
                failover.agents_back_ms,
                failover.leader,
                failover.term,
            ],
            [Some(20), Some(40), Some(46), Some(60), Some(3), Some(6)]
        );
        assert!(
            failover
                .row(1)
                .starts_with("1         master 1  master 3  6 ")
        );
    }
}
