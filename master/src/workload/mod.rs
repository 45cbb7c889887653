//! The parts that the hosts of the service engine and the job engine share: subscription, errors and rights.
//!
//! An *engine* is the pure logic that decides about apps or jobs. Its *host* is the module of the master that gives it
//! its inputs and commits its decisions. It launches tasks as a *built-in framework*, which runs inside the leader.

pub(crate) mod driver;
mod rights;

use std::convert::Infallible;
use std::sync::Arc;

use regency_runtime::IdGenerator;
use regency_state::model::Task;
use regency_state::{Refusal, State};
use regency_workload::RunAs;
use regency_workload::framework::BuiltinFramework;

pub(crate) use self::rights::WorkloadRights;
use crate::access::permissions::task_user;
use crate::leader::Leader;
use crate::query;
use crate::scheduler::session::{BuiltinSession, SessionError};

/// The reason why an engine is restarted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EngineError {
    #[error(transparent)]
    Session(#[from] SessionError),
    #[error("an entry was refused: {0}")]
    Refused(Refusal),
    #[error("it panicked")]
    Panicked,
}

/// Subscribes a built-in framework, and runs its `rounds` until they fail or the subscription is closed. A new
/// framework has only `default_role`, and wants no offers.
async fn while_subscribed<F: Future<Output = Result<Infallible, EngineError>>>(
    framework: BuiltinFramework,
    default_role: &str,
    ids: &Arc<dyn IdGenerator>,
    leader: &Arc<Leader>,
    rounds: impl FnOnce(BuiltinSession) -> F,
) -> Result<Infallible, EngineError> {
    let state = leader.state().state.clone();
    let id = framework.id(&state);
    let (roles, suppressed) = match state.framework(&id) {
        Some(record) => (
            record.spec.roles.clone(),
            record.suppressed.iter().cloned().collect(),
        ),
        None => (
            [default_role.to_owned()].into(),
            vec![default_role.to_owned()],
        ),
    };
    drop(state);
    let (session, closed) =
        BuiltinSession::subscribe(ids, leader, framework.info(&id, &roles), suppressed).await?;
    tokio::select! {
        () = closed => Err(SessionError::Closed.into()),
        failure = rounds(session) => failure,
    }
}

/// Returns the region of the masters, if one is configured.
pub(crate) fn region(leader: &Leader) -> Option<&str> {
    let domain = leader.config.domain.as_ref()?;
    let fault_domain = domain.fault_domain.as_ref()?;
    Some(&fault_domain.region.name)
}

/// The user, role and secrets of any framework's task, in the form in which ACLs are checked for apps and jobs.
pub(crate) fn run_as(state: &State, task: &Task) -> RunAs {
    let framework_user = state
        .framework(&task.key.framework)
        .map_or(regency_workload::framework::USER, |it| &it.spec.user);
    // Only the values of secrets are removed here. Their names, which the ACLs need, remain.
    let mut info = query::task::task_info_without_secrets(task);
    if let Some(executor) = state.executor_of(task) {
        info.executor = Some(query::executor::executor_info_without_secrets(executor));
    }
    RunAs {
        secrets: crate::secrets::delivery::referenced_names(&mut info),
        user: task_user(&info, framework_user).to_owned(),
        roles: vec![task.role.clone()],
        // This field would require the rights to reserve disk and create volumes. Callers only inspect an existing
        // task or run a command in it, which does neither.
        has_volumes: false,
    }
}
