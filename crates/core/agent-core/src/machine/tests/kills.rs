//! Tests of kills in the agent's state machine: grace periods, repeated kills, kills before the start, draining.

use std::collections::BTreeMap;

use regency_types::{BootId, DurationMs};

use super::{FENCE, Fixture, framework, launch, launch_id};
use crate::machine::connection::REPORT_HOLD_MS;
use crate::{
    Action, Command, Core, Exit, Input, LaunchId, MasterMessage, Reason, RecoveredProcess, Timing,
};

fn kill(id: &crate::LaunchId, grace_ms: Option<u64>) -> Command {
    Command::Kill {
        id: id.clone(),
        grace: grace_ms.map(DurationMs),
    }
}

#[test]
fn a_kill_is_sigterm_then_sigkill_after_the_tasks_own_grace_and_again_until_it_is_gone() {
    let mut bench = Fixture::attached();
    let id = bench.running("t");
    bench.command(kill(&id, None));
    assert_eq!(bench.take_local_actions(), [Action::Terminate(id.clone())]);
    bench.wait(1_999);
    assert_eq!(bench.take_local_actions(), []);
    assert_eq!(bench.core.next_tick_ms(), Some(bench.now_ms + 1));
    bench.wait(1);
    assert_eq!(
        bench.take_local_actions(),
        [Action::SendSigkill(id.clone())]
    );
    bench.wait(5_000);
    assert!(
        bench
            .take_local_actions()
            .contains(&Action::SendSigkill(id.clone()))
    );
    bench.input(Input::Ended(id.clone(), Exit::Signaled(9), None));
    let states = [
        "TASK_STARTING",
        "TASK_RUNNING",
        "TASK_KILLING",
        "TASK_KILLED",
    ];
    assert_eq!(bench.states(&id), states);
    bench.wait(60_000);
    assert!(
        !bench
            .take_local_actions()
            .contains(&Action::SendSigkill(id))
    );
}

#[test]
fn a_second_kill_can_only_shorten_the_wait_and_task_killing_is_sent_once() {
    let mut bench = Fixture::attached();
    let id = bench.running("t");
    bench.command(kill(&id, Some(1_000)));
    bench.command(kill(&id, Some(5_000)));
    bench.take_local_actions();
    bench.wait(1_000);
    assert_eq!(
        bench.take_local_actions(),
        [Action::SendSigkill(id.clone())]
    );
    let other = bench.running("u");
    bench.command(kill(&other, Some(5_000)));
    bench.wait(700);
    bench.command(kill(&other, Some(1_000)));
    let one = [Action::Terminate(other.clone())];
    assert_eq!(
        bench.take_local_actions(),
        one,
        "a second SIGTERM may mean more"
    );
    bench.wait(299);
    assert_eq!(bench.take_local_actions(), []);
    bench.wait(1);
    let why = "it counts from the first kill";
    assert_eq!(
        bench.take_local_actions(),
        [Action::SendSigkill(other.clone())],
        "{why}"
    );
    assert_eq!(
        bench.states(&other),
        ["TASK_STARTING", "TASK_RUNNING", "TASK_KILLING"]
    );
}

#[test]
fn a_kill_before_the_start_means_that_it_never_starts() {
    let mut bench = Fixture::attached();
    let id = launch_id("t", 1);
    bench.command(launch(&id));
    bench.command(kill(&id, None));
    let deeds = [Action::Prepare(id.clone()), Action::Abort(id.clone())];
    assert_eq!(bench.take_local_actions(), deeds);
    assert_eq!(bench.states(&id), ["TASK_KILLED"]);
}

#[test]
fn a_kill_of_an_older_launch_than_the_known_one_does_nothing() {
    let mut bench = Fixture::attached();
    let id = bench.running("t");
    let older = launch_id("t", 0);
    bench.command(kill(&older, None));
    assert_eq!(bench.take_local_actions(), []);
    assert_eq!(bench.states(&older), [""; 0]);
    assert_eq!(bench.states(&id).len(), 2);
}

#[test]
fn a_launch_that_was_killed_unseen_is_refused_when_it_comes() {
    let mut bench = Fixture::attached();
    let id = launch_id("t", 5);
    bench.command(kill(&id, None));
    bench.command(launch(&id));
    assert_eq!(bench.take_local_actions(), []);
    assert_eq!(bench.states(&id), ["TASK_KILLED"]);
}

#[test]
fn tasks_of_a_removed_framework_are_killed_without_updates() {
    let mut bench = Fixture::attached();
    let running = bench.running("running");
    let preparing = launch_id("preparing", 2);
    bench.command(launch(&preparing));
    bench.actions.clear();
    bench.command(Command::ShutdownFramework(framework()));
    let deeds = bench.take_local_actions();
    assert!(deeds.contains(&Action::Terminate(running.clone())));
    assert!(deeds.contains(&Action::Abort(preparing.clone())));
    assert!(!bench.core.durable().tasks.contains_key(&preparing));
    bench.wait(2_000);
    assert_eq!(
        bench.take_local_actions(),
        [Action::SendSigkill(running.clone())]
    );
    bench.input(Input::Ended(running, Exit::Signaled(9), None));
    assert_eq!(bench.take_sent(), []);
    assert!(bench.core.durable().tasks.is_empty());
    assert!(bench.core.durable().frameworks.is_empty());
}

#[test]
fn tasks_that_end_with_their_framework_or_agent_have_the_grace_of_their_own_policy() {
    let remove = |bench: &mut Fixture| {
        bench.receive(FENCE, MasterMessage::Shutdown("removed".to_owned()));
    };
    let tear_down = |bench: &mut Fixture| bench.command(Command::ShutdownFramework(framework()));
    let ends: [&dyn Fn(&mut Fixture); 2] = [&tear_down, &remove];
    for end in ends {
        for (own, wait) in [(Some(4_000), 4_000), (Some(0), 0), (None, 3_000)] {
            for restart in [false, true] {
                let mut bench = Fixture::attached();
                let id = bench.running_as("t", |id| launch_with(id, own));
                bench.wait(REPORT_HOLD_MS);
                bench.take_local_actions();
                end(&mut bench);
                if restart {
                    bench.core = Core::new(bench.disk.clone(), Timing::STANDARD);
                    let facts = [(id.clone(), RecoveredProcess::Alive)].into();
                    bench.step(|core, cx| core.recover(BootId(1), &facts, cx));
                }
                let terminate = Action::Terminate(id.clone());
                assert!(bench.take_local_actions().contains(&terminate));
                assert_eq!(bench.core.next_tick_ms(), Some(bench.now_ms + wait));
                bench.wait(wait);
                let killed = Action::SendSigkill(id.clone());
                assert!(bench.take_local_actions().contains(&killed), "{own:?}");
            }
        }
    }
}

#[test]
fn an_exit_without_a_kill_is_reported_by_its_status() {
    for (exit, state) in [
        (Exit::Exited(0), "TASK_FINISHED"),
        (Exit::Exited(1), "TASK_FAILED"),
        (Exit::Signaled(9), "TASK_FAILED"),
        (Exit::Lost, "TASK_FAILED"),
    ] {
        let mut bench = Fixture::attached();
        let id = bench.running("t");
        bench.input(Input::Ended(id.clone(), exit, None));
        assert_eq!(bench.states(&id).last(), Some(&state), "{exit:?}");
    }
}

#[test]
fn a_task_that_a_reboot_ended_has_failed() {
    let mut bench = Fixture::attached();
    let id = bench.running("t");
    bench.core = Core::new(bench.disk.clone(), Timing::STANDARD);
    bench.step(|core, cx| core.recover(BootId(2), &BTreeMap::new(), cx));
    assert_eq!(bench.states(&id).last(), Some(&"TASK_FAILED"));
    assert_eq!(
        bench.update_reasons(&id).last(),
        Some(&Some(Reason::ExecutorTerminated))
    );
}

#[test]
fn task_killing_is_not_sent_to_a_framework_without_the_capability() {
    let mut bench = Fixture::attached();
    let id = bench.running_as("t", |id| {
        let mut command = launch(id);
        if let Command::Launch { killing_state, .. } = &mut command {
            *killing_state = false;
        }
        command
    });
    bench.command(kill(&id, None));
    bench.input(Input::Ended(id.clone(), Exit::Signaled(15), None));
    let states = ["TASK_STARTING", "TASK_RUNNING", "TASK_KILLED"];
    assert_eq!(bench.states(&id), states);
}

fn drain(id: &LaunchId, max_grace_ms: Option<u64>, gone: bool) -> Command {
    Command::DrainTask {
        id: id.clone(),
        max_grace: max_grace_ms.map(DurationMs),
        gone,
    }
}

impl Fixture {
    /// Reasons of the waiting updates of a launch, oldest first.
    fn update_reasons(&self, id: &LaunchId) -> Vec<Option<Reason>> {
        let task = self.core.durable().tasks.get(id);
        let updates = task.into_iter().flat_map(|task| &task.updates);
        updates.map(|update| update.reason).collect()
    }
}

/// Returns the launch command for a task whose kill policy has this grace period.
fn launch_with(id: &LaunchId, grace_ms: Option<u64>) -> Command {
    let mut command = launch(id);
    if let Command::Launch { kill_grace, .. } = &mut command {
        *kill_grace = grace_ms.map(DurationMs);
    }
    command
}

#[test]
fn a_drain_kills_with_the_shorter_grace_and_sets_the_reason() {
    for (own, max_grace, wait) in [
        (Some(2_000), Some(500), 500),
        (Some(2_000), Some(5_000), 2_000),
        (Some(2_000), None, 2_000),
        // A task without a policy has all that the operator gives.
        (None, Some(500), 500),
        (None, Some(5_000), 5_000),
        (None, None, 3_000),
    ] {
        let mut bench = Fixture::attached();
        let id = bench.running_as("t", |id| launch_with(id, own));
        bench.take_local_actions();
        bench.command(drain(&id, max_grace, false));
        assert_eq!(bench.take_local_actions(), [Action::Terminate(id.clone())]);
        bench.wait(wait - 1);
        assert_eq!(bench.take_local_actions(), []);
        bench.wait(1);
        assert_eq!(
            bench.take_local_actions(),
            [Action::SendSigkill(id.clone())]
        );
        bench.input(Input::Ended(id.clone(), Exit::Signaled(9), None));
        let states = bench.states(&id);
        assert_eq!(states[2..], ["TASK_KILLING", "TASK_KILLED"]);
        let why = Some(Reason::AgentDraining);
        assert_eq!(bench.update_reasons(&id)[2..], [why, why]);
    }
}

#[test]
fn a_drain_with_mark_gone_reports_tasks_as_gone_by_operator() {
    let mut bench = Fixture::attached();
    let id = bench.running("t");
    bench.command(drain(&id, None, true));
    bench.input(Input::Ended(id.clone(), Exit::Signaled(15), None));
    assert_eq!(
        bench.states(&id)[2..],
        ["TASK_KILLING", "TASK_GONE_BY_OPERATOR"]
    );
    let waits = launch_id("waits", 7);
    let unseen = launch_id("unseen", 8);
    bench.command(launch(&waits));
    bench.command(drain(&waits, None, true));
    bench.command(drain(&unseen, None, true));
    bench.command(launch(&unseen));
    for id in [waits, unseen] {
        assert_eq!(bench.states(&id), ["TASK_GONE_BY_OPERATOR"]);
        assert_eq!(bench.update_reasons(&id), [Some(Reason::AgentDraining)]);
    }
}

#[test]
fn a_drain_of_a_task_that_is_killed_already_shortens_its_wait() {
    let mut bench = Fixture::attached();
    let id = bench.running("t");
    bench.command(kill(&id, Some(5_000)));
    bench.command(drain(&id, Some(100), false));
    bench.take_local_actions();
    bench.wait(100);
    assert_eq!(
        bench.take_local_actions(),
        [Action::SendSigkill(id.clone())]
    );
    // A task that exits on its own before the drain is not reported as killed.
    let other = bench.running("u");
    bench.input(Input::Ended(other.clone(), Exit::Exited(0), None));
    bench.command(drain(&other, None, false));
    assert_eq!(bench.take_local_actions(), []);
    assert_eq!(bench.states(&other).last(), Some(&"TASK_FINISHED"));
}
