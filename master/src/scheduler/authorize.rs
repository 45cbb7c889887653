//! Authorization of scheduler calls: ownership of framework ids, and the tasks and operations of an ACCEPT.

use std::future::ready;

use prost::Message as _;
use regency_auth::{Access, AccessDenied, Action, Caller};
use regency_state::model::{FrameworkSpec, OwnedId};
use regency_state::{
    AcceptOffers, Command, InvalidOperation, LaunchSpec, Operation, SetOwner, State,
};
use regency_types::FrameworkId;
use regency_wire::v1::TaskInfo;

use super::CallContext;
use crate::access::permissions;

/// A call for a framework of another principal.
#[derive(Debug, thiserror::Error)]
#[error(
    "Authenticated principal '{principal}' does not match principal '{owner}' of framework {framework}"
)]
pub(crate) struct NotOwner {
    principal: String,
    owner: String,
    framework: FrameworkId,
}

/// The subject of ACL checks: the authenticated principal or, without one, the principal that the framework states, as
/// in Mesos.
pub(super) fn acl_subject(access: &Access, caller: &Caller, spec: &FrameworkSpec) -> Caller {
    access.caller(caller.principal().or(spec.principal.as_deref()))
}

/// Completes when the caller loses its credential, or the permission for one of the framework's current roles.
pub(super) fn permission_revoked(
    cx: CallContext<'_>,
    framework: FrameworkId,
) -> impl Future<Output = ()> + use<> {
    let access = cx.access.clone();
    let consensus = cx.leader.consensus.clone();
    let caller = cx.caller.clone();
    async move {
        let is_allowed = |caller: Caller| {
            let applied = consensus.state().get();
            let spec = applied.state.framework(&framework).map(|it| &it.spec);
            ready(spec.is_none_or(|spec| {
                permissions::authorize_subscription(&acl_subject(&access, &caller, spec), spec)
                    .is_ok()
            }))
        };
        caller
            .access_revoked(&format!("framework {framework}"), is_allowed)
            .await;
    }
}

/// Fails if the framework belongs to another principal than the authenticated caller.
pub(crate) fn check_owner(
    state: &State,
    framework: &FrameworkId,
    caller: &Caller,
) -> Result<(), NotOwner> {
    let owned = OwnedId::Framework(framework.clone());
    match (caller.principal(), state.owner(&owned)) {
        (Some(principal), Some(owner)) if principal != owner => Err(NotOwner {
            principal: principal.to_owned(),
            owner: owner.to_owned(),
            framework: framework.clone(),
        }),
        _ => Ok(()),
    }
}

/// Returns the command that makes the caller the owner of a framework that has none. The command is committed before
/// the SUBSCRIBE itself.
///
/// `stated_principal` is the principal in that SUBSCRIBE. If it differs from the framework's principal, the call is
/// going to be refused, so no command is returned. Otherwise the refused caller would remain the owner, and would
/// lock out the real framework.
pub(super) fn set_owner_command(
    state: &State,
    framework: &FrameworkId,
    stated_principal: Option<&str>,
    caller: &Caller,
) -> Option<Command> {
    if state.framework(framework)?.spec.principal.as_deref() != stated_principal {
        return None;
    }
    let owned = OwnedId::Framework(framework.clone());
    let principal = caller.principal()?.to_owned();
    let needs_owner = state.owner(&owned).is_none();
    needs_owner.then_some(Command::SetOwner(SetOwner { owned, principal }))
}

/// Marks the tasks and operations of an ACCEPT that are not allowed. The rest is carried out, as in Mesos.
pub(super) fn mark_denied_operations(
    access: &Access,
    caller: &Caller,
    state: &State,
    accept: &mut AcceptOffers,
) {
    // Nothing needs marking for a framework that has ended: the state refuses its whole call.
    let Some(framework) = state.framework(&accept.framework) else {
        return;
    };
    let caller = &acl_subject(access, caller, &framework.spec);
    // A task is decoded and checked only if the caller may not run tasks as every user.
    let denial = |task: &LaunchSpec| match task {
        LaunchSpec::Valid(spec) if !caller.is_allowed_for_all_objects(Action::RunTasks) => {
            let mut info = TaskInfo::decode(spec.info.clone()).expect("this master encoded it");
            // The stored task has only the ids of its executor.
            info.executor = spec.executor.as_ref().map(|executor| {
                prost::Message::decode(executor.info.clone()).expect("a master encoded it")
            });
            permissions::authorize_task(caller, &framework.spec, &info).err()
        }
        _ => None,
    };
    for operation in &mut accept.operations {
        match operation {
            Operation::Launch(tasks) => {
                for task in tasks {
                    if let Some(denied) = denial(task) {
                        mark_unauthorized(task, &denied);
                    }
                }
            }
            Operation::LaunchGroup(tasks) => {
                if let Some(denied) = tasks.iter().find_map(denial) {
                    // One denied task fails its whole group.
                    for task in tasks {
                        mark_unauthorized(task, &denied);
                    }
                }
            }
            // A conversion changes reservations or persistent volumes.
            Operation::Convert(spec) => {
                if let Ok(operation) = &spec.operation
                    && let Err(denied) = permissions::authorize_operation(caller, operation)
                {
                    spec.operation = Err(InvalidOperation {
                        kind: Some(operation.into()),
                        message: denied.to_string(),
                    });
                }
            }
        }
    }
}

/// Marks a valid task as unauthorized.
fn mark_unauthorized(task: &mut LaunchSpec, denied: &AccessDenied) {
    let LaunchSpec::Valid(spec) = task else {
        return;
    };
    *task = LaunchSpec::Unauthorized {
        task_id: spec.task.to_string(),
        agent: Some(spec.agent.clone()),
        message: denied.to_string(),
    };
}

#[cfg(test)]
mod tests {
    use regency_state::model::Capabilities;
    use regency_state::{Outcome, SubscribeFramework};
    use regency_types::StreamId;

    use super::*;
    use crate::query::fixture::Cluster;

    #[test]
    fn a_subscription_with_another_principal_claims_nothing() {
        let mut cluster = Cluster::new();
        let named = cluster.subscribe("batch", Capabilities::default());
        let mut spec = cluster.state.framework(&named).expect("known").spec.clone();
        spec.principal = None;
        let outcome = cluster.ok(Command::SubscribeFramework(SubscribeFramework {
            framework: None,
            spec,
            suppressed: Vec::new(),
            stream: StreamId(99),
            offers_to_keep: None,
        }));
        let Outcome::Subscribed { framework } = outcome else {
            panic!("{outcome:?}");
        };
        let caller = Access::default().caller(Some("ops"));
        let claims = |stated_principal| {
            set_owner_command(&cluster.state, &framework, stated_principal, &caller).is_some()
        };
        assert!(!claims(Some("ops")));
        assert!(claims(None));
    }
}
