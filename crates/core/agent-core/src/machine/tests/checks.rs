//! Tests of health checks, general checks and `max_completion_time` in the agent's state machine.

use regency_types::DurationMs;

use crate::{Action, CheckResult, CheckStatus, Command, Exit, HealthRule, Input, LaunchId, Reason};

use super::{Fixture, launch};

/// A launch with everything that is checked: two failures in a row, one second of grace.
fn checked(id: &LaunchId) -> Command {
    let mut command = launch(id);
    if let Command::Launch { health, check, .. } = &mut command {
        *health = Some(HealthRule {
            consecutive_failures: 2,
            grace: DurationMs(1_000),
        });
        *check = Some(CheckStatus::Http(None));
    }
    command
}

fn limited(id: &LaunchId) -> Command {
    let mut command = launch(id);
    if let Command::Launch { max_completion, .. } = &mut command {
        *max_completion = Some(DurationMs(500));
    }
    command
}

impl Fixture {
    fn health(&mut self, id: &LaunchId, healthy: bool) {
        self.input(Input::CheckCompleted(
            id.clone(),
            CheckResult::Health(healthy),
        ));
    }

    fn status(&mut self, id: &LaunchId, code: u32) {
        let finding = CheckResult::Check(CheckStatus::Http(Some(code)));
        self.input(Input::CheckCompleted(id.clone(), finding));
    }

    /// State, health and status code of every update of a launch.
    fn check_updates(&self, id: &LaunchId) -> Vec<(&'static str, Option<bool>, Option<u32>)> {
        let task = &self.core.durable().tasks[id];
        let updates = task.updates.iter();
        updates
            .map(|update| {
                let code = match update.check_status {
                    Some(CheckStatus::Http(code)) => code,
                    _ => None,
                };
                (update.state.name(), update.healthy, code)
            })
            .collect()
    }

    fn last_reason(&self, id: &LaunchId) -> Option<Reason> {
        self.core.durable().tasks[id].updates.back()?.reason
    }
}

const STARTING: (&str, Option<bool>, Option<u32>) = ("TASK_STARTING", None, None);
const RUNNING: (&str, Option<bool>, Option<u32>) = ("TASK_RUNNING", None, None);

#[test]
fn a_task_that_has_ended_needs_no_checks() {
    let mut bench = Fixture::attached();
    let id = bench.running_as("c", checked);
    assert!(bench.core.needs_checks(&id));
    bench.input(Input::Ended(id.clone(), crate::Exit::Exited(1), None));
    assert!(!bench.core.needs_checks(&id));
}

#[test]
fn checks_begin_with_the_command_and_only_where_there_are_some() {
    let mut bench = Fixture::attached();
    let id = bench.running_as("c", checked);
    assert!(
        bench
            .take_local_actions()
            .contains(&Action::Check(id.clone()))
    );
    bench.running_as("plain", launch);
    let is_check = |action: &Action| matches!(action, Action::Check(_));
    assert!(!bench.take_local_actions().iter().any(is_check));
    // A restarted agent gets `Running` for the task again.
    bench.input(Input::Running(id.clone()));
    assert_eq!(bench.take_local_actions(), [Action::Check(id.clone())]);
    assert_eq!(bench.check_updates(&id), [STARTING, RUNNING]);
}

#[test]
fn health_is_reported_when_it_begins_and_each_failure_that_counts() {
    let mut bench = Fixture::attached();
    let id = bench.running_as("c", checked);
    bench.health(&id, true);
    assert_eq!(
        bench.last_reason(&id),
        Some(Reason::TaskHealthCheckStatusUpdated)
    );
    bench.health(&id, true);
    bench.health(&id, false);
    bench.health(&id, true);
    let expect = [
        STARTING,
        RUNNING,
        ("TASK_RUNNING", Some(true), None),
        ("TASK_RUNNING", Some(false), None),
        ("TASK_RUNNING", Some(true), None),
    ];
    assert_eq!(bench.check_updates(&id), expect);
    assert_eq!(bench.core.durable().tasks[&id].ordered_kill_grace, None);
}

#[test]
fn two_failures_in_a_row_kill_and_the_terminal_update_is_unhealthy() {
    let mut bench = Fixture::attached();
    let id = bench.running_as("c", checked);
    bench.health(&id, true);
    bench.health(&id, false);
    bench.health(&id, true);
    bench.health(&id, false);
    bench.take_local_actions();
    bench.health(&id, false);
    assert_eq!(bench.take_local_actions(), [Action::Terminate(id.clone())]);
    // Late findings mean nothing.
    bench.health(&id, true);
    bench.status(&id, 200);
    bench.wait(2_000);
    assert_eq!(
        bench.take_local_actions(),
        [Action::SendSigkill(id.clone())]
    );
    bench.input(Input::Ended(id.clone(), Exit::Signaled(9), None));
    let updates = bench.check_updates(&id);
    let end = [
        ("TASK_RUNNING", Some(false), None),
        ("TASK_RUNNING", Some(false), None),
        ("TASK_KILLING", None, None),
        ("TASK_KILLED", Some(false), None),
    ];
    assert_eq!(updates[updates.len() - 4..], end);
}

#[test]
fn each_reason_is_reported_once_in_the_grace_period_and_is_no_verdict() {
    let mut bench = Fixture::attached();
    let id = bench.running_as("c", |id| {
        let mut command = checked(id);
        if let Command::Launch {
            health: Some(rule), ..
        } = &mut command
        {
            rule.grace = DurationMs(9_000);
        }
        command
    });
    for (wait_ms, why) in [(0, "early"), (5_000, "404"), (0, "404"), (4_000, "404")] {
        bench.wait(wait_ms);
        bench.input(Input::HealthCheckFailed(id.clone(), why.to_owned()));
    }
    let updates = bench.core.durable().tasks[&id].updates.iter().skip(2);
    let reported: Vec<_> = updates
        .map(|it| (it.healthy, it.message.as_deref()))
        .collect();
    assert_eq!(
        reported,
        [
            (None, Some("404; in its grace period of 9 s")),
            (Some(false), Some("404"))
        ]
    );
}

#[test]
fn a_failure_after_a_success_is_marked_until_the_limit() {
    let mut bench = Fixture::attached();
    let id = bench.running_as("c", checked);
    bench.health(&id, true);
    for _ in 0..2 {
        bench.input(Input::HealthCheckFailed(id.clone(), "404".to_owned()));
    }
    let updates = bench.core.durable().tasks[&id].updates.iter();
    let failures = updates.filter(|it| it.healthy == Some(false));
    let messages: Vec<_> = failures.map(|it| it.message.as_deref()).collect();
    assert_eq!(messages, [Some("404; it has passed before"), Some("404")]);
}

#[test]
fn failures_in_the_grace_period_do_not_count_until_the_first_success() {
    let mut bench = Fixture::attached();
    let id = bench.running_as("c", checked);
    for _ in 0..5 {
        bench.health(&id, false);
    }
    assert_eq!(bench.check_updates(&id), [STARTING, RUNNING]);
    bench.health(&id, true);
    bench.health(&id, false);
    assert_eq!(
        bench.check_updates(&id).len(),
        4,
        "a success ends the grace period"
    );
    let late = bench.running_as("late", checked);
    bench.wait(1_000);
    bench.health(&late, false);
    assert_eq!(
        bench.check_updates(&late).last(),
        Some(&("TASK_RUNNING", Some(false), None))
    );
}

#[test]
fn a_check_result_is_reported_on_change_and_repeated_in_later_updates() {
    let mut bench = Fixture::attached();
    let id = bench.running_as("c", checked);
    bench.status(&id, 200);
    assert_eq!(bench.last_reason(&id), Some(Reason::TaskCheckStatusUpdated));
    bench.status(&id, 200);
    bench.health(&id, true);
    bench.status(&id, 500);
    bench.input(Input::Ended(id.clone(), Exit::Exited(0), None));
    let expect = [
        STARTING,
        RUNNING,
        ("TASK_RUNNING", None, Some(200)),
        ("TASK_RUNNING", Some(true), Some(200)),
        ("TASK_RUNNING", Some(true), Some(500)),
        ("TASK_FINISHED", None, Some(500)),
    ];
    assert_eq!(bench.check_updates(&id), expect);
}

#[test]
fn check_updates_are_bounded_when_the_framework_does_not_acknowledge() {
    let mut bench = Fixture::attached();
    let id = bench.running_as("c", checked);
    for round in 0..500 {
        bench.status(&id, 200 + round % 2);
    }
    assert_eq!(
        bench.check_updates(&id).len(),
        crate::machine::checks::UNACKNOWLEDGED_UPDATES_MAX
    );
}

#[test]
fn what_runs_too_long_is_killed_at_once_and_has_failed() {
    let mut bench = Fixture::attached();
    let id = bench.running_as("c", limited);
    assert!(
        bench
            .core
            .next_tick_ms()
            .is_some_and(|at| at <= bench.now_ms + 500)
    );
    bench.wait(499);
    assert_eq!(bench.core.durable().tasks[&id].ordered_kill_grace, None);
    bench.take_local_actions();
    bench.wait(1);
    // SIGKILL follows immediately.
    let expect = [
        Action::Terminate(id.clone()),
        Action::SendSigkill(id.clone()),
    ];
    assert_eq!(bench.take_local_actions(), expect);
    bench.input(Input::Ended(id.clone(), Exit::Signaled(9), None));
    assert_eq!(bench.states(&id).last(), Some(&"TASK_FAILED"));
    assert!(!bench.states(&id).contains(&"TASK_KILLING"));
    assert_eq!(
        bench.last_reason(&id),
        Some(Reason::MaxCompletionTimeReached)
    );
    // Killed before: the limit does not matter any more.
    let id = bench.running_as("k", limited);
    bench.command(Command::Kill {
        id: id.clone(),
        grace: Some(DurationMs(9_000)),
    });
    bench.wait(1_000);
    bench.input(Input::Ended(id.clone(), Exit::Signaled(15), None));
    assert_eq!(bench.states(&id).last(), Some(&"TASK_KILLED"));
}

#[test]
fn a_limit_counts_from_the_start_of_the_command_also_after_a_restart() {
    use crate::{Core, Cx, RecoveredProcess, Step, Timing};
    use regency_types::{BootId, WallTime};
    let mut bench = Fixture::attached();
    let id = bench.running_as("c", limited);
    // A new run of the agent, 400 ms later by the wall clock.
    let mut core = Core::new(bench.core.durable().clone(), Timing::STANDARD);
    let mut step = Step::default();
    let mut cx = Cx {
        now_ms: 7,
        wall: WallTime(bench.now_ms + 400),
        id_source: &mut bench.id_source,
        step: &mut step,
    };
    let facts = [(id.clone(), RecoveredProcess::Alive)].into();
    core.recover(BootId(1), &facts, &mut cx);
    core.handle(Input::Running(id), &mut cx);
    assert_eq!(core.next_tick_ms(), Some(107));
}
