//! The handler of `SubscribeFramework`, and the frameworks that agents report after a restore from a backup.
//!
//! Such a framework is *undescribed* if its agent sent no `FrameworkInfo` of it.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};
use regency_types::{AgentId, FrameworkId, Term};

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{RecoveredFramework, SubscribeFramework};
use crate::commands::framework_update;
use crate::effect::{CloseReason, Effect};
use crate::model::{Consumption, Framework, FrameworkPhase, FrameworkSpec};
use crate::outcome::{Outcome, Refusal};
use crate::state::State;

/// Subscribes a framework. With an id it keeps its tasks, its updates and every offer that fits its new description.
pub(crate) fn subscribe(state: &mut State, command: &SubscribeFramework) -> ApplyResult {
    let suppressed: BTreeSet<String> = command.suppressed.iter().cloned().collect();
    if let Some(role) = suppressed.iter().find(|r| !command.spec.roles.contains(*r)) {
        return Refusal::RoleNotSubscribed(role.clone()).into();
    }
    let id = match subscriber_id(state, command) {
        Ok(id) => id,
        Err(refusal) => return refusal.into(),
    };
    if let Err(refusal) = advance_counter_past(state, &id) {
        return refusal.into();
    }
    match state.frameworks.get(&id).cloned() {
        None => {
            add_subscribed(state, &id, command, suppressed);
            ApplyResult::ok(
                Outcome::Subscribed { framework: id },
                vec![Effect::WakeAllocator],
            )
        }
        Some(old) => resubscribe(state, &old, command, suppressed),
    }
}

/// The id that the framework names, if it may use it, or the next new id if it names none.
fn subscriber_id(state: &State, command: &SubscribeFramework) -> Result<FrameworkId, Refusal> {
    let id = match &command.framework {
        Some(id) if state.is_framework_removed(id) => return Err(Refusal::FrameworkRemoved),
        Some(id) => {
            // A framework that ended without using its id or running a task may return, with the same principal.
            let former = state.resumable_completed_framework(id);
            if former.is_some_and(|former| former.spec.principal != command.spec.principal) {
                return Err(Refusal::PrincipalChanged);
            }
            id.clone()
        }
        None => {
            let Some(cluster) = state.cluster else {
                return Err(Refusal::WrongCluster);
            };
            cluster.framework_id(state.counters.framework)
        }
    };
    Ok(id)
}

/// Advances `counters.framework`, from which framework ids are numbered, so that `id` is not issued again.
///
/// This is needed in two cases: the id has just been issued to a new framework, or the cluster was restored from a
/// backup that is older than the id.
fn advance_counter_past(state: &mut State, id: &FrameworkId) -> Result<(), Refusal> {
    if let Some(number) = state.own_framework_number(id)
        && number >= state.counters.framework
    {
        let unknown = || Refusal::FrameworkUnknown(id.clone());
        // A number far ahead was never issued, and accepting it would waste all numbers below it.
        if number - state.counters.framework >= bounds::FRAMEWORK_NUMBER_GAP_MAX {
            return Err(unknown());
        }
        state.counters.framework = number.checked_add(1).ok_or_else(unknown)?;
    }
    Ok(())
}

fn add_subscribed(
    state: &mut State,
    id: &FrameworkId,
    command: &SubscribeFramework,
    suppressed: BTreeSet<String>,
) {
    let phase = FrameworkPhase::Subscribed {
        stream: command.stream,
    };
    let framework = Framework {
        suppressed,
        has_used_its_id: command.framework.is_some(),
        subscribed_term: current_term(state),
        ..new_record(state, id, &command.spec, phase)
    };
    insert(state, framework);
}

/// Adds a framework that an agent reported after a restore, in the disconnected phase. A removed framework stays
/// removed.
pub(crate) fn add_recovered(state: &mut State, recovered: &RecoveredFramework) {
    let RecoveredFramework {
        id,
        spec,
        subscribe_timeout,
    } = recovered;
    let has_description = !spec.info.is_empty();
    let adds_information = match state.frameworks.get(id) {
        Some(known) => known.is_undescribed() && has_description,
        None => true,
    };
    // An id that this cluster has yet to issue would later be given to a second framework.
    let is_unissued = state
        .own_framework_number(id)
        .is_some_and(|n| n >= state.counters.framework);
    if !adds_information || is_unissued || state.is_framework_removed(id) {
        return;
    }
    let phase = FrameworkPhase::Disconnected {
        since: state.now,
        deadline: state.now + spec.failover_timeout.max(*subscribe_timeout),
    };
    if let Some(undescribed) = state.framework_mut(id) {
        undescribed.spec = spec.clone();
        undescribed.suppressed.clear();
        undescribed.phase = phase;
    } else {
        let framework = new_record(state, id, spec, phase);
        insert(state, framework);
    }
}

fn new_record(
    state: &State,
    id: &FrameworkId,
    spec: &FrameworkSpec,
    phase: FrameworkPhase,
) -> Framework {
    Framework {
        id: id.clone(),
        spec: spec.clone(),
        suppressed: BTreeSet::new(),
        description_version: 0,
        phase,
        has_used_its_id: true,
        subscribed_term: Term(0),
        registered: state.wall,
        reregistered: None,
        tasks: OrdSet::new(),
        offers: OrdSet::new(),
        inverse_offers: OrdSet::new(),
        filters: OrdMap::new(),
        n_unacked: 0,
        completed_tasks: Vector::new(),
        statuses_to_resend: Vector::new(),
        refused_operations: Vector::new(),
    }
}

fn insert(state: &mut State, framework: Framework) {
    state
        .completed_frameworks
        .retain(|completed| completed.framework.id != framework.id);
    state
        .frameworks
        .insert(framework.id.clone(), Arc::new(framework));
}

fn resubscribe(
    state: &mut State,
    old: &Arc<Framework>,
    command: &SubscribeFramework,
    suppressed: BTreeSet<String>,
) -> ApplyResult {
    // Principal, user and checkpointing are fixed by the framework's first description.
    let first_spec = if old.is_undescribed() {
        &command.spec
    } else {
        &old.spec
    };
    if first_spec.principal != command.spec.principal {
        return Refusal::PrincipalChanged.into();
    }
    let mut effects = Vec::new();
    if let Some(stream) = old.stream()
        && stream != command.stream
    {
        effects.push(Effect::CloseStream {
            framework: old.id.clone(),
            stream,
            reason: CloseReason::FailedOver,
        });
    }
    drop_unfitting_offers(state, old, command, &suppressed);
    let now = state.now;
    let wall = state.wall;
    let term = current_term(state);
    if let Some(framework) = state.framework_mut(&old.id) {
        framework.spec = command.spec.clone();
        // Mesos silently keeps the old value of these two.
        framework.spec.user.clone_from(&first_spec.user);
        framework.spec.checkpoint = first_spec.checkpoint;
        framework.suppressed = suppressed;
        framework.phase = FrameworkPhase::Subscribed {
            stream: command.stream,
        };
        framework.reregistered = Some(wall);
        framework.has_used_its_id = true;
        // The scheduler may have died with the old leader, and would then never revive the offers that it declined.
        // So its first subscription under a new leader shortens its decline filters.
        if framework.subscribed_term != term {
            framework.subscribed_term = term;
            let latest = now + bounds::FILTER_LIFE_AT_FAILOVER_MAX;
            cap_filters(framework, latest);
        }
    }
    effects.push(Effect::WakeAllocator);
    ApplyResult::ok(
        Outcome::Subscribed {
            framework: old.id.clone(),
        },
        effects,
    )
}

/// Drops the offers that do not fit the roles or the description with which a framework subscribes again.
fn drop_unfitting_offers(
    state: &mut State,
    old: &Framework,
    command: &SubscribeFramework,
    suppressed: &BTreeSet<String>,
) {
    for offer in &old.offers {
        let fits = state
            .offers
            .get(offer)
            .is_some_and(|o| command.spec.roles.contains(&o.role) && !suppressed.contains(&o.role));
        if !fits {
            state.consume_offer(*offer, Consumption::Rescinded);
        }
    }
    if let Some(offers_to_keep) = &command.offers_to_keep {
        // The description changes, and the command lists the offers that still fit it. The others need no RESCIND
        // event: the framework learns that they are gone because the new stream does not repeat them.
        framework_update::invalidate_for_new_description(
            state,
            &old.id,
            &command.spec.roles,
            offers_to_keep,
        );
    }
}

/// Makes all decline filters of the framework expire no later than `latest`.
fn cap_filters(framework: &mut Framework, latest: regency_types::ClusterTime) {
    let agents: Vec<AgentId> = framework.filters.keys().cloned().collect();
    for agent in agents {
        if let Some(filters) = framework.filters.get_mut(&agent) {
            for filter in filters {
                filter.until = filter.until.min(latest);
            }
        }
    }
}

fn current_term(state: &State) -> Term {
    state.term.as_ref().map_or(Term(0), |t| t.term)
}
