//! [`Framework`]: the calls of the v1 scheduler API, retried until they are answered.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use regency_runtime::Backoff;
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
use regency_wire::{ContentType, encode};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::builder::FrameworkBuilder;
use crate::session::{ActiveSubscription, Description, Session, SessionState};
use regency_http::{Http, RequestError};

/// Path of the v1 scheduler API.
pub(crate) const SCHEDULER_PATH: &str = "/api/v1/scheduler";
/// Names the subscription that a call belongs to.
pub(crate) const STREAM_ID_HEADER: &str = "mesos-stream-id";

/// Timeout after which one attempt of a call counts as lost.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Delays between attempts while the subscription looks sound; when it breaks, the next attempt
/// waits for the next subscription instead.
const RETRY_DELAY_FIRST: Duration = Duration::from_millis(5);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(500);
/// Maximum number of retries after "framework is not subscribed" before it is an error; the subscription may just be
/// changing.
const NOT_SUBSCRIBED_MAX: u32 = 10;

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
        let deadline = Instant::now() + self.call_timeout;
        let mut states = self.session.watch();
        let mut backoff = Backoff::new(RETRY_DELAY_FIRST, RETRY_DELAY_MAX);
        let mut was_sent = false;
        let mut n_refusals = 0;
        let unanswered = |was_sent| CallError::Unanswered {
            call: name,
            timeout_ms: self.call_timeout.as_millis(),
            sent: was_sent,
        };
        loop {
            let subscription = timeout_at(deadline, wait_for_subscription(&mut states, name))
                .await
                .map_err(|_elapsed| unanswered(was_sent))??;
            set_framework_id(&mut call, &subscription.framework_id);
            let response = tokio::select! {
                biased;
                response = timeout_at(deadline, self.attempt(&subscription, &call)) => {
                    let may_have_arrived = true;
                    response.map_err(|_elapsed| unanswered(may_have_arrived))?
                }
                () = wait_for_later_subscription(&mut states, &subscription) => {
                    Ok(CallReply::TryAgain("the subscription was replaced".to_owned()))
                }
            };
            let retry_reason = match response {
                Ok(CallReply::Done) => return Ok(()),
                Ok(CallReply::TryAgain(reason)) => {
                    was_sent = true;
                    reason
                }
                Ok(CallReply::Refused { status, message }) => {
                    // The refusal may be due to a subscription that has ended; then the call is retried with the next.
                    let replaced = !is_connected_with(&states.borrow(), &subscription);
                    n_refusals += 1;
                    // Masters respond with 403 to a framework that is not subscribed.
                    let may_be_subscribing =
                        status == StatusCode::FORBIDDEN && n_refusals < NOT_SUBSCRIBED_MAX;
                    if !replaced && !may_be_subscribing {
                        return Err(CallError::Refused {
                            call: name,
                            status,
                            message,
                        });
                    }
                    message
                }
                Err(error) => {
                    was_sent |= !error.was_not_sent();
                    error.to_string()
                }
            };
            tracing::debug!(call = name, master = %subscription.leader, reason = %retry_reason, "retrying call");
            // Back off, but retry immediately if the subscription changes.
            let pause = backoff.next_delay().min(deadline - Instant::now());
            let replaced = states.wait_for(|state| !is_connected_with(state, &subscription));
            if tokio::time::timeout(pause, replaced).await.is_ok() {
                backoff.reset();
            }
            if Instant::now() >= deadline {
                return Err(unanswered(was_sent));
            }
        }
    }

    async fn attempt(
        &self,
        subscription: &ActiveSubscription,
        call: &Call,
    ) -> Result<CallReply, RequestError> {
        let response = self
            .http
            .post(
                &subscription.leader,
                SCHEDULER_PATH,
                &[
                    ("content-type", self.content_type.media_type()),
                    ("accept", self.content_type.media_type()),
                    (STREAM_ID_HEADER, &subscription.stream_id),
                ],
                encode(self.content_type, call),
                ATTEMPT_TIMEOUT,
            )
            .await?;
        let status = response.status;
        let message = response.text();
        Ok(
            if status == StatusCode::ACCEPTED || status == StatusCode::OK {
                CallReply::Done
            } else if status.is_redirection()
                || status.is_server_error()
                || status == StatusCode::TOO_MANY_REQUESTS
            {
                // The master is no longer the leader, has no quorum, does not know the outcome, or a proxy limits the rate.
                CallReply::TryAgain(format!("{status}: {message}"))
            } else {
                CallReply::Refused { status, message }
            },
        )
    }

    fn roles_or_all(&self, roles: &[String]) -> Vec<String> {
        if roles.is_empty() {
            self.session.description().framework_info.roles
        } else {
            roles.to_vec()
        }
    }
}

/// Response of a master.
enum CallReply {
    Done,
    TryAgain(String),
    Refused { status: StatusCode, message: String },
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

fn is_connected_with(state: &SessionState, subscription: &ActiveSubscription) -> bool {
    matches!(state, SessionState::Connected(current) if current.generation == subscription.generation)
}

/// Waits for a later subscription. A call is not given up merely because `subscription` ends, since a master closes
/// the subscription before it responds to a TEARDOWN.
async fn wait_for_later_subscription(
    states: &mut watch::Receiver<SessionState>,
    subscription: &ActiveSubscription,
) {
    let is_later = |state: &SessionState| {
        matches!(state, SessionState::Connected(_)) && !is_connected_with(state, subscription)
    };
    // The framework holds the sender, so that waiting cannot fail.
    let _later = states.wait_for(is_later).await;
}

async fn wait_for_subscription(
    states: &mut watch::Receiver<SessionState>,
    call: &'static str,
) -> Result<ActiveSubscription, CallError> {
    let state = states
        .wait_for(|state| *state != SessionState::Disconnected)
        .await;
    match state.as_deref() {
        Ok(SessionState::Connected(subscription)) => Ok(subscription.clone()),
        Ok(SessionState::Ended(reason)) => Err(CallError::Over {
            call,
            why: reason.clone(),
        }),
        Ok(SessionState::Disconnected) | Err(_) => Err(CallError::Over {
            call,
            why: "the subscription stopped".to_owned(),
        }),
    }
}
