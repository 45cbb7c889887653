//! Tests of an agent that cannot write its checkpoints.

use regency_types::TaskState;

use super::*;
use crate::{CheckpointCursors, Exit};

impl Fixture {
    fn break_disk(&mut self) {
        self.outage = Some(CheckpointOutage::new(CheckpointCursors::from(&self.disk)));
        self.actions.clear();
    }

    /// Takes the reported states, and checks that no message goes beyond the checkpoint.
    fn take_reported_states(&mut self) -> Vec<(LaunchId, TaskState)> {
        let written = (self.disk.report_seq, self.disk.command_seq);
        let mut states = Vec::new();
        for message in self.take_sent() {
            match message {
                AgentMessage::Attach {
                    report_seq,
                    command_seq,
                    ..
                } => assert_eq!((report_seq, command_seq), written),
                AgentMessage::Pong { command_seq } => assert!(command_seq <= self.disk.command_seq),
                AgentMessage::Resync {
                    report_seq,
                    command_seq,
                    tasks,
                    ..
                } => {
                    assert_eq!((report_seq, command_seq), written);
                    assert_eq!(
                        tasks.len(),
                        self.core.durable().tasks.len(),
                        "an omitted task counts as lost"
                    );
                    let updated = tasks.into_iter().filter(|it| {
                        it.oldest_unacknowledged_update.is_some()
                            || it.latest_state != TaskState::Staging
                    });
                    states.extend(updated.map(|it| (it.id, it.latest_state)));
                }
                other => panic!("sent without a checkpoint: {other:?}"),
            }
        }
        states
    }
}

#[test]
fn a_task_is_killed_without_a_checkpoint_and_each_leader_learns_of_its_end() {
    let mut agent = Fixture::attached();
    let id = agent.running("killed");
    agent.running("other");
    agent.break_disk();
    agent.command(Command::Kill {
        id: id.clone(),
        grace: None,
    });
    assert!(agent.actions.contains(&Action::Terminate(id.clone())));
    agent.receive(
        FENCE,
        MasterMessage::Ping {
            quorum_ack_age: DurationMs(0),
        },
    );
    assert_eq!(agent.take_reported_states(), []);
    agent.wait(2_000);
    assert_eq!(
        agent.take_local_actions(),
        [Action::SendSigkill(id.clone())]
    );

    agent.input(Input::Ended(id.clone(), Exit::Signaled(9), None));
    agent.wait(1);
    assert_eq!(
        agent.take_reported_states(),
        [(id.clone(), TaskState::Killed)]
    );
    agent.input(Input::StreamOpened(STREAM));
    agent.receive(FENCE, attached_at(0));
    assert_eq!(agent.take_reported_states(), [(id, TaskState::Killed)]);
}

#[test]
fn a_launch_that_a_crash_would_repeat_is_neither_started_nor_reported() {
    let mut agent = Fixture::attached();
    agent.break_disk();
    let id = launch_id("late", 1);
    agent.command(launch(&id));
    assert!(
        agent
            .actions
            .iter()
            .all(|it| matches!(it, Action::Send(..)))
    );
    assert_eq!(agent.take_reported_states(), []);
    assert_eq!(agent.states(&id), ["TASK_FAILED"]);
}

#[test]
fn a_prepared_command_does_not_run_without_a_checkpoint() {
    let mut agent = Fixture::attached();
    let id = launch_id("prepared", 1);
    agent.command(launch(&id));
    agent.break_disk();
    let process = ProcessRef {
        pid: 9,
        start_ticks: 9,
        boot: BootId(1),
    };
    agent.input(Input::Prepared(id.clone(), process));
    assert_eq!(agent.take_local_actions(), [Action::Abort(id.clone())]);
    assert!(agent.core.durable().tasks[&id].latest_state.is_terminal());
}

#[test]
fn no_resync_takes_the_place_of_an_inventory() {
    let mut agent = Fixture::attached();
    agent.running("task");
    agent.break_disk();
    agent.receive(FENCE, MasterMessage::ResyncRequest { inventory: true });
    assert_eq!(agent.take_sent(), []);
}
