//! The fixture of the unit tests: a real state and allocator, with the least that stands in for both engines.
//!
//! The *engines* are the built-in frameworks of apps and of jobs. A test makes a `Site`, adds `Work`
//! with `want`, calls `settle`, and checks what is `running`. Agents are named by their index.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_allocator::{Cycle, Options};
use regency_leader_core::allocation;
use regency_resources::{Milli, Resources, parse};
use regency_state::model::{
    AgentSpec, Capabilities, FrameworkSpec, PoolPolicy, Quota, RoleConfig, Task,
};
use regency_state::*;
use regency_types::*;
use regency_wire::resources::attributes_to_wire;
use regency_wire::v1::AgentInfo;
use regency_workload::constraint::{Constraint, GROUP_ATTRIBUTE, Hosts};
use regency_workload::fit::{AcceptedRoles, Requirements, TaskDemand};
use regency_workload::framework::{JOBS, SERVICES};
use serde_json::{Value, json};

use crate::*;

/// The roles that both engines subscribe to. Work in any other role is never launched.
const ROLES: [&str; 14] = [
    "*", "a", "b", "batch", "heavy", "high", "light", "ml", "p", "team", "team/a", "team/b", "web",
    "outside",
];

/// An app, or a run of a job. Its resources are those of one task.
#[derive(Default)]
pub(crate) struct Work {
    pub(crate) name: &'static str,
    pub(crate) roles: Vec<String>,
    pub(crate) cpus: u32,
    pub(crate) gpus: u32,
    pub(crate) disk: u32,
    /// The disk of a new volume for each task. It is launched as plain disk.
    pub(crate) volume: u32,
    pub(crate) constraints: Vec<Constraint>,
    /// The tasks that it wants in all.
    pub(crate) count: usize,
    /// The priority of a run. `None` makes this work an app.
    pub(crate) priority: Option<u8>,
    pub(crate) is_preemptible: bool,
    /// Whether its instances count as tied to their agents, as by data.
    pub(crate) is_tied: bool,
    pub(crate) timeout: Option<DurationMs>,
    /// The agent on which a task of it has just failed.
    pub(crate) failed_on: Option<AgentId>,
    pub(crate) failed_to_launch_on: Vec<AgentId>,
    /// Set when any killed task of it ends. It may then preempt no other work.
    pub(crate) was_preempted: bool,
    pub(crate) backoff_until: ClusterTime,
    /// An ending or ended task, whose resources are to be kept for its successor.
    pub(crate) vacated: Option<Arc<Task>>,
    /// A running task that is to stop as soon as there are resources for its successor.
    pub(crate) predecessor: Option<Arc<Task>>,
}

impl Work {
    pub(crate) fn app(name: &'static str, cpus: u32, count: usize) -> Self {
        Self {
            name,
            roles: vec!["*".to_owned()],
            cpus,
            count,
            ..Self::default()
        }
    }

    pub(crate) fn run(name: &'static str, cpus: u32, count: usize) -> Self {
        Self {
            priority: Some(50),
            ..Self::app(name, cpus, count)
        }
    }

    pub(crate) fn in_role(mut self, role: &str) -> Self {
        self.roles = vec![role.to_owned()];
        self
    }

    pub(crate) fn preemptible(mut self) -> Self {
        self.is_preemptible = true;
        self
    }

    pub(crate) fn with_gpus(mut self, gpus: u32) -> Self {
        self.gpus = gpus;
        self
    }

    fn owner(&self) -> Owner {
        match self.priority {
            Some(_) => Owner::run("1", self.name),
            None => Owner::app(self.name),
        }
    }
}

/// The settings of a pool, which is a top-level role.
pub(crate) struct Pool {
    pub(crate) name: &'static str,
    pub(crate) quota: Quota,
    pub(crate) priority: u32,
    pub(crate) weight: i64,
    /// Whether other pools may borrow its unused guarantee.
    pub(crate) lends: bool,
}

impl Pool {
    pub(crate) fn new(name: &'static str) -> Self {
        Self {
            name,
            quota: Quota::default(),
            priority: 50,
            weight: 1,
            lends: false,
        }
    }

    pub(crate) fn guarantee(mut self, amounts: &str) -> Self {
        self.quota.guarantees = parse::quantities(amounts).unwrap();
        self
    }

    pub(crate) fn limit(mut self, amounts: &str) -> Self {
        self.quota.limits = parse::quantities(amounts).unwrap().into();
        self
    }

    pub(crate) fn lending(mut self) -> Self {
        self.lends = true;
        self
    }
}

/// A cluster. Killed tasks end in the next round.
#[derive(Default)]
pub(crate) struct Site {
    pub(crate) state: State,
    pub(crate) planner: Planner,
    /// The last state that the service engine has seen. A test sets it to hide later ends of tasks.
    pub(crate) state_seen_by_engine: Option<State>,
    pub(crate) are_apps_outdated: bool,
    /// The state's offer counter after the setup, from which tests count the offers made.
    pub(crate) first_offer: u64,
    pub(crate) n_killed: usize,
    /// The plans that launched as many tasks as one plan may.
    pub(crate) n_full_plans: usize,
    /// How often `shape` was called.
    pub(crate) n_shapes_built: Cell<usize>,
    now: ClusterTime,
    agents: Vec<AgentId>,
    hosts: Hosts,
    work: Vec<Work>,
}

impl Site {
    /// A cluster with one agent for each description, as `add_agent` takes it.
    pub(crate) fn new(agents: &[&str]) -> Self {
        let mut site = Self::default();
        let master = MasterInfo {
            node: NodeId(1),
            incarnation: Incarnation(1),
            process: 1,
            hostname: String::new(),
            http: String::new(),
            address_for_agents: String::new(),
            version: String::new(),
        };
        site.commit(Command::BeginTerm(BeginTerm {
            cluster: ClusterId(1),
            term: Term(1),
            master,
        }));
        site.commit(Command::RaiseFeatureLevel(RaiseFeatureLevel {
            level: FEATURE_LEVEL,
        }));
        agents.iter().for_each(|it| site.add_agent(it));
        site.subscribe(Some(SERVICES.id(&site.state)), &ROLES);
        site.subscribe(Some(JOBS.id(&site.state)), &ROLES);
        site.first_offer = site.state.counters().offer;
        site
    }

    fn commit(&mut self, command: Command) -> Outcome {
        let before = self.state.clone();
        let proposal = Proposal {
            proposed_at: self.now,
            wall: WallTime(self.now.0),
            command,
        };
        let outcome = self.state.apply(&proposal).verdict.unwrap();
        self.state
            .agents_since(&before)
            .for_each(|it| self.hosts.update(it));
        outcome
    }

    /// Subscribes an engine by its id, or with `None` a new *outside* framework, which is no engine.
    fn subscribe(&mut self, framework: Option<FrameworkId>, roles: &[&str]) -> Outcome {
        let spec = FrameworkSpec {
            info: Default::default(),
            name: "outside".to_owned(),
            user: "root".to_owned(),
            principal: None,
            roles: roles.iter().map(ToString::to_string).collect(),
            failover_timeout: DurationMs::from_secs(1_000_000),
            checkpoint: true,
            capabilities: Capabilities {
                multi_role: true,
                ..Capabilities::default()
            },
            offer_constraints: Default::default(),
        };
        self.commit(Command::SubscribeFramework(SubscribeFramework {
            framework,
            spec,
            suppressed: Vec::new(),
            stream: StreamId(self.state.frameworks().count() as u128 + 1),
            offers_to_keep: None,
        }))
    }

    /// Adds an agent with resources such as `cpus:4`. With `cpus:4 group` it is in an agent group.
    pub(crate) fn add_agent(&mut self, description: &str) {
        let resources = description.trim_end_matches(" group");
        let attribute = if resources == description {
            "rack"
        } else {
            GROUP_ATTRIBUTE
        };
        let info = AgentInfo {
            attributes: attributes_to_wire(&parse::attributes(&format!("{attribute}:x")).unwrap()),
            ..AgentInfo::default()
        };
        let number = self.agents.len() as u128 + 1;
        let spec = AgentSpec {
            info: prost::Message::encode_to_vec(&info).into(),
            hostname: format!("host{number}"),
            address: format!("host{number}:5051"),
            total: parse::resources(resources, "*").unwrap(),
            version: String::new(),
            abilities: Vec::new(),
        };
        self.commit(Command::RegisterAgent(RegisterAgent {
            epoch: AgentEpoch(number),
            boot: BootId(number),
            spec,
        }));
        let agent = self.state.agent_of_epoch(AgentEpoch(number)).unwrap();
        self.agents.push(agent.id.clone());
    }

    pub(crate) fn agent(&self, index: usize) -> AgentId {
        self.agents[index].clone()
    }

    pub(crate) fn deactivate(&mut self, index: usize) {
        let agent = self.agent(index);
        self.commit(Command::DeactivateAgent(DeactivateAgent { agent }));
    }

    pub(crate) fn set_pool(&mut self, pool: Pool) {
        let before = RoleConfig::new(pool.name);
        let policy = PoolPolicy {
            priority: pool.priority,
            lend: pool.lends,
            ..PoolPolicy::default()
        };
        let after = RoleConfig {
            quota: pool.quota,
            weight: Some(Milli::from_units(pool.weight)),
            pool: Some(policy),
            ..before.clone()
        };
        self.commit(Command::UpdatePool(UpdatePool {
            before,
            after,
            force: true,
        }));
    }

    /// An outside framework gets all that is free of an agent, and holds it.
    pub(crate) fn offer_outside(&mut self, index: usize) {
        let Outcome::Subscribed { framework } = self.subscribe(None, &["outside"]) else {
            panic!("it has not subscribed");
        };
        let plan = regency_allocator::OfferPlan {
            framework,
            role: "outside".to_owned(),
            agent: self.agent(index),
            resources: self.state.agent(&self.agents[index]).unwrap().available(),
        };
        self.issue(vec![plan]);
    }

    fn issue(&mut self, plans: Vec<regency_allocator::OfferPlan>) {
        let plans = allocation::plans(&self.state, plans);
        self.commit(Command::IssueOffers(IssueOffers {
            plans,
            timeout: None,
        }));
    }

    /// Adds work. What runs already is then old enough to be preempted.
    pub(crate) fn want(&mut self, work: Work) {
        self.now += PoolPolicy::default().min_run_time;
        self.work.push(work);
    }

    pub(crate) fn work_mut(&mut self, name: &str) -> &mut Work {
        self.work.iter_mut().find(|it| it.name == name).unwrap()
    }

    fn tasks(&self, name: &str) -> Vec<&Arc<Task>> {
        self.state
            .tasks()
            .filter(|it| it.name == name && !it.is_terminal())
            .collect()
    }

    /// A task ends, and is not replaced.
    pub(crate) fn end(&mut self, name: &str) {
        self.report_end(&Arc::clone(self.tasks(name)[0]));
        self.work_mut(name).count -= 1;
    }

    /// An instance ends, and its app backs off.
    pub(crate) fn crash(&mut self, name: &str, backoff_seconds: u64) {
        let task = Arc::clone(self.tasks(name)[0]);
        self.report_end(&task);
        let backoff_until = self.now + DurationMs::from_secs(backoff_seconds);
        let work = self.work_mut(name);
        work.vacated = Some(task);
        work.backoff_until = backoff_until;
        self.settle();
        self.work_mut(name).vacated = None;
    }

    /// An app gets a version with other cpus, for which its instance must stop first.
    pub(crate) fn replace(&mut self, name: &str, cpus: u32) {
        let task = Arc::clone(self.tasks(name)[0]);
        let work = self.work_mut(name);
        work.predecessor = Some(task);
        work.cpus = cpus;
    }

    fn report_end(&mut self, task: &Task) {
        let agent = self.state.agent(&task.agent).unwrap();
        let seq = agent.report_seq + 1;
        let report = TaskReport {
            report_seq: seq,
            task: task.key.clone(),
            generation: task.generation,
            task_seq: seq,
            head: Some(ReportedUpdate {
                uuid: UpdateUuid(seq.into()),
                state: TaskState::Killed,
                status: Default::default(),
            }),
            latest_state: TaskState::Killed,
        };
        self.commit(Command::ApplyReports(ApplyReports {
            agent: agent.id.clone(),
            epoch: agent.epoch,
            command_seq: agent.command_seq,
            reports: vec![report],
        }));
    }

    /// Time passes in steps of a second.
    pub(crate) fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now += DurationMs::from_secs(1);
            self.commit(Command::ExpireFilters(ExpireFilters));
            self.settle();
        }
    }

    /// Makes rounds until one changes nothing.
    pub(crate) fn settle(&mut self) {
        assert!(
            (0..50).any(|_| !self.round()),
            "the planner does not come to rest"
        );
    }

    /// Plans once, commits the plan, and lets engines and agents act. Returns whether anything
    /// happened.
    pub(crate) fn round(&mut self) -> bool {
        let mut planner = std::mem::take(&mut self.planner);
        let attached = self.agents.iter().cloned().collect();
        let engines = BTreeSet::from([SERVICES.id(&self.state), JOBS.id(&self.state)]);
        let is_remote = false;
        let view = allocation::view(&self.state, &attached, &engines, |_| is_remote);
        let cycle = Cycle {
            now: self.now,
            seed: 1,
        };
        let plan = planner.plan(self.inputs(), view, &Options::default(), cycle);
        self.n_full_plans += usize::from(plan.is_at_launch_limit);
        let has_plan = !plan.offers.is_empty() || !plan.claims.is_empty();
        let victims = plan.preemptions.into_iter().flat_map(|it| it.tasks);
        self.transact(JOBS.id(&self.state), victims.collect(), plan.claims);
        self.issue(plan.offers);
        planner.assign_offers_to_owners(&self.state);
        let has_acted = self.act(planner.assignments());
        self.planner = planner;
        has_plan || has_acted
    }

    /// Commits kills of a framework's tasks, and changes of *claims*, which keep resources for one app
    /// or run.
    fn transact(&mut self, framework: FrameworkId, kills: Vec<TaskId>, claims: Vec<ClaimChange>) {
        self.n_killed += kills.len();
        let kill = |task| KillTask {
            task: TaskKey {
                framework: framework.clone(),
                task,
            },
            agent: None,
            grace: None,
        };
        if !kills.is_empty() || !claims.is_empty() {
            self.commit(Command::Transaction(Transaction {
                kills: kills.into_iter().map(kill).collect(),
                claims,
                ..Transaction::default()
            }));
        }
    }

    /// Plays agents and engines. Like each of its steps, it returns whether it did anything.
    fn act(&mut self, assignments: &Assignments) -> bool {
        let mut has_acted = self.end_killed_tasks();
        for index in 0..self.work.len() {
            has_acted |= self.stop_predecessor(index, assignments);
            has_acted |= self.accept_offers(index, assignments);
        }
        has_acted
    }

    fn end_killed_tasks(&mut self) -> bool {
        let killed = self
            .state
            .tasks()
            .filter(|it| it.kill.is_some() && !it.is_terminal());
        let killed: Vec<_> = killed.cloned().collect();
        for task in &killed {
            self.report_end(task);
            self.work_mut(&task.name).was_preempted = true;
        }
        !killed.is_empty()
    }

    fn stop_predecessor(&mut self, index: usize, assignments: &Assignments) -> bool {
        let Some(stop) = assignments.stop(&self.work[index].owner()) else {
            return false;
        };
        let claims = vec![ClaimChange::Put(stop.claim.clone())];
        self.transact(SERVICES.id(&self.state), vec![stop.task.clone()], claims);
        self.work[index].vacated = self.work[index].predecessor.take();
        true
    }

    fn accept_offers(&mut self, index: usize, assignments: &Assignments) -> bool {
        let owner = self.work[index].owner();
        let own = assignments
            .offers
            .iter()
            .filter(|(_, it)| it.owner == owner);
        let mut offers: Vec<OfferId> = own.map(|(id, _)| *id).collect();
        // The offers of a run's claim are not among the assignments. The claim ends with their
        // launch.
        let claim = self
            .state
            .claim(owner.as_str())
            .filter(|_| owner.as_run().is_some());
        let claimed: Vec<OfferId> = claim.into_iter().flat_map(|it| it.offers()).collect();
        if !claimed.is_empty() {
            let release = ClaimChange::Release(owner.to_string());
            self.transact(JOBS.id(&self.state), Vec::new(), vec![release]);
        }
        offers.extend(claimed);
        for offer in &offers {
            self.accept(index, *offer);
        }
        !offers.is_empty()
    }

    /// Launches as many tasks of `self.work[index]` as the offer has cpus for.
    fn accept(&mut self, index: usize, offer: OfferId) {
        let offer = Arc::clone(self.state.offer(offer).unwrap());
        let work = &mut self.work[index];
        work.vacated = None;
        let mut resources = Resources::from_scalar("cpus", Milli::from_units(work.cpus.into()));
        resources += Resources::from_scalar("gpus", Milli::from_units(work.gpus.into()));
        let disk = work.disk + work.volume;
        resources += Resources::from_scalar("disk", Milli::from_units(disk.into()));
        let n_tasks = offer.resources.scalar("cpus").0 / resources.scalar("cpus").0;
        let task = |n| {
            LaunchSpec::Valid(TaskSpec {
                task: format!("{}-{}-{n}", work.name, offer.id.0).parse().unwrap(),
                agent: offer.agent.clone(),
                name: work.name.to_owned(),
                resources: resources.clone(),
                info: Default::default(),
                executor: None,
            })
        };
        let operations = vec![Operation::Launch((0..n_tasks).map(task).collect())];
        self.commit(Command::AcceptOffers(AcceptOffers {
            framework: offer.framework.clone(),
            offers: vec![Some(offer.id)],
            operations,
            refuse_for: DurationMs(0),
            content_digest: 0,
        }));
    }

    /// What one task of `work` needs of an agent.
    fn shape<'a>(&'a self, work: &'a Work) -> Shape<'a> {
        self.n_shapes_built.set(self.n_shapes_built.get() + 1);
        let demand = TaskDemand {
            role: &work.roles[0],
            // cpus, mem, disk, gpus
            amounts: [work.cpus.into(), 0.0, work.disk.into(), work.gpus.into()],
            accepted_roles: &[],
            default_roles: AcceptedRoles::Any,
            constraints: &work.constraints,
            abilities: BTreeSet::new(),
            stable_ports: Vec::new(),
            count: work.count,
        };
        let mut instances = BTreeMap::new();
        for task in self.tasks(work.name) {
            *instances.entry(&task.agent).or_default() += 1;
        }
        Shape {
            instances: work.priority.is_none().then_some(instances),
            volumes: (work.volume > 0).then(|| VolumeNeeds {
                idle: Vec::new(),
                n_new: work.count,
                size: Milli::from_units(work.volume.into()),
            }),
            ..Shape::for_run(Requirements::new(demand, std::iter::empty(), None))
        }
    }

    /// The tasks that `work` lacks. `sequence` is its place in the order of submission.
    fn demand<'a>(&'a self, work: &'a Work, sequence: u64) -> Demand<'a> {
        let tasks = self.tasks(work.name);
        let n_active = tasks.iter().filter(|it| it.kill.is_none()).count();
        let delay = work.backoff_until.since(self.now);
        Demand {
            owner: work.owner(),
            sequence,
            count: if delay.0 == 0 {
                work.count - tasks.len()
            } else {
                0
            },
            batch_max: usize::MAX,
            may_borrow_guarantees: work.is_preemptible,
            may_preempt: !work.was_preempted,
            n_tied_to_agents: if work.is_tied { work.count } else { 0 },
            failed_on: crate::FailedAgents {
                last: work.failed_on.as_ref().map(AgentId::as_str),
                before_command: work
                    .failed_to_launch_on
                    .iter()
                    .map(|it| (it.as_str(), 1))
                    .collect(),
            },
            restart: RestartNeeds {
                n_lacking: work.count - n_active,
                delay,
                vacated: work.vacated.as_deref().into_iter().collect(),
                predecessor: work.predecessor.as_deref(),
            },
            ..Demand::default()
        }
    }

    fn active_runs(&self) -> Vec<ActiveRun<'_>> {
        let runs = self.work.iter().filter_map(|work| {
            Some(ActiveRun {
                tasks: self
                    .tasks(work.name)
                    .into_iter()
                    .map(AsRef::as_ref)
                    .collect(),
                priority: work.priority?,
                is_preemptible: work.is_preemptible,
                ends_soon_when_killed: true,
                timeout: work.timeout,
                ..ActiveRun::default()
            })
        });
        runs.collect()
    }

    /// What the engines would give the planner. Each waiting app or run has a *lane*, a queue, of its
    /// own.
    fn inputs(&self) -> Inputs<'_> {
        let lanes = |are_apps: bool| {
            let all = (0..)
                .zip(&self.work)
                .filter(move |(_, it)| it.priority.is_none() == are_apps);
            let lanes = all.filter_map(|(sequence, work)| {
                let demand = self.demand(work, sequence);
                let is_waiting = demand.restart.n_lacking > 0 || work.predecessor.is_some();
                is_waiting.then(|| Lane {
                    // Differs for each work, and changes when a test changes its cpus.
                    shape_digest: u128::from(sequence) << 32 | u128::from(work.cpus),
                    roles: &work.roles,
                    // Lower bounds of cpus, mem, disk and gpus.
                    amounts: [work.cpus, 0, 0, work.gpus].map(|it| Milli::from_units(it.into())),
                    priority: work.priority,
                    submitter: None,
                    sequence,
                    shape: Box::new(|_| Some(self.shape(work))),
                    demands: Box::new(std::iter::once(demand)),
                })
            });
            lanes.collect()
        };
        let claims = self
            .state
            .claims()
            .filter(|it| JOBS.has_id(it.framework.as_str()));
        Inputs {
            state: &self.state,
            is_attached: &|_| true,
            apps: Some(AppDemands {
                hosts: Some(&self.hosts),
                lanes: lanes(true),
                volumes: Vec::new(),
                new_agents: Vec::new(),
                state_seen_by_engine: self.state_seen_by_engine.as_ref(),
                is_outdated: self.are_apps_outdated,
            }),
            runs: Some(RunDemands {
                lanes: lanes(false),
                list_active_runs: Some(Box::new(|| self.active_runs())),
                claims: claims.map(AsRef::as_ref).collect(),
                ..RunDemands::default()
            }),
        }
    }

    /// The planner's model of the cluster, with all claims, as status queries use it.
    fn cluster_for_status_queries(&self) -> Cluster<'_> {
        let mut cluster = Cluster::for_status_queries(
            &self.state,
            &self.hosts,
            LeaderKnowledge::ASSUMED,
            &self.active_runs(),
        );
        cluster.add_claims(|_| true);
        cluster
    }

    /// The reason why this work waits, as a user reads it who may see all other work.
    pub(crate) fn cause(&self, name: &str) -> String {
        let work = self.work.iter().find(|it| it.name == name).unwrap();
        let diagnosis = self.cluster_for_status_queries().diagnose(
            &self.shape(work),
            &self.demand(work, 0),
            work.priority,
        );
        diagnosis.cause.describe(&|_| true)
    }

    /// A dry run of `work`: how many of its tasks fit and why the rest do not; `None` if all fit.
    pub(crate) fn preview(&self, work: &Work) -> Option<String> {
        self.preview_gangs(work, 1)
    }

    pub(crate) fn preview_gangs(&self, work: &Work, gang_size: usize) -> Option<String> {
        let tasks = PendingTasks {
            owner: work.owner(),
            shapes: vec![self.shape(work)],
            count: work.count,
            gang_size,
            may_borrow_guarantees: false,
            predecessor: None,
        };
        let preemptor = work.priority.map_or(Preemptor::App, Preemptor::Run);
        let mut trial = Trial::new(self.cluster_for_status_queries());
        let (obstacle, _) = trial.preempting(preemptor, |it| it.preview(&tasks, &|_| true));
        obstacle
    }

    /// The number of tasks by name.
    pub(crate) fn running(&self) -> Value {
        let counts = self
            .work
            .iter()
            .map(|it| (it.name, self.tasks(it.name).len()));
        json!(counts.filter(|(_, n)| *n > 0).collect::<BTreeMap<_, _>>())
    }

    /// The number of tasks of this work on each agent.
    pub(crate) fn tasks_by_agent(&self, name: &str) -> Value {
        let tasks = self.tasks(name);
        let counts = self
            .agents
            .iter()
            .map(|agent| tasks.iter().filter(|it| it.agent == *agent).count());
        counts.collect()
    }
}
