//! Detection of a leader that no agent reaches, while agents do reach other masters.
//!
//! Each master counts the attach requests that it gets. An agent that reaches the leader asks a follower once; one that
//! does not keeps asking. Dead agents ask no master, and so cause no transfer of leadership.

use std::collections::BTreeMap;

use regency_types::NodeId;

/// The leader is isolated only if a follower's count keeps rising for this long. That is more than the 2.5 s by which
/// a count may reach the leader late.
const REDIRECTING_MIN_MS: u64 = 3_500;
/// After this long without a request, the earlier ones no longer count. An agent may wait 8 s for each silent master.
const REQUEST_GAP_MAX_MS: u64 = 45_000;
/// The target of a transfer must have served agents for this long before it may make the next one.
const SERVED_BEFORE_TRANSFER_MIN_MS: u64 = 60_000;

/// The leader's observations at one moment.
#[derive(Debug, Clone, Default)]
pub struct IsolationSample {
    /// Monotonic time.
    pub now_ms: u64,
    /// Whether an agent is attached.
    pub has_agents: bool,
    /// The count of attach requests at the leader.
    pub own_requests: u64,
    /// The same at each other voter that could lead.
    pub requests: BTreeMap<NodeId, u64>,
    /// Whether this term began because the previous leader was isolated.
    pub follows_transfer: bool,
}

/// The finding that agents reach another master and not the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Isolation {
    /// The master that they reach most often.
    pub reached: NodeId,
    /// Whether to transfer leadership to it; not if the last transfer did not help.
    pub may_transfer: bool,
}

/// The requests at one follower since an agent last reached the leader.
#[derive(Debug)]
struct Redirects {
    first_ms: u64,
    last_ms: u64,
    count: u64,
}

/// The detector of one term.
#[derive(Debug, Default)]
pub struct IsolationDetector {
    previous: IsolationSample,
    redirects: BTreeMap<NodeId, Redirects>,
    /// The total time for which this leader has had agents attached.
    served_ms: u64,
}

impl IsolationDetector {
    /// Takes the next sample, and returns a finding if the leader is isolated.
    pub fn observe(&mut self, sample: &IsolationSample) -> Option<Isolation> {
        let now_ms = sample.now_ms;
        let previous = std::mem::replace(&mut self.previous, sample.clone());
        if sample.has_agents && previous.has_agents {
            self.served_ms += now_ms.saturating_sub(previous.now_ms);
        }
        let is_leader_reached = sample.has_agents || sample.own_requests != previous.own_requests;
        if is_leader_reached {
            self.redirects.clear();
            return None;
        }
        self.count_redirects(&previous, sample);
        let lasting = self
            .redirects
            .iter()
            .filter(|(_, redirects)| redirects.last_ms >= redirects.first_ms + REDIRECTING_MIN_MS);
        let (reached, _) = lasting.max_by_key(|(_, redirects)| redirects.count)?;
        Some(Isolation {
            reached: *reached,
            may_transfer: !sample.follows_transfer
                || self.served_ms >= SERVED_BEFORE_TRANSFER_MIN_MS,
        })
    }

    /// Drops outdated counts, and adds the requests that each follower got between two samples.
    fn count_redirects(&mut self, previous: &IsolationSample, sample: &IsolationSample) {
        let now_ms = sample.now_ms;
        self.redirects.retain(|node, redirects| {
            sample.requests.contains_key(node)
                && now_ms.saturating_sub(redirects.last_ms) <= REQUEST_GAP_MAX_MS
        });
        for (node, count) in &sample.requests {
            let n_new = previous
                .requests
                .get(node)
                .map_or(0, |before| count.saturating_sub(*before));
            if n_new > 0 {
                let redirects = self.redirects.entry(*node).or_insert(Redirects {
                    first_ms: now_ms,
                    last_ms: now_ms,
                    count: 0,
                });
                redirects.last_ms = now_ms;
                redirects.count = redirects.count.saturating_add(n_new);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first finding within five minutes, with its second. Unless `change` says otherwise, agents keep asking
    /// master 2, and less often master 3.
    fn first_finding(change: impl Fn(u64, &mut IsolationSample)) -> Option<(u64, u64, bool)> {
        let mut detector = IsolationDetector::default();
        (0..300).find_map(|second| {
            let mut sample = IsolationSample {
                now_ms: second * 1000,
                requests: [(NodeId(2), second * 5), (NodeId(3), second)].into(),
                ..IsolationSample::default()
            };
            change(second, &mut sample);
            let found = detector.observe(&sample)?;
            Some((second, found.reached.0, found.may_transfer))
        })
    }

    #[test]
    fn leadership_goes_to_the_master_that_most_agents_reach() {
        assert_eq!(first_finding(|_, _| {}), Some((5, 2, true)));
    }

    #[test]
    fn a_leader_that_one_agent_reaches_stays() {
        assert_eq!(first_finding(|_, it| it.has_agents = true), None);
        assert_eq!(
            first_finding(|second, it| it.own_requests = second / 2),
            None
        );
    }

    #[test]
    fn dead_agents_and_single_requests_cause_no_transfer() {
        assert_eq!(
            first_finding(|_, it| it.requests = [(NodeId(2), 900)].into()),
            None
        );
        assert_eq!(
            first_finding(|second, it| it.requests = [(NodeId(2), second / 60)].into()),
            None
        );
    }

    #[test]
    fn a_transfer_is_repeated_only_if_it_had_helped() {
        for (served_s, may_transfer) in [(1, false), (10, false), (100, true)] {
            let found = first_finding(|second, it| {
                it.follows_transfer = true;
                it.has_agents = second < served_s;
            });
            assert_eq!(found, Some((served_s + 4, 2, may_transfer)));
        }
    }
}
