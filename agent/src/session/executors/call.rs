//! An executor's call as the HTTP endpoint passes it to the driver, and its errors.
//!
//! The *driver* is the agent's event loop. An *instance* is one run of an executor, whose id may be used again. The
//! *claims* of a token name one instance by its framework, executor and container.

use std::sync::Arc;

use regency_agent_core::{ContainerId, InstanceId};
use regency_types::TaskId;
use regency_wire::v1;
use regency_wire::v1::executor::Event;
use tokio::sync::{mpsc, oneshot};

use crate::security::tokens::Claims;

/// Limit of a task's unacknowledged updates, beyond which its executor must retry. A terminal update is always
/// accepted.
pub(crate) const UPDATES_WAITING_MAX: usize = 1000;

/// A call of an executor, and where the answer goes.
#[derive(Debug)]
pub(crate) struct ExecutorCall {
    /// The framework's id as the executor gave it.
    pub(crate) framework: String,
    /// The executor's id as the executor gave it.
    pub(crate) executor: String,
    pub(crate) instances: AllowedInstances,
    pub(crate) request: ExecutorRequest,
}

/// The executor instances that the sender of a call may act as.
#[derive(Debug, Clone)]
pub(crate) enum AllowedInstances {
    /// Executors are not authenticated.
    Any,
    /// The instance that the sender's token names.
    Token(Claims),
    /// For a sender without a token: the instances that were started before tokens were required.
    Exempt(Arc<[Claims]>),
}

impl AllowedInstances {
    /// Authorizes a call by its ids, before anything about them is revealed.
    pub(crate) fn check_ids(&self, framework: &str, executor: &str) -> Result<(), CallError> {
        self.check(|claims| claims.framework == framework && claims.executor == executor)
    }

    /// Authorizes a call for the current instance with these ids.
    pub(crate) fn check_instance(
        &self,
        id: &InstanceId,
        container: ContainerId,
    ) -> Result<(), CallError> {
        self.check(|claims| *claims == Claims::new(id, container))
    }

    fn check(&self, matches: impl Fn(&Claims) -> bool) -> Result<(), CallError> {
        match self {
            Self::Any => Ok(()),
            Self::Token(claims) if matches(claims) => Ok(()),
            Self::Token(_) => Err(CallError::OtherToken),
            Self::Exempt(exempt_claims) => {
                let is_exempt = exempt_claims.iter().any(matches);
                if is_exempt {
                    Ok(())
                } else {
                    Err(CallError::NoToken)
                }
            }
        }
    }
}

/// The content of a call.
#[derive(Debug)]
pub(crate) enum ExecutorRequest {
    /// A subscription to all events from now on.
    Subscribe {
        tasks: Vec<TaskId>,
        updates: Vec<v1::TaskStatus>,
        answer: oneshot::Sender<Result<mpsc::Receiver<Event>, CallError>>,
    },
    /// A status update. Answered when it is durable.
    Update {
        status: Box<v1::TaskStatus>,
        answer: oneshot::Sender<Result<(), CallError>>,
    },
    /// A message for the framework.
    Message {
        data: bytes::Bytes,
        answer: oneshot::Sender<Result<(), CallError>>,
    },
}

/// The reason that a call is refused; the first three texts are those of Mesos.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    #[error("Framework cannot be found")]
    FrameworkUnknown,
    #[error("Executor cannot be found")]
    ExecutorUnknown,
    #[error("Executor is not subscribed")]
    NotSubscribed,
    #[error("Authentication required: send MESOS_EXECUTOR_AUTHENTICATION_TOKEN as a bearer token")]
    NoToken,
    #[error(
        "Not authorized: the token is that of another executor, or of an earlier instance of this one"
    )]
    OtherToken,
    #[error(
        "more than {UPDATES_WAITING_MAX} updates of the task wait for its framework; try again later"
    )]
    TooManyUpdates,
    #[error(
        "{waiting} bytes of updates wait for their frameworks, more than the {max} of \
         --max-waiting-status-bytes; try again later"
    )]
    TooManyBytes { waiting: usize, max: u64 },
}
