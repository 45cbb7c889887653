//! Tests of container limitations: a task that exceeds a limit fails, and its update names the limit.

use super::executors::{PROCESS, executor, launch_executor};
use super::*;
use crate::{
    Exit, Limitation, LimitationKind, Reason, RecoveredProcess, Source, Subscription, Update,
};

fn limitation(kind: LimitationKind) -> Limitation {
    Limitation {
        kind,
        message: "too much".to_owned(),
        resources: Bytes::from_static(b"mem"),
    }
}

impl Fixture {
    fn last_update(&self, id: &LaunchId) -> &Update {
        let task = self.core.durable().tasks.get(id);
        let update = task.and_then(|task| task.updates.back());
        update.expect("an update")
    }

    /// Asserts that the newest update reports a failure for that limit.
    fn assert_failed_for_limit(&self, id: &LaunchId, reason: Reason) {
        let last = self.last_update(id);
        assert_eq!(last.state.name(), "TASK_FAILED");
        assert_eq!((last.reason, last.source), (Some(reason), Source::Agent));
        assert_eq!(last.message.as_deref(), Some("too much"));
        assert_eq!(last.limitation, "mem");
    }
}

#[test]
fn a_task_that_its_shim_killed_for_a_limit_has_failed_for_it() {
    for kill in [false, true] {
        let mut bench = Fixture::attached();
        let id = bench.running("t");
        if kill {
            // A task that exceeds its memory limit while it is being killed has failed; it did not terminate as
            // requested.
            bench.command(Command::Kill {
                id: id.clone(),
                grace: None,
            });
        }
        let memory = limitation(LimitationKind::Memory);
        bench.input(Input::Ended(id.clone(), Exit::Signaled(9), Some(memory)));
        bench.assert_failed_for_limit(&id, Reason::ContainerLimitationMemory);
    }
}

#[test]
fn a_limit_that_was_hit_while_the_agent_was_down_is_reported() {
    let mut bench = Fixture::attached();
    let id = bench.running("t");
    let memory = Some(limitation(LimitationKind::Memory));
    let facts = BTreeMap::from([(
        id.clone(),
        RecoveredProcess::Ended(Exit::Lost, memory, None),
    )]);
    bench.core = Core::new(bench.disk.clone(), Timing::STANDARD);
    // Even when the machine was restarted after that.
    bench.step(|core, cx| core.recover(BootId(2), &facts, cx));
    bench.assert_failed_for_limit(&id, Reason::ContainerLimitationMemory);
}

#[test]
fn what_the_agent_finds_over_a_limit_is_killed_at_once_and_the_first_limit_counts() {
    let mut bench = Fixture::attached();
    let id = bench.running("t");
    for kind in [LimitationKind::Disk, LimitationKind::Other] {
        bench.input(Input::LimitExceeded(id.clone(), limitation(kind)));
    }
    bench.wait(0);
    assert_eq!(
        bench.take_local_actions(),
        [Action::SendSigkill(id.clone())]
    );
    // The reason outlives the agent.
    bench.core = Core::new(bench.disk.clone(), Timing::STANDARD);
    let killed = RecoveredProcess::Ended(Exit::Signaled(9), None, None);
    let facts = BTreeMap::from([(id.clone(), killed)]);
    bench.step(|core, cx| core.recover(BootId(1), &facts, cx));
    bench.assert_failed_for_limit(&id, Reason::ContainerLimitationDisk);
    // Nothing more happens to one that has ended.
    let late = limitation(LimitationKind::Other);
    let n_records = bench.n_records;
    bench.input(Input::LimitExceeded(id, late));
    assert_eq!(bench.n_records, n_records);
}

#[test]
fn the_tasks_of_an_executor_fail_with_its_limitation() {
    for by_agent in [false, true] {
        let mut bench = Fixture::attached();
        let instance = executor(1);
        let task = launch_id("t", 2);
        bench.command(launch_executor(&instance));
        bench.input(Input::Prepared(instance.clone(), PROCESS));
        bench.input(Input::ExecutorSubscribed(
            instance.clone(),
            Subscription::default(),
        ));
        bench.command(super::executors::launch_in(&task, &instance));
        let exceeded = limitation(LimitationKind::Memory);
        let found = match by_agent {
            false => Some(exceeded),
            true => {
                bench.input(Input::LimitExceeded(instance.clone(), exceeded));
                bench.take_local_actions();
                bench.wait(0);
                assert_eq!(
                    bench.take_local_actions(),
                    [Action::SendSigkill(instance.clone())]
                );
                None
            }
        };
        bench.input(Input::Ended(instance, Exit::Signaled(9), found));
        bench.assert_failed_for_limit(&task, Reason::ContainerLimitationMemory);
    }
}
