//! Authorization of the calls that launch, attach to, wait for, kill and remove containers.
//!
//! The ACLs and their objects are those of Mesos (slave/http.cpp; authorizer/local/authorizer.cpp). Where Mesos knows
//! no user, and so lets the call match every entry that names users, this checks the user that the command really runs
//! as.
//!
//! A client is an operator, whom the ACLs restrict, or an executor, whose token is valid for the containers nested in
//! its own. A *standalone* container has no parent and belongs to no executor.
//!
//! The *top-level* container is the root of a tree of nested containers.
//!
//! A *session* is a nested container that lasts as long as the client's connection.

use std::sync::Arc;

use axum::http::StatusCode;
use regency_auth::{Action, Caller};
use regency_wire::v1;

use super::context::OperatorContext;
use crate::api::admission::guard::Client;
use crate::api::error::HttpError;
use crate::containerizer::operator_containers::name::ContainerName;
use crate::metrics::counters;
use crate::os::process::user_name;
use crate::security::tokens::Claims;
use crate::state::model::{self, Executor, user_or_default};
use crate::state::view::View;
use crate::store::work_dir::container_name;

/// The beginnings of the ids of the frameworks that run apps and jobs.
const BUILTIN_FRAMEWORK_PREFIXES: [&str; 2] = ["regency-services-", "regency-jobs-"];

/// An operation on a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Launch,
    LaunchSession,
    AttachInput,
    AttachOutput,
    Wait,
    Kill,
    Remove,
}

impl Operation {
    /// The ACL action for a nested container.
    fn nested_action(self) -> Action {
        match self {
            Self::Launch => Action::LaunchNestedContainersUnderParentWithUser,
            Self::LaunchSession => Action::LaunchNestedContainerSessionsUnderParentWithUser,
            Self::AttachInput => Action::AttachContainersInput,
            Self::AttachOutput => Action::AttachContainersOutput,
            Self::Wait => Action::WaitNestedContainers,
            Self::Kill => Action::KillNestedContainers,
            Self::Remove => Action::RemoveNestedContainers,
        }
    }

    /// The ACL action for a standalone container; `None` if [`Self::nested_action`] covers both kinds.
    fn standalone_action(self) -> Option<Action> {
        match self {
            Self::Launch => Some(Action::LaunchStandaloneContainers),
            Self::Wait => Some(Action::WaitStandaloneContainers),
            Self::Kill => Some(Action::KillStandaloneContainers),
            Self::Remove => Some(Action::RemoveStandaloneContainers),
            Self::LaunchSession | Self::AttachInput | Self::AttachOutput => None,
        }
    }
}

/// Requires an operator: an executor's token allows only an [`Operation`].
pub(super) fn require_operator(client: &Client) -> Result<&Caller, HttpError> {
    match client {
        Client::Operator(caller) => Ok(caller),
        Client::Executor(_) => Err(foreign_container_error()),
    }
}

/// Completes when the client loses the right to the `operation` that opened its stream. Never completes for an
/// executor, whose token lasts as long as its containers.
pub(super) fn wait_until_revoked(
    context: &Arc<OperatorContext>,
    client: &Client,
    operation: Operation,
    name: ContainerName,
) -> impl Future<Output = ()> + use<> {
    let context = Arc::clone(context);
    let client = client.clone();
    async move {
        let Client::Operator(caller) = client else {
            return std::future::pending().await;
        };
        let context = &*context;
        let name = &name;
        let is_allowed = move |caller| async move {
            let Ok(view) = context.view().await else {
                return false;
            };
            let request = AuthorizationRequest {
                operator: context,
                view: &view,
                client: &Client::Operator(caller),
                operation,
                name,
            };
            request.is_still_allowed()
        };
        caller
            .access_revoked(&format!("container {name}"), is_allowed)
            .await;
    }
}

/// An operation on a container, with the client that requests it.
pub(super) struct AuthorizationRequest<'a> {
    /// The shared state of the agent's operator API. The sender of the request is `client`.
    pub(super) operator: &'a OperatorContext,
    pub(super) view: &'a View,
    pub(super) client: &'a Client,
    pub(super) operation: Operation,
    pub(super) name: &'a ContainerName,
}

impl AuthorizationRequest<'_> {
    /// Repeats the checks that a stream passed when it was opened. For a session, they include its user.
    fn is_still_allowed(&self) -> bool {
        if self.authorize().is_err() {
            return false;
        }
        if self.operation != Operation::LaunchSession {
            return true;
        }
        let is_in_docker =
            super::docker_session::docker_ancestor(self.operator, self.view, self.name).is_some();
        if is_in_docker {
            return self.authorize_as_task().is_ok();
        }
        let session_uid = self.operator.containers.uid_of(self.name);
        self.authorize_running_as(&user_name(session_uid)).is_ok()
    }

    /// Authorizes the operation by the user of the top-level container.
    pub(super) fn authorize(&self) -> Result<(), HttpError> {
        let caller = match self.client {
            Client::Executor(claims) => return self.authorize_executor_token(claims).map(drop),
            Client::Operator(caller) => caller,
        };
        self.authorize_secrets(caller)?;
        if let Some(action) = self.operation.standalone_action()
            && !self.name.is_nested()
        {
            return Ok(caller.authorize(action, None)?);
        }
        let action = self.operation.nested_action();
        if caller.is_allowed_for_all_objects(action) {
            return Ok(());
        }
        Ok(caller.authorize(action, Some(&self.top_level_user()))?)
    }

    /// Only the masters know the names of a task's secrets, and check the right to each. A call that could expose them,
    /// and that no master forwarded, therefore needs the right to all secrets.
    fn authorize_secrets(&self, caller: &Caller) -> Result<(), HttpError> {
        let can_expose_secrets = !matches!(
            self.operation,
            Operation::Wait | Operation::Kill | Operation::Remove
        );
        if !can_expose_secrets || caller.is_forwarded() {
            return Ok(());
        }
        // The first test only saves the search through all tasks.
        if !caller.is_allowed_for_all_objects(Action::UseSecrets) && self.has_stored_secrets() {
            caller.authorize_all(Action::UseSecrets)?;
        }
        Ok(())
    }

    /// Checks that the client may open a session as the task's user. A session in a Docker container cannot name
    /// another user, so this check takes the place of `authorize_user` there.
    pub(super) fn authorize_as_task(&self) -> Result<(), HttpError> {
        Ok(require_operator(self.client)?.authorize(
            Action::LaunchNestedContainerSessionsAsUser,
            Some(&self.top_level_user()),
        )?)
    }

    /// The user of the top-level container: that of its executor, or else the one that it runs as.
    fn top_level_user(&self) -> String {
        match self.top_level_executor() {
            Some((framework, executor)) => user_or_default(executor.user(), &framework),
            None => user_name(self.operator.containers.uid_of_root(self.name)),
        }
    }

    /// Whether the top-level container runs a task of an app or job that has secrets.
    fn has_stored_secrets(&self) -> bool {
        let mut launches = self.view.durable.tasks.values().map(|it| &it.launch);
        launches.any(|launch| {
            let framework = launch.id.key.framework.as_str();
            let is_builtin = BUILTIN_FRAMEWORK_PREFIXES
                .iter()
                .any(|prefix| framework.starts_with(prefix));
            let has_secrets = || {
                prost::Message::decode(&launch.task_info[..])
                    .is_ok_and(|mut task: v1::TaskInfo| !task.secrets_mut().is_empty())
            };
            is_builtin && container_name(launch.container) == self.name.root() && has_secrets()
        })
    }

    /// Determines the user of a new nested container, and checks that the client may run commands as that user. It is
    /// the user that the command names, or else that of the parent container.
    pub(super) fn authorize_user(
        &self,
        command: &v1::CommandInfo,
        parent_uid: Option<u32>,
    ) -> Result<(), HttpError> {
        let command_user = command.user.clone().filter(|user| !user.is_empty());
        let user = command_user.unwrap_or_else(|| user_name(parent_uid));
        self.authorize_running_as(&user)
    }

    /// Checks that the client may run a nested container or session as `user`.
    fn authorize_running_as(&self, user: &str) -> Result<(), HttpError> {
        match self.client {
            Client::Operator(caller) => {
                let action = match self.operation {
                    Operation::LaunchSession => Action::LaunchNestedContainerSessionsAsUser,
                    _ => Action::LaunchNestedContainersAsUser,
                };
                Ok(caller.authorize(action, Some(user))?)
            }
            // Without user switching, the named user has no effect.
            Client::Executor(_)
                if !self.operator.context.switch_user || !nix::unistd::geteuid().is_root() =>
            {
                Ok(())
            }
            Client::Executor(claims) => self.authorize_user_for_executor(claims, user),
        }
    }

    /// An executor that is not root may choose only its own user and those of its tasks, which the `run_tasks` ACL has
    /// allowed. Otherwise a token would give every executor root.
    fn authorize_user_for_executor(&self, claims: &Claims, user: &str) -> Result<(), HttpError> {
        let (framework, executor) = self.authorize_executor_token(claims)?;
        let executor_user = user_or_default(executor.user(), &framework);
        let mut task_users = executor
            .launched
            .iter()
            .filter_map(|task| task.user.as_ref());
        if executor_user == "root"
            || executor_user == user
            || task_users.any(|task_user| task_user == user)
        {
            return Ok(());
        }
        Err(forbidden(&format!(
            "an executor may launch containers as its own user or that of one of its tasks, not as '{user}'"
        )))
    }

    /// The executor of the top-level container, unless the container is standalone or its executor is forgotten.
    fn top_level_executor(&self) -> Option<(v1::FrameworkInfo, Executor)> {
        let mut frameworks = model::frameworks(self.view, &self.operator.paths).into_values();
        frameworks.find_map(|framework| {
            let mut executors = framework.executors.into_iter().chain(framework.completed);
            let executor = executors
                .find(|executor| container_name(executor.container) == self.name.root())?;
            Some((framework.info, executor))
        })
    }

    /// Returns the executor of the top-level container, if it runs, `claims` name it, and the container is nested in
    /// the executor's.
    fn authorize_executor_token(
        &self,
        claims: &Claims,
    ) -> Result<(v1::FrameworkInfo, Executor), HttpError> {
        let entry = self.top_level_executor().filter(|(_, executor)| {
            self.name.is_nested()
                && executor.process.is_some()
                && Claims::new(&executor.id, executor.container) == *claims
        });
        entry.ok_or_else(foreign_container_error)
    }
}

fn foreign_container_error() -> HttpError {
    forbidden(
        "the token of an executor is valid only for containers within its own, and while it runs",
    )
}

fn forbidden(reason: &str) -> HttpError {
    counters::count_refused_request("executor_unauthorized");
    HttpError::new(StatusCode::FORBIDDEN, format!("Not authorized: {reason}"))
}
