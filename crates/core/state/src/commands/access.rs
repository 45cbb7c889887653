//! Handlers of the access control commands: the audit trail, owners of ids, and secrets of completed tasks.

use std::sync::Arc;

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{Audited, RemoveSecrets, SetOwner};
use crate::model::{AuditRecord, OwnedId};
use crate::outcome::Refusal;
use crate::state::State;

/// Adds a change that was made to the audit trail.
pub(crate) fn append_to_audit_trail(state: &mut State, index: u64, command: &Audited) {
    let truncate =
        |text: &str| text[..text.floor_char_boundary(bounds::AUDIT_TEXT_BYTES_MAX)].to_owned();
    state.audit_trail.push_back(Arc::new(AuditRecord {
        index,
        wall: state.wall,
        principal: command.principal.as_deref().map(truncate),
        action: truncate(&command.action),
        object: truncate(&command.object),
    }));
    while state.audit_trail.len() > bounds::AUDIT_RECORDS_MAX {
        state.audit_trail.pop_front();
    }
}

/// Sets the owner of an id. The first owner is kept.
pub(crate) fn set_owner(state: &mut State, command: &SetOwner) -> ApplyResult {
    match &command.owned {
        OwnedId::Agent(id) if state.agent(id).is_none() => {
            return Refusal::AgentUnknown(id.clone()).into();
        }
        OwnedId::Framework(id) if state.framework(id).is_none() => {
            return Refusal::FrameworkUnknown(id.clone()).into();
        }
        OwnedId::Agent(_) | OwnedId::Framework(_) => {}
    }
    let owner = state.owner(&command.owned);
    if owner.is_some_and(|owner| owner != command.principal) {
        return Refusal::PrincipalChanged.into();
    }
    state
        .owners
        .insert(command.owned.clone(), command.principal.clone());
    ApplyResult::done(Vec::new())
}

/// Replaces the stored `TaskInfo` of a completed task by the command's, which has no secrets.
/// Does nothing for a task that is not among the completed ones: it is forgotten, or may still have to be launched.
pub(crate) fn remove_secrets(state: &mut State, command: &RemoveSecrets) -> ApplyResult {
    let id = &command.task.framework;
    let completed_position = state
        .completed_frameworks
        .iter()
        .position(|ended| ended.framework.id == *id);
    let framework = match completed_position {
        Some(position) => {
            Some(&mut Arc::make_mut(&mut state.completed_frameworks[position]).framework)
        }
        None => state.framework_mut(id),
    };
    if let Some(tasks) = framework.map(|framework| &mut framework.completed_tasks)
        && let Some(position) = tasks
            .iter()
            .rposition(|task| task.generation == command.generation && task.key == command.task)
    {
        Arc::make_mut(&mut tasks[position]).info = command.info.clone().into();
    }
    ApplyResult::done(Vec::new())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::command::{Command, Proposal, TeardownFramework};
    use crate::commands::fixture::TestCluster;

    fn audited(object: &str, command: Option<Command>) -> Command {
        Command::Audited(Audited {
            principal: Some("ops".into()),
            action: "test".into(),
            object: object.into(),
            command: command.map(Box::new),
        })
    }

    #[test]
    fn a_change_is_recorded_and_a_refusal_is_not() {
        let (mut given, _, framework) = TestCluster::with_framework();
        let teardown =
            |framework| Some(Command::TeardownFramework(TeardownFramework { framework }));
        given.refused(audited(
            "refused",
            teardown(regency_types::FrameworkId::new("none").unwrap()),
        ));
        given.ok(audited("done", teardown(framework.clone())));
        assert!(given.state.framework(&framework).is_none());
        let objects: Vec<&str> = given
            .state
            .audit_trail()
            .map(|record| &*record.object)
            .collect();
        assert_eq!(objects, ["done"]);
    }

    #[test]
    fn the_audit_trail_keeps_the_newest_records_with_their_index() {
        let mut state = State::default();
        let proposal = Proposal {
            proposed_at: state.now,
            wall: state.wall,
            command: audited(&"€".repeat(999), None),
        };
        for index in 1..=bounds::AUDIT_RECORDS_MAX as u64 + 2 {
            state.apply_at(index, &proposal);
        }
        let oldest = state.audit_trail().next().unwrap();
        assert_eq!((oldest.index, oldest.object.len()), (3, 510));
    }

    #[test]
    fn the_first_owner_stays_as_long_as_the_id() {
        let (mut given, agent, framework) = TestCluster::with_framework();
        for owned in [OwnedId::Agent(agent), OwnedId::Framework(framework.clone())] {
            let set = |name: &str| {
                Command::SetOwner(SetOwner {
                    owned: owned.clone(),
                    principal: name.into(),
                })
            };
            given.ok(set("first"));
            given.ok(set("first"));
            assert_eq!(given.refused(set("second")), Refusal::PrincipalChanged);
        }
        given.ok(Command::TeardownFramework(TeardownFramework { framework }));
        assert_eq!(given.state.owners.len(), 1);
    }

    #[test]
    fn only_a_completed_task_loses_its_secrets() {
        let (mut given, _, framework, key) = TestCluster::with_task();
        let running = Arc::clone(given.state.task(&key).unwrap());
        let info = Bytes::from_static(b"without");
        let remove = RemoveSecrets {
            task: key.clone(),
            generation: running.generation,
            info: info.clone(),
        };
        given.ok(Command::RemoveSecrets(remove.clone()));
        assert_eq!(given.state.task(&key), Some(&running));
        given.ok(Command::TeardownFramework(TeardownFramework { framework }));
        given.ok(Command::RemoveSecrets(remove));
        assert_eq!(
            given.state.completed_frameworks[0]
                .framework
                .completed_tasks[0]
                .info
                .to_bytes(),
            info
        );
    }
}
