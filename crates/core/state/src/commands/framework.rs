//! Handlers of the framework life cycle: subscribe, disconnect, expire, tear down, revive, suppress.
//!
//! A framework is *confirmed* (`has_used_its_id`) once it has shown that it knows its id. An unconfirmed one may never
//! have received the id, so its failover timeout is capped. After a restore from a backup, a framework is *undescribed*
//! if it is known only from an agent that sent no `FrameworkInfo` of it.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};
use regency_types::{AgentId, FrameworkId, TaskKey, TaskState, Term};

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{
    ExpireFramework, FrameworkDisconnected, RecoveredFramework, ReviveOffers, SubscribeFramework,
    SuppressOffers, TeardownFramework,
};
use crate::commands::agent::withdraw_launches;
use crate::commands::inverse_offer;
use crate::commands::{executor, framework_update};
use crate::effect::{CloseReason, Effect};
use crate::model::{
    AgentCommand, CompletedFramework, Consumption, Framework, FrameworkPhase, FrameworkSpec,
    OwnedId,
};
use crate::outcome::{Outcome, Refusal};
use crate::state::State;

/// Subscribes a framework. With an id it keeps its tasks, its updates and every offer that fits its new description.
pub(crate) fn subscribe(state: &mut State, command: &SubscribeFramework) -> ApplyResult {
    let suppressed: BTreeSet<String> = command.suppressed.iter().cloned().collect();
    if let Some(role) = suppressed.iter().find(|r| !command.spec.roles.contains(*r)) {
        return Refusal::RoleNotSubscribed(role.clone()).into();
    }
    let id = match &command.framework {
        Some(id) if state.is_framework_removed(id) => return Refusal::FrameworkRemoved.into(),
        Some(id) => {
            // A framework that ended unconfirmed and without tasks may return, with the same principal.
            let former = state.resumable_completed_framework(id);
            if former.is_some_and(|former| former.spec.principal != command.spec.principal) {
                return Refusal::PrincipalChanged.into();
            }
            id.clone()
        }
        None => {
            let Some(cluster) = state.cluster else {
                return Refusal::WrongCluster.into();
            };
            cluster.framework_id(state.counters.framework)
        }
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

/// Handles the end of a framework's stream: drops its offers and filters, and starts the failover
/// timeout.
pub(crate) fn disconnected(state: &mut State, command: &FrameworkDisconnected) -> ApplyResult {
    let Some(framework) = state.frameworks.get(&command.framework).cloned() else {
        return Refusal::FrameworkUnknown(command.framework.clone()).into();
    };
    if framework.stream() != Some(command.stream) {
        return Refusal::StreamSuperseded.into();
    }
    for offer in &framework.offers {
        state.consume_offer(*offer, Consumption::Rescinded);
    }
    inverse_offer::reset_for_disconnected_framework(state, &command.framework);
    let now = state.now;
    if let Some(framework) = state.framework_mut(&command.framework) {
        framework.filters = OrdMap::new();
        let mut timeout = framework.spec.failover_timeout;
        if !framework.has_used_its_id {
            timeout = timeout.min(bounds::UNCONFIRMED_LIFE_MAX);
        }
        framework.phase = FrameworkPhase::Disconnected {
            since: now,
            deadline: now + timeout,
        };
    }
    ApplyResult::done(vec![Effect::WakeAllocator])
}

/// Removes a framework whose failover timeout ended, but never shortly after a change of leader:
/// its scheduler may be on its way.
pub(crate) fn expire(state: &mut State, command: &ExpireFramework) -> ApplyResult {
    let Some(framework) = state.frameworks.get(&command.framework) else {
        return Refusal::FrameworkUnknown(command.framework.clone()).into();
    };
    let term_began = state
        .term
        .as_ref()
        .map_or_else(Default::default, |t| t.began);
    match framework.phase {
        FrameworkPhase::Disconnected { since, deadline } => {
            // Two waits must both be over: the framework's failover timeout, and the grace period in which frameworks
            // find a new leader. A framework that disconnected in this term needs no such grace period.
            let is_grace_over =
                since >= term_began || state.now >= term_began + bounds::RESUBSCRIBE_GRACE;
            let is_early = state.now < deadline;
            if is_early || !is_grace_over {
                return Refusal::DeadlineNotReached.into();
            }
        }
        FrameworkPhase::Subscribed { .. } => return Refusal::DeadlineNotReached.into(),
    }
    ApplyResult::done(remove(state, &command.framework.clone()))
}

/// Removes a framework because it, or an operator, asked for it.
pub(crate) fn teardown(state: &mut State, command: &TeardownFramework) -> ApplyResult {
    if !state.frameworks.contains_key(&command.framework) {
        return if state.is_framework_removed(&command.framework) {
            Refusal::FrameworkRemoved.into()
        } else {
            Refusal::FrameworkUnknown(command.framework.clone()).into()
        };
    }
    // A teardown shows that the framework's id is known.
    state.confirm_framework(&command.framework);
    ApplyResult::done(remove(state, &command.framework.clone()))
}

/// Removes a framework: its offers are rescinded, its tasks count as killed, and every agent that has any of its tasks
/// gets a shutdown command, however long delivery takes.
fn remove(state: &mut State, id: &FrameworkId) -> Vec<Effect> {
    let Some(framework) = state.frameworks.get(id).cloned() else {
        return Vec::new();
    };
    let mut effects = Vec::new();
    if let Some(stream) = framework.stream() {
        effects.push(Effect::CloseStream {
            framework: id.clone(),
            stream,
            reason: CloseReason::Removed,
        });
    }
    for offer in &framework.offers {
        state.consume_offer(*offer, Consumption::Rescinded);
    }
    inverse_offer::forget_framework(state, id);
    let mut agents = BTreeSet::new();
    for task in &framework.tasks {
        let key = TaskKey {
            framework: id.clone(),
            task: task.clone(),
        };
        state.set_task_state(&key, TaskState::Killed);
        if let Some(task) = state.task_mut(&key) {
            task.unacked = None;
            agents.insert(task.agent.clone());
        }
        state.complete_task(&key);
    }
    agents.extend(executor::remove_all_of(state, id));
    for agent in agents {
        if let Some(record) = state.agent_mut(&agent) {
            withdraw_launches(record, |task| &task.framework == id);
            record.queue_command(AgentCommand::ShutdownFramework {
                framework: id.clone(),
            });
            effects.push(Effect::SyncAgent { agent });
        }
    }
    state.forget_operations(id);
    state.owners.remove(&OwnedId::Framework(id.clone()));
    move_to_completed(state, id);
    effects.push(Effect::WakeAllocator);
    effects
}

/// Moves the record of a framework to the bounded history of completed frameworks.
fn move_to_completed(state: &mut State, id: &FrameworkId) {
    if let Some(framework) = state.frameworks.remove(id) {
        let mut framework = Framework::clone(&framework);
        framework.filters = OrdMap::new();
        framework.statuses_to_resend = Vector::new();
        framework.refused_operations = Vector::new();
        framework.n_unacked = 0;
        state
            .completed_frameworks
            .push_back(Arc::new(CompletedFramework {
                framework,
                unregistered: state.wall,
            }));
        while state.completed_frameworks.len() > bounds::COMPLETED_FRAMEWORKS_MAX {
            state.completed_frameworks.pop_front();
        }
    }
}

/// The framework wants offers again.
pub(crate) fn revive(state: &mut State, command: &ReviveOffers) -> ApplyResult {
    let Some(framework) = state.framework_mut(&command.framework) else {
        return Refusal::FrameworkUnknown(command.framework.clone()).into();
    };
    let roles = match named_roles(framework, &command.roles) {
        Ok(roles) => roles,
        Err(refusal) => return refusal.into(),
    };
    framework.suppressed.retain(|role| !roles.contains(role));
    let mut kept = OrdMap::new();
    for (agent, filters) in &framework.filters {
        let rest: Vec<_> = filters
            .iter()
            .filter(|f| !roles.contains(&f.role))
            .cloned()
            .collect();
        if !rest.is_empty() {
            kept.insert(agent.clone(), rest);
        }
    }
    framework.filters = kept;
    inverse_offer::expire_answers(state, &command.framework);
    ApplyResult::done(vec![Effect::WakeAllocator])
}

/// The framework wants no offers for some of its roles. Outstanding offers stay, as in Mesos.
pub(crate) fn suppress(state: &mut State, command: &SuppressOffers) -> ApplyResult {
    let Some(framework) = state.framework_mut(&command.framework) else {
        return Refusal::FrameworkUnknown(command.framework.clone()).into();
    };
    match named_roles(framework, &command.roles) {
        Ok(roles) => framework.suppressed.extend(roles),
        Err(refusal) => return refusal.into(),
    }
    ApplyResult::done(Vec::new())
}

/// The roles that a call applies to: those named, or all if none is. A role that the framework does
/// not subscribe to refuses the whole call.
fn named_roles(framework: &Framework, named: &[String]) -> Result<BTreeSet<String>, Refusal> {
    if named.is_empty() {
        return Ok(framework.spec.roles.clone());
    }
    match named.iter().find(|r| !framework.spec.roles.contains(*r)) {
        Some(role) => Err(Refusal::RoleNotSubscribed(role.clone())),
        None => Ok(named.iter().cloned().collect()),
    }
}

#[cfg(test)]
mod unconfirmed {
    use super::*;
    use crate::command::Command;
    use crate::commands::fixture::TestCluster;
    use regency_types::{DurationMs, StreamId};

    fn subscribe(framework: Option<&FrameworkId>, principal: Option<&str>) -> Command {
        Command::SubscribeFramework(SubscribeFramework {
            framework: framework.cloned(),
            spec: FrameworkSpec {
                principal: principal.map(str::to_owned),
                ..TestCluster::framework_spec()
            },
            suppressed: Vec::new(),
            stream: StreamId(1),
            offers_to_keep: None,
        })
    }

    /// A framework that ended after its first SUBSCRIBED.
    fn ended(given: &mut TestCluster, how: fn(FrameworkId) -> Command) -> FrameworkId {
        let (outcome, _) = given.ok(subscribe(None, None));
        let Outcome::Subscribed { framework } = outcome else {
            panic!("{outcome:?}")
        };
        given.ok(Command::FrameworkDisconnected(FrameworkDisconnected {
            framework: framework.clone(),
            stream: StreamId(1),
        }));
        given.advance_time(bounds::UNCONFIRMED_LIFE_MAX.0);
        given.ok(how(framework.clone()));
        framework
    }

    #[test]
    fn a_framework_that_made_no_call_may_come_back_after_its_end() {
        let mut given = TestCluster::new();
        let expire = |framework| Command::ExpireFramework(ExpireFramework { framework });
        let id = ended(&mut given, expire);
        assert_eq!(given.state.completed_frameworks().count(), 1);
        let of_another = subscribe(Some(&id), Some("mallory"));
        assert_eq!(given.refused(of_another), Refusal::PrincipalChanged);
        given.ok(subscribe(Some(&id), None));
        assert_eq!(given.state.completed_frameworks().count(), 0);
        // The framework has shown that it knows its id, so its next removal is permanent.
        let teardown = |framework| Command::TeardownFramework(TeardownFramework { framework });
        given.ok(teardown(id.clone()));
        for id in [id, ended(&mut given, teardown)] {
            let refusal = given.refused(subscribe(Some(&id), None));
            assert_eq!(refusal, Refusal::FrameworkRemoved);
        }
    }

    /// Returns how long after its disconnection a framework with a week's failover timeout is removed.
    fn life(calls: bool) -> DurationMs {
        let mut given = TestCluster::new();
        let spec = FrameworkSpec {
            failover_timeout: DurationMs::from_secs(7 * 24 * 3600),
            ..TestCluster::framework_spec()
        };
        let (outcome, _) = given.ok(Command::SubscribeFramework(SubscribeFramework {
            framework: None,
            spec,
            suppressed: Vec::new(),
            stream: StreamId(1),
            offers_to_keep: None,
        }));
        let Outcome::Subscribed { framework } = outcome else {
            panic!("{outcome:?}")
        };
        if calls {
            given.ok(Command::ReviveOffers(ReviveOffers {
                framework: framework.clone(),
                roles: Vec::new(),
            }));
        }
        given.ok(Command::FrameworkDisconnected(FrameworkDisconnected {
            framework: framework.clone(),
            stream: StreamId(1),
        }));
        match given
            .state
            .framework(&framework)
            .expect("it is awaited")
            .phase
        {
            FrameworkPhase::Disconnected { since, deadline } => deadline.since(since),
            FrameworkPhase::Subscribed { .. } => panic!("it is disconnected"),
        }
    }

    #[test]
    fn a_framework_that_never_used_its_id_is_not_awaited_for_its_whole_timeout() {
        assert_eq!(life(false), bounds::UNCONFIRMED_LIFE_MAX);
        assert_eq!(life(true), DurationMs::from_secs(7 * 24 * 3600));
    }
}

#[cfg(test)]
mod tests;
