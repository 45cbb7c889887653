//! The fixture of the tests of pools: the real planner, allocator and both engines, with agents whose tasks take a given time.
//!
//! Every entry must be accepted, and the rules that hold at all times are checked at each step.

use std::collections::BTreeMap;

use crate::builtin;
use crate::job_engine::LIMITS;
use regency_api::jobs::Run;
use regency_api::pools::{Budget, Pool};
use regency_jobs::engine::Engine;
use regency_jobs::request::Request;
use regency_jobs::request::pools;
use regency_jobs::{Catalog, Limits};
use regency_resources::{Milli, parse};
use regency_state::model::Framework;
use regency_state::model::Task;
use regency_state::{
    AcceptOffers, DeclineOffers, ExpireFilters, LaunchSpec, Operation, SuppressOffers, bounds,
};
use regency_state::{Command, State, TaskSpec};
use regency_types::{ClusterTime, FrameworkId, Generation};
use regency_types::{DurationMs, StreamId, TaskState};
use regency_wire::v1::TaskStatus;
use regency_workload::framework::SERVICES;
use serde_json::{Value, json};
use std::sync::Arc;

use crate::cluster::Fixture;
use crate::jobs::{Jobs, job};

/// The seconds from a kill to the end of its task.
pub const GRACE: u64 = 3;

/// Agents with four cpus each.
pub struct Pools {
    /// The cluster with both engines.
    pub jobs: Jobs,
    /// The seconds that the tasks of each job take; the others never end.
    pub durations: BTreeMap<String, u64>,
    /// An external framework, and the tasks of one cpu that it will still launch.
    external: Option<(FrameworkId, usize)>,
    /// Every task, as it was launched.
    pub launches: BTreeMap<Generation, Arc<Task>>,
    /// The time at which each killed task got its signal.
    pub kills: BTreeMap<Generation, ClusterTime>,
}

impl Pools {
    /// `pools` has the settings of each pool under its name.
    pub fn new(n_agents: usize, pools: Value) -> Self {
        let hosts: Vec<String> = (0..n_agents).map(|n| format!("a{n}")).collect();
        let mut it = Self {
            jobs: Jobs {
                cluster: Fixture::new(&hosts.iter().map(String::as_str).collect::<Vec<_>>()),
                catalog: Catalog::default(),
                engine: Engine::default(),
                limits: Limits {
                    runs_kept: 10_000,
                    ..LIMITS
                },
                time_without_leader: DurationMs(0),
            },
            durations: BTreeMap::new(),
            external: None,
            launches: BTreeMap::new(),
            kills: BTreeMap::new(),
        };
        it.elect();
        it.jobs
            .request(&Request::Apply(job("unused", json!({}))))
            .unwrap();
        for (name, settings) in pools.as_object().unwrap() {
            it.set(name, settings.clone());
        }
        it
    }

    /// The replicated state.
    pub fn state(&self) -> &State {
        &self.jobs.cluster.state
    }

    /// Cluster time.
    pub fn now(&self) -> ClusterTime {
        self.jobs.cluster.now
    }

    /// Creates or changes a pool.
    pub fn set(&mut self, pool: &str, settings: Value) {
        let command = pools::update(
            self.state(),
            pool,
            &serde_json::from_value(settings).unwrap(),
            false,
        );
        self.jobs.commit(Command::UpdatePool(command.unwrap()));
    }

    /// Sets a principal's budget.
    pub fn set_budget(&mut self, principal: &str, settings: Value) {
        let request = Request::SetBudget(
            principal.to_owned(),
            serde_json::from_value(settings).unwrap(),
        );
        self.jobs.request(&request).unwrap();
    }

    /// Defines a job with little memory, and submits it without a round of the engine. Its tasks end after `seconds`.
    pub fn submit(&mut self, id: &str, seconds: Option<u64>, mut run: Value) {
        run["mem"] = json!(32);
        self.jobs.request(&Request::Apply(job(id, run))).unwrap();
        self.durations.extend(seconds.map(|it| (id.to_owned(), it)));
        self.jobs.submit(id);
    }

    /// The same for tasks that never end, and one second passes.
    pub fn start(&mut self, id: &str, run: Value) {
        self.submit(id, None, run);
        self.pass(1);
    }

    /// A new leader begins, and all frameworks subscribe again.
    pub fn elect(&mut self) {
        self.jobs.elect();
        self.jobs.cluster.engine =
            regency_services::engine::Engine::new(self.state().counters().generation.into());
        let stream = StreamId(200 + u128::from(self.state().term().unwrap().term.0));
        self.jobs
            .commit(builtin::subscribe(SERVICES, self.state(), stream));
        if let Some((id, _)) = self.external.clone() {
            let role = self
                .state()
                .framework(&id)
                .unwrap()
                .spec
                .roles
                .first()
                .unwrap()
                .clone();
            self.commit_external_subscription(Some(id), &role, StreamId(stream.0 + 1000));
        }
    }

    /// Subscribes an external framework that launches this many tasks as soon as it can, and never suppresses offers.
    pub fn subscribe(&mut self, role: &str, n_tasks: usize) {
        self.commit_external_subscription(None, role, StreamId(7));
        let framework = self
            .state()
            .frameworks()
            .find(|it| it.spec.name == "greedy");
        self.external = Some((framework.unwrap().id.clone(), n_tasks));
    }

    fn commit_external_subscription(
        &mut self,
        id: Option<FrameworkId>,
        role: &str,
        stream: StreamId,
    ) {
        self.jobs
            .commit(builtin::subscribe_outside("greedy", id, role, stream));
    }

    /// The external framework suppresses its offers.
    pub fn suppress(&mut self) {
        let framework = self.external.clone().unwrap().0;
        self.jobs.commit(Command::SuppressOffers(SuppressOffers {
            framework,
            roles: Vec::new(),
        }));
    }

    /// Time passes in steps of one second.
    pub fn pass(&mut self, seconds: u64) {
        (0..seconds).for_each(|_| self.step(1));
    }

    /// Time passes, agents report, and the masters do all that they can.
    pub fn step(&mut self, seconds: u64) {
        self.jobs.cluster.now += DurationMs::from_secs(seconds);
        self.jobs.commit(Command::ExpireFilters(ExpireFilters));
        let used_before = self.use_of_limited_pools();
        for task in self.jobs.tasks() {
            self.report(&task);
        }
        for _ in 0..200 {
            if !self.round() {
                for ((pool, name), (used, limit)) in self.use_of_limited_pools() {
                    let before = used_before[&(pool.clone(), name)].0;
                    assert!(used <= limit.max(before), "{pool} uses {used} of {limit}");
                }
                return;
            }
        }
        panic!("the engines do not come to rest");
    }

    fn use_of_limited_pools(&self) -> BTreeMap<(String, String), (Milli, Milli)> {
        let all = self.state().role_configs().flat_map(|config| {
            let used = self.state().consumed_quota(&config.role).including_offers();
            let limits = config.quota.limits.iter();
            limits.map(move |(name, limit)| {
                (
                    (config.role.clone(), name.clone()),
                    (used.get(name), *limit),
                )
            })
        });
        all.collect()
    }

    /// The task's agent reports the state that is due, if any.
    fn report(&mut self, task: &Task) {
        let has_lasted = |since: ClusterTime, seconds: u64| {
            self.now().since(since) >= DurationMs::from_secs(seconds)
        };
        let state = match (
            self.kills.get(&task.generation),
            self.durations.get(&task.name),
        ) {
            _ if task.name == "greedy" || task.unacked.is_some() || task.is_terminal() => return,
            (Some(since), _) if has_lasted(*since, GRACE) => TaskState::Killed,
            (None, Some(seconds)) if has_lasted(task.launched, *seconds) => TaskState::Finished,
            _ if task.state == TaskState::Staging && task.name != "slow" => TaskState::Running,
            _ => return,
        };
        self.report_as(task, state, "");
    }

    /// The task's agent reports this state.
    pub fn report_as(&mut self, task: &Task, state: TaskState, message: &str) {
        let status = TaskStatus {
            message: Some(message.to_owned()),
            timestamp: Some(self.now().0 as f64 / 1000.0),
            healthy: Some(true),
            ..TaskStatus::default()
        };
        self.jobs.cluster.report_status(task, state, &status);
    }

    /// One round of each framework and of the planner. Returns whether any of them did something.
    fn round(&mut self) -> bool {
        let services = self.jobs.cluster.round();
        let mut has_work = self.commit_all(services);
        let jobs = self.jobs.round();
        has_work |= self.commit_all(jobs);
        let plan = self.plan();
        has_work |= self.commit_all(plan);
        let cluster = &mut self.jobs.cluster;
        cluster.planner.assign_offers_to_owners(&cluster.state);
        has_work |= cluster.planner.assignments().has_work(&cluster.state);
        let answer = self.external_answer();
        self.commit_all(answer) | has_work
    }

    fn commit_all(&mut self, commands: Vec<Command>) -> bool {
        let before = self.state().clone();
        let has_work = !commands.is_empty();
        commands.into_iter().for_each(|it| self.jobs.commit(it));
        let state = self.state().clone();
        for task in state.tasks_since(&before).filter_map(|it| it.after) {
            self.launches
                .entry(task.generation)
                .or_insert_with(|| Arc::clone(task));
            if task.kill.is_some() {
                let signal = task.signal_at().unwrap_or(state.now());
                self.kills.entry(task.generation).or_insert(signal);
            }
        }
        has_work
    }

    /// The commands of one round of the planner and the allocator.
    pub fn plan(&mut self) -> Vec<Command> {
        let connected = self.state().frameworks().map(|it| it.id.clone()).collect();
        self.jobs.plan(&connected)
    }

    fn external_answer(&mut self) -> Vec<Command> {
        let state = &self.jobs.cluster.state;
        let one = parse::resources("cpus:1", "*").unwrap();
        let Some((id, n_wanted)) = &mut self.external else {
            return Vec::new();
        };
        let framework: &Framework = state.framework(id).unwrap();
        let answer = |offer| {
            let offer = state.offer(offer).unwrap();
            let framework = id.clone();
            if *n_wanted == 0 || !offer.resources.contains(&one) {
                let refuse_for = bounds::REFUSE_DEFAULT;
                return Command::DeclineOffers(DeclineOffers {
                    framework,
                    offers: vec![offer.id],
                    refuse_for,
                });
            }
            *n_wanted -= 1;
            let task = TaskSpec {
                task: format!("greedy-{n_wanted}").parse().unwrap(),
                agent: offer.agent.clone(),
                name: "greedy".to_owned(),
                resources: one.clone(),
                info: bytes::Bytes::new(),
                executor: None,
            };
            Command::AcceptOffers(AcceptOffers {
                framework,
                offers: vec![Some(offer.id)],
                operations: vec![Operation::Launch(vec![LaunchSpec::Valid(task)])],
                refuse_for: DurationMs(0),
                content_digest: 0,
            })
        };
        framework.offers.iter().copied().map(answer).collect()
    }

    /// The number of tasks of each job, app and external framework.
    pub fn running(&self) -> Value {
        json!(count(
            self.state()
                .tasks()
                .filter(|it| !it.is_terminal())
                .map(|it| &it.name)
        ))
    }

    /// The number of tasks that were killed, by their name.
    pub fn killed(&self) -> Value {
        json!(count(self.kills.keys().map(|it| &self.launches[it].name)))
    }

    /// The first budget.
    pub fn budget(&self) -> Budget {
        self.jobs.view().budgets(true).budgets.remove(0)
    }

    /// The newest run of a job.
    pub fn run(&self, job: &str) -> Run {
        self.jobs.runs(job).pop().unwrap()
    }

    /// The status of a pool that exists.
    pub fn pool(&self, name: &str) -> Pool {
        let all = self.jobs.view().pools(self.state(), &[]).pools;
        all.into_iter().find(|it| it.name == name).unwrap()
    }

    /// Asserts that the reason why a job's newest run waits contains these words.
    #[track_caller]
    pub fn assert_waits(&self, job: &str, words: &str) {
        let reason = self.run(job).reason.unwrap_or_default();
        assert!(reason.contains(words), "{job}: {reason}");
    }
}

/// How often each name occurs.
pub fn count<'a>(names: impl Iterator<Item = &'a String>) -> BTreeMap<&'a String, usize> {
    let mut all = BTreeMap::new();
    names.for_each(|name| *all.entry(name).or_default() += 1);
    all
}
