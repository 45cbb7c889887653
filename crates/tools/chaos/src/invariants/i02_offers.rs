//! Invariant I2: an offer is used at most once, and sent once per stream.
//!
//! To test this, the framework launches some tasks with an offer that it has used before. Such a task must
//! neither be reported as started nor appear in the *ledger*, the file to which each task appends its id.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::history::{FrameworkEventKind, History};

/// States of a task that ran, or may have.
const STARTED_STATES: [&str; 4] = [
    "TASK_STARTING",
    "TASK_RUNNING",
    "TASK_FINISHED",
    "TASK_KILLED",
];

/// A subscription that is in progress when the ACCEPT is answered may contain the offer once more.
const SUBSCRIPTIONS_IN_FLIGHT: u64 = 1;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I2",
        "an offer is used once",
        "An offer is accepted at most once, sent once per stream, and not sent again after it was \
         used",
    );
    let mut tasks_with_reused_offer = BTreeSet::new();
    // Each offer whose launch was answered, with the number of the subscription at that time.
    let mut subscription_by_used_offer: BTreeMap<&str, u64> = BTreeMap::new();
    let mut offer_of_task: BTreeMap<&str, &str> = BTreeMap::new();
    let mut subscription = 0;
    let mut sent_on_stream = BTreeSet::new();
    for event in &history.framework_events {
        match &event.kind {
            FrameworkEventKind::Subscribed { .. } => {
                subscription += 1;
                sent_on_stream.clear();
            }
            FrameworkEventKind::Launching {
                task,
                offer,
                reuses_offer,
                ..
            } => {
                offer_of_task.insert(task, offer);
                if *reuses_offer {
                    tasks_with_reused_offer.insert(task.as_str());
                    verdict.count_check();
                }
            }
            FrameworkEventKind::Launched { task } => {
                if let Some(offer) = offer_of_task.get(task.as_str()) {
                    subscription_by_used_offer
                        .entry(offer)
                        .or_insert(subscription);
                }
            }
            FrameworkEventKind::Offered { offer, .. } => {
                verdict.count_check();
                let is_repeated = !sent_on_stream.insert(offer);
                if is_repeated {
                    verdict.add_violation_about(
                        history,
                        offer,
                        format!("offer {offer} was sent twice on a stream"),
                    );
                }
                if let Some(used_in) = subscription_by_used_offer.get(offer.as_str())
                    && *used_in + SUBSCRIPTIONS_IN_FLIGHT < subscription
                {
                    verdict.add_violation_about(
                        history,
                        offer,
                        format!("offer {offer} was sent again after it was used"),
                    );
                }
            }
            FrameworkEventKind::Updated { task, state, .. }
                if tasks_with_reused_offer.contains(task.as_str())
                    && STARTED_STATES.contains(&state.as_str()) =>
            {
                verdict.add_violation_about(
                    history,
                    task,
                    format!("{task} is {state}, launched with a used offer"),
                );
            }
            _ => {}
        }
    }
    for (task, _) in history.ledger.iter().flatten() {
        if tasks_with_reused_offer.contains(task.as_str()) {
            verdict.add_violation_about(
                history,
                task,
                format!("{task} ran, launched with a used offer"),
            );
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{framework, launched, updated};

    fn offered() -> FrameworkEventKind {
        FrameworkEventKind::Offered {
            offer: "o".to_owned(),
            content: "S1".to_owned(),
        }
    }

    #[test]
    fn a_second_use_must_be_refused_and_a_used_offer_is_gone() {
        let both = || {
            let first = [offered()].into_iter().chain(launched("t", "o", false));
            first.chain(launched("again", "o", true))
        };
        let refused = updated("again", "TASK_LOST", "");
        assert!(check(&framework(both().chain([refused]))).holds());
        let ran = updated("again", "TASK_RUNNING", "u");
        assert_eq!(check(&framework(both().chain([ran]))).n_violations, 1);
        let mut signed = framework(both());
        signed.ledger = Some([("again".to_owned(), 1)].into());
        assert_eq!(check(&signed).n_violations, 1);

        let subscribed = || FrameworkEventKind::Subscribed {
            master: "m".to_owned(),
            framework: "F1".to_owned(),
        };
        let twice = framework([offered(), subscribed(), offered(), offered()]);
        assert_eq!(check(&twice).n_violations, 1, "on one stream");
        let back = framework(both().chain([subscribed(), subscribed(), offered()]));
        assert_eq!(check(&back).n_violations, 1);
    }
}
