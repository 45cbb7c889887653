//! [`Framework`]: the calls of the v1 scheduler API, retried until they are answered.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use regency_wire::ContentType;
use regency_wire::v1::offer::{Operation, operation};
use regency_wire::v1::scheduler::Call;
use regency_wire::v1::scheduler::call::{
    Accept, AcceptInverseOffers, Acknowledge, AcknowledgeOperationStatus, Decline,
    DeclineInverseOffers, Kill, Message, Reconcile, Revive, Suppress, Type, UpdateFramework,
    reconcile,
};
use regency_wire::v1::{
    AgentId, ExecutorId, ExecutorInfo, Filters, FrameworkId, OfferId, OperationStatus,
    TaskGroupInfo, TaskId, TaskInfo, TaskStatus,
};

use crate::builder::FrameworkBuilder;
use crate::retries::{AttemptOutcome, CallRetries};
use crate::session::{Description, Session};
use regency_http::Http;

/// Path of the v1 scheduler API.
pub(crate) const SCHEDULER_PATH: &str = "/api/v1/scheduler";
/// Names the subscription that a call belongs to.
pub(crate) const STREAM_ID_HEADER: &str = "mesos-stream-id";

/// The error text of masters for a removed framework that subscribes again.
const REMOVED: &str = "Framework has been removed";

/// The reason why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The master understood the call and refuses it.
    #[error("{call} refused with {status}: {message}")]
    Refused {
        /// The type of the call.
        call: &'static str,
        /// The status of the answer.
        status: StatusCode,
        /// Its text.
        message: String,
    },
    /// There was no response within the timeout (see [`FrameworkBuilder::call_timeout`]). If `sent`, the call
    /// may have been applied.
    #[error("no response to {call} within {timeout_ms} ms")]
    Unanswered {
        /// The type of the call.
        call: &'static str,
        /// The time for calls.
        timeout_ms: u128,
        /// Whether some master may have received it.
        sent: bool,
    },
    /// The framework is torn down or was refused.
    #[error("{call} not sent: {why}")]
    Over {
        /// The type of the call.
        call: &'static str,
        /// The reason why the subscription ended.
        why: String,
    },
    /// The status has no agent id.
    #[error("cannot acknowledge a status update without agent id")]
    NoAgent,
}

/// A framework at the leading master. Clones are the same framework.
///
/// Every call waits for a subscription if there is none, and returns when the master has answered: the request is then
/// committed. That does not mean that it succeeded; events report the outcome of a task or an operation.
#[derive(Debug, Clone)]
pub struct Framework {
    pub(crate) session: Arc<Session>,
    pub(crate) http: Http,
    pub(crate) content_type: ContentType,
    pub(crate) call_timeout: Duration,
}

impl Framework {
    /// Starts to build a framework with this human-readable name.
    pub fn builder(name: impl Into<String>) -> FrameworkBuilder {
        FrameworkBuilder::new(name)
    }

    /// The id, while subscribed.
    #[must_use]
    pub fn id(&self) -> Option<FrameworkId> {
        self.session.framework_id()
    }

    /// Launches tasks on the resources of offers, all of one agent. Unused resources are declined with
    /// `filters`.
    ///
    /// # Errors
    /// See [`CallError`]. An offer that is gone is no error; its tasks are reported as dropped.
    pub async fn launch(
        &self,
        offers: impl IntoIterator<Item = OfferId>,
        tasks: impl IntoIterator<Item = TaskInfo>,
        filters: Option<Filters>,
    ) -> Result<(), CallError> {
        let launch = Operation {
            r#type: Some(operation::Type::Launch as i32),
            launch: Some(operation::Launch {
                task_infos: tasks.into_iter().collect(),
            }),
            ..Operation::default()
        };
        self.accept(offers, [launch], filters).await
    }

    /// Launches tasks as one group in `executor`, all or none. The executor is started if none of its id runs
    /// on the agent. Unused resources are declined with `filters`.
    ///
    /// # Errors
    /// As [`Self::launch`].
    pub async fn launch_group(
        &self,
        offers: impl IntoIterator<Item = OfferId>,
        executor: ExecutorInfo,
        tasks: impl IntoIterator<Item = TaskInfo>,
        filters: Option<Filters>,
    ) -> Result<(), CallError> {
        let group = operation::LaunchGroup {
            executor,
            task_group: TaskGroupInfo {
                tasks: tasks.into_iter().collect(),
            },
        };
        let launch = Operation {
            r#type: Some(operation::Type::LaunchGroup as i32),
            launch_group: Some(Box::new(group)),
            ..Operation::default()
        };
        self.accept(offers, [launch], filters).await
    }

    /// Applies operations, in this order, to the resources of offers, all of one agent. Unused resources are
    /// declined with `filters`.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn accept(
        &self,
        offers: impl IntoIterator<Item = OfferId>,
        operations: impl IntoIterator<Item = Operation>,
        filters: Option<Filters>,
    ) -> Result<(), CallError> {
        let accept = Accept {
            offer_ids: offers.into_iter().collect(),
            operations: operations.into_iter().collect(),
            filters,
        };
        self.send(Call {
            accept: Some(accept),
            ..empty_call(Type::Accept)
        })
        .await
    }

    /// Declines offers. The same resources are not offered again for `refuse_seconds`, by default five
    /// seconds.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn decline(
        &self,
        offers: impl IntoIterator<Item = OfferId>,
        filters: Option<Filters>,
    ) -> Result<(), CallError> {
        let decline = Decline {
            offer_ids: offers.into_iter().collect(),
            filters,
        };
        self.send(Call {
            decline: Some(decline),
            ..empty_call(Type::Decline)
        })
        .await
    }

    /// Accepts inverse offers: the framework will release the resources for maintenance.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn accept_inverse(
        &self,
        offers: impl IntoIterator<Item = OfferId>,
    ) -> Result<(), CallError> {
        let accept = AcceptInverseOffers {
            inverse_offer_ids: offers.into_iter().collect(),
            filters: None,
        };
        self.send(Call {
            accept_inverse_offers: Some(accept),
            ..empty_call(Type::AcceptInverseOffers)
        })
        .await
    }

    /// Declines inverse offers.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn decline_inverse(
        &self,
        offers: impl IntoIterator<Item = OfferId>,
        filters: Option<Filters>,
    ) -> Result<(), CallError> {
        let decline = DeclineInverseOffers {
            inverse_offer_ids: offers.into_iter().collect(),
            filters,
        };
        self.send(Call {
            decline_inverse_offers: Some(decline),
            ..empty_call(Type::DeclineInverseOffers)
        })
        .await
    }

    /// Acknowledges a status update, so that the master stops repeating it. An update without `uuid` needs
    /// none; nothing is sent then.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn acknowledge(&self, status: &TaskStatus) -> Result<(), CallError> {
        let Some(uuid) = status.uuid.clone() else {
            return Ok(());
        };
        let acknowledge = Acknowledge {
            agent_id: status.agent_id.clone().ok_or(CallError::NoAgent)?,
            task_id: status.task_id.clone(),
            uuid,
        };
        self.send(Call {
            acknowledge: Some(acknowledge),
            ..empty_call(Type::Acknowledge)
        })
        .await
    }

    /// Acknowledges the status of an operation.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn acknowledge_operation(&self, status: &OperationStatus) -> Result<(), CallError> {
        let (Some(uuid), Some(operation_id)) = (status.uuid.clone(), status.operation_id.clone())
        else {
            return Ok(());
        };
        let acknowledge = AcknowledgeOperationStatus {
            agent_id: status.agent_id.clone(),
            resource_provider_id: status.resource_provider_id.clone(),
            uuid: uuid.value,
            operation_id,
        };
        self.send(Call {
            acknowledge_operation_status: Some(acknowledge),
            ..empty_call(Type::AcknowledgeOperationStatus)
        })
        .await
    }

    /// Kills a task. Its terminal update reports the end.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn kill(&self, task_id: TaskId, agent_id: Option<AgentId>) -> Result<(), CallError> {
        let kill = Kill {
            task_id,
            agent_id,
            kill_policy: None,
        };
        self.send(Call {
            kill: Some(kill),
            ..empty_call(Type::Kill)
        })
        .await
    }

    /// Requests offers again for these roles (all when empty), also of declined resources.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn revive(&self, roles: &[String]) -> Result<(), CallError> {
        let revive = Revive {
            roles: roles.to_vec(),
        };
        let _update_lock = self.session.lock_for_update().await;
        self.send(Call {
            revive: Some(revive),
            ..empty_call(Type::Revive)
        })
        .await?;
        self.session.revive(&self.roles_or_all(roles));
        Ok(())
    }

    /// Stops offers for these roles (all when empty) until [`revive`](Self::revive).
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn suppress(&self, roles: &[String]) -> Result<(), CallError> {
        let suppress = Suppress {
            roles: roles.to_vec(),
        };
        let _update_lock = self.session.lock_for_update().await;
        self.send(Call {
            suppress: Some(suppress),
            ..empty_call(Type::Suppress)
        })
        .await?;
        self.session.suppress(&self.roles_or_all(roles));
        Ok(())
    }

    /// Requests the states of tasks (of all running ones when empty), which arrive as updates without `uuid`.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn reconcile(
        &self,
        tasks: impl IntoIterator<Item = (TaskId, Option<AgentId>)>,
    ) -> Result<(), CallError> {
        let tasks = tasks
            .into_iter()
            .map(|(task_id, agent_id)| reconcile::Task { task_id, agent_id })
            .collect();
        self.send(Call {
            reconcile: Some(Reconcile { tasks }),
            ..empty_call(Type::Reconcile)
        })
        .await
    }

    /// Sends bytes to an executor, best effort.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn message(
        &self,
        agent_id: AgentId,
        executor_id: ExecutorId,
        data: impl Into<Bytes>,
    ) -> Result<(), CallError> {
        let message = Message {
            agent_id,
            executor_id,
            data: data.into(),
        };
        self.send(Call {
            message: Some(message),
            ..empty_call(Type::Message)
        })
        .await
    }

    /// Updates the framework: roles, capabilities, offer constraints and other fields, but not user,
    /// principal or checkpointing. Later subscriptions use the new values. Offers that no longer fit are
    /// rescinded, and removed roles are no longer suppressed.
    ///
    /// The call carries the complete description, suppressed roles included. So it waits until an earlier
    /// [`suppress`](Self::suppress), [`revive`](Self::revive) or update is answered.
    ///
    /// # Errors
    /// See [`CallError`]; refused with the status 400 and a reason when the change is not allowed.
    pub async fn update(&self, change: impl FnOnce(&mut Description)) -> Result<(), CallError> {
        let _update_lock = self.session.lock_for_update().await;
        let mut description = self.session.description();
        change(&mut description);
        let roles = &description.framework_info.roles;
        description
            .suppressed_roles
            .retain(|role| roles.contains(role));
        let update_framework = UpdateFramework {
            framework_info: description.framework_info.clone(),
            suppressed_roles: description.suppressed_roles.iter().cloned().collect(),
            offer_constraints: description.offer_constraints.clone(),
        };
        self.send(Call {
            update_framework: Some(update_framework),
            ..empty_call(Type::UpdateFramework)
        })
        .await?;
        self.session.set_description(description);
        Ok(())
    }

    /// Removes the framework: its tasks are killed, and its events end. A framework that is already removed
    /// is no error, because the response to an earlier attempt may have been lost.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn teardown(&self) -> Result<(), CallError> {
        match self.send(empty_call(Type::Teardown)).await {
            Err(CallError::Over { why: reason, .. }) if reason == REMOVED => {}
            result => result?,
        }
        self.session.end("torn down");
        Ok(())
    }

    /// Sends any call, with retries; the framework id is filled in.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn send(&self, mut call: Call) -> Result<(), CallError> {
        let name = call.r#type().as_str_name();
        let mut retries = CallRetries::new(self, name);
        loop {
            let subscription = retries.wait_for_subscription().await?;
            set_framework_id(&mut call, &subscription.framework_id);
            let retry_reason = match retries.attempt(&subscription, &call).await? {
                AttemptOutcome::Done => return Ok(()),
                AttemptOutcome::TryAgain(reason) => reason,
            };
            tracing::debug!(call = name, master = %subscription.leader, reason = %retry_reason, "retrying call");
            retries.back_off(&subscription).await?;
        }
    }

    fn roles_or_all(&self, roles: &[String]) -> Vec<String> {
        if roles.is_empty() {
            self.session.description().framework_info.roles
        } else {
            roles.to_vec()
        }
    }
}

fn empty_call(call_type: Type) -> Call {
    Call {
        r#type: Some(call_type as i32),
        ..Call::default()
    }
}

fn set_framework_id(call: &mut Call, id: &FrameworkId) {
    call.framework_id = Some(id.clone());
    if let Some(update) = &mut call.update_framework {
        update.framework_info.id = Some(id.clone());
    }
}
