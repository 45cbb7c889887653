//! The fixture of the scripted service tests: the real state, planner and service engine, with agents that the test
//! controls.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::builtin;
use crate::planning::{Workloads, has_news, issue};
use crate::service_engine::{commands_for, context};

use prost::Message as _;
use regency_allocator::Cycle;
use regency_jobs::engine::WaitingRuns;
use regency_leader_core::allocation;
use regency_planner::{Cluster, LeaderKnowledge, Planner};
use regency_resources::parse;
use regency_services::engine::{Engine, RoundInputs};
use regency_services::request::{Context, Request, UpdateMode};
use regency_services::view::queue::QueueView;
use regency_services::{AcceptedRoles, Catalog, Deployment, Error, PathId, Unrestricted};
use regency_state::model::{AgentSpec, Framework, Task};
use regency_state::*;
use regency_types::*;
use regency_wire::resources::attributes_to_wire;
use regency_wire::v1::{AgentInfo, TaskStatus};
use regency_workload::{Denial, framework};
use serde_json::{Value, json};

/// The outside framework that holds the offers of [`Fixture::withheld`].
const HOLDER: &str = "holder";

/// A state with the service engine.
#[derive(Default)]
pub struct Fixture {
    /// The replicated state.
    pub state: State,
    /// The apps of that state.
    pub catalog: Catalog,
    /// The engine of the leader.
    pub engine: Engine,
    /// The planner of the leader.
    pub planner: Planner,
    /// The agents that are connected to the leader.
    pub attached: BTreeSet<AgentId>,
    /// Attached agents of which an outside framework holds all that is free.
    pub withheld: BTreeSet<AgentId>,
    /// The principals whose definitions may not be launched if they use a secret.
    pub barred_from_secrets: BTreeSet<String>,
    /// Cluster time, which the wall clock shows too.
    pub now: ClusterTime,
}

/// The id of an app or group.
pub fn id(text: &str) -> PathId {
    PathId::new(text).unwrap()
}

/// A small app with a health check, and these fields.
pub fn app(fields: Value) -> Value {
    let check = json!({"protocol": "COMMAND", "command": {"value": "true"}});
    let mut app = json!({"cmd": "serve", "cpus": 0.1, "mem": 10, "healthChecks": [check]});
    app.as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    app
}

impl Fixture {
    /// An agent for each host name, whose first letter is its rack.
    pub fn new(hosts: &[&str]) -> Self {
        let mut cluster = Self::default();
        cluster.begin_term();
        cluster.commit(Command::RaiseFeatureLevel(RaiseFeatureLevel {
            level: FEATURE_LEVEL,
        }));
        for host in hosts {
            cluster.add_host(host);
        }
        cluster.commit(builtin::subscribe(
            framework::SERVICES,
            &cluster.state,
            StreamId(1),
        ));
        cluster
    }

    /// A new agent registers and attaches.
    pub fn add_host(&mut self, host: &str) -> AgentId {
        let number = self.state.agents().count() as u128 + 1;
        let spec = AgentSpec {
            info: agent_info(&format!("rack:{}", &host[..1])).into(),
            hostname: host.to_owned(),
            address: format!("{host}:5051"),
            total: parse::resources("cpus:4;mem:1000;disk:100;ports:[8000-8099]", "*").unwrap(),
            version: String::new(),
            abilities: Vec::new(),
        };
        self.commit(Command::RegisterAgent(RegisterAgent {
            epoch: AgentEpoch(number),
            boot: BootId(number),
            spec,
        }));
        let agent = self
            .state
            .agent_of_epoch(AgentEpoch(number))
            .unwrap()
            .id
            .clone();
        self.attached.insert(agent.clone());
        agent
    }

    /// A new leader begins.
    pub fn begin_term(&mut self) {
        self.planner = Planner::default();
        self.commit(Command::BeginTerm(BeginTerm {
            cluster: self.state.cluster().unwrap_or(ClusterId(1)),
            term: Term(self.state.term().map_or(1, |it| it.term.0 + 1)),
            master: master_info(),
        }));
    }

    /// Marks an agent unreachable.
    pub fn lose(&mut self, agent: &AgentId) {
        self.attached.remove(agent);
        self.commit(Command::SuspectAgents(SuspectAgents {
            agents: vec![(agent.clone(), self.now)],
        }));
        let agent = agent.clone();
        self.commit(Command::MarkAgentUnreachable(MarkAgentUnreachable {
            agent,
        }));
    }

    /// Applies a command, which must be accepted whole.
    pub fn commit(&mut self, command: Command) {
        let proposal = Proposal {
            proposed_at: self.now,
            wall: WallTime(self.now.0),
            command,
        };
        let outcome = self.state.apply(&proposal).verdict.unwrap();
        assert!(
            !matches!(outcome, Outcome::Accepted { n_refused: 1.., .. }),
            "{proposal:?}"
        );
        self.catalog.advance(&self.state);
    }

    /// Plans and commits a request of an unrestricted caller.
    pub fn submit(&mut self, request: &Request, force: bool) -> Result<Deployment, Error> {
        self.submit_with(
            request,
            Context {
                force,
                ..context(self.now, WallTime(self.now.0))
            },
        )
    }

    /// The same in a given context.
    pub fn submit_with(&mut self, request: &Request, cx: Context<'_>) -> Result<Deployment, Error> {
        let plan = request.plan(&self.catalog, cx)?;
        if !plan.writes.is_empty() {
            self.commit(Command::WriteDocuments(WriteDocuments {
                writes: plan.writes,
            }));
        }
        Ok(plan.deployment)
    }

    /// Merges fields into an app, with force.
    pub fn put(&mut self, app: &str, body: Value) -> Deployment {
        self.submit(&Request::UpdateApp(id(app), body, UpdateMode::Merge), true)
            .unwrap()
    }

    /// Lets an outside framework hold what is free on the withheld agents, and nothing else.
    fn withhold(&mut self) {
        let is_holder = |it: &&Arc<Framework>| it.spec.name == HOLDER;
        if self.state.frameworks().all(|it| !is_holder(&it)) {
            let Some(services) = framework::SERVICES
                .current(&self.state)
                .filter(|_| !self.withheld.is_empty())
            else {
                return;
            };
            let role = services.spec.roles.last().unwrap();
            self.commit(builtin::subscribe_outside(HOLDER, None, role, StreamId(2)));
        }
        let holder = self.state.frameworks().find(is_holder).unwrap().clone();
        let role = holder.spec.roles.first().unwrap();
        self.commit(Command::RescindOffers(RescindOffers {
            offers: holder.offers.iter().copied().collect(),
        }));
        let plans = self
            .withheld
            .iter()
            .map(|agent| regency_allocator::OfferPlan {
                framework: holder.id.clone(),
                role: role.clone(),
                agent: agent.clone(),
                resources: self
                    .state
                    .agent(agent)
                    .unwrap()
                    .available()
                    .allocatable_to(role),
            });
        issue(&self.state, plans.collect(), None).for_each(|it| self.commit(it));
    }

    /// The commands of one round of the planner, beside these jobs. `connected` are the frameworks that get offers.
    pub(crate) fn plan(
        &mut self,
        jobs: &regency_jobs::Catalog,
        waiting_runs: &WaitingRuns,
        connected: &BTreeSet<FrameworkId>,
    ) -> Vec<Command> {
        let workloads = Workloads {
            state: &self.state,
            apps: &self.catalog,
            waiting_apps: self.engine.waiting().map(AsRef::as_ref),
            jobs,
            waiting_runs,
            is_attached: &|agent| self.attached.contains(agent),
        };
        let view = allocation::view(&self.state, &self.attached, connected, |_| false);
        let cycle = Cycle {
            now: self.now,
            seed: self.state.counters().offer,
        };
        let plan = workloads.plan(&mut self.planner, view, cycle);
        workloads.commands(plan, WallTime(self.now.0), None)
    }

    /// Returns what the engine proposes.
    pub(crate) fn round(&mut self) -> Vec<Command> {
        self.planner.assign_offers_to_owners(&self.state);
        let round = self.engine.round(RoundInputs {
            catalog: &self.catalog,
            is_attached: &|agent| self.attached.contains(agent),
            authorize: &|definition| {
                let author = definition.author.as_ref();
                let is_barred = author.is_some_and(|it| self.barred_from_secrets.contains(it));
                if is_barred && !definition.app.run_as().secrets.is_empty() {
                    return Err(Denial("use_secrets".to_owned()));
                }
                Ok(())
            },
            assignments: self.planner.assignments(),
            region: None,
            default_roles: AcceptedRoles::Any,
            versions_max: 5,
            now: self.now,
            wall: WallTime(self.now.0),
        });
        commands_for(&self.state, round)
    }

    /// The planner and the engine do all that they can do without news of the agents.
    pub fn run(&mut self) {
        for n in 0..200 {
            self.withhold();
            let connected = [framework::SERVICES.id(&self.state)].into();
            let plan = self.plan(&Default::default(), &WaitingRuns::default(), &connected);
            let has_plan = !plan.is_empty();
            plan.into_iter().for_each(|it| self.commit(it));
            let before = self.engine.waiting().cloned();
            let commands = self.round();
            let has_news = has_news(before.as_deref(), &self.engine);
            if n > 0 && commands.is_empty() && !has_plan && !has_news {
                return;
            }
            commands.into_iter().for_each(|it| self.commit(it));
        }
        panic!("the engine does not come to rest");
    }

    /// Time passes, and the engine runs.
    pub fn pass(&mut self, ms: u64) {
        self.now += DurationMs(ms);
        self.run();
    }

    /// The task's agent reports a state and the result of its health check.
    pub fn report(&mut self, task: &Task, state: TaskState, healthy: Option<bool>) {
        self.report_status(
            task,
            state,
            &TaskStatus {
                healthy,
                ..TaskStatus::default()
            },
        );
    }

    /// The same with a whole status.
    pub fn report_status(&mut self, task: &Task, state: TaskState, status: &TaskStatus) {
        self.report_ahead(task, state, status, state);
    }

    /// Reports a status, by an agent on which the task has reached `latest_state`.
    pub fn report_ahead(
        &mut self,
        task: &Task,
        state: TaskState,
        status: &TaskStatus,
        latest_state: TaskState,
    ) {
        let mut status = status.clone();
        status.set_state(state.into());
        let agent = self.state.agent(&task.agent).unwrap();
        let seq = agent.report_seq + 1;
        let status = status.encode_to_vec().into();
        let report = TaskReport {
            report_seq: seq,
            task: task.key.clone(),
            generation: task.generation,
            task_seq: seq,
            head: Some(ReportedUpdate {
                uuid: UpdateUuid(seq.into()),
                state,
                status,
            }),
            latest_state,
        };
        self.commit(Command::ApplyReports(ApplyReports {
            agent: agent.id.clone(),
            epoch: agent.epoch,
            command_seq: agent.command_seq,
            reports: vec![report],
        }));
    }

    /// On attached agents, tasks become healthy and kills take effect, until nothing changes.
    pub fn settle(&mut self) {
        for _ in 0..1000 {
            self.run();
            let is_due = |it: &&Arc<Task>| {
                it.signal_at().is_none()
                    && (it.kill.is_some()
                        || !TaskStatus::decode(it.status.clone()).unwrap().healthy())
            };
            let due = self
                .state
                .tasks()
                .filter(|it| self.attached.contains(&it.agent))
                .find(is_due)
                .cloned();
            match due {
                Some(task) if task.kill.is_some() => self.report(&task, TaskState::Killed, None),
                Some(task) => self.report(&task, TaskState::Running, Some(true)),
                None => return,
            }
        }
        panic!("tasks are replaced for ever");
    }

    /// The tasks with this name that are not being killed, the oldest first.
    pub fn tasks(&self, name: &str) -> Vec<Arc<Task>> {
        let mut tasks: Vec<_> = self
            .state
            .tasks()
            .filter(|it| it.name == name && it.kill.is_none())
            .cloned()
            .collect();
        tasks.sort_by_key(|it| it.generation);
        tasks
    }

    /// Whether clients see a running deployment.
    pub fn is_deploying(&self) -> bool {
        !self.catalog.deployments(&Unrestricted).is_empty()
    }

    /// Returns the reason why the first app in the queue is waiting.
    pub fn reason(&self) -> Value {
        let knowledge = LeaderKnowledge {
            is_attached: &|agent| self.attached.contains(agent),
            ..LeaderKnowledge::ASSUMED
        };
        let mut cluster =
            Cluster::for_status_queries(&self.state, self.catalog.hosts(), knowledge, &[]);
        cluster.add_claims(|_| true);
        let mut view = QueueView {
            catalog: &self.catalog,
            cluster,
            rights: &Unrestricted,
            region: None,
            now: self.now,
            wall: WallTime(0),
        };
        let demand = self.engine.waiting().unwrap().queue().next().unwrap();
        view.item(demand, true)["processedOffersSummary"]["reason"].take()
    }
}

/// An encoded `AgentInfo` with these attributes.
pub fn agent_info(attributes: &str) -> Vec<u8> {
    let attributes = attributes_to_wire(&parse::attributes(attributes).unwrap());
    AgentInfo {
        attributes,
        ..AgentInfo::default()
    }
    .encode_to_vec()
}

pub(crate) fn master_info() -> MasterInfo {
    MasterInfo {
        node: NodeId(1),
        incarnation: Incarnation(1),
        process: 1,
        hostname: String::new(),
        http: String::new(),
        address_for_agents: String::new(),
        version: String::new(),
    }
}
