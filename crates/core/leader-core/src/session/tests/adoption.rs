//! Tests of adoption: a cluster learns from its agents what happened after its backup, or in a relative.

use regency_state::model::{Agent, AgentCommand, Task};
use regency_state::{
    AdoptAgent, ChangeCluster, ExecutorSpec, ExpireFramework, InventoryTask, LastStatus,
    RecoveredFramework, SubscribeFramework,
};
use regency_state_testkit::{Workload, inventory_task};
use regency_testkit::Rng;
use regency_testkit::prerequisites::setting;
use regency_types::StreamId;

use super::*;
use crate::session::message::Inventory;

const RESTORED: ClusterId = ClusterId(u128::MAX);
const TIMEOUT: DurationMs = DurationMs::from_secs(365 * 24 * 3600);

/// A restored state from the middle of a random history, and the state at its end, which the agents have.
fn restored_and_lost(seed: u64) -> (State, State) {
    let mut workload = Workload::new(seed);
    let mut state = State::default();
    let mut rng = Rng::new(seed);
    let [mut restored, lost] = [(); 2].map(|()| {
        // The first two entries may be needed to raise the feature level and begin a term.
        for _ in 0..2 + rng.below(200) {
            let proposal = workload.next(&state);
            workload.applied(&proposal, &state.apply(&proposal));
        }
        state.clone()
    });
    raise_level(&mut restored);
    let from = restored.cluster().expect("a term began");
    ok(
        &mut restored,
        Command::ChangeCluster(ChangeCluster {
            from,
            to: RESTORED,
            index: 1,
        }),
    );
    (restored, lost)
}

fn with_newer_status(task: &Task) -> InventoryTask {
    InventoryTask {
        last_status: Some(LastStatus {
            task_seq: task.task_seq + 1,
            status: Bytes::from_static(b"healthy"),
        }),
        ..inventory_task(task)
    }
}

/// Attaches an agent of `lost` and commits its inventory. Returns whether it was admitted.
fn adopt(restored: &mut State, lost: &State, agent: &Agent, describes_frameworks: bool) -> bool {
    let host = LeaderContext {
        cluster: RESTORED,
        adopts_agents_of: lost.cluster(),
        entry_bytes_max: 16,
        ..HOST
    };
    let request = AttachRequest {
        cluster: lost.cluster(),
        agent: Some(agent.id.clone()),
        epoch: agent.epoch,
        spec: agent.spec.clone(),
        ..newcomer()
    };
    let (mut session, actions) = Session::begin(host, request, restored);
    let actions = answer(&mut session, restored, actions);
    if session.agent().is_none() {
        let (_, why) = refusal(&session, &actions);
        assert!(
            why.contains("maintenance") || why.contains("less than is in use"),
            "{why}"
        );
        return false;
    }
    let stores = |action: &Action| matches!(action, Action::Send(OutboundMessage::Reservations(_)));
    assert!(
        !actions.iter().any(stores),
        "the backup overwrites the agent's record"
    );
    let executors = agent.executors.values().map(|executor| ReportedExecutor {
        key: executor.key.clone(),
        instance: executor.instance,
        spec: Some(ExecutorSpec {
            executor: executor.key.executor.clone(),
            resources: executor.resources.clone(),
            info: executor.info.clone(),
        }),
        role: Some(executor.role.clone()),
    });
    let frameworks = lost.frameworks().map(|framework| {
        let mut spec = framework.spec.clone();
        spec.info = Bytes::from(if describes_frameworks {
            "description"
        } else {
            ""
        });
        RecoveredFramework {
            id: framework.id.clone(),
            spec,
            subscribe_timeout: TIMEOUT,
        }
    });
    let tasks = lost
        .tasks()
        .filter(|task| task.agent == agent.id && !task.is_lost_by_agent);
    let message = InboundMessage::Resync {
        report_seq: agent.report_seq,
        command_seq: restored
            .agent(&agent.id)
            .expect("it keeps its id")
            .confirmed_seq,
        executors: executors.collect(),
        tasks: ResyncedTasks::Inventory(Inventory {
            tasks: tasks.map(|task| with_newer_status(task)).collect(),
            frameworks: frameworks.collect(),
            checkpointed: Some(agent.checkpointed.clone()),
        }),
    };
    let actions = session.handle(Input::Message(message), restored);
    let actions = answer(&mut session, restored, actions);
    assert!(actions.iter().any(stores));
    restored.check_invariants().expect("they hold");
    true
}

#[test]
fn a_restore_loses_no_task_executor_or_volume() {
    let first = setting::<u64>("REGENCY_SEED", 0);
    let mut n_new_tasks = 0;
    let mut n_changed_volumes = 0;
    for seed in first..first + setting::<u64>("REGENCY_REPLAY_HISTORIES", 400) {
        let (backup, lost) = restored_and_lost(seed);
        let mut restored = backup.clone();
        let describes_frameworks = seed % 4 != 0;
        for agent in lost.agents() {
            if !adopt(&mut restored, &lost, agent, describes_frameworks) {
                continue;
            }
            let adopted = restored.agent(&agent.id).expect("adopted");
            assert_eq!(adopted.checkpointed, agent.checkpointed, "seed {seed}");
            assert!(
                adopted.executors.keys().eq(agent.executors.keys()),
                "seed {seed}"
            );
            let destroys =
                |order: &AgentCommand| matches!(order, AgentCommand::DestroyVolume { .. });
            assert!(!adopted.outbox.values().any(destroys), "seed {seed}");
            let saved = backup
                .agent(&agent.id)
                .map(|it| it.checkpointed.persistent_volumes());
            n_changed_volumes +=
                usize::from(saved.unwrap_or_default() != agent.checkpointed.persistent_volumes());
            for task in lost
                .tasks()
                .filter(|task| task.agent == agent.id && !task.is_terminal())
            {
                let found = restored.task(&task.key).filter(|it| !it.is_terminal());
                let found = found.map(|it| (it.generation, &it.status[..]));
                assert_eq!(
                    found,
                    Some((task.generation, &b"healthy"[..])),
                    "seed {seed}: {}",
                    task.key
                );
                if backup.task(&task.key).is_none() {
                    assert!(restored.task(&task.key).is_some_and(|it| it.is_adopted()));
                    n_new_tasks += 1;
                }
            }
        }
    }
    assert!(
        n_new_tasks > 100 && n_changed_volumes > 5,
        "{n_new_tasks} {n_changed_volumes}"
    );
}

#[test]
fn a_framework_that_the_backup_lacks_has_time_to_subscribe() {
    for describes_frameworks in [true, false] {
        let found = (0..1000).find_map(|seed| {
            let (mut restored, lost) = restored_and_lost(seed);
            adopt(
                &mut restored,
                &lost,
                lost.agents().next()?,
                describes_frameworks,
            );
            let framework = restored
                .frameworks()
                .find(|it| it.is_recovered() && !it.tasks.is_empty())?
                .clone();
            Some((restored, framework))
        });
        let (mut state, framework) = found.expect("some history has one");
        let expire = Command::ExpireFramework(ExpireFramework {
            framework: framework.id.clone(),
        });
        for (waited, is_over) in [(DurationMs(TIMEOUT.0 - 1), false), (TIMEOUT, true)] {
            let proposal = Proposal {
                proposed_at: state.now() + waited,
                wall: WallTime(0),
                command: expire.clone(),
            };
            assert_eq!(state.clone().apply(&proposal).verdict.is_ok(), is_over);
        }
        let mut call = SubscribeFramework {
            framework: Some(framework.id.clone()),
            spec: framework.spec.clone(),
            suppressed: Vec::new(),
            stream: StreamId(1),
            offers_to_keep: None,
        };
        let mut subscribed = state.clone();
        ok(&mut subscribed, Command::SubscribeFramework(call.clone()));
        let known = subscribed.framework(&framework.id).expect("subscribed");
        assert!(!known.is_recovered() && known.tasks == framework.tasks);
        // A principal binds as soon as it is known.
        call.spec.principal = Some("another".to_owned());
        assert_eq!(
            apply(&mut state, Command::SubscribeFramework(call)).is_ok(),
            !describes_frameworks
        );
    }
}

#[test]
fn an_agent_returns_from_a_relative_only_by_order() {
    let (mut state, mut earlier, agent) = attached();
    let returns = AttachRequest {
        cluster: Some(RESTORED),
        agent: Some(agent),
        highest_term: Term(99),
        command_seq: 99,
        ..newcomer()
    };
    let (session, actions) = attach(&mut state, returns.clone());
    let (_, advice) = refusal(&session, &actions);
    assert!(
        advice.contains("relative") && advice.ends_with(&format!("--adopt-agents-of {RESTORED}")),
        "{advice}"
    );
    let host = LeaderContext {
        adopts_agents_of: Some(RESTORED),
        ..HOST
    };
    let (mut session, actions) = Session::begin(host, returns, &state);
    let actions = answer(&mut session, &mut state, actions);
    let [
        Action::Confirm,
        Action::Propose(Command::AdoptAgent(AdoptAgent(adopted))),
        ..,
    ] = &actions[..]
    else {
        panic!("{actions:?}");
    };
    assert!(
        state
            .agent(&adopted.agent)
            .is_some_and(|it| it.awaits_inventory)
    );
    assert!(
        actions.contains(&Action::Send(OutboundMessage::ResyncRequest {
            inventory: true
        }))
    );
    // A session that would never ask for the inventory ends.
    let actions = earlier.handle(Input::Contact, &state);
    assert_eq!(refusal(&earlier, &actions).0, Reason::Retry);
}
