//! The Marathon events about an instance: changes of its state, readiness and health.

use std::sync::{Arc, OnceLock};

use regency_types::TaskState;
use regency_wire::v1;
use serde_json::json;

use super::bodies::{HealthStatusChange, InstanceHealthChange};
use super::state_change::{StateChange, StateEvent};
use super::{EventBody, EventCollector, StreamEvent};
use crate::Instance;
use crate::instance::instance_id_of_task;

impl EventCollector<'_> {
    /// Adds the events for a change of an instance's state, readiness or health.
    pub(super) fn add_instance_change(&mut self, old: Option<&Instance>, new: &Instance) {
        if old.is_none_or(|old| old.listed_state() != new.listed_state()) {
            self.add_state_change(new, new.listed_state());
        } else if old.is_some_and(|old| old.ready != new.ready) {
            self.add_status_update(new, new.listed_state());
        }
        // The result of a check is in the status update, which the masters may get later than the state of the task.
        let is_new_status = old.is_none_or(|old| old.task.task_seq != new.task.task_seq);
        if is_new_status {
            self.add_failed_health_check(new);
        }
        let has_health_changed = old.and_then(announced_health) != announced_health(new);
        if has_health_changed
            && new.state() == TaskState::Running
            && let Some(alive) = announced_health(new)
        {
            self.add_health_change(new, alive);
        }
    }

    /// Adds an event if the newest status reports a failed health check, or the kill that it caused.
    fn add_failed_health_check(&mut self, new: &Instance) {
        let app = new.app();
        let id = instance_id_of_task(new.id());
        let version = new.version();
        if new.is_reported_unhealthy(v1::TaskState::TaskRunning) {
            let check = self
                .catalog
                .definition(app)
                .and_then(|it| it.app.health_checks.first());
            self.add(
                "failed_health_check_event",
                [app],
                json!({"appId": app, "instanceId": id, "healthCheck": check}),
            );
        }
        // Only the agent's kill for a failed check ends with such a status (`UpdateDraft` in `regency-agent-core`).
        if new.is_reported_unhealthy(v1::TaskState::TaskKilled) {
            let fields = json!({
                "appId": app, "taskId": new.id(), "instanceId": id, "version": version,
                "reason": "health check failed", "host": new.hostname(), "slaveId": new.task.agent,
            });
            self.add("unhealthy_instance_kill_event", [app], fields);
        }
    }

    fn add_health_change(&mut self, new: &Instance, alive: bool) {
        let app = new.app();
        let id = instance_id_of_task(new.id());
        let version = new.version();
        let fields = HealthStatusChange {
            app_id: app,
            instance_id: id,
            version,
            alive,
        };
        self.add("health_status_changed_event", [app], fields);
        let fields = InstanceHealthChange {
            run_spec_id: app,
            instance_id: id,
            run_spec_version: version,
            healthy: alive,
        };
        self.add("instance_health_changed_event", [app], fields);
    }

    /// Adds the events for the end of an instance whose task has left the state. Its last status and the
    /// acknowledgement of that status may have been applied together, in which case its end has not been reported yet.
    /// The status is therefore looked up in the history of completed tasks.
    pub(super) fn add_instance_removal(&mut self, old: &Instance) {
        let catalog = self.catalog;
        match catalog.state.find_completed_task(&old.task) {
            Some(ended) => self.add_instance_change(Some(old), &old.updated(&ended)),
            // The end was already reported when the task became terminal.
            None if old.state().is_terminal() => {}
            None => {
                // The history is bounded, and no longer has the task. `final_state_of` still returns `Killed` if the
                // whole framework was removed; otherwise it is unknown how the task ended.
                let state = catalog.state.final_state_of(&old.task);
                self.add_state_change(old, state.unwrap_or(TaskState::Gone));
            }
        }
    }

    fn add_state_change(&mut self, instance: &Instance, state: TaskState) {
        let events = [StateEvent::StatusUpdate, StateEvent::InstanceChange];
        self.add_state_events(instance, state, &events);
    }

    pub(super) fn add_status_update(&mut self, instance: &Instance, state: TaskState) {
        self.add_state_events(instance, state, &[StateEvent::StatusUpdate]);
    }

    fn add_state_events(&mut self, instance: &Instance, state: TaskState, events: &[StateEvent]) {
        let change = Arc::new(StateChange::new(instance, state, self.catalog.state.wall()));
        let identities = self.identities_of_app(instance.app());
        self.all.extend(events.iter().map(|event| StreamEvent {
            kind: event.kind(),
            body: EventBody::State(*event, Arc::clone(&change), OnceLock::new()),
            identities: Arc::clone(&identities),
        }));
    }
}

/// The health that events report. Clients add an instance to a load balancer when it becomes healthy, so that is not
/// announced until it is ready.
fn announced_health(instance: &Instance) -> Option<bool> {
    match instance.healthy {
        Some(true) if instance.is_unready() => None,
        health => health,
    }
}
