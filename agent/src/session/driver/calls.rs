//! The driver's handling of executor calls, which become inputs of the state machine.
//!
//! The *driver* is the loop around the agent's state machine. It collects inputs in a *batch*, and handles them in one
//! *step*. An *instance* is one run of an executor; in its id, `key.task` holds the executor id.

use bytes::Bytes;
use regency_agent_core::{
    ContainerId, ExecutorPhase, ExecutorUpdate, Input, InstanceId, Subscription,
};
use regency_runtime::Clock;
use regency_types::{TaskId, TaskState};
use regency_wire::v1;
use tokio::sync::mpsc;

use super::Driver;
use super::batch::Batch;
use crate::metrics::counters;
use crate::session::executors::status::{self, BadStatus, StatusContext};
use crate::session::executors::{CallError, ExecutorCall, ExecutorRequest, UPDATES_WAITING_MAX};
use crate::session::host::Host;

impl<H: Host> Driver<H> {
    /// Turns an executor's call into an input of `batch`. It is answered when the step is carried out.
    pub(super) fn add_executor_call(&mut self, call: ExecutorCall, batch: &mut Batch) {
        let caller = self.calling_instance(&call);
        match call.request {
            ExecutorRequest::Subscribe {
                tasks,
                updates,
                answer,
            } => {
                let result = caller.map(|id| self.add_subscription(id, tasks, updates, batch));
                batch.answer_after_step(answer, result);
            }
            ExecutorRequest::Update { status, answer } => {
                let result = caller.and_then(|id| self.add_executor_update(id, *status, batch));
                if result.is_err() {
                    counters::count_refused_update();
                }
                batch.answer_after_step(answer, result);
            }
            ExecutorRequest::Message { data, answer } => {
                let result = caller.and_then(|id| self.add_executor_message(id, data, batch));
                counters::count_framework_message(result.is_ok());
                batch.answer_after_step(answer, result);
            }
        }
    }

    /// The instance that a call comes from: the newest that has not ended.
    fn calling_instance(&self, call: &ExecutorCall) -> Result<InstanceId, CallError> {
        let durable = self.core.durable();
        let frameworks = durable.frameworks.keys();
        let mut frameworks = frameworks.chain(durable.executors.keys().map(|id| &id.key.framework));
        if !frameworks.any(|framework| framework.as_str() == call.framework) {
            return Err(CallError::FrameworkUnknown);
        }
        let instances = durable.executors.iter().filter(|(id, executor)| {
            id.key.framework.as_str() == call.framework
                && id.key.task.as_str() == call.executor
                && executor.is_started()
        });
        let newest = instances.max_by_key(|(id, _)| id.generation);
        let (id, executor) = newest.ok_or(CallError::ExecutorUnknown)?;
        // `call.instances` describes the instances for which the caller may act. If the call needs a token, the token
        // must have been issued to this instance, and not to an earlier run of the same executor.
        call.instances.check_instance(id, executor.container)?;
        Ok(id.clone())
    }

    /// Opens the executor's event stream, and returns its receiving end.
    fn add_subscription(
        &mut self,
        id: InstanceId,
        tasks: Vec<TaskId>,
        updates: Vec<v1::TaskStatus>,
        batch: &mut Batch,
    ) -> mpsc::Receiver<v1::executor::Event> {
        let updates = updates
            .into_iter()
            .filter_map(|status| self.complete_status(&id, status).ok());
        let subscription = Subscription {
            tasks: tasks.into_iter().collect(),
            updates: updates.collect(),
        };
        let events = self.executor_streams.open(id.clone());
        tracing::info!(executor = %id, "executor subscribed");
        batch
            .inputs
            .push(Input::ExecutorSubscribed(id, subscription));
        events
    }

    fn add_executor_update(
        &self,
        id: InstanceId,
        status: v1::TaskStatus,
        batch: &mut Batch,
    ) -> Result<(), CallError> {
        self.check_subscribed(&id)?;
        self.check_backlog(&id, &status)?;
        if let Ok(update) = self.complete_status(&id, status) {
            batch.bytes += update.status.len();
            batch.inputs.push(Input::ExecutorUpdated(id, update));
        }
        Ok(())
    }

    fn add_executor_message(
        &self,
        id: InstanceId,
        data: Bytes,
        batch: &mut Batch,
    ) -> Result<(), CallError> {
        self.check_subscribed(&id)?;
        batch.inputs.push(Input::ExecutorMessage(id, data));
        Ok(())
    }

    fn check_subscribed(&self, id: &InstanceId) -> Result<(), CallError> {
        if self.executor_streams.is_open(id) {
            Ok(())
        } else {
            Err(CallError::NotSubscribed)
        }
    }

    /// Refuses a non-terminal update while too many are unacknowledged.
    fn check_backlog(&self, id: &InstanceId, status: &v1::TaskStatus) -> Result<(), CallError> {
        let is_terminal = TaskState::from_number(status.state).is_some_and(TaskState::is_terminal);
        if is_terminal {
            return Ok(());
        }
        let task = TaskId::new(&status.task_id.value).ok();
        let durable = self.core.durable();
        let entry = task.and_then(|task| durable.task_in(id, &task));
        let has_too_many_updates =
            entry.is_some_and(|(_, task)| task.updates.len() >= UPDATES_WAITING_MAX);

        if has_too_many_updates {
            return Err(CallError::TooManyUpdates);
        }
        let updates = durable.tasks.values().flat_map(|task| &task.updates);
        let waiting: usize = updates.map(|update| update.status.len()).sum();
        let max = self.constants.waiting_status_bytes_max;
        if waiting as u64 > max {
            Err(CallError::TooManyBytes { waiting, max })
        } else {
            Ok(())
        }
    }

    /// Adds the fields that only the agent knows to a status. Callers ignore the error, because the HTTP endpoint has
    /// already refused invalid statuses.
    fn complete_status(
        &self,
        id: &InstanceId,
        status: v1::TaskStatus,
    ) -> Result<ExecutorUpdate, BadStatus> {
        let durable = self.core.durable();
        let executor = durable.executors.get(id);
        let agent_id = durable.agent_id.as_ref().map(ToString::to_string);
        let context = StatusContext {
            agent_id: agent_id.unwrap_or_default(),
            executor_id: id.key.task.to_string(),
            // `calling_instance` has just found this executor, so the placeholder id 0 is never used.
            container: executor.map_or(ContainerId(0), |executor| executor.container),
            executor_pid: executor.and_then(|executor| match executor.phase {
                ExecutorPhase::Started(process) => Some(process.pid),
                ExecutorPhase::Intended | ExecutorPhase::Ready | ExecutorPhase::Ended(_) => None,
            }),
            address: self.constants.address,
            now: self.clock.wall(),
        };
        status::complete(status, &context)
    }
}
