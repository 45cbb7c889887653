//! Invariant I4: status updates are delivered in order until they are acknowledged, and never after that.
//!
//! An update is identified by its uuid. The framework's subscriptions are numbered in their order; each new one
//! must bring all unacknowledged updates again. After a terminal state, a task must report no other kind of state.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::history::{FrameworkEventKind, History};

/// A subscription that is in progress when the acknowledgement is answered may contain the update once more.
const SUBSCRIPTIONS_IN_FLIGHT: u64 = 1;

struct UnacknowledgedUpdate<'a> {
    task: &'a str,
    /// The subscription on which it was last received.
    received_in: u64,
}

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I4",
        "updates are repeated until acknowledged",
        "An update is repeated until it is acknowledged, and not sent on later subscriptions; only \
         then follows the next one of the task",
    );
    // Updates whose acknowledgement was answered, and on which subscription.
    let mut acknowledged: BTreeMap<&str, u64> = BTreeMap::new();
    let mut unacknowledged: BTreeMap<&str, UnacknowledgedUpdate<'_>> = BTreeMap::new();
    let mut ended_tasks: BTreeSet<&str> = BTreeSet::new();
    let mut subscription = 0;
    for event in &history.framework_events {
        match &event.kind {
            FrameworkEventKind::Subscribed { .. } => subscription += 1,
            FrameworkEventKind::Acknowledged { uuid, .. } => {
                acknowledged.entry(uuid).or_insert(subscription);
                unacknowledged.remove(uuid.as_str());
            }
            FrameworkEventKind::Updated {
                task,
                state,
                terminal,
                uuid,
            } if !uuid.is_empty() => {
                verdict.count_check();
                let acknowledged_in = acknowledged.get(uuid.as_str());
                let is_too_late = acknowledged_in
                    .is_some_and(|number| *number + SUBSCRIPTIONS_IN_FLIGHT < subscription);
                if is_too_late {
                    verdict.add_violation_about(
                        history,
                        task,
                        format!(
                            "{state} of {task} ({uuid}) was sent again after it was acknowledged"
                        ),
                    );
                }
                if acknowledged_in.is_none() {
                    unacknowledged.insert(
                        uuid,
                        UnacknowledgedUpdate {
                            task,
                            received_in: subscription,
                        },
                    );
                }
                if ended_tasks.contains(task.as_str()) && !*terminal {
                    verdict.add_violation_about(
                        history,
                        task,
                        format!("{task} is {state} after a terminal state"),
                    );
                }
                if *terminal {
                    ended_tasks.insert(task);
                }
            }
            _ => {}
        }
    }
    for (uuid, UnacknowledgedUpdate { task, received_in }) in unacknowledged {
        // If the cluster has not recovered, the update may still be on its way.
        if received_in < subscription && history.healed_after_ms.is_some() {
            verdict.add_violation_about(
                history,
                task,
                format!("an unacknowledged update of {task} ({uuid}) was not sent again"),
            );
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{framework, updated};

    fn acknowledged(uuid: &str) -> FrameworkEventKind {
        FrameworkEventKind::Acknowledged {
            task: "t".to_owned(),
            uuid: uuid.to_owned(),
        }
    }

    fn subscribed() -> FrameworkEventKind {
        FrameworkEventKind::Subscribed {
            master: "m".to_owned(),
            framework: "F1".to_owned(),
        }
    }

    fn n_violations(events: impl IntoIterator<Item = FrameworkEventKind>) -> u64 {
        check(&framework(events)).n_violations
    }

    #[test]
    fn an_update_is_repeated_until_it_is_acknowledged() {
        let runs = || updated("t", "TASK_RUNNING", "r");
        let good = [
            subscribed(),
            runs(),
            subscribed(),
            runs(),
            acknowledged("r"),
        ];
        assert_eq!(n_violations(good), 0);
        let lost = [subscribed(), runs(), subscribed()];
        assert_eq!(n_violations(lost), 1, "lost by a failover");
        let again = [
            subscribed(),
            runs(),
            acknowledged("r"),
            subscribed(),
            subscribed(),
            runs(),
        ];
        assert_eq!(n_violations(again), 1, "sent again");
        let undead = [
            subscribed(),
            updated("t", "TASK_FINISHED", "f"),
            acknowledged("f"),
            runs(),
            acknowledged("r"),
        ];
        assert_eq!(n_violations(undead), 1, "after a terminal state");
    }
}
