//! The handler of ACCEPT: validates and consumes offers, launches tasks, and applies operations on resources.
//!
//! A consumed offer is remembered with a digest of the call and the call's *verdict*, its outcome or refusal. That is
//! how a retry is recognized. Resources that the call leaves unused get a decline filter.
//!
//! To *convert* resources is to change their reservations or volumes.

pub(crate) mod cx;
mod group;
mod launch;

use std::sync::Arc;

use regency_resources::Resources;
use regency_types::TaskState;

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{AcceptOffers, LaunchSpec, Operation};
use crate::commands::accept::cx::AcceptCx;
use crate::commands::offer::reoffer_effects;
use crate::commands::{filter, operation};
use crate::effect::Effect;
use crate::model::{Consumption, Framework, MasterStatus, Offer, OperationOutcome, StatusReason};
use crate::outcome::{Outcome, Refusal};
use crate::state::State;

/// Consumes offers. A retry of a call that was applied gets the first verdict and does nothing.
pub(crate) fn accept(state: &mut State, command: &AcceptOffers) -> ApplyResult {
    let Some(framework) = state.frameworks.get(&command.framework).cloned() else {
        return Refusal::FrameworkUnknown(command.framework.clone()).into();
    };
    if let Some(verdict) = earlier_verdict(state, command) {
        return ApplyResult {
            verdict,
            effects: Vec::new(),
            operations: Vec::new(),
        };
    }
    let offers = match validate_offers(state, &framework, command) {
        Ok(offers) => offers,
        Err(error) => return refuse_all(state, command, error.to_string()),
    };
    let agent = offers[0].agent.clone();
    let role = offers[0].role.clone();
    let mut remaining = Resources::default();
    for offer in &offers {
        remaining += &offer.resources;
    }
    // The offers are consumed first, so that what is launched is never counted as offered too. `Rescinded` is a
    // placeholder, which `finish_accept` replaces once the verdict is known.
    for offer in &offers {
        state.consume_offer(offer.id, Consumption::Rescinded);
    }
    let mut cx = AcceptCx {
        agent,
        role,
        remaining,
        converted: Resources::default(),
        n_launched: 0,
        n_refused: 0,
        effects: Vec::new(),
        operations: Vec::new(),
    };
    for operation in &command.operations {
        match operation {
            Operation::Launch(tasks) => {
                for task in tasks {
                    launch::launch_or_refuse(state, &command.framework, &mut cx, task);
                }
            }
            Operation::LaunchGroup(tasks) => {
                group::launch(state, &command.framework, &mut cx, tasks);
            }
            Operation::Convert(spec) => operation::convert(state, &framework, &mut cx, spec),
        }
    }
    finish_accept(state, command, offers, cx)
}

/// Declines the unused resources, stores the verdict for retries, and adds the effects for agent and allocator.
fn finish_accept(
    state: &mut State,
    command: &AcceptOffers,
    offers: Vec<Arc<Offer>>,
    cx: AcceptCx,
) -> ApplyResult {
    let AcceptCx {
        agent,
        role,
        remaining,
        converted,
        n_launched,
        n_refused,
        mut effects,
        operations,
    } = cx;
    // A framework that has just made a reservation or volume wants it offered immediately (Mesos 1.11). So the decline
    // filter covers only the other unused resources.
    let converted_entries = converted.entries();
    let refused_resources =
        remaining.filter(|unused| !converted_entries.iter().any(|new| new.key == unused.key));
    filter::add(
        state,
        &command.framework,
        &agent,
        &role,
        refused_resources,
        command.refuse_for,
    );
    let verdict = Ok(Outcome::Accepted {
        n_launched,
        n_refused,
    });
    for offer in &offers {
        if let Some(consumed) = state.consumed_offers.get_mut(&offer.id) {
            consumed.consumption = Consumption::Call {
                content_digest: command.content_digest,
                verdict: verdict.clone(),
            };
        }
    }
    if n_launched > 0 || !converted.is_empty() {
        effects.push(Effect::SyncAgent {
            agent: agent.clone(),
        });
    }
    if !converted.is_empty() {
        // New reservations or volumes are available, so the allocator runs in full, and not only for this agent.
        effects.push(Effect::WakeAllocator);
    } else if n_launched == 0 {
        // The call amounts to a DECLINE, so other frameworks get the resources first.
        effects.extend(reoffer_effects(offers));
    } else if !remaining.is_empty() {
        effects.push(Effect::ReofferAgent { agent });
    }
    ApplyResult {
        verdict,
        effects,
        operations,
    }
}

/// The verdict of this very call, if it was applied before: each of its offers then records its digest and verdict.
fn earlier_verdict(state: &State, command: &AcceptOffers) -> Option<Result<Outcome, Refusal>> {
    let mut stored_verdict = None;
    for offer in &command.offers {
        // `None` stands for an offer id of another cluster.
        let id = (*offer)?;
        let consumed = state.consumed_offers.get(&id)?;
        match &consumed.consumption {
            Consumption::Call {
                content_digest,
                verdict,
            } if *content_digest == command.content_digest
                && consumed.framework == command.framework =>
            {
                stored_verdict = Some(verdict.clone());
            }
            _ => return None,
        }
    }
    stored_verdict
}

/// The reason for which the offers of an ACCEPT cannot be used.
#[derive(Debug, thiserror::Error)]
enum InvalidOffers {
    #[error("the framework has {n} unacknowledged updates, more than {n_max}")]
    UpdatesUnacknowledged { n: u64, n_max: u64 },
    #[error("an offer is no longer valid")]
    Unknown,
    #[error("an offer is named twice")]
    Duplicate,
    #[error("no offer is named")]
    Empty,
    #[error("the offers are of different agents")]
    DifferentAgents,
    #[error("the offers are for different roles")]
    DifferentRoles,
}

/// The offers named, if they can be used together (Mesos 1.11 offer validation).
fn validate_offers(
    state: &State,
    framework: &Framework,
    command: &AcceptOffers,
) -> Result<Vec<Arc<Offer>>, InvalidOffers> {
    let n_max = bounds::unacked_updates_max(state.feature_level(), framework);
    if framework.n_unacked > n_max {
        return Err(InvalidOffers::UpdatesUnacknowledged {
            n: framework.n_unacked,
            n_max,
        });
    }
    let mut offers: Vec<Arc<Offer>> = Vec::new();
    for id in &command.offers {
        let offer = id
            .and_then(|id| state.offers.get(&id))
            .filter(|o| o.framework == framework.id);
        let Some(offer) = offer else {
            return Err(InvalidOffers::Unknown);
        };
        if offers.iter().any(|o| o.id == offer.id) {
            return Err(InvalidOffers::Duplicate);
        }
        offers.push(offer.clone());
    }
    let Some(first) = offers.first() else {
        return Err(InvalidOffers::Empty);
    };
    if offers.iter().any(|o| o.agent != first.agent) {
        return Err(InvalidOffers::DifferentAgents);
    }
    if offers.iter().any(|o| o.role != first.role) {
        return Err(InvalidOffers::DifferentRoles);
    }
    Ok(offers)
}

/// Refuses the whole call: its other, still valid offers are released without a filter, and each task gets a status
/// update (Mesos 1.11).
fn refuse_all(state: &mut State, command: &AcceptOffers, reason: String) -> ApplyResult {
    let mut effects = Vec::new();
    let mut operations = Vec::new();
    let mut released_offers = Vec::new();
    let refusal = Refusal::OffersInvalid(reason.clone());
    for id in command.offers.iter().flatten() {
        let offer = state.offers.get(id);
        if offer.is_some_and(|offer| offer.framework == command.framework) {
            let consumption = Consumption::Call {
                content_digest: command.content_digest,
                verdict: Err(refusal.clone()),
            };
            released_offers.extend(state.consume_offer(*id, consumption));
        }
    }
    for operation in &command.operations {
        match operation {
            Operation::Launch(tasks) | Operation::LaunchGroup(tasks) => {
                for task in tasks {
                    let status = invalid_offers_status(task, &reason);
                    launch::report_refusal(state, &command.framework, status, &mut effects);
                }
            }
            Operation::Convert(spec) => {
                operations.push(OperationOutcome {
                    kind: operation::kind_of(spec),
                    finished: false,
                });
                operation::report_refusal(
                    state,
                    &command.framework,
                    spec.feedback.as_ref(),
                    format!("Operation attempted with invalid offers: {reason}"),
                    &mut effects,
                );
            }
        }
    }
    effects.extend(reoffer_effects(released_offers));
    ApplyResult {
        verdict: Err(refusal),
        effects,
        operations,
    }
}

fn invalid_offers_status(task: &LaunchSpec, reason: &str) -> MasterStatus {
    MasterStatus {
        task_id: task.task_id().to_owned(),
        agent: task.agent().cloned(),
        state: TaskState::Dropped,
        reason: StatusReason::InvalidOffers,
        message: format!("Task launched with invalid offers: {reason}"),
        unreachable_since: None,
    }
}

#[cfg(test)]
mod tests;
