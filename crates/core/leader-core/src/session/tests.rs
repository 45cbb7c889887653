//! Tests of an agent's session on the leader: admission, conflicts, committing reports, resyncs, draining, removal.

use bytes::Bytes;
use regency_resources::{Milli, Resources};
use regency_state::model::{AgentSpec, ExecutorKey};
use regency_state::{
    AgentDrained, BeginTerm, DrainAgent, FEATURE_LEVEL, MarkAgentGone, MarkAgentUnreachable,
    MasterInfo, Proposal, RaiseFeatureLevel, ReactivateAgent, Refusal, ReportedExecutor,
    SuspectAgents, TaskReport,
};
use regency_types::{
    AgentEpoch, BootId, ClusterId, ClusterTime, DurationMs, ExecutorId, FrameworkId, Generation,
    Incarnation, NodeId, TaskId, TaskKey, TaskState, Term, WallTime,
};

use super::message::{Instruction, ResyncedTasks};
use super::*;
use crate::agent_conflict::Claim;
use crate::allocation::WithholdReason;

mod adoption;

const HOST: LeaderContext = LeaderContext {
    cluster: ClusterId(7),
    term: Term(3),
    has_domain: false,
    entry_bytes_max: 1 << 20,
    adopts_agents_of: None,
};

/// The request of an agent that never attached before.
fn newcomer() -> AttachRequest {
    AttachRequest {
        cluster: None,
        agent: None,
        epoch: AgentEpoch(1),
        boot: BootId(1),
        highest_term: Term(0),
        spec: AgentSpec {
            info: Bytes::new(),
            hostname: "a".to_owned(),
            address: "10.0.0.1:5051".to_owned(),
            total: Resources::from_scalar("cpus", Milli::from_units(4)),
            version: "0.5.0".to_owned(),
            abilities: Vec::new(),
        },
        has_domain: false,
        report_seq: 0,
        command_seq: 0,
        digest: None,
    }
}

fn apply(state: &mut State, command: Command) -> Verdict {
    let proposal = Proposal {
        proposed_at: ClusterTime(0),
        wall: WallTime(0),
        command,
    };
    state.apply(&proposal).verdict
}

fn ok(state: &mut State, command: Command) -> Outcome {
    apply(state, command).expect("the command is accepted")
}

/// A cluster without agents.
fn cluster() -> State {
    let mut state = State::default();
    let master = MasterInfo {
        node: NodeId(1),
        incarnation: Incarnation(1),
        process: 1,
        hostname: "m1".to_owned(),
        http: "m1:5050".to_owned(),
        address_for_agents: "m1:5061".to_owned(),
        version: "1".to_owned(),
    };
    ok(
        &mut state,
        Command::BeginTerm(BeginTerm {
            cluster: HOST.cluster,
            term: HOST.term,
            master,
        }),
    );
    raise_level(&mut state);
    state
}

fn raise_level(state: &mut State) {
    let level = FEATURE_LEVEL;
    if state.feature_level() < level {
        ok(
            state,
            Command::RaiseFeatureLevel(RaiseFeatureLevel { level }),
        );
    }
}

/// Answers the session's requests as a healthy cluster would; returns all of the session's actions.
fn answer(session: &mut Session, state: &mut State, mut open: Vec<Action>) -> Vec<Action> {
    let mut done = Vec::new();
    while !open.is_empty() {
        let last = open.last().cloned();
        done.append(&mut open);
        let input = match last {
            Some(Action::Confirm) => Input::Confirmed(true),
            Some(Action::ProbeConflict(_)) => Input::ConflictResolved(AddressConflict::Free),
            Some(Action::Propose(command)) => Input::Verdict(Ok(apply(state, command))),
            Some(Action::Join(_)) => Input::Joined,
            _ => break,
        };
        open = session.handle(input, state);
    }
    done
}

/// The session of an agent that attaches now, and all that was wanted for it.
fn attach(state: &mut State, attach: AttachRequest) -> (Session, Vec<Action>) {
    let (mut session, actions) = Session::begin(HOST, attach, state);
    let actions = answer(&mut session, state, actions);
    (session, actions)
}

/// A cluster with one agent, which is attached.
fn attached() -> (State, Session, AgentId) {
    let mut state = cluster();
    let (session, _) = attach(&mut state, newcomer());
    let agent = session.agent().expect("it is attached").clone();
    (state, session, agent)
}

/// Returns the agent's refusal, and asserts that the session has ended.
fn refusal(session: &Session, actions: &[Action]) -> (Reason, String) {
    let Some(Action::Refuse(refused)) = actions.last() else {
        panic!("not refused: {actions:?}");
    };
    assert!(session.agent().is_none() && !session.is_waiting());
    (refused.reason, refused.message.clone())
}

fn report(report_seq: u64) -> TaskReport {
    TaskReport {
        report_seq,
        task: TaskKey {
            framework: FrameworkId::new("f").expect("a valid id"),
            task: TaskId::new("t").expect("a valid id"),
        },
        generation: Generation(1),
        task_seq: 0,
        head: None,
        latest_state: TaskState::Running,
    }
}

/// Builds the resync of an agent that runs unknown executors and no tasks.
fn resync(command_seq: u64, executors: &[&str]) -> Input {
    let executors = executors.iter().map(|id| ReportedExecutor {
        key: ExecutorKey {
            framework: FrameworkId::new("f").expect("a valid id"),
            executor: ExecutorId::new(*id).expect("a valid id"),
        },
        instance: Generation(1),
        spec: None,
        role: None,
    });
    Input::Message(InboundMessage::Resync {
        report_seq: 9,
        command_seq,
        executors: executors.collect(),
        tasks: ResyncedTasks::Reports(Vec::new()),
    })
}

/// The numbers of the commands that are sent.
fn sent(actions: &[Action]) -> Vec<u64> {
    let commands = actions.iter().filter_map(|action| match action {
        Action::Send(OutboundMessage::Commands(commands)) => Some(commands),
        _ => None,
    });
    commands.flatten().map(|one| one.command_seq).collect()
}

#[test]
fn an_agent_is_registered_once_and_let_in_without_an_entry_from_then_on() {
    let mut state = cluster();
    let (session, actions) = attach(&mut state, newcomer());
    let [
        Action::Propose(Command::RegisterAgent(_)),
        Action::Join(agent),
        Action::Send(OutboundMessage::Attached {
            agent: assigned_id, ..
        }),
        Action::Note(Notice::Attached(Attachment::Agreed)),
        Action::Send(OutboundMessage::DrainNotice(None)),
        Action::Send(OutboundMessage::Reservations(_)),
    ] = &actions[..]
    else {
        panic!("{actions:?}");
    };
    assert_eq!((agent, Some(agent)), (assigned_id, session.agent()));
    // It may have lost the answer.
    for known in [None, Some(agent.clone())] {
        let again = AttachRequest {
            agent: known,
            ..newcomer()
        };
        let (_, actions) = attach(&mut state, again);
        assert_eq!(actions[0], Action::Join(agent.clone()));
    }
}

#[test]
fn a_fault_withholds_an_agent_until_it_is_gone() {
    let mut state = cluster();
    let (mut session, _) = attach(&mut state, newcomer());
    let agent = session.agent().expect("it is attached").clone();
    let full = ["disk-full".to_owned()];
    for (faults, withheld) in [(&full[..], Some(WithholdReason::Faulty)), (&[], None)] {
        session.set_faults(faults);
        let actions = session.handle(Input::Contact, &state);
        answer(&mut session, &mut state, actions);
        let record = state.agent(&agent).expect("it is registered");
        assert_eq!(crate::allocation::withhold_reason(record, true), withheld);
        assert_eq!(record.spec.faults().collect::<Vec<_>>(), faults);
        assert_eq!(session.handle(Input::Contact, &state), [], "nothing is new");
    }
}

#[test]
fn a_stalled_outbox_is_a_fault_in_every_session_until_a_confirmation() {
    let (mut state, mut session, agent) = attached();
    let is_withheld_after = |session: &mut Session, state: &mut State, input| {
        for input in [input, Input::Contact] {
            let actions = session.handle(input, state);
            answer(session, state, actions);
        }
        let record = state.agent(&agent).expect("it is registered");
        crate::allocation::withhold_reason(record, true).is_some()
    };
    // Two unknown executors are to be shut down.
    assert!(!is_withheld_after(
        &mut session,
        &mut state,
        resync(0, &["e1", "e2"])
    ));
    session.set_stalled_at(1);
    session.set_faults(&[]);
    assert!(is_withheld_after(&mut session, &mut state, Input::Sync));
    let (mut session, _) = attach(&mut state, newcomer());
    assert!(is_withheld_after(&mut session, &mut state, Input::Sync));
    assert!(!is_withheld_after(&mut session, &mut state, resync(1, &[])));
}

#[test]
fn a_discovery_is_stored_once_and_withholds_nothing() {
    let mut state = cluster();
    let (mut session, _) = attach(&mut state, newcomer());
    let agent = session.agent().expect("it is attached").clone();
    for ports in [Some(&[21_000][..]), Some(&[][..]), None] {
        session.set_discovery(ports);
        let actions = session.handle(Input::Contact, &state);
        answer(&mut session, &mut state, actions);
        let record = state.agent(&agent).expect("it is registered");
        assert_eq!(crate::allocation::withhold_reason(record, true), None);
        assert_eq!(record.spec.has_discovery(), ports.is_some());
        assert_eq!(
            Vec::from_iter(record.spec.unbound_ports()),
            ports.unwrap_or_default()
        );
        session.set_discovery(ports);
        assert_eq!(session.handle(Input::Contact, &state), [], "nothing is new");
    }
}

#[test]
fn abilities_are_stored_with_the_registration() {
    let mut state = cluster();
    let mut able = newcomer();
    able.spec.abilities = vec!["docker".to_owned()];
    let (mut session, _) = attach(&mut state, able.clone());
    let agent = session.agent().expect("it is attached").clone();
    let record = state.agent(&agent).expect("it is registered");
    assert_eq!(record.spec.abilities, able.spec.abilities);
    assert_eq!(session.handle(Input::Contact, &state), []);
    let (_, actions) = Session::begin(HOST, able, &state);
    assert_eq!(actions, [Action::Join(agent)]);
}

#[test]
fn an_outdated_agent_is_refused_with_advice_and_keeps_its_tasks() {
    let (known, _, agent) = attached();
    let mut gone = known.clone();
    let command = MarkAgentGone {
        agent: agent.clone(),
    };
    ok(&mut gone, Command::MarkAgentGone(command));
    let of_version = |version: &str| {
        let mut request = newcomer();
        request.agent = Some(agent.clone());
        request.spec.version = version.to_owned();
        request
    };
    for version in ["0.1.0", "0.3.0", "0.4.0", "0.4.12"] {
        let advice = format!(
            "this agent is {version}; install 0.5.0 or later and restart it; its tasks keep running"
        );
        for state in [&known, &gone, &cluster()] {
            let (session, actions) = Session::begin(HOST, of_version(version), state);
            assert_eq!(actions.len(), 1, "{actions:?}");
            assert_eq!(refusal(&session, &actions), (Reason::Retry, advice.clone()));
        }
    }
    for version in ["0.5.0", "0.6.0-rc.1", "0.10.0", "1.0.0"] {
        let (session, actions) = attach(&mut known.clone(), of_version(version));
        assert_eq!(session.agent(), Some(&agent), "{version}: {actions:?}");
    }
}

#[test]
fn a_registration_without_a_verdict_is_tried_again_unless_it_is_too_large() {
    let state = cluster();
    for (cause, reason) in [
        (ProposalFailureCause::TooLarge, Reason::BadInfo),
        (
            ProposalFailureCause::NotLeader { leader: None },
            Reason::Retry,
        ),
        (ProposalFailureCause::Other, Reason::Retry),
    ] {
        let (mut session, _) = Session::begin(HOST, newcomer(), &state);
        let message = "why".to_owned();
        let no_verdict = ProposalFailure { cause, message };
        let actions = session.handle(Input::Verdict(Err(no_verdict)), &state);
        assert_eq!(refusal(&session, &actions), (reason, "why".to_owned()));
    }
}

#[test]
fn only_a_confirmed_leader_refuses_an_agent_as_gone() {
    let (mut state, _, agent) = attached();
    let gone = Command::MarkAgentGone(MarkAgentGone {
        agent: agent.clone(),
    });
    ok(&mut state, gone);
    let returns = AttachRequest {
        agent: Some(agent),
        ..newcomer()
    };
    for (leads, reason) in [(false, Reason::Retry), (true, Reason::Gone)] {
        let (mut session, actions) = Session::begin(HOST, returns.clone(), &state);
        assert_eq!(actions, [Action::Confirm]);
        let actions = session.handle(Input::Confirmed(leads), &state);
        assert_eq!(refusal(&session, &actions).0, reason);
    }
}

#[test]
fn a_conflicting_agent_is_replaced_only_if_it_does_not_answer() {
    let (state, _, agent) = attached();
    let other = AttachRequest {
        epoch: AgentEpoch(2),
        ..newcomer()
    };
    let copy = AttachRequest {
        boot: BootId(2),
        ..newcomer()
    };
    for (attach, claim, reason) in [
        (other, Claim::Address, Reason::BadInfo),
        (copy, Claim::IdAfterReboot, Reason::WrongEpoch),
    ] {
        let judge = || {
            let (session, actions) = Session::begin(HOST, attach.clone(), &state);
            let [Action::ProbeConflict(incumbent)] = &actions[..] else {
                panic!("{actions:?}");
            };
            assert_eq!((&incumbent.agent, incumbent.claim), (&agent, claim));
            session
        };
        let mut session = judge();
        let actions = session.handle(Input::ConflictResolved(AddressConflict::Taken), &state);
        assert!(matches!(actions[0], Action::Note(Notice::PlaceTaken(_))));
        assert_eq!(refusal(&session, &actions).0, reason);
        let mut session = judge();
        let actions = session.handle(Input::ConflictResolved(AddressConflict::Unclear), &state);
        assert_eq!(refusal(&session, &actions).0, Reason::Retry);
        let actions = judge().handle(Input::ConflictResolved(AddressConflict::Free), &state);
        assert!(matches!(actions[..], [Action::Propose(_)]), "{actions:?}");
    }
}

#[test]
fn each_entry_of_reports_is_committed_before_it_is_confirmed_and_the_next_is_proposed() {
    let (mut state, mut session, _) = attached();
    let reports = (1..=600).map(report).collect();
    let inbound = InboundMessage::Reports {
        reports,
        command_seq: 0,
    };
    let actions = session.handle(Input::Message(inbound), &state);
    assert!(matches!(actions[..], [Action::Propose(_)]), "{actions:?}");
    assert!(session.is_waiting());
    let actions = answer(&mut session, &mut state, actions);
    let [
        Action::Propose(_),
        Action::Send(OutboundMessage::ReportsCommitted(512)),
        Action::Propose(_),
        Action::Send(OutboundMessage::ReportsCommitted(600)),
    ] = &actions[..]
    else {
        panic!("{actions:?}");
    };
    assert!(!session.is_waiting());
}

#[test]
fn an_entry_that_is_not_committed_ends_the_session_and_nothing_follows() {
    let unknown = || Refusal::AgentUnknown(AgentId::new("a").expect("a valid id"));
    let no_verdict = |cause| ProposalFailure {
        cause,
        message: "why".to_owned(),
    };
    let leader = Some("m2:5061".to_owned());
    for (verdict, reason, n_actions) in [
        (Ok(Err(unknown())), Reason::Retry, 1),
        (
            Err(no_verdict(ProposalFailureCause::NotLeader { leader })),
            Reason::NotLeader,
            1,
        ),
        (
            Err(no_verdict(ProposalFailureCause::Other)),
            Reason::Retry,
            1,
        ),
        // This failure is also reported to operators.
        (
            Err(no_verdict(ProposalFailureCause::TooLarge)),
            Reason::Retry,
            2,
        ),
    ] {
        let (mut state, mut session, _) = attached();
        let actions = session.handle(resync(0, &["e"]), &state);
        answer(&mut session, &mut state, actions);
        // There are commands that it could be sent.
        session.handle(resync(0, &[]), &state);
        let actions = session.handle(Input::Verdict(verdict), &state);
        assert_eq!(refusal(&session, &actions).0, reason);
        assert_eq!(actions.len(), n_actions, "{actions:?}");
    }
}

#[test]
fn after_a_resync_an_agent_is_sent_the_commands_after_its_last_checkpointed_one() {
    let (mut state, mut session, _) = attached();
    let actions = session.handle(resync(0, &["e1", "e2"]), &state);
    let actions = answer(&mut session, &mut state, actions);
    let [
        Action::Propose(Command::ResyncExecutors(_)),
        Action::Propose(Command::ResyncAgent(_)),
        Action::Send(OutboundMessage::ReportsCommitted(9)),
        Action::Send(OutboundMessage::Commands(commands)),
    ] = &actions[..]
    else {
        panic!("{actions:?}");
    };
    let [first, _] = &commands[..] else {
        panic!("{commands:?}");
    };
    let Instruction::ShutdownExecutor(unknown) = &first.instruction else {
        panic!("{first:?}");
    };
    assert_eq!(unknown.executor.executor.as_str(), "e1");
    // Each is sent once, and again only to an agent that did not note it.
    assert_eq!(session.handle(Input::Sync, &state), []);
    let actions = session.handle(resync(1, &[]), &state);
    assert_eq!(sent(&answer(&mut session, &mut state, actions)), [2]);
}

#[test]
fn an_agent_whose_command_cursor_is_ahead_gets_no_commands_before_its_resync() {
    let (mut state, mut session, agent) = attached();
    let actions = session.handle(resync(0, &["e"]), &state);
    answer(&mut session, &mut state, actions);
    let returns = |command_seq| AttachRequest {
        agent: Some(agent.clone()),
        report_seq: 9,
        command_seq,
        ..newcomer()
    };
    let (_, actions) = attach(&mut state, returns(0));
    assert_eq!(sent(&actions), [1]);
    let (mut session, actions) = attach(&mut state, returns(5));
    let resync_request = Action::Send(OutboundMessage::ResyncRequest { inventory: false });
    assert!(actions.contains(&resync_request), "{actions:?}");
    assert_eq!(sent(&actions), [0_u64; 0]);
    assert_eq!(session.handle(Input::Sync, &state), []);
    let pong = Input::Message(InboundMessage::Pong { command_seq: 0 });
    assert_eq!(session.handle(pong, &state), [], "which is no news");
}

#[test]
fn an_agent_marked_unreachable_must_attach_again_on_its_next_message() {
    let (mut state, mut session, agent) = attached();
    assert_eq!(session.handle(Input::Contact, &state), []);
    let agents = vec![(agent.clone(), ClusterTime(0))];
    ok(&mut state, Command::SuspectAgents(SuspectAgents { agents }));
    let given_up = Command::MarkAgentUnreachable(MarkAgentUnreachable { agent });
    ok(&mut state, given_up);
    let actions = session.handle(Input::Contact, &state);
    assert_eq!(refusal(&session, &actions).0, Reason::Retry);
}

#[test]
fn a_drain_notice_is_sent_only_when_it_changes() {
    let (mut state, mut session, agent) = attached();
    let drain_notice = |actions: Vec<Action>| match &actions[..] {
        [] => None,
        [Action::Send(OutboundMessage::DrainNotice(drain))] => {
            Some(drain.and_then(|d| d.max_grace))
        }
        _ => panic!("{actions:?}"),
    };
    assert_eq!(drain_notice(session.handle(Input::Sync, &state)), None);
    let grace = Some(DurationMs(7));
    let drain = Command::DrainAgent(DrainAgent {
        agent: agent.clone(),
        max_grace: grace,
        mark_gone: false,
    });
    ok(&mut state, drain);
    assert_eq!(
        drain_notice(session.handle(Input::Sync, &state)),
        Some(grace)
    );
    let drained = Command::AgentDrained(AgentDrained {
        agent: agent.clone(),
    });
    ok(&mut state, drained);
    assert_eq!(
        drain_notice(session.handle(Input::Sync, &state)),
        None,
        "the same"
    );
    let back = Command::ReactivateAgent(ReactivateAgent { agent });
    ok(&mut state, back);
    assert_eq!(
        drain_notice(session.handle(Input::Sync, &state)),
        Some(None)
    );
    assert_eq!(drain_notice(session.handle(Input::Sync, &state)), None);
}

#[test]
fn a_session_ends_when_another_takes_over_or_the_agent_is_removed() {
    let (state, mut session, _) = attached();
    let actions = session.handle(Input::Superseded, &state);
    assert_eq!(refusal(&session, &actions).0, Reason::Superseded);
    assert_eq!(session.handle(Input::Removed, &state), [], "too late");
    let (state, mut session, _) = attached();
    let actions = session.handle(Input::Removed, &state);
    let [Action::Send(OutboundMessage::Shutdown(_)), Action::End] = &actions[..] else {
        panic!("{actions:?}");
    };
    assert_eq!(session.agent(), None);
}
