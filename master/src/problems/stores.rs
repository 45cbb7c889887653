//! Problems of the stores of documents: lack of room, history that is pruned for it, and unreadable documents.
//!
//! A *document* is a keyed value in the replicated state. A *store* is the set of documents of one area, such as apps,
//! jobs or secrets, and has a limited capacity.

use std::fmt::Display;

use regency_api::problems::{Problem, ProblemArea};
use regency_types::{ClusterTime, DurationMs};
use regency_workload::store::{Capacity, Store, StoreUsage};

use super::{Observations, problem};
use crate::documents::kind_of;

pub(super) const USED_RATIO_MAX: f64 = 0.85;
/// For how long pruning stays listed.
const PRUNING_LISTED_FOR: DurationMs = DurationMs::from_secs(3600);

/// The leader's observation of one store.
#[derive(Debug)]
pub(super) struct StoreObservation {
    pub(super) store: Store,
    pub(super) usage: StoreUsage,
    pub(super) capacity: Capacity,
    pub(super) last_pruning: Option<ClusterTime>,
}

pub(super) fn problems(observations: &Observations<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for observation in &observations.stores {
        problems.extend(capacity_problems(observation, observations.now));
    }
    for (key, error) in &observations.unreadable_documents {
        problems.push(unreadable_document_problem(key, error));
    }
    problems
}

fn capacity_problems(observation: &StoreObservation, now: ClusterTime) -> Vec<Problem> {
    let mut problems = Vec::new();
    let (area, runbook, content) = match observation.store {
        Store::Services => (
            ProblemArea::Services,
            "documents-fill-up",
            "app definitions",
        ),
        Store::Jobs => (ProblemArea::Jobs, "job-store-fills-up", "jobs and runs"),
        _ => (ProblemArea::Services, "secret-store-fills-up", "secrets"),
    };
    let ratio = observation.usage.total().ratio(observation.capacity.size);
    let users = observation
        .usage
        .describe_largest_users(observation.capacity);
    if ratio > USED_RATIO_MAX {
        let message = format!(
            "the store of {content} is {:.0} % full; {users}",
            ratio * 100.0
        );
        problems.push(problem(area, runbook, "cluster", message));
    }
    let was_pruned_recently = observation
        .last_pruning
        .is_some_and(|time| now.since(time) < PRUNING_LISTED_FOR);
    if was_pruned_recently {
        let message = format!(
            "the store of {content} has lost history for lack of room within the last hour; {users}"
        );
        problems.push(problem(
            area,
            "history-pruned",
            observation.store.name(),
            message,
        ));
    }
    problems
}

fn unreadable_document_problem(key: &str, error: impl Display) -> Problem {
    let (area, runbook) = match kind_of(key).map(|kind| kind.store) {
        Some(Store::Services) => (ProblemArea::Services, "service-set-aside"),
        Some(Store::Jobs) => (ProblemArea::Jobs, "job-set-aside"),
        _ => (ProblemArea::Masters, "document-unreadable"),
    };
    problem(
        area,
        runbook,
        key,
        format!("the leader cannot read {key}: {error}"),
    )
}
