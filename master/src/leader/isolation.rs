//! The transfer of leadership away from a master that no agent reaches; the decisions are made in
//! [`regency_leader_core::isolation`]. Unlike the leader's duties, it outlives a term, because it must see which term
//! follows a transfer.
//!
//! Each master counts the requests of agents to attach, and reports the count. A leader is *isolated* if agents reach
//! another master, but none reaches the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use regency_leader_core::isolation::{IsolationDetector, IsolationSample};
use regency_raft_store::MemberError;
use regency_types::NodeId;
use tokio::time::sleep;

use super::{Leader, LeaderWatch};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// Pause after a transfer that failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The keys of the two numbers in the process report, which each master sends to the leader.
const ATTACH_REQUESTS: &str = "attach-requests";
const SUCCESSOR_TERM: &str = "isolation-successor-term";

/// The numbers that each master reports to the leader for this decision.
#[derive(Debug, Default)]
pub(crate) struct AgentReachability {
    attach_requests: AtomicU64,
    /// The term that began with this master's last transfer; 0 before any. From it, the next leader learns that its own
    /// term follows a transfer. That leader must then serve agents for a while before it may transfer again.
    successor_term: AtomicU64,
}

impl AgentReachability {
    pub(crate) fn count_request(&self) {
        self.attach_requests.fetch_add(1, Relaxed);
    }

    /// The counters as entries of this master's process report.
    pub(crate) fn notices(&self) -> [(&'static str, String); 2] {
        [
            (
                ATTACH_REQUESTS,
                self.attach_requests.load(Relaxed).to_string(),
            ),
            (
                SUCCESSOR_TERM,
                self.successor_term.load(Relaxed).to_string(),
            ),
        ]
    }
}

/// Runs until this master stops.
pub(crate) async fn monitor(mut leaders: LeaderWatch, reachability: Arc<AgentReachability>) {
    loop {
        let leader = leaders.borrow_and_update().clone();
        if let Some(leader) = leader {
            monitor_term(&leader, &reachability).await;
        }
        if leaders.changed().await.is_err() {
            return;
        }
    }
}

async fn monitor_term(leader: &Leader, reachability: &AgentReachability) {
    let mut detector = IsolationDetector::default();
    let mut pause = SAMPLE_INTERVAL;
    loop {
        tokio::select! {
            biased;
            () = leader.term_ended() => return,
            () = sleep(pause) => {}
        }
        pause = SAMPLE_INTERVAL;
        // An overloaded leader does not count as isolated, because agents may be waiting in its queues.
        let isolation = detector
            .observe(&sample(leader, reachability))
            .filter(|_| leader.overload().is_none());
        leader
            .reachable_master
            .send_replace(isolation.map(|it| it.reached));
        if let Some(isolation) = isolation.filter(|it| it.may_transfer) {
            transfer(leader, reachability, isolation.reached).await;
            pause = RETRY_INTERVAL;
        }
    }
}

/// Collects the counts of attach requests of this leader, and of each other master that could lead.
fn sample(leader: &Leader, reachability: &AgentReachability) -> IsolationSample {
    let consensus = &leader.consensus;
    let mut sample = IsolationSample {
        now_ms: leader.clock.monotonic_ms(),
        has_agents: leader.attachments.n_attached() > 0,
        own_requests: reachability.attach_requests.load(Relaxed),
        ..IsolationSample::default()
    };
    for member in consensus.members().members {
        let report = consensus.process_report(member.node).unwrap_or_default();
        let number = |kind: &str| report.notices.get(kind)?.parse::<u64>().ok();
        sample.follows_transfer |= number(SUCCESSOR_TERM) == Some(leader.term.0);
        let could_lead = member.voter && member.alive == Some(true) && member.fault.is_none();
        if could_lead
            && member.node != consensus.node()
            && let Some(count) = number(ATTACH_REQUESTS)
        {
            sample.requests.insert(member.node, count);
        }
    }
    sample
}

async fn transfer(leader: &Leader, reachability: &AgentReachability, target: NodeId) {
    tracing::warn!(
        to = target.0,
        "no agent reaches this leader; transferring leadership; check the firewall of --agent-port"
    );
    let result = leader.consensus.transfer_leadership(Some(target)).await;
    // A transfer that timed out may still take effect.
    if matches!(result, Ok(_) | Err(MemberError::NotHandedOver(_))) {
        // This master may not have seen the new term yet, which is at least the next one.
        let term = leader.consensus.leadership().borrow().term;
        reachability
            .successor_term
            .store(term.0.max(leader.term.0 + 1), Relaxed);
    }
    if let Err(error) = result {
        tracing::warn!(to = target.0, %error, "leadership transfer failed");
    }
}
