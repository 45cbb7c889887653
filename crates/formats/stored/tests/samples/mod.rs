//! Sample commands and states, which the fixtures encode. Never change one: when a type gains a field, give it here the
//! value that its absence in an old entry means.

pub(crate) mod access;
mod adoption;
pub(crate) mod pools;
pub(crate) mod transaction;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet, Vector};
use regency_resources::{
    DiskInfo, Milli, Persistence, Quantities, Reservation, ReservationKind, Resources, Value,
    Volume, VolumeMode,
};
use regency_state::model::*;
use regency_state::*;
use regency_types::*;

const CLUSTER: ClusterId = ClusterId(0x0011_2233_4455_6677_8899_aabb_ccdd_eeff);

fn resources(text: &str) -> Resources {
    regency_resources::parse::resources(text, "*").expect("a sample's resources parse")
}

fn key(framework: u64, task: &str) -> TaskKey {
    TaskKey {
        framework: CLUSTER.framework_id(framework),
        task: TaskId::new(task).expect("a sample's id is valid"),
    }
}

fn master() -> MasterInfo {
    MasterInfo {
        node: NodeId(3),
        incarnation: Incarnation(31),
        process: 32,
        hostname: "m3.example".into(),
        http: "m3.example:5050".into(),
        address_for_agents: "m3.example:5061".into(),
        version: "0.1.0".into(),
    }
}

fn agent_spec() -> AgentSpec {
    AgentSpec {
        info: Bytes::from_static(b"agent info"),
        hostname: "a1.example".into(),
        address: "10.0.0.1:5051".into(),
        total: resources(
            "cpus:8;mem:16384;disk(eng):100.5;ports:[31000-32000,33000-33000];rack:{r1}",
        ),
        version: "0.1.0".into(),
        abilities: Vec::new(),
    }
}

/// An agent that names its abilities.
fn spec_with_abilities() -> AgentSpec {
    AgentSpec {
        abilities: vec!["docker".into(), "limits".into()],
        ..agent_spec()
    }
}

/// The registration of such an agent.
pub(crate) fn register_with_abilities() -> Command {
    Command::RegisterAgent(RegisterAgent {
        epoch: AgentEpoch(101),
        boot: BootId(102),
        spec: spec_with_abilities(),
    })
}

/// A state with such an agent.
pub(crate) fn state_with_abilities() -> State {
    let mut parts = state_with_raised_level().to_parts();
    parts.agents[0].spec = spec_with_abilities();
    State::from_parts(parts).expect("the sample's records fit together")
}

fn framework_spec() -> FrameworkSpec {
    FrameworkSpec {
        info: Bytes::from_static(b"framework info"),
        name: "spark".into(),
        user: "root".into(),
        principal: Some("spark-principal".into()),
        roles: BTreeSet::from(["eng".to_owned(), "eng/web".to_owned()]),
        failover_timeout: DurationMs(604_800_000),
        checkpoint: true,
        capabilities: Capabilities {
            partition_aware: true,
            multi_role: true,
            gpu_resources: false,
            revocable_resources: true,
            shared_resources: false,
            reservation_refinement: true,
            task_killing_state: false,
            region_aware: true,
        },
        offer_constraints: Bytes::new(),
    }
}

fn reports() -> Vec<TaskReport> {
    vec![
        TaskReport {
            report_seq: 41,
            task: key(1, "t-1"),
            generation: Generation(7),
            task_seq: 2,
            head: Some(ReportedUpdate {
                uuid: UpdateUuid(77),
                state: TaskState::Running,
                status: Bytes::from_static(b"running"),
            }),
            latest_state: TaskState::Finished,
        },
        TaskReport {
            report_seq: 42,
            task: key(1, "t-2"),
            generation: Generation(8),
            task_seq: 0,
            head: None,
            latest_state: TaskState::Starting,
        },
    ]
}

/// One of each kind of command, under its name.
pub(crate) fn commands() -> Vec<Command> {
    let framework = CLUSTER.framework_id(1);
    let agent = CLUSTER.agent_id(0);
    let mut all: Vec<Command> = vec![
        Command::BeginTerm(BeginTerm {
            cluster: CLUSTER,
            term: Term(12),
            master: master(),
        }),
        Command::RegisterAgent(RegisterAgent {
            epoch: AgentEpoch(101),
            boot: BootId(102),
            spec: agent_spec(),
        }),
        Command::ReregisterAgent(ReregisterAgent {
            agent: agent.clone(),
            epoch: AgentEpoch(101),
            boot: BootId(103),
            spec: agent_spec(),
        }),
        Command::SuspectAgents(SuspectAgents {
            agents: vec![
                (agent.clone(), ClusterTime(900)),
                (CLUSTER.agent_id(1), ClusterTime(901)),
            ],
        }),
        Command::ClearSuspicion(ClearSuspicion {
            agents: vec![agent.clone()],
        }),
        Command::MarkAgentUnreachable(MarkAgentUnreachable {
            agent: agent.clone(),
        }),
        Command::ApplyReports(ApplyReports {
            agent: agent.clone(),
            epoch: AgentEpoch(101),
            command_seq: 17,
            reports: reports(),
        }),
        Command::ResyncAgent(ResyncAgent {
            agent: agent.clone(),
            epoch: AgentEpoch(101),
            command_seq: 17,
            report_seq: 42,
            tasks: reports(),
        }),
        Command::SubscribeFramework(SubscribeFramework {
            framework: Some(framework.clone()),
            spec: framework_spec(),
            suppressed: vec!["eng".into()],
            stream: StreamId(201),
            offers_to_keep: None,
        }),
        Command::FrameworkDisconnected(FrameworkDisconnected {
            framework: framework.clone(),
            stream: StreamId(201),
        }),
        Command::ExpireFramework(ExpireFramework {
            framework: framework.clone(),
        }),
        Command::TeardownFramework(TeardownFramework {
            framework: framework.clone(),
        }),
        Command::IssueOffers(IssueOffers {
            plans: vec![
                OfferPlan {
                    framework: framework.clone(),
                    role: "eng".into(),
                    agent: agent.clone(),
                    resources: resources("cpus:1.5;mem:64"),
                    description_version: 0,
                },
                OfferPlan {
                    framework: framework.clone(),
                    role: "eng/web".into(),
                    agent: CLUSTER.agent_id(1),
                    resources: resources("cpus:2;gpus:1;ports:[1-5]"),
                    description_version: 0,
                },
            ],
            timeout: Some(DurationMs(60_000)),
        }),
        Command::AcceptOffers(AcceptOffers {
            framework: framework.clone(),
            offers: vec![Some(OfferId(0)), None, Some(OfferId(5))],
            operations: vec![Operation::Launch(vec![
                LaunchSpec::Valid(TaskSpec {
                    task: TaskId::new("t-1").expect("a sample's id is valid"),
                    agent: agent.clone(),
                    name: "one".into(),
                    resources: resources("cpus:0.1;mem:32"),
                    info: Bytes::from_static(b"task info"),
                    executor: None,
                }),
                LaunchSpec::Invalid {
                    task_id: "a/b".into(),
                    agent: Some(agent.clone()),
                    message: "'a/b' contains invalid characters".into(),
                },
            ])],
            refuse_for: DurationMs(5000),
            content_digest: 0xfeed_face_cafe_beef,
        }),
        Command::DeclineOffers(DeclineOffers {
            framework: framework.clone(),
            offers: vec![OfferId(6), OfferId(7)],
            refuse_for: DurationMs(1_000),
        }),
        Command::RescindOffers(RescindOffers {
            offers: vec![OfferId(8)],
        }),
        Command::ExpireOffers(ExpireOffers {
            offers: vec![OfferId(9), OfferId(300)],
        }),
        Command::ExpireFilters(ExpireFilters),
        Command::ReviveOffers(ReviveOffers {
            framework: framework.clone(),
            roles: vec!["eng".into()],
        }),
        Command::SuppressOffers(SuppressOffers {
            framework: framework.clone(),
            roles: Vec::new(),
        }),
        Command::KillTask(KillTask {
            task: key(1, "t-1"),
            agent: Some(agent.clone()),
            grace: Some(DurationMs(3000)),
        }),
        Command::AcknowledgeUpdate(AcknowledgeUpdate {
            task: key(1, "t-1"),
            agent,
            uuid: UpdateUuid(77),
        }),
        Command::ReportStateHash(ReportStateHash {
            node: NodeId(2),
            index: 1000,
            schema: 1,
            digest: 0x0102_0304,
        }),
        Command::ChangeCluster(ChangeCluster {
            from: CLUSTER,
            to: ClusterId(17),
            index: 99,
        }),
        Command::TakeInventory(TakeInventory {
            agent: CLUSTER.agent_id(0),
            epoch: AgentEpoch(101),
            report_seq: 42,
            tasks: reports()
                .into_iter()
                .zip([Some("eng"), None])
                .map(|(report, role)| InventoryTask {
                    report,
                    spec: role.map(|_| TaskSpec {
                        task: TaskId::new("t-1").expect("a sample's id is valid"),
                        agent: CLUSTER.agent_id(0),
                        name: "one".into(),
                        resources: resources("cpus:1;mem:32"),
                        info: Bytes::from_static(b"task info"),
                        executor: None,
                    }),
                    role: role.map(Into::into),
                    last_status: None,
                })
                .collect(),
            continues_in_next_entry: false,
        }),
        Command::RaiseFeatureLevel(RaiseFeatureLevel { level: 7 }),
        Command::ApplyOperation(ApplyOperation {
            agent: CLUSTER.agent_id(0),
            operation: ResourceOperation::Reserve(reserved("cpus:1;mem:32")),
            principal: Some("ops".into()),
        }),
        Command::AcknowledgeOperation(AcknowledgeOperation {
            operation: operation_key("op-1"),
            uuid: UpdateUuid(79),
        }),
        Command::EndExecutors(EndExecutors {
            agent: CLUSTER.agent_id(0),
            epoch: AgentEpoch(101),
            command_seq: 17,
            exits: vec![
                ExecutorExit {
                    report_seq: 43,
                    executor: executor_key(1),
                    instance: Generation(6),
                    status: Some(-9),
                },
                ExecutorExit {
                    report_seq: 44,
                    executor: executor_key(2),
                    instance: Generation(7),
                    status: None,
                },
            ],
        }),
        Command::ResyncExecutors(ResyncExecutors {
            agent: CLUSTER.agent_id(0),
            epoch: AgentEpoch(101),
            command_seq: 17,
            executors: vec![
                ReportedExecutor {
                    key: executor_key(1),
                    instance: Generation(6),
                    spec: Some(executor_spec()),
                    role: Some("eng".into()),
                },
                ReportedExecutor {
                    key: executor_key(2),
                    instance: Generation(7),
                    spec: None,
                    role: None,
                },
            ],
            continues_in_next_entry: false,
        }),
        Command::ShutdownExecutor(ShutdownExecutor {
            executor: executor_key(1),
            agent: CLUSTER.agent_id(0),
        }),
        Command::UpdateQuota(UpdateQuota {
            configs: vec![
                QuotaConfig {
                    role: "eng".into(),
                    quota: quota(),
                },
                QuotaConfig {
                    role: "ops".into(),
                    quota: Quota::default(),
                },
            ],
            force: true,
        }),
        Command::SetQuota(SetQuota {
            role: "eng".into(),
            guarantee: quota().guarantees,
            force: true,
        }),
        Command::RemoveQuota(RemoveQuota { role: "eng".into() }),
        Command::UpdateWeights(UpdateWeights {
            weights: vec![("eng".into(), Milli(1500)), ("eng/web".into(), Milli(500))],
            only_if_none_set: true,
        }),
        Command::UpdateFramework(UpdateFramework {
            framework,
            spec: constrained_spec(),
            suppressed: vec!["eng".into()],
            offers_to_keep: vec![OfferId(3), OfferId(4)],
        }),
        Command::UpdateMaintenance(UpdateMaintenance { windows: windows() }),
        Command::StartMaintenance(StartMaintenance {
            machines: vec![machine(1)],
        }),
        Command::StopMaintenance(StopMaintenance {
            machines: vec![machine(1), machine(2)],
        }),
        Command::IssueInverseOffers(IssueInverseOffers {
            plans: vec![(CLUSTER.framework_id(1), CLUSTER.agent_id(0))],
            timeout: Some(DurationMs(60_000)),
        }),
        Command::AnswerInverseOffers(AnswerInverseOffers {
            framework: CLUSTER.framework_id(1),
            offers: vec![OfferId(8), OfferId(300)],
            accepted: true,
            refuse_for: DurationMs(5_000),
        }),
        Command::DrainAgent(DrainAgent {
            agent: CLUSTER.agent_id(0),
            max_grace: Some(DurationMs(2_000)),
            mark_gone: true,
        }),
        Command::AgentDrained(AgentDrained {
            agent: CLUSTER.agent_id(0),
        }),
        Command::DeactivateAgent(DeactivateAgent {
            agent: CLUSTER.agent_id(0),
        }),
        Command::ReactivateAgent(ReactivateAgent {
            agent: CLUSTER.agent_id(0),
        }),
        Command::MarkAgentGone(MarkAgentGone {
            agent: CLUSTER.agent_id(0),
        }),
        Command::ForgetAgents(ForgetAgents {
            agents: vec![CLUSTER.agent_id(0), CLUSTER.agent_id(300)],
        }),
        Command::RecordLeaderChange(RecordLeaderChange {
            term: Term(12),
            from: Some(master_name(1)),
            reason: LeaderChangeReason::ConnectionLost,
            stages: stages(),
            agents_expected: 5,
            agents_returned: 4,
        }),
    ]
    .into_iter()
    .chain(access::commands())
    .collect();
    all.push(transaction::command(&all));
    all.push(pools::update_pool());
    let commands = all
        .iter()
        .filter(|it| {
            matches!(
                it,
                Command::ApplyReports(_)
                    | Command::AcknowledgeUpdate(_)
                    | Command::DeclineOffers(_)
                    | Command::ReviveOffers(_)
            )
        })
        .cloned()
        .collect();
    all.push(Command::Batch(regency_state::Batch { commands }));
    all.push(Command::SetEvacuation(regency_state::SetEvacuation {
        agent: "a-S1".parse().expect("a valid id"),
        evacuation: Some(regency_state::model::Evacuation::ScaleIn),
    }));
    all.push(Command::AtomicBatch(regency_state::AtomicBatch {
        commands: access::commands().into_iter().collect(),
    }));
    all.extend(adoption::commands());
    all
}

/// An operator that changes a reservation in one step.
fn update_reservation() -> Command {
    Command::ApplyOperation(ApplyOperation {
        agent: CLUSTER.agent_id(0),
        operation: ResourceOperation::UpdateReservation {
            source: resources("cpus:1"),
            resources: reserved("cpus:1"),
        },
        principal: None,
    })
}

/// A framework that wants offers of some agents only.
fn constrained_spec() -> FrameworkSpec {
    FrameworkSpec {
        offer_constraints: Bytes::from_static(b"offer constraints"),
        ..framework_spec()
    }
}

/// A framework that subscribes again with a changed `FrameworkInfo`.
fn resubscribe() -> Command {
    Command::SubscribeFramework(SubscribeFramework {
        framework: Some(CLUSTER.framework_id(1)),
        spec: constrained_spec(),
        suppressed: Vec::new(),
        stream: StreamId(202),
        offers_to_keep: Some(vec![OfferId(3)]),
    })
}

/// Commands with `continues_in_next_entry` set: parts of an agent's report.
pub(crate) fn multipart_commands() -> [(&'static str, Command); 2] {
    let mut parts = commands().into_iter().filter_map(|command| match command {
        Command::TakeInventory(c) => Some((
            "command-take_inventory-more.bin",
            Command::TakeInventory(TakeInventory {
                continues_in_next_entry: true,
                ..c
            }),
        )),
        Command::ResyncExecutors(c) => Some((
            "command-resync_executors-more.bin",
            Command::ResyncExecutors(ResyncExecutors {
                continues_in_next_entry: true,
                ..c
            }),
        )),
        _ => None,
    });
    [(); 2].map(|()| parts.next().expect("there is a sample of each"))
}

/// Offers for a framework that updated its `FrameworkInfo`.
fn offers_for_updated_framework() -> Command {
    Command::IssueOffers(IssueOffers {
        plans: vec![OfferPlan {
            framework: CLUSTER.framework_id(1),
            role: "eng".into(),
            agent: CLUSTER.agent_id(0),
            resources: resources("cpus:1"),
            description_version: 2,
        }],
        timeout: None,
    })
}

/// A state with a framework that updated its `FrameworkInfo`.
pub(crate) fn state_with_updated_framework() -> State {
    let mut parts = state_with_raised_level().to_parts();
    parts.frameworks[0].spec = constrained_spec();
    parts.frameworks[0].description_version = 2;
    State::from_parts(parts).expect("the sample's records fit together")
}

fn operation_key(id: &str) -> OperationKey {
    OperationKey {
        framework: CLUSTER.framework_id(1),
        operation: OperationId::new(id).expect("a sample's id is valid"),
    }
}

fn reserved(text: &str) -> Resources {
    resources(text).push_reservation(&Reservation {
        kind: ReservationKind::Dynamic,
        role: "eng".into(),
        principal: Some("spark-principal".into()),
        labels: vec![("k".into(), Some("v".into()))],
    })
}

fn volume(size: i64) -> Resources {
    let mut key = regency_resources::ResourceKey::clone(&reserved("disk:1").entries()[0].key);
    key.disk = Some(Box::new(DiskInfo {
        persistence: Some(Persistence {
            id: "vol-1".into(),
            principal: Some("spark-principal".into()),
        }),
        volume: Some(Volume {
            container_path: "data".into(),
            host_path: None,
            mode: VolumeMode::ReadWrite,
        }),
        source: None,
    }));
    std::iter::once((key, Value::units(size))).collect()
}

/// An ACCEPT with each operation on resources.
pub(crate) fn conversions() -> Command {
    let operations = [
        ResourceOperation::Reserve(reserved("disk:10")),
        ResourceOperation::Create(volume(10)),
        ResourceOperation::GrowVolume {
            volume: volume(10),
            addition: reserved("disk:5"),
        },
        ResourceOperation::ShrinkVolume {
            volume: volume(15),
            subtract: Milli::from_units(5),
        },
        ResourceOperation::Destroy(volume(10)),
        ResourceOperation::Unreserve(reserved("disk:10")),
    ];
    let mut operations: Vec<Operation> = operations
        .into_iter()
        .map(|operation| {
            Operation::Convert(ConversionSpec {
                feedback: None,
                operation: Ok(operation),
            })
        })
        .collect();
    operations.push(Operation::Convert(ConversionSpec {
        feedback: Some(Feedback {
            id: "op-2".into(),
            uuid: UpdateUuid(80),
            info: Bytes::from_static(b"operation"),
        }),
        operation: Err(InvalidOperation {
            kind: None,
            message: "Resource cpus:1 is not dynamically reserved".into(),
        }),
    }));
    Command::AcceptOffers(AcceptOffers {
        framework: CLUSTER.framework_id(1),
        offers: vec![Some(OfferId(0))],
        operations,
        refuse_for: DurationMs(0),
        content_digest: 1,
    })
}

fn executor_key(framework: u64) -> ExecutorKey {
    ExecutorKey {
        framework: CLUSTER.framework_id(framework),
        executor: ExecutorId::new("e-1").expect("a sample's id is valid"),
    }
}

fn executor_spec() -> ExecutorSpec {
    ExecutorSpec {
        executor: executor_key(1).executor,
        resources: resources("cpus:0.1;mem:32"),
        info: Bytes::from_static(b"executor info"),
    }
}

/// An ACCEPT with a task that has an executor.
fn accept_with_executor() -> Command {
    let task = TaskSpec {
        task: TaskId::new("t-1").expect("a sample's id is valid"),
        agent: CLUSTER.agent_id(0),
        name: "one".into(),
        resources: resources("cpus:0.1;mem:32"),
        info: Bytes::from_static(b"task info"),
        executor: Some(executor_spec()),
    };
    Command::AcceptOffers(AcceptOffers {
        framework: CLUSTER.framework_id(1),
        offers: vec![Some(OfferId(1))],
        operations: vec![Operation::Launch(vec![LaunchSpec::Valid(task)])],
        refuse_for: DurationMs(5000),
        content_digest: 3,
    })
}

/// An ACCEPT with a task group.
fn accept_with_group() -> Command {
    let Command::AcceptOffers(mut accept) = accept_with_executor() else {
        unreachable!("it is an ACCEPT");
    };
    for operation in &mut accept.operations {
        if let Operation::Launch(tasks) = operation {
            let invalid = LaunchSpec::Invalid {
                task_id: "a/b".into(),
                agent: None,
                message: "'a/b' contains invalid characters".into(),
            };
            let mut tasks = tasks.clone();
            tasks.push(invalid);
            *operation = Operation::LaunchGroup(tasks);
        }
    }
    Command::AcceptOffers(accept)
}

/// The entry a command is stored in.
pub(crate) fn proposal(command: Command) -> Proposal {
    Proposal {
        proposed_at: ClusterTime(123_456),
        wall: WallTime(1_700_000_000_000),
        command,
    }
}

fn task(key: TaskKey, generation: u64, state: TaskState) -> Task {
    Task {
        key,
        generation: Generation(generation),
        agent: CLUSTER.agent_id(0),
        role: "eng".into(),
        name: "one".into(),
        info: Bytes::from_static(b"task info").into(),
        resources: resources("cpus:0.1;mem:32"),
        executor: None,
        launch_seq: generation,
        state,
        state_before_unreachable: None,
        unreachable_since: None,
        status: Bytes::from_static(b"status"),
        task_seq: 2,
        unacked: None,
        is_lost_by_agent: state == TaskState::Failed,
        kill: None,
        statuses: vec![
            StatusRecord {
                state: TaskState::Staging,
                wall: WallTime(1),
            },
            StatusRecord {
                state,
                wall: WallTime(2),
            },
        ],
        launched: ClusterTime(5),
    }
}

fn agent(n: u64) -> Agent {
    let task = key(1, "t-2");
    let generation = Generation(8);
    let commands = [
        AgentCommand::Launch {
            task: task.clone(),
            generation,
        },
        AgentCommand::DropLaunch {
            task: key(1, "t-9"),
            generation: Generation(3),
        },
        AgentCommand::Kill {
            task: task.clone(),
            generation,
            grace: Some(DurationMs(10)),
        },
        AgentCommand::Acknowledge {
            task,
            generation,
            uuid: UpdateUuid(78),
        },
        AgentCommand::ShutdownFramework {
            framework: CLUSTER.framework_id(0),
        },
    ];
    Agent {
        id: CLUSTER.agent_id(n),
        epoch: AgentEpoch(u128::from(n) + 101),
        boot: BootId(102),
        spec: agent_spec(),
        checkpointed: Resources::new(),
        total: Resources::new(),
        phase: AgentPhase::Registered,
        suspect_since: Some(ClusterTime(77)),
        awaits_inventory: false,
        // As in `under_maintenance`, from here on.
        deactivated: false,
        is_going_down: false,
        evacuation: None,
        drain: None,
        inverse_offer_answers: OrdMap::new(),
        registered: WallTime(3),
        reregistered: Some(WallTime(4)),
        report_seq: 42,
        command_seq: 12,
        confirmed_seq: 7,
        outbox: (8u64..).zip(commands).collect::<OrdMap<_, _>>(),
        executors: OrdMap::new(),
        allocated: Resources::new(),
        offered: Resources::new(),
        tasks: OrdSet::new(),
        offers: OrdSet::new(),
        inverse_offers: OrdSet::new(),
    }
}

fn framework(n: u64) -> Framework {
    let status = MasterStatus {
        task_id: "a/b".into(),
        agent: Some(CLUSTER.agent_id(0)),
        state: TaskState::Error,
        reason: StatusReason::TaskInvalid,
        message: "'a/b' contains invalid characters".into(),
        unreachable_since: Some(WallTime(9)),
    };
    let filter = Filter {
        role: "eng".into(),
        refused: resources("cpus:1"),
        until: ClusterTime(5000),
    };
    Framework {
        id: CLUSTER.framework_id(n),
        spec: framework_spec(),
        suppressed: BTreeSet::from(["eng/web".to_owned()]),
        phase: FrameworkPhase::Subscribed {
            stream: StreamId(202),
        },
        has_used_its_id: true,
        subscribed_term: Term(12),
        registered: WallTime(6),
        reregistered: Some(WallTime(7)),
        tasks: OrdSet::new(),
        offers: OrdSet::new(),
        inverse_offers: OrdSet::new(),
        filters: OrdMap::unit(CLUSTER.agent_id(0), vec![filter]),
        n_unacked: 0,
        completed_tasks: Vector::unit(Arc::new(task(key(n, "t-0"), 1, TaskState::Failed))),
        statuses_to_resend: Vector::unit((ClusterTime(8), status)),
        // There were none when the fixture was made; `state_with_operations` has some.
        refused_operations: Vector::new(),
        description_version: 0,
    }
}

/// A state in which every field of every record is set somewhere.
pub(crate) fn state() -> State {
    let mut away = agent(1);
    away.phase = AgentPhase::Unreachable {
        since: ClusterTime(70),
        wall: WallTime(71),
    };
    away.outbox = OrdMap::new();
    away.confirmed_seq = away.command_seq;
    let mut disconnected = framework(2);
    disconnected.phase = FrameworkPhase::Disconnected {
        since: ClusterTime(80),
        deadline: ClusterTime(90),
    };
    let mut running = task(key(1, "t-1"), 7, TaskState::Running);
    running.unacked = Some(Box::new(UnackedUpdate {
        uuid: UpdateUuid(77),
        state: TaskState::Running,
        status: Bytes::from_static(b"running"),
    }));
    running.kill = Some(Box::new(PendingKill {
        grace: Some(DurationMs(3000)),
        command_seq: 10,
        signal_at: None,
    }));
    let staging = task(key(1, "t-2"), 8, TaskState::Staging);
    let mut lost = task(key(2, "t-3"), 6, TaskState::Unreachable);
    lost.agent = away.id.clone();
    lost.state_before_unreachable = Some(TaskState::Running);
    lost.unreachable_since = Some(WallTime(71));
    let call = |content_digest, verdict| Consumption::Call {
        content_digest,
        verdict,
    };
    let consumed = [
        Consumption::Rescinded,
        call(
            17,
            Ok(Outcome::Accepted {
                n_launched: 2,
                n_refused: 1,
            }),
        ),
        call(
            18,
            Err(Refusal::OffersInvalid("an offer is no longer valid".into())),
        ),
        call(0, Ok(Outcome::Done)),
    ];
    State::from_parts(Parts {
        cluster: Some(CLUSTER),
        now: ClusterTime(100),
        wall: WallTime(1_700_000_000_000),
        term: Some(TermRecord {
            term: Term(12),
            master: master(),
            began: ClusterTime(60),
            wall: WallTime(61),
        }),
        counters: Counters {
            framework: 3,
            agent: 2,
            offer: 10,
            generation: 8,
        },
        agents: vec![agent(0), away],
        frameworks: vec![framework(1), disconnected],
        completed: vec![CompletedFramework {
            framework: framework(0),
            unregistered: WallTime(50),
        }],
        tasks: vec![running, staging, lost],
        offers: vec![Offer {
            id: OfferId(9),
            framework: CLUSTER.framework_id(1),
            role: "eng".into(),
            agent: CLUSTER.agent_id(0),
            resources: resources("cpus:1;mem:1.001;ports:[31000-31002]"),
            deadline: Some(ClusterTime(200)),
            created_at: WallTime(99),
        }],
        consumed: (1..)
            .map(OfferId)
            .zip(consumed)
            .map(|(id, consumption)| {
                let framework = CLUSTER.framework_id(1);
                (
                    id,
                    ConsumedOffer {
                        framework,
                        consumption,
                    },
                )
            })
            .collect(),
        operations: Vec::new(),
        // There were none when the fixture was made; `state_with_quotas` has some.
        roles: Vec::new(),
        inverse_offers: Vec::new(),
        windows: Vec::new(),
        down_machines: Vec::new(),
        gone: Vec::new(),
        // There were none when the fixture was made; `state_with_hashes` has some.
        hashes: Vec::new(),
        feature_level: 1,
        ancestors: Vec::new(),
        leader_changes: Vec::new(),
        ..Parts::default()
    })
    .expect("the sample's records fit together")
}

/// A state with the state hashes that masters reported.
pub(crate) fn state_with_hashes() -> State {
    let hash_report = |node, index| ReportStateHash {
        node: NodeId(node),
        index,
        schema: 1,
        digest: u128::from(index) << 64,
    };
    State::from_parts(Parts {
        hashes: vec![
            hash_report(1, 1000),
            hash_report(2, 1000),
            hash_report(1, 2000),
        ],
        ..state().to_parts()
    })
    .expect("the sample's records fit together")
}

/// A state that was another cluster's before.
pub(crate) fn state_with_ancestor() -> State {
    let mut parts = state().to_parts();
    parts.ancestors = vec![Ancestor {
        cluster: ClusterId(16),
        index: 98,
        wall: WallTime(97),
        n_frameworks: 3,
        allows_holds: false,
    }];
    parts.agents[0].awaits_inventory = true;
    State::from_parts(parts).expect("the sample's records fit together")
}

/// A state whose feature level was raised.
pub(crate) fn state_with_raised_level() -> State {
    State::from_parts(Parts {
        feature_level: 7,
        ..state().to_parts()
    })
    .expect("the sample's records fit together")
}

fn master_name(node: u64) -> MasterName {
    MasterName {
        node: NodeId(node),
        hostname: format!("m{node}.example"),
    }
}

fn stages() -> LeaderChangeStages {
    LeaderChangeStages {
        detection: Some(DurationMs(8)),
        election: Some(DurationMs(0)),
        first_commit: Some(DurationMs(300)),
        first_offer: None,
        agents_back: Some(DurationMs(44)),
    }
}

/// A state with changes of leader.
pub(crate) fn state_with_leader_changes() -> State {
    let change = |term, from, reason| LeaderChange {
        term: Term(term),
        from,
        to: master_name(3),
        reason,
        stages: stages(),
        agents_expected: 2,
        agents_returned: 2,
        at: ClusterTime(70),
        wall: WallTime(71),
    };
    State::from_parts(Parts {
        feature_level: 4,
        leader_changes: vec![
            change(1, None, LeaderChangeReason::ClusterStarted),
            change(3, Some(master_name(1)), LeaderChangeReason::Silent),
        ],
        ..state().to_parts()
    })
    .expect("the sample's records fit together")
}

/// A state with reservations, a volume and operations that wait for their acknowledgement.
pub(crate) fn state_with_operations() -> State {
    let mut parts = state_with_raised_level().to_parts();
    let agent = &mut parts.agents[0];
    agent.checkpointed = reserved("cpus:1");
    let mut made = volume(10);
    for entry in volume(20).entries() {
        let mut entry = entry.clone();
        if let Some(persistence) = entry.key.disk.as_mut().and_then(|d| d.persistence.as_mut()) {
            persistence.id = "vol-2".into();
        }
        made += Resources::from(vec![entry]);
    }
    agent.spec.total += made.origin();
    agent.checkpointed += made;
    agent.command_seq += 1;
    let destroy = AgentCommand::DestroyVolume { volume: volume(5) };
    agent.outbox.insert(agent.command_seq, destroy);
    parts.frameworks[0].refused_operations = Vector::unit((
        ClusterTime(90),
        RefusedOperation {
            id: "op-2".into(),
            message: "there is not enough".into(),
        },
    ));
    parts.operations = vec![FinishedOperation {
        key: operation_key("op-1"),
        agent: CLUSTER.agent_id(0),
        uuid: UpdateUuid(79),
        info: Bytes::from_static(b"operation"),
    }];
    State::from_parts(parts).expect("the sample's records fit together")
}

/// A state with an executor that runs a task, and the commands about it.
pub(crate) fn state_with_executor() -> State {
    let mut parts = state().to_parts();
    let instance = Generation(5);
    parts.agents[0].executors = OrdMap::unit(
        executor_key(1),
        Arc::new(Executor {
            key: executor_key(1),
            instance,
            role: "eng".into(),
            info: Bytes::from_static(b"executor info"),
            resources: resources("cpus:0.1;mem:32"),
            launch_seq: 13,
            is_shutdown_requested: true,
            launched: ClusterTime(5),
        }),
    );
    parts.agents[0].command_seq = 14;
    let executor = executor_key(1);
    for (seq, command) in (13..).zip([
        AgentCommand::LaunchExecutor {
            executor: executor.clone(),
            instance,
        },
        AgentCommand::ShutdownExecutor { executor, instance },
    ]) {
        parts.agents[0].outbox.insert(seq, command);
    }
    parts.tasks[0].executor = Some(TaskExecutor {
        executor: executor_key(1).executor,
        instance,
    });
    State::from_parts(Parts {
        feature_level: 3,
        ..parts
    })
    .expect("the sample's records fit together")
}

/// A state with quotas and weights.
pub(crate) fn state_with_quotas() -> State {
    let config = |role: &str, weight, quota| RoleConfig {
        role: role.into(),
        weight,
        quota,
        pool: None,
    };
    State::from_parts(Parts {
        roles: vec![
            config("eng", Some(Milli(1500)), quota()),
            config("eng/web", Some(Milli(2000)), Quota::default()),
            config("ops", None, quota()),
        ],
        ..state_with_raised_level().to_parts()
    })
    .expect("the sample's records fit together")
}

fn quota() -> Quota {
    Quota {
        guarantees: Quantities::from(&resources("cpus:1.5;mem:64")),
        limits: [("cpus", 2000), ("gpus", 0)]
            .into_iter()
            .map(|(name, milli)| (name.to_owned(), Milli(milli)))
            .collect(),
    }
}

/// A state with task groups on their way, and one that was refused.
pub(crate) fn state_with_task_groups() -> State {
    let mut parts = state_with_executor().to_parts();
    let group = |ids: [&str; 2], n| {
        let tasks = ids.into_iter().zip(n..);
        tasks.map(|(id, n)| (key(1, id), Generation(n))).collect()
    };
    let agent = &mut parts.agents[0];
    for command in [
        AgentCommand::LaunchGroup {
            tasks: group(["g-1", "g-2"], 9),
        },
        AgentCommand::DropGroup {
            tasks: group(["g-3", "g-4"], 11),
        },
    ] {
        agent.command_seq += 1;
        agent.outbox.insert(agent.command_seq, command);
    }
    for (_, status) in &mut parts.frameworks[0].statuses_to_resend {
        status.reason = StatusReason::TaskGroupInvalid;
    }
    State::from_parts(parts).expect("the sample's records fit together")
}

fn machine(n: u64) -> MachineId {
    MachineId {
        hostname: Some(format!("a{n}.example")),
        ip: Some(format!("10.0.0.{n}")),
    }
}

fn windows() -> Vec<MaintenanceWindow> {
    let unavailability = Unavailability {
        start_ns: 1_795_159_765_677_113_344,
        duration_ns: Some(3_600_000_000_000),
    };
    let by_name = MachineId {
        hostname: Some("a3.example".into()),
        ip: None,
    };
    vec![
        MaintenanceWindow {
            machines: vec![machine(1), machine(2)],
            unavailability,
        },
        MaintenanceWindow {
            machines: vec![by_name],
            unavailability: Unavailability {
                duration_ns: None,
                ..unavailability
            },
        },
    ]
}

/// A state with a schedule, machines that are down, agents out of use, and inverse offers.
pub(crate) fn under_maintenance() -> State {
    let mut parts = state_with_raised_level().to_parts();
    parts.windows = windows();
    parts.down_machines = vec![machine(2)];
    parts.gone = vec![(CLUSTER.agent_id(7), ClusterTime(40))];
    parts.inverse_offers = vec![InverseOffer {
        id: OfferId(8),
        framework: CLUSTER.framework_id(1),
        agent: CLUSTER.agent_id(0),
        unavailability: parts.windows[0].unavailability,
        deadline: Some(ClusterTime(150)),
        created_at: WallTime(98),
    }];
    parts.agents[0].inverse_offer_answers = OrdMap::unit(
        CLUSTER.framework_id(2),
        InverseAnswer {
            accepted: true,
            wall: WallTime(97),
            until: ClusterTime(120),
        },
    );
    let draining = &mut parts.agents[1];
    draining.deactivated = true;
    draining.drain = Some(Drain {
        progress: DrainProgress::Draining,
        max_grace: Some(DurationMs(2_000)),
        mark_gone: true,
        since: WallTime(96),
    });
    draining.command_seq += 1;
    let kill = AgentCommand::DrainTask {
        task: key(2, "t-3"),
        generation: Generation(6),
        max_grace: Some(DurationMs(2_000)),
        report_as_gone: true,
    };
    draining.outbox.insert(draining.command_seq, kill);
    let mut down = agent(2);
    down.phase = AgentPhase::Down {
        since: ClusterTime(60),
    };
    down.outbox = OrdMap::new();
    down.confirmed_seq = down.command_seq;
    down.deactivated = true;
    down.drain = Some(Drain {
        progress: DrainProgress::Drained,
        max_grace: None,
        mark_gone: false,
        since: WallTime(95),
    });
    parts.agents.push(down);
    State::from_parts(parts).expect("the sample's records fit together")
}

/// Everything a version of the format has a fixture of: file name and content.
pub(crate) fn all() -> Vec<(String, Vec<u8>)> {
    let mut all: Vec<(String, Vec<u8>)> = commands()
        .into_iter()
        .map(|command| {
            let name = format!("command-{}.bin", command.name());
            (name, regency_stored::encode_proposal(&proposal(command)))
        })
        .collect();
    all.push((
        "command-register_agent-able.bin".to_owned(),
        regency_stored::encode_proposal(&proposal(register_with_abilities())),
    ));
    all.push((
        "state-able.bin".to_owned(),
        regency_stored::encode_state(&state_with_abilities()),
    ));
    all.push((
        "state-empty.bin".to_owned(),
        regency_stored::encode_state(&State::default()),
    ));
    all.push((
        "state-full.bin".to_owned(),
        regency_stored::encode_state(&state()),
    ));
    all.push((
        "state-hashed.bin".to_owned(),
        regency_stored::encode_state(&state_with_hashes()),
    ));
    all.push((
        "state-descended.bin".to_owned(),
        regency_stored::encode_state(&state_with_ancestor()),
    ));
    all.push((
        "command-accept_offers-executor.bin".to_owned(),
        regency_stored::encode_proposal(&proposal(accept_with_executor())),
    ));
    all.push((
        "state-executing.bin".to_owned(),
        regency_stored::encode_state(&state_with_executor()),
    ));
    all.push((
        "command-accept_offers-group.bin".to_owned(),
        regency_stored::encode_proposal(&proposal(accept_with_group())),
    ));
    all.push((
        "state-grouped.bin".to_owned(),
        regency_stored::encode_state(&state_with_task_groups()),
    ));
    all.push((
        "state-under_maintenance.bin".to_owned(),
        regency_stored::encode_state(&under_maintenance()),
    ));
    all.push((
        "state-raised.bin".to_owned(),
        regency_stored::encode_state(&state_with_raised_level()),
    ));
    all.push((
        "state-led.bin".to_owned(),
        regency_stored::encode_state(&state_with_leader_changes()),
    ));
    all.push((
        "command-subscribe_framework-anew.bin".to_owned(),
        regency_stored::encode_proposal(&proposal(resubscribe())),
    ));
    for (name, command) in multipart_commands() {
        let bytes = regency_stored::encode_proposal(&proposal(command));
        all.push((name.to_owned(), bytes));
    }
    all.push((
        "command-apply_operation-anew.bin".to_owned(),
        regency_stored::encode_proposal(&proposal(update_reservation())),
    ));
    all.push((
        "command-issue_offers-described.bin".to_owned(),
        regency_stored::encode_proposal(&proposal(offers_for_updated_framework())),
    ));
    all.push((
        "state-described.bin".to_owned(),
        regency_stored::encode_state(&state_with_updated_framework()),
    ));
    all.push((
        "state-operated.bin".to_owned(),
        regency_stored::encode_state(&state_with_operations()),
    ));
    all.push((
        "state-governed.bin".to_owned(),
        regency_stored::encode_state(&state_with_quotas()),
    ));
    all.push((
        "command-accept_offers-conversions.bin".to_owned(),
        regency_stored::encode_proposal(&proposal(conversions())),
    ));
    all.push((
        "state-secured.bin".to_owned(),
        regency_stored::encode_state(&access::state_with_audit_trail()),
    ));
    all.push((
        "command-transaction-claims.bin".to_owned(),
        regency_stored::encode_proposal(&proposal(pools::transaction_with_claims())),
    ));
    all.push((
        "state-claimed.bin".to_owned(),
        regency_stored::encode_state(&pools::state_with_claim()),
    ));
    all.push((
        "command-transaction-withdrawal.bin".to_owned(),
        regency_stored::encode_proposal(&proposal(transaction::withdrawal())),
    ));
    all.push((
        "state-withdrawn.bin".to_owned(),
        regency_stored::encode_state(&transaction::state_with_withdrawal()),
    ));
    all
}
