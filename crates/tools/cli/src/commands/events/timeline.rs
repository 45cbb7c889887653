//! The last known event of each task, agent and framework, so that `regency events` prints each change only once,
//! also after it has subscribed again.

use std::collections::BTreeMap;

use regency_wire::v1::master::response::GetState;
use regency_wire::v1::{TaskState, master};

use super::event::{ClusterEvent, now_in_seconds};

/// The newest event of each task, agent and framework, by [`ClusterEvent::subject_key`].
#[derive(Debug, Default)]
pub(super) struct Timeline(BTreeMap<(&'static str, String, String), ClusterEvent>);

impl Timeline {
    pub(super) fn n_subjects(&self) -> usize {
        self.0.len()
    }

    /// Takes the state that begins a subscription, and returns its events that are new, the oldest first.
    pub(super) fn catch_up(&mut self, state: GetState) -> Vec<ClusterEvent> {
        let mut previous_events = std::mem::take(&mut self.0);
        let mut new_events = Vec::new();
        for mut history in event_histories(state) {
            make_times_ascend(&mut history);
            let Some(newest) = history.last().cloned() else {
                continue;
            };
            let n_known = previous_events
                .remove(&newest.subject_key())
                .map_or(0, |previous| count_known(&history, &previous));
            new_events.extend(history.into_iter().skip(n_known));
            self.0.insert(newest.subject_key(), newest);
        }
        // Agents and frameworks that the state no longer has were removed since the last subscription.
        let removed = previous_events
            .into_values()
            .filter(|it| it.kind != "task" && it.state != "removed");
        new_events.extend(removed.map(|it| ClusterEvent {
            time: now_in_seconds(),
            state: "removed".to_owned(),
            ..it
        }));
        new_events.sort_by(|a, b| a.time.total_cmp(&b.time));
        new_events
    }

    /// Takes one of the records that follow the initial state in a subscription. Returns its event if that is a change
    /// which should be printed.
    pub(super) fn apply_record(&mut self, record: master::Event) -> Option<ClusterEvent> {
        let task_state = record.task_updated.as_ref().map(|it| it.state());
        let mut event = ClusterEvent::from_record(record)?;
        if let Some(previous) = self.0.get(&event.subject_key()) {
            if is_outdated_start(&event, previous, task_state) {
                return None;
            }
            // The record of an agent's removal has only its id, not its host name.
            event.name.clone_from(&previous.name);
        }
        let Some(previous) = self.0.insert(event.subject_key(), event.clone()) else {
            return Some(event);
        };
        let has_new_state = previous.state != event.state;
        // Checks send further updates for a task that stays "running", so in that state a new message is a change too.
        let runs_with_new_message =
            previous.state == "running" && previous.message != event.message;
        (has_new_state || runs_with_new_message).then_some(event)
    }
}

/// Lowers times so that sorting by time keeps the order of a task's events. Its newest status has the time at which the
/// agent made it, but earlier ones have that of their commit, which can be later.
fn make_times_ascend(history: &mut [ClusterEvent]) {
    for n in (1..history.len()).rev() {
        history[n - 1].time = history[n - 1].time.min(history[n].time);
    }
}

/// Whether printing `event` would take a task back to "starting". Updates lag behind the task's `current_state` while
/// they wait for the framework's acknowledgements, so "running" may have been printed already.
fn is_outdated_start(
    event: &ClusterEvent,
    previous: &ClusterEvent,
    current_state: Option<TaskState>,
) -> bool {
    let has_task_moved_on = current_state != Some(TaskState::TaskStarting);
    let is_in_order = previous.state == "staging";
    event.state == "starting" && has_task_moved_on && !is_in_order
}

/// The events of each task, agent and framework in `state`, the oldest first.
fn event_histories(state: GetState) -> impl Iterator<Item = Vec<ClusterEvent>> {
    let lists = state.get_tasks.unwrap_or_default();
    let tasks = [lists.completed_tasks, lists.unreachable_tasks, lists.tasks];
    let task_histories = tasks.into_iter().flatten().map(|task| {
        let event = |status| ClusterEvent::from_status(&task.framework_id, &task.task_id, status);
        task.statuses.iter().map(event).collect::<Vec<_>>()
    });
    let agents = state.get_agents.unwrap_or_default().agents.into_iter();
    let agents = agents
        .map(|it| vec![ClusterEvent::from_agent(it.agent_info).with_time(it.registered_time)]);
    let frameworks = state.get_frameworks.unwrap_or_default().frameworks;
    let frameworks = frameworks.into_iter().map(|framework| {
        let time = framework.registered_time;
        vec![ClusterEvent::from_connection(framework).with_time(time)]
    });
    task_histories.chain(agents).chain(frameworks)
}

/// The number of events at the start of a history that are no newer than `previous`. The history is not empty.
fn count_known(history: &[ClusterEvent], previous: &ClusterEvent) -> usize {
    match history.iter().rposition(|it| it.state == previous.state) {
        Some(position) => position + 1,
        // The state has changed, so the last event is new whatever its time.
        None => history
            .partition_point(|it| it.time <= previous.time)
            .min(history.len() - 1),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_late_update_does_not_take_a_task_back_to_starting() {
        let id = json!({"value": "t"});
        let update = json!({"type": "TASK_UPDATED", "task_updated": {"framework_id": id,
            "state": "TASK_RUNNING", "status": {"task_id": id, "state": "TASK_STARTING"}}});
        for (previous, is_printed) in [("TASK_STAGING", true), ("TASK_RUNNING", false)] {
            let mut timeline = Timeline::default();
            let task = json!({"name": "t", "task_id": id, "framework_id": id, "agent_id": id,
                "state": previous, "statuses": [{"task_id": id, "state": previous}]});
            let state = json!({"get_tasks": {"tasks": [task]}});
            timeline.catch_up(serde_json::from_value(state).unwrap());
            let update = serde_json::from_value(update.clone()).unwrap();
            assert_eq!(timeline.apply_record(update).is_some(), is_printed);
        }
    }
}
