//! Sample checkpoint records, which the fixtures encode. Never change one: when a type gains a field, give it here the
//! value that its absence in an old checkpoint means, and add a new sample for the field.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use regency_agent_core::{
    CheckStatus, ContainerId, Drain, DurableState, Executor, ExecutorPhase, Exit, HealthRule,
    InstanceId, KillCause, Launch, LaunchId, Limitation, LimitationKind, Member, MemberPhase,
    MemberProgress, MemberSpec, ProcessRef, Reason, Record, Source, Task, TaskPhase, Update,
};
use regency_types::{
    AgentId, BootId, ClusterId, DurationMs, FrameworkId, Generation, TaskId, TaskKey, TaskState,
    Term, UpdateUuid, WallTime,
};

/// The release that the fixtures name.
pub(crate) const RELEASE: &str = "0.1.0";

const CLUSTER: ClusterId = ClusterId(0x0011_2233_4455_6677_8899_aabb_ccdd_eeff);
const BOOT: BootId = BootId(0xfedc_ba98_7654_3210_0123_4567_89ab_cdef);

const PROCESS: ProcessRef = ProcessRef {
    pid: 4711,
    start_ticks: 123_456_789,
    boot: BOOT,
};

fn agent_id() -> AgentId {
    CLUSTER.agent_id(3)
}

fn framework() -> FrameworkId {
    CLUSTER.framework_id(7)
}

fn id(task: &str, generation: u64) -> LaunchId {
    LaunchId {
        key: TaskKey {
            framework: framework(),
            task: TaskId::new(task).expect("a sample's id is valid"),
        },
        generation: Generation(generation),
    }
}

fn executor_id() -> InstanceId {
    id("executor", 11)
}

/// A task with a command and nothing else.
fn plain_launch() -> Launch {
    Launch {
        id: id("plain", 12),
        container: ContainerId(0x1234),
        task_info: Bytes::from_static(b"task info"),
        kill_grace: DurationMs(3_000),
        framework_accepts_task_killing: false,
        executor: None,
        group: None,
        parent: None,
        health: None,
        check: None,
        max_completion: None,
    }
}

/// A task of a group, with everything that one can have.
fn group_launch() -> Launch {
    Launch {
        id: id("grouped", 14),
        container: ContainerId(u128::MAX),
        framework_accepts_task_killing: true,
        executor: Some(executor_id()),
        group: Some(Generation(13)),
        parent: Some(ContainerId(5)),
        health: Some(HealthRule {
            consecutive_failures: 3,
            grace: DurationMs(10_000),
        }),
        check: Some(CheckStatus::Command(None)),
        max_completion: Some(DurationMs(60_000)),
        ..plain_launch()
    }
}

fn executor() -> Executor {
    Executor {
        container: ContainerId(5),
        info: Bytes::from_static(b"executor info"),
        built_in: true,
        shutdown_grace: DurationMs(5_000),
        command_seq: 40,
        phase: ExecutorPhase::Intended,
        ending: false,
        cause: None,
        limitation: None,
        was_handed_a_task: false,
        is_framework_gone: false,
        report_seq: 0,
    }
}

fn update(state: TaskState, task_seq: u64) -> Update {
    Update {
        uuid: UpdateUuid(0xaaaa_0000 + u128::from(task_seq)),
        task_seq,
        state,
        source: Source::Executor,
        reason: None,
        message: None,
        healthy: None,
        check_status: None,
        limitation: Bytes::new(),
        timestamp: WallTime(1_700_000_000_000 + task_seq),
        status: Bytes::new(),
    }
}

fn agent_update(state: TaskState, reason: Reason) -> Record {
    Record::Updated {
        id: id("plain", 12),
        update: Update {
            source: Source::Agent,
            reason: Some(reason),
            message: Some("why".to_owned()),
            ..update(state, 2)
        },
        report_seq: 71,
    }
}

/// A task without updates.
fn task(name: &str, phase: TaskPhase) -> Task {
    Task {
        launch: Launch {
            id: id(name, 20),
            ..plain_launch()
        },
        phase,
        executor_pid: None,
        ordered_kill_grace: None,
        kill_cause: KillCause::Requested,
        limitation: None,
        is_framework_gone: false,
        latest_state: TaskState::Staging,
        started: None,
        healthy: None,
        was_healthy: false,
        progress: None,
        check_status: None,
        description: Bytes::new(),
        updates: VecDeque::new(),
        seen_executor_updates: VecDeque::new(),
        n_updates: 0,
        report_seq: 0,
    }
}

fn snapshot() -> DurableState {
    let running = Task {
        launch: group_launch(),
        phase: TaskPhase::Started(PROCESS),
        executor_pid: Some(4711),
        ordered_kill_grace: Some(DurationMs(9)),
        kill_cause: KillCause::Draining { gone: true },
        limitation: None,
        is_framework_gone: true,
        latest_state: TaskState::Running,
        started: Some(WallTime(1_700_000_000_500)),
        healthy: Some(false),
        was_healthy: true,
        progress: None,
        check_status: Some(CheckStatus::Http(Some(503))),
        description: Bytes::new(),
        updates: VecDeque::from([
            update(TaskState::Starting, 1),
            Update {
                healthy: Some(true),
                check_status: Some(CheckStatus::Tcp(Some(false))),
                status: Bytes::from_static(b"status"),
                ..update(TaskState::Running, 2)
            },
        ]),
        seen_executor_updates: VecDeque::from([UpdateUuid(1), UpdateUuid(2)]),
        n_updates: 2,
        report_seq: 60,
    };
    let tasks = [
        running,
        task("intended", TaskPhase::Intended),
        task("handed over", TaskPhase::HandedOver),
        task("ended", TaskPhase::Ended),
    ];
    let executors = [
        (executor_id(), executor()),
        (
            id("own", 30),
            Executor {
                built_in: false,
                phase: ExecutorPhase::Started(PROCESS),
                was_handed_a_task: true,
                ..executor()
            },
        ),
        (
            id("gone", 31),
            Executor {
                phase: ExecutorPhase::Ended(Exit::Signaled(9)),
                ending: true,
                cause: Some(Reason::ExecutorRegistrationTimeout),
                is_framework_gone: true,
                report_seq: 59,
                ..executor()
            },
        ),
        (
            id("ready", 32),
            Executor {
                phase: ExecutorPhase::Ready,
                ..executor()
            },
        ),
    ];
    DurableState {
        cluster: Some(CLUSTER),
        agent_id: Some(agent_id()),
        highest_term: Term(8),
        boot: Some(BOOT),
        report_seq: 70,
        command_seq: 42,
        tasks: tasks.map(|task| (task.launch.id.clone(), task)).into(),
        executors: BTreeMap::from(executors),
        frameworks: BTreeMap::from([(framework(), Bytes::from_static(b"framework info"))]),
        drain: Some(Drain {
            max_grace: Some(DurationMs(1_000)),
            mark_gone: true,
            since: WallTime(1_700_000_000_900),
        }),
    }
}

/// Every kind of record, with every kind of value that one can hold; each under the name of its
/// fixture.
pub(crate) fn all() -> Vec<(&'static str, Vec<Record>)> {
    let reasons = [
        Reason::AgentDraining,
        Reason::AgentRestarted,
        Reason::ContainerLaunchFailed,
        Reason::ExecutorRegistrationTimeout,
        Reason::ExecutorReregistrationTimeout,
        Reason::ExecutorTerminated,
        Reason::Reconciliation,
        Reason::TaskInvalid,
        Reason::TaskGroupInvalid,
        Reason::TaskKilledDuringLaunch,
        Reason::TaskHealthCheckStatusUpdated,
        Reason::TaskCheckStatusUpdated,
        Reason::MaxCompletionTimeReached,
    ];
    let states = TaskState::ALL.into_iter();
    let causes = [
        KillCause::Requested,
        KillCause::Unhealthy,
        KillCause::TooLong,
        KillCause::Group,
        KillCause::Draining { gone: false },
    ];
    let exits = [Exit::Exited(-1), Exit::NotStarted, Exit::Lost];
    vec![
        ("nothing", Vec::new()),
        ("picture-empty", vec![Record::Snapshot(Box::default())]),
        ("picture", vec![Record::Snapshot(Box::new(snapshot()))]),
        ("booted", vec![Record::Booted(BOOT)]),
        (
            "attached",
            vec![Record::Attached {
                cluster: CLUSTER,
                agent_id: agent_id(),
                term: Term(9),
            }],
        ),
        (
            "adopted",
            vec![Record::Adopted {
                cluster: CLUSTER,
                agent_id: agent_id(),
                term: Term(9),
                command_seq: 1_000,
            }],
        ),
        (
            "executor",
            vec![
                Record::ExecutorLaunched {
                    id: executor_id(),
                    executor: executor(),
                    framework_info: Bytes::from_static(b"framework info"),
                },
                Record::ExecutorReady(executor_id()),
                Record::ExecutorStarted(executor_id(), PROCESS),
                Record::ExecutorEnding(executor_id(), None),
                Record::ExecutorEnding(executor_id(), Some(Reason::ExecutorTerminated)),
            ],
        ),
        (
            "executor-ended",
            exits
                .map(|exit| Record::ExecutorEnded {
                    id: executor_id(),
                    exit,
                    report_seq: 80,
                })
                .into_iter()
                .chain([Record::ExecutorForgotten(executor_id())])
                .collect(),
        ),
        (
            "launched",
            [plain_launch(), group_launch()]
                .map(|launch| Record::Launched {
                    launch,
                    framework_info: Bytes::new(),
                })
                .into(),
        ),
        (
            "launch",
            vec![
                Record::CommandSeq(43),
                Record::HandedOver(id("grouped", 14)),
                Record::Started(id("plain", 12), PROCESS),
                Record::KillRequested(id("plain", 12), DurationMs(0)),
                Record::Renumbered(id("plain", 12), 90),
                Record::ReportSeq(91),
                Record::FrameworkGone(framework(), DurationMs(4)),
                Record::Forgotten(id("plain", 12)),
            ],
        ),
        (
            "kill_decided",
            causes
                .map(|cause| Record::KillDecided(id("plain", 12), DurationMs(1), cause))
                .into(),
        ),
        (
            "updated",
            states
                .map(|state| agent_update(state, Reason::TaskInvalid))
                .chain(reasons.map(|reason| agent_update(TaskState::Failed, reason)))
                .collect(),
        ),
        (
            "acknowledged",
            [None, Some(92)]
                .map(|report_seq| Record::Acknowledged {
                    id: id("plain", 12),
                    uuid: UpdateUuid(7),
                    report_seq,
                })
                .into(),
        ),
        (
            "drain_noted",
            vec![
                Record::DrainNoted(None),
                Record::DrainNoted(Some(Drain {
                    max_grace: None,
                    mark_gone: false,
                    since: WallTime(1),
                })),
            ],
        ),
        (
            "container",
            vec![
                Record::Described(id("plain", 12), Bytes::from_static(b"task status")),
                Record::ExecutorEnded {
                    id: executor_id(),
                    exit: Exit::Container(137),
                    report_seq: 81,
                },
            ],
        ),
        ("limits", limits()),
        ("members", members()),
    ]
}

fn limits() -> Vec<Record> {
    let limitation = |kind| Limitation {
        kind,
        message: "too much".to_owned(),
        resources: Bytes::from_static(b"resource limitation"),
    };
    let kinds = [
        LimitationKind::Memory,
        LimitationKind::Disk,
        LimitationKind::Other,
        LimitationKind::Setup,
    ];
    let exceeded = kinds.map(|kind| Record::LimitExceeded(id("plain", 12), limitation(kind)));
    let reasons = [
        Reason::ContainerLimitation,
        Reason::ContainerLimitationDisk,
        Reason::ContainerLimitationMemory,
    ];
    let updates = reasons.map(|reason| Record::Updated {
        id: id("plain", 12),
        update: Update {
            reason: Some(reason),
            limitation: Bytes::from_static(b"resource limitation"),
            ..update(TaskState::Failed, 3)
        },
        report_seq: 72,
    });
    let launched = Record::ExecutorLaunched {
        id: executor_id(),
        executor: Executor {
            limitation: Some(limitation(LimitationKind::Disk)),
            ..executor()
        },
        framework_info: Bytes::new(),
    };
    let killed = Task {
        limitation: Some(limitation(LimitationKind::Disk)),
        ..task("killed", TaskPhase::Started(PROCESS))
    };
    let picture = DurableState {
        tasks: BTreeMap::from([(killed.launch.id.clone(), killed)]),
        ..DurableState::default()
    };
    let held = [launched, Record::Snapshot(Box::new(picture))];
    exceeded.into_iter().chain(updates).chain(held).collect()
}

fn members() -> Vec<Record> {
    let phases = [
        MemberPhase::Ended,
        MemberPhase::Running(PROCESS),
        MemberPhase::Started(PROCESS),
        MemberPhase::Pending,
    ];
    let members = phases.into_iter().zip(0..).map(|(phase, n)| Member {
        id: id(&format!("member-{n}"), 12),
        container: ContainerId(n),
        spec: MemberSpec {
            name: format!("m{n}"),
            is_sidecar: n > 0,
        },
        phase,
    });
    let progress = MemberProgress {
        members: members.collect(),
        has_run: true,
        pending_terminal_update: Some(update(TaskState::Failed, 0)),
    };
    let task = Task {
        progress: Some(Box::new(progress.clone())),
        ..task("waiting", TaskPhase::WaitingForMembers)
    };
    let snapshot = DurableState {
        tasks: BTreeMap::from([(task.launch.id.clone(), task)]),
        ..DurableState::default()
    };
    vec![
        Record::Progressed(id("plain", 12), progress),
        Record::WaitingForMembers(id("plain", 12)),
        Record::Snapshot(Box::new(snapshot)),
    ]
}
