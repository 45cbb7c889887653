//! Tests of the agent's attachment to a master: fencing, refusals, resent reports, adoption by a restored cluster.

use regency_types::{BATCH_BYTES_MAX, BootId, ClusterId, DurationMs, NodeId, Term, WallTime};

use super::{FENCE, Fixture, STREAM, attached_at, launch, launch_id};
use crate::machine::connection::{IN_FLIGHT_BYTES_MAX, REPORT_HOLD_MS};
use crate::message::Report;
use crate::{
    Action, Adoption, AgentMessage, Command, Drain, Exit, Fence, Input, LaunchId, MasterMessage,
    NumberedCommand, ProcessRef, Refusal, StopReason,
};

fn has_disconnected(bench: &mut Fixture) -> bool {
    let deeds = bench.take_local_actions();
    deeds
        .iter()
        .any(|deed| matches!(deed, Action::Reattach { .. }))
}

#[test]
fn a_lower_term_another_cluster_and_another_name_are_refused() {
    for (fence, message) in [
        (
            Fence {
                term: Term(2),
                ..FENCE
            },
            attached_at(0),
        ),
        (
            Fence {
                cluster: ClusterId(8),
                ..FENCE
            },
            attached_at(0),
        ),
    ] {
        let mut bench = Fixture::attached();
        bench.input(Input::StreamOpened(STREAM));
        bench.receive(fence, message);
        assert!(has_disconnected(&mut bench), "{fence:?}");
        assert_eq!(bench.core.attached_to(), None);
    }
    let mut bench = Fixture::attached();
    bench.input(Input::StreamOpened(STREAM));
    let mut renamed = attached_at(0);
    if let MasterMessage::Attached { agent_id, .. } = &mut renamed {
        *agent_id = FENCE.cluster.agent_id(9);
    }
    bench.receive(FENCE, renamed);
    assert!(has_disconnected(&mut bench));
}

#[test]
fn messages_of_another_master_or_term_on_a_stream_are_not_followed() {
    for fence in [
        Fence {
            term: Term(4),
            ..FENCE
        },
        Fence {
            leader: NodeId(2),
            ..FENCE
        },
    ] {
        let mut bench = Fixture::attached();
        let command = launch(&launch_id("t", 1));
        let batch = vec![NumberedCommand { seq: 1, command }];
        bench.receive(fence, MasterMessage::Commands(batch));
        assert!(has_disconnected(&mut bench), "{fence:?}");
        assert!(bench.core.durable().tasks.is_empty());
    }
}

#[test]
fn a_gap_in_the_commands_ends_the_attachment() {
    let mut bench = Fixture::attached();
    let command = launch(&launch_id("t", 1));
    let batch = vec![NumberedCommand { seq: 2, command }];
    bench.receive(FENCE, MasterMessage::Commands(batch));
    assert!(has_disconnected(&mut bench));
    assert_eq!(bench.core.durable().command_seq, 0);
    assert!(bench.core.durable().tasks.is_empty());
}

#[test]
fn the_agent_leaves_a_silent_leader_and_one_without_quorum() {
    let mut bench = Fixture::attached();
    bench.wait(5_999);
    assert!(!has_disconnected(&mut bench));
    bench.wait(1);
    assert!(has_disconnected(&mut bench));

    let mut bench = Fixture::attached();
    let ping = |ms| MasterMessage::Ping {
        quorum_ack_age: DurationMs(ms),
    };
    bench.receive(FENCE, ping(4_000));
    let pong = AgentMessage::Pong { command_seq: 0 };
    assert_eq!(bench.take_sent(), [pong]);
    bench.receive(FENCE, ping(4_001));
    assert!(has_disconnected(&mut bench));
}

#[test]
fn bytes_of_its_stream_keep_the_agent_attached_and_are_answered() {
    let mut bench = Fixture::attached();
    for _ in 0..3 {
        bench.wait(5_999);
        assert!(!has_disconnected(&mut bench));
        bench.input(Input::Receiving(STREAM));
        assert_eq!(bench.take_sent(), [AgentMessage::Pong { command_seq: 0 }]);
    }
    bench.wait(5_999);
    bench.input(Input::Receiving(crate::StreamNo(STREAM.0 + 1)));
    bench.wait(1);
    assert!(has_disconnected(&mut bench));
}

/// For each report that was sent: the states of its update and of its task.
fn take_reported_states(bench: &mut Fixture) -> Vec<(&'static str, &'static str)> {
    let reports = bench
        .take_sent()
        .into_iter()
        .flat_map(|message| match message {
            AgentMessage::Reports { reports, .. } => reports,
            _ => Vec::new(),
        });
    reports
        .map(|it| {
            let update = it.oldest_unacknowledged_update.expect("an update");
            (update.state.name(), it.latest_state.name())
        })
        .collect()
}

#[test]
fn a_report_without_a_new_update_waits_briefly_for_the_acknowledgement() {
    let started = || {
        let mut bench = Fixture::attached();
        let id = bench.running_as("t", launch);
        let reported = take_reported_states(&mut bench);
        assert_eq!(reported, [("TASK_STARTING", "TASK_STARTING")]);
        (bench, id)
    };

    let (mut bench, id) = started();
    let uuid = bench.core.durable().tasks[&id].updates[0].uuid;
    bench.command(Command::Acknowledge { id, uuid });
    let reported = take_reported_states(&mut bench);
    assert_eq!(reported, [("TASK_RUNNING", "TASK_RUNNING")]);

    let (mut bench, _) = started();
    let due_ms = bench.core.next_tick_ms().expect("a deadline");
    assert_eq!(due_ms, bench.now_ms + REPORT_HOLD_MS);
    bench.wait(REPORT_HOLD_MS);
    let reported = take_reported_states(&mut bench);
    assert_eq!(reported, [("TASK_STARTING", "TASK_RUNNING")]);

    // An end frees resources, so it never waits. The masters still learn that the task ran.
    let (mut bench, id) = started();
    bench.input(Input::Ended(id, Exit::Exited(0), None));
    let reported = take_reported_states(&mut bench);
    let latest: Vec<_> = reported.into_iter().map(|(_, latest)| latest).collect();
    assert_eq!(latest, ["TASK_RUNNING", "TASK_FINISHED"]);
}

#[test]
fn a_task_that_runs_and_ends_within_one_step_is_reported_as_running_first() {
    let mut bench = Fixture::attached();
    let id = launch_id("t", 1);
    bench.command(launch(&id));
    let process = ProcessRef {
        pid: 9,
        start_ticks: 9,
        boot: BootId(1),
    };
    bench.step(|core, cx| {
        core.handle(Input::Prepared(id.clone(), process), cx);
        core.handle(Input::Running(id.clone()), cx);
        core.handle(Input::Ended(id.clone(), Exit::Exited(0), None), cx);
    });
    let reported = take_reported_states(&mut bench);
    let latest: Vec<_> = reported.into_iter().map(|(_, latest)| latest).collect();
    assert!(
        latest.ends_with(&["TASK_RUNNING", "TASK_FINISHED"]),
        "{latest:?}"
    );
}

#[test]
fn reports_above_the_applied_one_are_sent_again_and_no_others() {
    let mut bench = Fixture::attached();
    let first = bench.running("a");
    let second = bench.running("b");
    let seq_of = |bench: &Fixture, id| bench.core.durable().tasks[id].report_seq;
    let applied = seq_of(&bench, &first);
    bench.input(Input::StreamClosed(STREAM));
    bench.input(Input::StreamOpened(STREAM));
    bench.actions.clear();
    bench.receive(FENCE, attached_at(applied));
    let sent = bench.take_sent();
    let [AgentMessage::Reports { reports, .. }] = &sent[..] else {
        panic!("{sent:?}");
    };
    assert_eq!(reports.len(), 1);
    assert_eq!(
        (&reports[0].id, reports[0].report_seq),
        (&second, seq_of(&bench, &second))
    );
}

#[test]
fn reports_are_renumbered_and_resent_when_the_masters_are_ahead() {
    let mut bench = Fixture::attached();
    let id = bench.running("a");
    bench.input(Input::StreamClosed(STREAM));
    bench.input(Input::StreamOpened(STREAM));
    bench.actions.clear();
    bench.receive(FENCE, attached_at(1_000));
    let sent = bench.take_sent();
    let [AgentMessage::Reports { reports, .. }] = &sent[..] else {
        panic!("{sent:?}");
    };
    assert_eq!((&reports[0].id, reports[0].report_seq), (&id, 1_001));
    bench.input(Input::Ended(id.clone(), Exit::Exited(0), None));
    assert_eq!(bench.core.durable().report_seq, 1_002);
}

#[test]
fn a_refusal_makes_the_agent_reattach_or_stop() {
    let refused = |refusal| MasterMessage::Refused {
        refusal,
        message: "why".to_owned(),
        leader_address: Some("other:1".to_owned()),
    };
    let mut bench = Fixture::attached();
    bench.input(Input::StreamOpened(STREAM));
    bench.receive(FENCE, refused(Refusal::NotLeader));
    let deeds = bench.take_local_actions();
    let [Action::Reattach { hint, .. }] = &deeds[..] else {
        panic!("{deeds:?}");
    };
    assert_eq!(hint.as_deref(), Some("other:1"));
    for refusal in [Refusal::WrongCluster, Refusal::Superseded, Refusal::Retry] {
        let mut bench = Fixture::attached();
        bench.receive(FENCE, refused(refusal));
        assert!(has_disconnected(&mut bench), "{refusal:?}");
    }
    for (refusal, reason) in [
        (Refusal::BadInfo, StopReason::BadInfo("why".to_owned())),
        (
            Refusal::WrongEpoch,
            StopReason::WrongEpoch("why".to_owned()),
        ),
        (Refusal::Gone, StopReason::Removed("why".to_owned())),
    ] {
        let mut bench = Fixture::attached();
        bench.receive(FENCE, refused(refusal));
        assert!(
            bench.take_local_actions().contains(&Action::Stop(reason)),
            "{refusal:?}"
        );
    }
}

#[test]
fn a_stale_or_foreign_master_cannot_stop_the_agent() {
    for refusal in [Refusal::BadInfo, Refusal::WrongEpoch, Refusal::Gone] {
        for fence in [
            Fence {
                term: Term(2),
                ..FENCE
            },
            Fence {
                cluster: ClusterId(8),
                ..FENCE
            },
        ] {
            let mut bench = Fixture::attached();
            bench.running("t");
            bench.input(Input::StreamOpened(STREAM));
            bench.actions.clear();
            let message = "why".to_owned();
            bench.receive(
                fence,
                MasterMessage::Refused {
                    refusal,
                    message,
                    leader_address: None,
                },
            );
            let deeds = bench.take_local_actions();
            assert!(
                matches!(deeds[..], [Action::Reattach { .. }]),
                "{refusal:?}: {deeds:?}"
            );
        }
    }
}

#[test]
fn a_removed_agent_kills_first_and_ends_when_nothing_runs() {
    let mut bench = Fixture::attached();
    let id = bench.running("t");
    bench.receive(FENCE, MasterMessage::Shutdown("why".to_owned()));
    assert_eq!(bench.take_local_actions(), [Action::Terminate(id.clone())]);
    let late = launch_id("late", 9);
    bench.command(launch(&late));
    assert_eq!(bench.take_local_actions(), []);
    bench.input(Input::Ended(id, Exit::Signaled(15), None));
    let stop = Action::Stop(StopReason::Removed("why".to_owned()));
    assert_eq!(bench.take_local_actions(), [stop]);
}

#[test]
fn a_drain_notice_survives_a_restart_until_a_master_replaces_it() {
    let mut bench = Fixture::attached();
    let drain = Drain {
        max_grace: Some(DurationMs(5)),
        mark_gone: true,
        since: WallTime(7),
    };
    bench.receive(FENCE, MasterMessage::DrainNotice(Some(drain)));
    assert_eq!(bench.core.drain(), Some(drain));
    bench.start_again();
    assert_eq!(bench.core.drain(), Some(drain), "nobody said otherwise");
    bench.input(Input::StreamOpened(STREAM));
    bench.receive(FENCE, attached_at(0));
    assert_eq!(bench.core.drain(), Some(drain), "it says so next");
    bench.receive(FENCE, MasterMessage::DrainNotice(None));
    assert_eq!(bench.core.drain(), None);
    bench.start_again();
    assert_eq!(bench.core.drain(), None);
}

#[test]
fn an_unchanged_drain_notice_is_not_checkpointed_again() {
    let mut bench = Fixture::attached();
    let n = bench.n_records;
    bench.receive(FENCE, MasterMessage::DrainNotice(None));
    assert_eq!(bench.n_records, n);
}

/// The masters of [`FENCE`] were restored as another cluster, in an earlier term.
const NEXT: Fence = Fence {
    cluster: ClusterId(77),
    term: Term(1),
    leader: NodeId(3),
};

fn adopted_from(former: ClusterId) -> MasterMessage {
    MasterMessage::Attached {
        agent_id: NEXT.cluster.agent_id(4),
        applied_report_seq: 0,
        ping_interval: DurationMs(2_000),
        ping_timeout: DurationMs(6_000),
        adoption: Some(Adoption {
            former,
            command_seq: 40,
        }),
    }
}

#[test]
fn an_agent_goes_over_to_the_cluster_that_descends_from_its_own_and_never_back() {
    let mut bench = Fixture::attached();
    let id = bench.running("t");
    bench.input(Input::StreamOpened(STREAM));
    bench.receive(NEXT, adopted_from(FENCE.cluster));
    assert_eq!(bench.core.attached_to(), Some(NEXT));
    let durable = bench.core.durable();
    assert_eq!(durable.cluster, Some(NEXT.cluster));
    assert_eq!(durable.agent_id, Some(NEXT.cluster.agent_id(4)));
    assert_eq!((durable.highest_term, durable.command_seq), (NEXT.term, 40));
    bench.actions.clear();

    // Running tasks keep running, and are reported with their launch descriptions.
    bench.receive(NEXT, MasterMessage::ResyncRequest { inventory: true });
    let sent = bench.take_sent();
    let [
        AgentMessage::Resync {
            tasks,
            command_seq: 40,
            inventory: true,
            ..
        },
    ] = &sent[..]
    else {
        panic!("{sent:?}")
    };
    assert_eq!((&tasks[0].id, &tasks[0].task_info[..]), (&id, &b"t"[..]));
    let command = launch(&launch_id("u", 50));
    let batch = vec![NumberedCommand { seq: 41, command }];
    bench.receive(NEXT, MasterMessage::Commands(batch));
    assert_eq!(bench.core.durable().command_seq, 41);

    for message in [attached_at(0), adopted_from(ClusterId(5))] {
        bench.actions.clear();
        bench.input(Input::StreamOpened(STREAM));
        bench.receive(FENCE, message);
        assert!(has_disconnected(&mut bench));
        assert_eq!(bench.core.durable().cluster, Some(NEXT.cluster));
    }
}

#[test]
fn an_agent_does_not_go_over_to_a_cluster_that_descends_from_another_one() {
    let mut bench = Fixture::attached();
    bench.input(Input::StreamOpened(STREAM));
    bench.receive(NEXT, adopted_from(ClusterId(5)));
    assert!(has_disconnected(&mut bench));
    assert_eq!(bench.core.durable().cluster, Some(FENCE.cluster));
    assert_eq!(bench.core.attached_to(), None);
}

/// A launch that cannot be run, for a reason of so many bytes.
fn defective(id: &LaunchId, bytes: usize) -> Command {
    let mut command = launch(id);
    if let Command::Launch { defect, .. } = &mut command {
        *defect = Some("x".repeat(bytes));
    }
    command
}

#[test]
fn reports_are_bounded_by_bytes_and_wait_while_many_are_in_flight() {
    let mut bench = Fixture::attached();
    for n in 1..=60 {
        bench.command(defective(&launch_id(&format!("t{n}"), n), 300_000));
    }
    // A new stream, on which nothing has been sent yet.
    bench.input(Input::StreamOpened(STREAM));
    bench.take_sent();
    bench.receive(FENCE, attached_at(0));
    let mut numbers = Vec::new();
    loop {
        let sent = bench.take_sent();
        let mut ahead = 0;
        for message in &sent {
            let AgentMessage::Reports { reports, .. } = message else {
                panic!("{message:?}");
            };
            let bytes: usize = reports.iter().map(Report::bytes).sum();
            assert!(bytes <= BATCH_BYTES_MAX, "{bytes}");
            ahead += bytes;
            numbers.extend(reports.iter().map(|report| report.report_seq));
        }
        assert!(ahead <= IN_FLIGHT_BYTES_MAX + BATCH_BYTES_MAX, "{ahead}");
        if sent.is_empty() {
            break;
        }
        // Part of it is no reason to send more.
        let last = *numbers.last().expect("some");
        bench.receive(FENCE, MasterMessage::ReportsCommitted(last - 1));
        assert_eq!(bench.take_sent(), []);
        bench.receive(FENCE, MasterMessage::ReportsCommitted(last));
    }
    assert_eq!(numbers.len(), 60);
    assert!(numbers.is_sorted());
}
