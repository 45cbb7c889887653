//! The handler of `TakeInventory`: adopts the tasks that an agent of a former cluster runs after a restore.
//!
//! A restored state does not know what the former cluster did after the backup. So each agent sends an *inventory*, the
//! list of all its tasks, and `Agent::awaits_inventory` is set until that is applied. A long inventory takes several
//! log entries: each lists all tasks but describes (`spec`) only some. A *generation* tells apart the launches of one
//! task id.
//!
//! Some rules apply only from `FEATURE_LEVEL_ORPHANS` on. Below that feature level the cluster may have masters of
//! older releases, which lack those rules, and all masters must reach the same state.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use regency_types::{AgentId, TaskState};

use crate::applied::ApplyResult;
use crate::command::{InventoryTask, TakeInventory, TaskReport, TaskSpec};
use crate::commands::adoption::reservations::try_make_room;
use crate::commands::agent::{agent_with_epoch, mark_task_lost};
use crate::commands::drain;
use crate::commands::report::{acknowledge_without_forwarding, apply_task_report};
use crate::effect::Effect;
use crate::level::FEATURE_LEVEL_ORPHANS;
use crate::model::{
    Agent, AgentCommand, AgentPhase, ExecutorKey, Framework, StatusReason, StatusRecord, Task,
    TaskExecutor,
};
use crate::outcome::Outcome;
use crate::state::State;

/// Adopts an agent's full task list. Tasks that it omits are gone. Tasks that this state does not know were launched
/// after it was saved: they are added to their framework, or killed if that is impossible.
pub(crate) fn take(state: &mut State, command: &TakeInventory) -> ApplyResult {
    let agent = match agent_with_epoch(state, &command.agent, command.epoch) {
        Ok(agent) => agent,
        Err(refusal) => return refusal.into(),
    };
    if !agent.awaits_inventory {
        let report_seq = agent.report_seq;
        return ApplyResult::ok(Outcome::ReportsApplied { report_seq }, Vec::new());
    }
    let mut effects = Vec::new();
    // Omitted tasks end first, to free their resources for the tasks launched after them.
    let listed = command.tasks.iter().map(|task| &task.report);
    mark_unlisted_tasks_lost(state, &agent, listed, &mut effects);
    if let Some(agent) = state.agent_mut(&command.agent) {
        agent.awaits_inventory = command.continues_in_next_entry;
        // The inventory shows that the agent is in contact, so it no longer counts as silent.
        agent.suspect_since = None;
        if !command.continues_in_next_entry {
            // The complete inventory covers all reports that the agent has numbered so far.
            agent.report_seq = agent.report_seq.max(command.report_seq);
        }
    }
    adopt_listed_tasks(state, command, &mut effects);
    drain::drain_adopted_tasks(state, &command.agent, &mut effects);
    effects.push(Effect::SyncAgent {
        agent: command.agent.clone(),
    });
    effects.push(Effect::WakeAllocator);
    let report_seq = state.agents.get(&command.agent).map_or(0, |a| a.report_seq);
    ApplyResult::ok(Outcome::ReportsApplied { report_seq }, effects)
}

/// Adopts the listed tasks of known frameworks, and shuts the unknown frameworks down on the agent.
fn adopt_listed_tasks(state: &mut State, command: &TakeInventory, effects: &mut Vec<Effect>) {
    let mut shut_down_frameworks = BTreeSet::new();
    for task in &command.tasks {
        let framework = &task.report.task.framework;
        if state.frameworks.contains_key(framework) {
            // An unknown task cannot be added without its `spec`. Only the last entry rejects it for that.
            let may_be_described_later = command.continues_in_next_entry && task.spec.is_none();
            if may_be_described_later && !is_known_on_agent(state, &command.agent, task) {
                continue;
            }
            adopt_or_reject_task(state, &command.agent, task, effects);
            continue;
        }
        let is_first_task_of_framework = shut_down_frameworks.insert(framework);
        if is_first_task_of_framework && let Some(agent) = state.agent_mut(&command.agent) {
            // The state does not know the framework. One shutdown ends all its tasks on the agent.
            agent.queue_command(AgentCommand::ShutdownFramework {
                framework: framework.clone(),
            });
        }
    }
}

/// Ends the tasks of an agent that its inventory omits.
pub(crate) fn mark_unlisted_tasks_lost<'a>(
    state: &mut State,
    agent: &Agent,
    listed: impl Iterator<Item = &'a TaskReport>,
    effects: &mut Vec<Effect>,
) {
    let named: BTreeSet<_> = listed
        .map(|report| (&report.task, report.generation))
        .collect();
    for key in &agent.tasks {
        let Some(task) = state.tasks.get(key) else {
            continue;
        };
        if !named.contains(&(key, task.generation)) {
            mark_task_lost(
                state,
                key,
                StatusReason::Reconciliation,
                "The agent does not know the task any more",
                effects,
            );
        }
    }
}

/// Whether this state has reported the end of that launch, which is final.
pub(crate) fn is_completed(state: &State, report: &TaskReport) -> bool {
    let is_same_launch =
        |task: &Arc<Task>| task.key == report.task && task.generation == report.generation;
    let framework = state.framework(&report.task.framework);
    framework.is_some_and(|framework| framework.completed_tasks.iter().any(is_same_launch))
}

/// Applies the report of a listed task, which is added first if it is unknown.
fn adopt_or_reject_task(
    state: &mut State,
    agent: &AgentId,
    task: &InventoryTask,
    effects: &mut Vec<Effect>,
) {
    let report = &task.report;
    if !is_known_on_agent(state, agent, task) {
        let is_added = try_add_task(state, agent, task);
        if !is_added {
            reject_task(state, agent, report, effects);
            return;
        }
    }
    apply_task_report(state, agent, report, effects);
    // `report` carries a status only while an update of the task is unacknowledged. If the framework acknowledged all
    // of them in the former cluster, only `last_status` has the newest status.
    if state.feature_level() >= FEATURE_LEVEL_ORPHANS
        && let Some(last) = &task.last_status
        && let Some(known) = state.task_mut(&report.task)
        && last.task_seq > known.task_seq
    {
        known.status = last.status.clone();
    }
}

/// Kills a task that cannot be adopted, unless it has ended. Its update is acknowledged without being forwarded.
fn reject_task(state: &mut State, agent: &AgentId, report: &TaskReport, effects: &mut Vec<Effect>) {
    if !report.latest_state.is_terminal()
        && let Some(record) = state.agent_mut(agent)
    {
        record.queue_command(AgentCommand::Kill {
            task: report.task.clone(),
            generation: report.generation,
            grace: None,
        });
    }
    acknowledge_without_forwarding(state, agent, report, effects);
}

/// Whether the state has this launch of the task on this agent. A task that the agent is recorded to have lost does
/// not count, because no further update may follow for it.
fn is_known_on_agent(state: &State, agent: &AgentId, task: &InventoryTask) -> bool {
    let report = &task.report;
    let known = state.tasks.get(&report.task);
    known.is_some_and(|t| {
        t.generation == report.generation && &t.agent == agent && !t.is_lost_by_agent
    })
}

/// Whether the agent, the task id and the generation permit adding a task that the state does not have on this agent.
fn may_adopt(state: &State, agent: &Agent, report: &TaskReport, spec: &TaskSpec) -> bool {
    let is_agent_down = matches!(agent.phase, AgentPhase::Down { .. });
    let describes_other_task = spec.task != report.task.task;
    let is_id_taken = state.tasks.contains_key(&report.task);
    // A restore advances the counter past the generations that the former cluster may have issued. One beyond the
    // counter could be issued again to a later launch.
    let is_generation_unissued = report.generation.0 > state.counters.generation;
    !is_completed(state, report)
        && !is_agent_down
        && !describes_other_task
        && !is_id_taken
        && !is_generation_unissued
}

/// The `launch_seq` of an adopted task. Commands to an agent are numbered, and a task keeps the number of its launch
/// command. This cluster never sent one, so the task gets a number that already counts as confirmed by the agent.
fn adopted_launch_seq(state: &State, agent: &Agent) -> u64 {
    if state.feature_level() >= FEATURE_LEVEL_ORPHANS {
        Task::LAUNCH_SEQ_ADOPTED
    } else {
        // Masters of older releases store this number, and all masters must reach the same state.
        agent.confirmed_seq
    }
}

/// Adds a task that the former cluster launched, if it is described, may be adopted and fits on its agent. Returns
/// whether it was added.
fn try_add_task(state: &mut State, agent: &AgentId, task: &InventoryTask) -> bool {
    let InventoryTask {
        report, spec, role, ..
    } = task;
    let (Some(spec), Some(record), Some(framework)) = (
        spec,
        state.agents.get(agent),
        state.frameworks.get(&report.task.framework),
    ) else {
        return false;
    };
    if !may_adopt(state, record, report, spec) {
        return false;
    }
    let role = role.clone().unwrap_or_else(|| default_role(framework));
    let executor = executor_of(record, report, spec);
    let launch_seq = adopted_launch_seq(state, record);
    // An ended task needs no room: its report frees its resources in this entry, and others may use them by now.
    // Below this feature level, masters of older releases require room for it all the same.
    let needs_room =
        !report.latest_state.is_terminal() || state.feature_level() < FEATURE_LEVEL_ORPHANS;
    if needs_room {
        let has_room = try_make_room(state, agent, &spec.resources);
        if !has_room {
            return false;
        }
    }
    let added = Task {
        key: report.task.clone(),
        generation: report.generation,
        agent: agent.clone(),
        role,
        name: spec.name.clone(),
        info: spec.info.clone().into(),
        resources: spec.resources.clone(),
        executor,
        launch_seq,
        state: TaskState::Staging,
        state_before_unreachable: None,
        unreachable_since: None,
        status: Bytes::new(),
        task_seq: 0,
        unacked: None,
        is_lost_by_agent: false,
        kill: None,
        statuses: vec![StatusRecord {
            state: TaskState::Staging,
            wall: state.wall,
        }],
        launched: state.now,
    };
    state.insert_task(added);
    true
}

/// The task's executor, if it has one that the state knows. An agent's executors are adopted before its tasks.
fn executor_of(agent: &Agent, report: &TaskReport, spec: &TaskSpec) -> Option<TaskExecutor> {
    let key = ExecutorKey {
        framework: report.task.framework.clone(),
        executor: spec.executor.as_ref()?.executor.clone(),
    };
    let executor = agent.executors.get(&key)?;
    Some(TaskExecutor {
        executor: key.executor,
        instance: executor.instance,
    })
}

/// The role of a task that names none: the first role of its framework. Tasks of a framework with one role need not
/// name it.
fn default_role(framework: &Arc<Framework>) -> String {
    let first = framework.spec.roles.first();
    first.cloned().unwrap_or_else(|| "*".to_owned())
}

#[cfg(test)]
mod tests {
    use regency_types::{AgentEpoch, ClusterId, FrameworkId, Generation, TaskKey};

    use super::*;
    use crate::command::{ApplyReports, ChangeCluster, Command};
    use crate::commands::fixture::{TestCluster, resources, statuses};

    fn change(given: &mut TestCluster) {
        given.ok(Command::ChangeCluster(ChangeCluster {
            from: ClusterId(7),
            to: ClusterId(8),
            index: 9,
        }));
    }

    fn spec(agent: &AgentId, key: &TaskKey, what: &str) -> TaskSpec {
        TaskSpec {
            task: key.task.clone(),
            agent: agent.clone(),
            name: "t".into(),
            resources: resources(what),
            executor: None,
            info: Bytes::from_static(b"info"),
        }
    }

    fn item(agent: &AgentId, report: TaskReport, what: &str) -> InventoryTask {
        InventoryTask {
            spec: Some(spec(agent, &report.task, what)),
            report,
            role: None,
            last_status: None,
        }
    }

    fn take(given: &mut TestCluster, agent: &AgentId, tasks: Vec<InventoryTask>) -> Vec<Effect> {
        let (_, effects) = given.ok(Command::TakeInventory(TakeInventory {
            agent: agent.clone(),
            epoch: AgentEpoch(1),
            report_seq: 50,
            tasks,
            continues_in_next_entry: false,
        }));
        effects
    }

    #[test]
    fn a_task_of_a_known_framework_is_added_and_one_that_is_missing_is_gone() {
        let (mut given, agent, framework, old) = TestCluster::with_task();
        change(&mut given);
        let new = TestCluster::key(&framework, "later");
        let report = TestCluster::task_report(&new, 77, 1, TaskState::Running);
        let effects = take(&mut given, &agent, vec![item(&agent, report, "cpus:1")]);
        assert_eq!(given.task_state(&new), Some(TaskState::Running));
        assert_eq!(given.task_state(&old), None);
        assert_eq!(given.completed_as(&framework), Some(TaskState::Gone));
        assert!(statuses(&effects).iter().any(|s| s.1 == TaskState::Gone));
        let record = given.state.agent(&agent).expect("kept");
        assert_eq!(record.allocated, resources("cpus:1"));
        assert_eq!(record.report_seq, 50);
        assert!(!record.awaits_inventory && record.outbox.is_empty());
        // A second inventory, from a repeated call, changes nothing.
        take(&mut given, &agent, Vec::new());
        assert_eq!(given.task_state(&new), Some(TaskState::Running));
    }

    #[test]
    fn what_cannot_be_taken_over_is_killed() {
        let (mut given, agent, framework, old) = TestCluster::with_task();
        let total = given.state.agent(&agent).expect("there").spec.total.clone();
        change(&mut given);
        let too_big = TestCluster::key(&framework, "big");
        let unread = TestCluster::key(&framework, "unread");
        let unknown_task = TestCluster::key(
            &FrameworkId::new("nobody").expect("valid"),
            "of-a-framework-unknown-here",
        );
        let running = |key: &TaskKey| TestCluster::task_report(key, 70, 1, TaskState::Running);
        let mut big = item(&agent, running(&too_big), "cpus:1");
        big.spec.as_mut().expect("there").resources = {
            let mut more = total.clone();
            more += &resources("cpus:1");
            more
        };
        let mut garbled = item(&agent, running(&unread), "cpus:1");
        garbled.spec = None;
        // The same task, launched again by the former cluster.
        let again = item(&agent, running(&old), "cpus:1");
        let known = item(
            &agent,
            TestCluster::task_report(&old, 1, 1, TaskState::Running),
            "cpus:1",
        );
        take(
            &mut given,
            &agent,
            vec![
                known,
                again,
                big,
                garbled,
                item(&agent, running(&unknown_task), "cpus:1"),
            ],
        );
        assert_eq!(given.task_state(&old), Some(TaskState::Running));
        let outbox = given.outbox(&agent);
        for (key, generation) in [(&too_big, 70), (&unread, 70), (&old, 70)] {
            let killed = AgentCommand::Kill {
                task: key.clone(),
                generation: Generation(generation),
                grace: None,
            };
            assert!(outbox.contains(&killed), "{key}: {outbox:?}");
        }
        assert!(outbox.contains(&AgentCommand::ShutdownFramework {
            framework: unknown_task.framework.clone()
        }));
    }

    #[test]
    fn a_reservation_comes_back_with_the_task_that_uses_it() {
        let (mut given, agent, framework, _) = TestCluster::with_task();
        change(&mut given);
        let reserved = |text: &str| {
            resources(text).push_reservation(&regency_resources::Reservation::dynamic("eng", None))
        };
        let key = TestCluster::key(&framework, "later");
        let report = TestCluster::task_report(&key, 77, 1, TaskState::Running);
        let mut task = item(&agent, report, "cpus:1");
        task.spec.as_mut().expect("there").resources = reserved("cpus:1");
        let too_big = TestCluster::key(&framework, "big");
        let report = TestCluster::task_report(&too_big, 78, 1, TaskState::Running);
        let mut big = item(&agent, report, "cpus:1");
        big.spec.as_mut().expect("there").resources = reserved("cpus:1000");
        take(&mut given, &agent, vec![task, big]);
        let record = given.state.agent(&agent).expect("kept");
        assert_eq!(record.allocated, reserved("cpus:1"));
        assert_eq!(record.checkpointed, reserved("cpus:1"));
        assert_eq!(given.task_state(&too_big), None);
    }

    #[test]
    fn a_task_whose_end_was_reported_does_not_come_back() {
        let (mut given, agent, framework, old) = TestCluster::with_task();
        let generation = given.state.task(&old).expect("launched").generation;
        change(&mut given);
        take(&mut given, &agent, Vec::new());
        assert_eq!(given.completed_as(&framework), Some(TaskState::Gone));
        // The state changes hands once more, and this time the agent names it.
        given.ok(Command::ChangeCluster(ChangeCluster {
            from: ClusterId(8),
            to: ClusterId(9),
            index: 10,
        }));
        let report = TestCluster::task_report(&old, generation.0, 1, TaskState::Running);
        take(&mut given, &agent, vec![item(&agent, report, "cpus:1")]);
        assert_eq!(given.task_state(&old), None);
        assert_eq!(given.completed_as(&framework), Some(TaskState::Gone));
        let killed = AgentCommand::Kill {
            task: old,
            generation,
            grace: None,
        };
        assert!(given.outbox(&agent).contains(&killed));
    }

    #[test]
    fn reports_that_come_before_the_inventory_wait_for_it() {
        let (mut given, agent, framework, _) = TestCluster::with_task();
        change(&mut given);
        let new = TestCluster::key(&framework, "later");
        let mut report = TestCluster::task_report(&new, 77, 1, TaskState::Running);
        report.report_seq = 49;
        let before = given.outbox(&agent);
        given.ok(Command::ApplyReports(ApplyReports {
            agent: agent.clone(),
            epoch: AgentEpoch(1),
            command_seq: 0,
            reports: vec![report.clone()],
        }));
        // The update is not acknowledged as that of an unknown task.
        assert_eq!(given.outbox(&agent), before);
        take(&mut given, &agent, vec![item(&agent, report, "cpus:1")]);
        assert_eq!(given.task_state(&new), Some(TaskState::Running));
    }
}
