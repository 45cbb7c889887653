//! Handlers of a framework's life cycle after its subscription: disconnect, expire, tear down, revive, suppress.
//!
//! A framework is *confirmed* (`has_used_its_id`) once it has shown that it knows its id. An unconfirmed one may never
//! have received the id, so its failover timeout is capped.

pub(crate) mod subscription;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, Vector};
use regency_types::{AgentId, FrameworkId, TaskKey, TaskState};

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{
    ExpireFramework, FrameworkDisconnected, ReviveOffers, SuppressOffers, TeardownFramework,
};
use crate::commands::agent::withdraw_launches;
use crate::commands::executor;
use crate::commands::inverse_offer;
use crate::effect::{CloseReason, Effect};
use crate::model::{
    AgentCommand, CompletedFramework, Consumption, Framework, FrameworkPhase, OwnedId,
};
use crate::outcome::Refusal;
use crate::state::State;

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
    let mut agents = complete_tasks_as_killed(state, &framework);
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

/// Returns the agents of those tasks.
fn complete_tasks_as_killed(state: &mut State, framework: &Framework) -> BTreeSet<AgentId> {
    let mut agents = BTreeSet::new();
    for task in &framework.tasks {
        let key = TaskKey {
            framework: framework.id.clone(),
            task: task.clone(),
        };
        state.set_task_state(&key, TaskState::Killed);
        if let Some(task) = state.task_mut(&key) {
            task.unacked = None;
            agents.insert(task.agent.clone());
        }
        state.complete_task(&key);
    }
    agents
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
    use crate::command::{Command, SubscribeFramework};
    use crate::commands::fixture::TestCluster;
    use crate::model::FrameworkSpec;
    use crate::outcome::Outcome;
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
