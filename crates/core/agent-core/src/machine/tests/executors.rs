//! Tests of custom executors in the agent's state machine: start, task delivery, updates, kills, exit, recovery.

use std::collections::BTreeSet;

use regency_types::{ExecutorId, TaskState};

use super::*;
use crate::{ExecutorEvent, ExecutorUpdate, Exit, InstanceId, RecoveredProcess, Subscription};

pub(super) const PROCESS: ProcessRef = ProcessRef {
    pid: 7,
    start_ticks: 7,
    boot: BootId(1),
};

pub(super) fn executor(instance: u64) -> InstanceId {
    launch_id("e", instance)
}

pub(super) fn launch_executor(id: &InstanceId) -> Command {
    Command::LaunchExecutor {
        id: id.clone(),
        built_in: false,
        framework_info: Bytes::from_static(b"f"),
        executor_info: Bytes::from_static(b"e"),
        shutdown_grace: Some(DurationMs(1_000)),
    }
}

pub(super) fn launch_in(id: &LaunchId, executor: &InstanceId) -> Command {
    match launch(id) {
        Command::Launch {
            id,
            framework_info,
            task_info,
            kill_grace,
            killing_state,
            health,
            check,
            max_completion,
            defect,
            ..
        } => Command::Launch {
            id,
            framework_info,
            task_info,
            kill_grace,
            killing_state,
            health,
            check,
            max_completion,
            members: Vec::new(),
            executor: Some(executor.clone()),
            defect,
        },
        other => panic!("{other:?}"),
    }
}

fn executor_update(task: &str, uuid: u128, state: TaskState) -> ExecutorUpdate {
    ExecutorUpdate {
        healthy: None,
        task: TaskId::new(task).expect("an id"),
        uuid: UpdateUuid(uuid),
        state,
        status: Bytes::from_static(b"status"),
    }
}

fn acknowledged(task: &str, uuid: u128) -> ExecutorEvent {
    ExecutorEvent::Acknowledged(TaskId::new(task).expect("an id"), UpdateUuid(uuid))
}

impl Fixture {
    /// An executor whose process runs, with one task that waits for it.
    fn started() -> (Self, InstanceId, LaunchId) {
        let mut bench = Self::attached();
        let instance = executor(1);
        let task = launch_id("t", 2);
        bench.command(launch_executor(&instance));
        bench.command(launch_in(&task, &instance));
        assert_eq!(
            bench.take_local_actions(),
            [Action::Prepare(instance.clone())]
        );
        bench.input(Input::Prepared(instance.clone(), PROCESS));
        assert_eq!(bench.take_local_actions(), [Action::Run(instance.clone())]);
        (bench, instance, task)
    }

    /// As [`Self::started`], and it subscribed.
    fn subscribed() -> (Self, InstanceId, LaunchId) {
        let (mut bench, instance, task) = Self::started();
        bench.input(Input::ExecutorSubscribed(
            instance.clone(),
            Subscription::default(),
        ));
        let expected = [
            ExecutorEvent::Subscribed,
            ExecutorEvent::Launch(task.clone()),
        ];
        assert_eq!(bench.take_executor_events(&instance), expected);
        (bench, instance, task)
    }

    pub(super) fn take_executor_events(&mut self, id: &InstanceId) -> Vec<ExecutorEvent> {
        let deeds = self.take_local_actions().into_iter();
        let events = deeds.filter_map(|action| match action {
            Action::SendToExecutor(to, event) => {
                assert_eq!(to, *id);
                Some(event)
            }
            _ => None,
        });
        events.collect()
    }

    /// The agent dies and starts again; the executor's process is in this state.
    fn restart(&mut self, id: &InstanceId, fact: RecoveredProcess) {
        let durable = self.core.durable().clone();
        self.core = Core::new(durable, Timing::STANDARD);
        let facts = BTreeMap::from([(id.clone(), fact)]);
        self.step(|core, cx| core.recover(BootId(1), &facts, cx));
    }
}

#[test]
fn tasks_wait_for_the_subscription_and_are_handed_over_in_the_order_of_their_launches() {
    let (mut bench, instance, first) = Fixture::started();
    // Its id comes before that of the first one.
    let second = launch_id("a", 3);
    bench.command(launch_in(&second, &instance));
    assert_eq!(bench.take_local_actions(), []);
    bench.input(Input::ExecutorSubscribed(
        instance.clone(),
        Subscription::default(),
    ));
    let expected = [
        ExecutorEvent::Subscribed,
        ExecutorEvent::Launch(first),
        ExecutorEvent::Launch(second),
    ];
    assert_eq!(bench.take_executor_events(&instance), expected);
    let third = launch_id("b", 4);
    bench.command(launch_in(&third, &instance));
    assert_eq!(
        bench.take_executor_events(&instance),
        [ExecutorEvent::Launch(third)]
    );
}

#[test]
fn an_update_is_taken_once_and_acknowledged_each_time() {
    let (mut bench, instance, task) = Fixture::subscribed();
    for _ in 0..2 {
        bench.input(Input::ExecutorUpdated(
            instance.clone(),
            executor_update("t", 90, TaskState::Running),
        ));
        assert_eq!(
            bench.take_executor_events(&instance),
            [acknowledged("t", 90)]
        );
    }
    assert_eq!(bench.states(&task), ["TASK_RUNNING"]);
    // Also if the framework has acknowledged the update, and the executor resends it after reconnecting.
    bench.command(Command::Acknowledge {
        id: task.clone(),
        uuid: UpdateUuid(90),
    });
    bench.input(Input::ExecutorSubscribed(
        instance.clone(),
        Subscription {
            tasks: BTreeSet::new(),
            updates: vec![
                executor_update("t", 90, TaskState::Running),
                executor_update("t", 91, TaskState::Finished),
            ],
        },
    ));
    let expected = [
        ExecutorEvent::Subscribed,
        acknowledged("t", 90),
        acknowledged("t", 91),
    ];
    assert_eq!(bench.take_executor_events(&instance), expected);
    assert_eq!(bench.states(&task), ["TASK_FINISHED"]);
    // Nothing follows the end.
    bench.input(Input::ExecutorUpdated(
        instance.clone(),
        executor_update("t", 92, TaskState::Running),
    ));
    assert_eq!(
        bench.take_executor_events(&instance),
        [acknowledged("t", 92)]
    );
    assert_eq!(bench.states(&task), ["TASK_FINISHED"]);
}

#[test]
fn a_task_that_the_executor_does_not_know_of_is_handed_over_again() {
    let (mut bench, instance, task) = Fixture::subscribed();
    bench.restart(&instance, RecoveredProcess::Alive);
    bench.take_local_actions();
    let listing = |tasks: &[&str]| Subscription {
        tasks: tasks
            .iter()
            .map(|task| TaskId::new(task).expect("an id"))
            .collect(),
        updates: Vec::new(),
    };
    bench.input(Input::ExecutorSubscribed(instance.clone(), listing(&["t"])));
    assert_eq!(
        bench.take_executor_events(&instance),
        [ExecutorEvent::Subscribed]
    );
    bench.input(Input::ExecutorSubscribed(instance.clone(), listing(&[])));
    let expected = [
        ExecutorEvent::Subscribed,
        ExecutorEvent::Launch(task.clone()),
    ];
    assert_eq!(bench.take_executor_events(&instance), expected);
    // Once the executor has sent an update for the task, it need not list it.
    bench.input(Input::ExecutorUpdated(
        instance.clone(),
        executor_update("t", 90, TaskState::Running),
    ));
    bench.take_local_actions();
    bench.input(Input::ExecutorSubscribed(instance.clone(), listing(&[])));
    assert_eq!(
        bench.take_executor_events(&instance),
        [ExecutorEvent::Subscribed]
    );
}

#[test]
fn a_kill_reaches_the_executor_and_is_resent() {
    let (mut bench, instance, task) = Fixture::subscribed();
    // Without a requested grace period, the executor decides how to kill the task.
    let kill = ExecutorEvent::Kill(task.clone(), None);
    bench.command(Command::Kill {
        id: task.clone(),
        grace: None,
    });
    assert_eq!(
        bench.take_executor_events(&instance),
        std::slice::from_ref(&kill)
    );
    bench.input(Input::ExecutorUnsubscribed(instance.clone()));
    bench.input(Input::ExecutorSubscribed(
        instance.clone(),
        Subscription {
            tasks: BTreeSet::from([task.key.task]),
            updates: Vec::new(),
        },
    ));
    assert_eq!(
        bench.take_executor_events(&instance),
        [ExecutorEvent::Subscribed, kill]
    );
}

#[test]
fn an_executor_whose_first_task_was_killed_before_it_came_is_shut_down() {
    let (mut bench, instance, task) = Fixture::started();
    bench.command(Command::Kill {
        id: task.clone(),
        grace: None,
    });
    assert_eq!(bench.states(&task), ["TASK_KILLED"]);
    bench.input(Input::ExecutorSubscribed(
        instance.clone(),
        Subscription::default(),
    ));
    let expected = [ExecutorEvent::Subscribed, ExecutorEvent::Shutdown];
    assert_eq!(bench.take_executor_events(&instance), expected);
    bench.wait(1_000);
    assert_eq!(bench.take_local_actions(), [Action::SendSigkill(instance)]);
}

#[test]
fn an_executor_that_ends_takes_its_tasks_with_it_and_is_forgotten_once_the_masters_know() {
    let (mut bench, instance, task) = Fixture::subscribed();
    bench.take_sent();
    bench.input(Input::Ended(instance.clone(), Exit::Exited(3), None));
    let sent = bench.take_sent();
    let [
        AgentMessage::Reports { reports, .. },
        AgentMessage::ExecutorExit {
            report_seq, exit, ..
        },
    ] = &sent[..]
    else {
        panic!("{sent:?}");
    };
    let oldest = reports[0]
        .oldest_unacknowledged_update
        .as_ref()
        .expect("an update");
    assert_eq!(oldest.state, TaskState::Failed);
    assert_eq!(
        oldest.message.as_deref(),
        Some("Executor exited with status 3")
    );
    assert!(reports[0].report_seq < *report_seq);
    assert_eq!(*exit, Exit::Exited(3));
    // A launch that comes too late is dropped, and starts nothing.
    let late = launch_id("late", 9);
    bench.command(launch_in(&late, &instance));
    assert_eq!(bench.states(&late), ["TASK_DROPPED"]);
    assert_eq!(bench.states(&task), ["TASK_FAILED"]);
    bench.take_local_actions();
    let commit = MasterMessage::ReportsCommitted(*report_seq);
    bench.receive(FENCE, commit);
    assert!(bench.core.durable().executors.is_empty());
    assert!(matches!(
        &bench.take_local_actions()[..],
        [Action::RemoveLaunchFiles(id, _)] if *id == instance
    ));
}

#[test]
fn an_uncommitted_executor_exit_is_reported_at_the_next_attachment() {
    let (mut bench, instance, _) = Fixture::subscribed();
    bench.restart(
        &instance,
        RecoveredProcess::Ended(Exit::Signaled(9), None, None),
    );
    bench.actions.clear();
    bench.input(Input::StreamOpened(StreamNo(2)));
    bench.input(Input::Received(StreamNo(2), FENCE, attached_at(0)));
    let sent = bench.take_sent();
    let is_sent = sent
        .iter()
        .any(|message| matches!(message, AgentMessage::ExecutorExit { .. }));
    assert!(is_sent, "{sent:?}");
}

#[test]
fn an_executor_that_does_not_subscribe_in_time_is_killed() {
    let (mut bench, instance, task) = Fixture::started();
    bench.wait(60_000);
    assert!(
        bench
            .take_local_actions()
            .contains(&Action::SendSigkill(instance.clone()))
    );
    bench.input(Input::Ended(instance, Exit::Signaled(9), None));
    let update = bench.core.durable().tasks[&task].updates[0].clone();
    assert_eq!(
        (update.state, update.reason),
        (
            TaskState::Failed,
            Some(crate::Reason::ExecutorRegistrationTimeout)
        )
    );
}

#[test]
fn an_executor_that_does_not_come_back_in_time_is_killed() {
    let (mut bench, instance, task) = Fixture::subscribed();
    bench.restart(&instance, RecoveredProcess::Alive);
    bench.take_local_actions();
    bench.wait(19_999);
    assert_eq!(bench.take_local_actions(), []);
    bench.wait(1);
    assert_eq!(
        bench.take_local_actions(),
        [Action::SendSigkill(instance.clone())]
    );
    bench.input(Input::Ended(instance, Exit::Signaled(9), None));
    let update = bench.core.durable().tasks[&task].updates[0].clone();
    assert_eq!(
        (update.state, update.reason),
        (
            TaskState::Gone,
            Some(crate::Reason::ExecutorReregistrationTimeout)
        )
    );
}

#[test]
fn an_executor_that_was_not_started_before_a_crash_is_not_started_after_it() {
    let mut bench = Fixture::attached();
    let instance = executor(1);
    let task = launch_id("t", 2);
    bench.command(launch_executor(&instance));
    bench.command(launch_in(&task, &instance));
    bench.restart(
        &instance,
        RecoveredProcess::Ended(Exit::NotStarted, None, None),
    );
    assert_eq!(bench.states(&task), ["TASK_DROPPED"]);
    bench.input(Input::Prepared(instance.clone(), PROCESS));
    assert!(!bench.take_local_actions().contains(&Action::Run(instance)));
}

#[test]
fn a_framework_that_is_gone_takes_its_executors_with_it_silently() {
    let (mut bench, instance, _) = Fixture::subscribed();
    bench.command(Command::ShutdownFramework(framework()));
    assert!(
        bench
            .take_executor_events(&instance)
            .contains(&ExecutorEvent::Shutdown)
    );
    assert!(bench.core.durable().tasks.is_empty());
    bench.actions.clear();
    bench.input(Input::Ended(instance, Exit::Exited(0), None));
    let sent = bench.take_sent();
    assert_eq!(sent, []);
    let durable = bench.core.durable();
    assert!(durable.executors.is_empty() && durable.frameworks.is_empty());
}

#[test]
fn messages_pass_in_both_directions_while_the_receiver_is_connected() {
    let (mut bench, instance, _) = Fixture::started();
    let framework_message = || MasterMessage::ExecutorMessage {
        framework: framework(),
        executor: ExecutorId::new("e").expect("an id"),
        data: Bytes::from_static(b"hello"),
    };
    bench.receive(FENCE, framework_message());
    assert_eq!(bench.take_local_actions(), []);
    bench.input(Input::ExecutorSubscribed(
        instance.clone(),
        Subscription::default(),
    ));
    bench.take_local_actions();
    bench.receive(FENCE, framework_message());
    let delivery = ExecutorEvent::Message(Bytes::from_static(b"hello"));
    assert_eq!(bench.take_executor_events(&instance), [delivery]);
    let data = Bytes::from_static(b"hi");
    bench.input(Input::ExecutorMessage(instance.clone(), data.clone()));
    let passed = AgentMessage::ExecutorMessage {
        executor: instance,
        data,
    };
    assert_eq!(bench.take_sent(), [passed]);
}

#[test]
fn a_drain_is_passed_on_and_the_executors_updates_get_its_reason() {
    let (mut bench, instance, task) = Fixture::subscribed();
    bench.command(Command::DrainTask {
        id: task.clone(),
        max_grace: Some(DurationMs(700)),
        gone: true,
    });
    let kill_event = ExecutorEvent::Kill(task.clone(), Some(DurationMs(700)));
    assert_eq!(bench.take_executor_events(&instance), [kill_event]);
    for (uuid, state) in [(91, TaskState::Killing), (92, TaskState::Killed)] {
        let update = executor_update("t", uuid, state);
        bench.input(Input::ExecutorUpdated(instance.clone(), update));
    }
    assert_eq!(
        bench.states(&task),
        ["TASK_KILLING", "TASK_GONE_BY_OPERATOR"]
    );
    let updates = &bench.core.durable().tasks[&task].updates;
    let why = Some(crate::Reason::AgentDraining);
    assert!(updates.iter().all(|update| update.reason == why));
}
