//! Execution of the state machine's actions, once the records of their step are durable.
//!
//! A process is started by two actions: `Prepare` sets up its sandbox and container, and `Run` starts its command. The
//! [`Host`] does that work. A *member* is an init step or a sidecar of a task.

use std::time::Duration;

use bytes::Bytes;
use regency_agent_core::{Action, ExecutorEvent, InstanceId, Launch, LaunchId, StopReason};
use regency_runtime::Clock;
use regency_types::AgentId;

use super::Driver;
use crate::containerizer::tasks::{MemberRef, TaskPart};
use crate::session::executors;
use crate::session::host::Host;

impl<H: Host> Driver<H> {
    /// Carries out one action.
    ///
    /// # Errors
    /// Why the agent must end.
    pub(super) fn perform_action(&mut self, action: Action) -> Result<(), StopReason> {
        match action {
            Action::Send(stream, message) => self.send(stream, message),
            Action::Reattach { stream, why, hint } => {
                self.leave_stream(stream, why, hint);
            }
            Action::Prepare(id) => self.prepare(&id),
            Action::Run(id) => self.host.run_command(&id),
            Action::Abort(id) => self.host.abort(&id),
            Action::Check(id) => self.start_checks(&id),
            Action::Terminate(id) => self.host.terminate(&id),
            Action::SendSigkill(id) => self.host.destroy(&id),
            // An executor must not start a task whose resources the host could not provide. `report_failed_grants`
            // tells the state machine about that task.
            Action::SendToExecutor(_, event) if self.is_launch_with_failed_grant(&event) => {}
            Action::SendToExecutor(id, event) => self.send_to_executor(&id, event),
            Action::RemoveLaunchFiles(id, container) => {
                let agent = self.core.durable().agent_id.clone();
                self.host.forget(&id, container, agent.as_ref());
            }
            Action::Stop(reason) => return Err(reason),
        }
        Ok(())
    }

    /// Prepares the process that `id` names: a task's own command, a member, or an executor.
    fn prepare(&mut self, id: &LaunchId) {
        let durable = self.core.durable();
        // `resolve` finds the task to which the process belongs; `member` is `None` for the task's own command. If
        // the process belongs to no task, it is prepared as an executor below.
        if let Some((task, member)) = MemberRef::resolve(durable, id)
            && let Some((agent_id, launch, info)) = self.launch_details(&task.launch.id)
        {
            // `progress` tracks the init steps and sidecars, and exists only if the task has some.
            let has_members = task.progress.is_some();
            if !has_members {
                return self.host.prepare(agent_id, launch, info);
            }
            // The driver assigns GPUs whenever it writes a checkpoint. A restarted agent may prepare the next process
            // of such a task without writing one, so they are assigned here too.
            self.host.assign_gpus(durable);
            let part = TaskPart::new(task, member);
            return self
                .host
                .prepare_part(agent_id, id.clone(), launch, part, info);
        }
        self.prepare_executor_process(id);
    }

    fn prepare_executor_process(&mut self, id: &LaunchId) {
        let durable = self.core.durable();
        if let Some(executor) = durable.executors.get(id).cloned()
            && let Some(agent_id) = durable.agent_id.clone()
        {
            let info = durable.frameworks.get(&id.key.framework).cloned();
            let info = info.unwrap_or_default();
            if executor.built_in {
                self.host
                    .prepare_built_in(agent_id, id.clone(), executor, info);
            } else {
                self.host
                    .prepare_executor(agent_id, id.clone(), executor, info);
            }
        }
    }

    /// Starts the checks of a task, and passes on how long it has been running.
    fn start_checks(&mut self, id: &LaunchId) {
        // Nothing would stop the checks of a task whose end came in the same batch as its start.
        if !self.core.needs_checks(id) {
            return;
        }
        let Some((agent_id, launch, info)) = self.launch_details(id) else {
            return;
        };
        let started = self.core.durable().tasks.get(id).and_then(|t| t.started);
        let now = self.clock.wall();
        let age_ms = started.map_or(0, |started| now.0.saturating_sub(started.0));
        let age = Duration::from_millis(age_ms);
        self.host.start_checks(agent_id, launch, info, age);
    }

    /// Returns the agent's id, the launch of a task, and its encoded `FrameworkInfo`.
    fn launch_details(&self, id: &LaunchId) -> Option<(AgentId, Launch, Bytes)> {
        let durable = self.core.durable();
        let task = durable.tasks.get(id)?;
        let info = durable.frameworks.get(&id.key.framework).cloned();
        let info = info.unwrap_or_default();
        Some((durable.agent_id.clone()?, task.launch.clone(), info))
    }

    /// Sends an event to an executor; an executor without a stream is brought up to date when it resubscribes.
    fn send_to_executor(&mut self, id: &InstanceId, event: ExecutorEvent) {
        let durable = self.core.durable();
        let gpus = |container| self.host.visible_gpus(container);
        match executors::event::to_wire(event, id, durable, &self.constants.info, gpus) {
            Some(event) => {
                self.executor_streams.send(id, event);
            }
            None => tracing::error!(executor = %id, "event refers to an unknown task or executor"),
        }
    }
}
