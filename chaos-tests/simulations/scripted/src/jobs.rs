//! The fixture of the scripted job tests: the real job engine on the scripted cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::builtin;
use crate::job_engine::{LIMITS, Principal, commands_for, context, inputs, job_id, view};
use regency_api::jobs::{JobStatus, Run, RunState, Submission};
use regency_jobs::engine::{Engine, Inputs};
use regency_jobs::request::{Context, Request, ResponseSubject};
use regency_jobs::view::View;
use regency_jobs::{Catalog, Limits, RunKey};
use regency_state::model::Task;
use regency_state::{ChangeCluster, Command, ExpireFilters, State, TakeInventory, WriteDocuments};
use regency_state_testkit::inventory_task;
use regency_types::{ClusterId, DurationMs, FrameworkId, StreamId, TaskState, WallTime};
use regency_wire::v1::TaskStatus;
use regency_workload::framework::JOBS;
use regency_workload::{Error, Rights, Unrestricted};
use serde_json::{Value, json};

use crate::cluster::Fixture;

/// One agent with four CPUs. The wall clock shows cluster time, apart from `time_without_leader`.
pub struct Jobs {
    /// The state and its agents.
    pub cluster: Fixture,
    /// The jobs of that state.
    pub catalog: Catalog,
    /// The engine of the leader.
    pub engine: Engine,
    /// The limits of requests and rounds.
    pub limits: Limits,
    /// The time for which cluster time has paused, and by which the engine's wall clock is ahead of it.
    pub time_without_leader: DurationMs,
}

/// A job with these fields in `run`.
pub fn job(id: &str, mut run: Value) -> Value {
    run["cmd"] = json!("work");
    json!({"id": id, "run": run})
}

/// A job that depends on others.
pub fn child(id: &str, parents: &[&str]) -> Value {
    let mut child = job(id, json!({}));
    child["dependencies"] = parents.iter().map(|it| json!({"id": it})).collect();
    child
}

/// The request for one run.
pub fn submission(job: &str) -> Request {
    Request::Submit(job_id(job), Submission::default())
}

impl Jobs {
    /// A cluster in which these jobs are defined.
    pub fn new(jobs: &[Value]) -> Self {
        let mut it = Self {
            cluster: Fixture::new(&["a"]),
            catalog: Catalog::default(),
            engine: Engine::default(),
            limits: LIMITS,
            time_without_leader: DurationMs(0),
        };
        it.elect();
        it.request(&Request::Apply(json!(jobs))).unwrap();
        it
    }

    /// Applies a command, which must be accepted whole.
    pub fn commit(&mut self, command: Command) {
        self.cluster.commit(command);
        self.catalog.advance(&self.cluster.state);
    }

    /// A new leader begins.
    pub fn elect(&mut self) {
        self.cluster.begin_term();
        self.engine = Engine::default();
        let term = self.cluster.state.term().unwrap().term;
        self.commit(builtin::subscribe(
            JOBS,
            &self.cluster.state,
            StreamId(100 + u128::from(term.0)),
        ));
    }

    /// Restores a backup. The agent brings the tasks that it has now, as running and without their statuses.
    pub fn restore(&mut self, backup: State) {
        let describe = |task: &Arc<Task>| {
            let mut described = inventory_task(task);
            described.report.task_seq = 0;
            described.report.latest_state = TaskState::Running;
            described.last_status = None;
            described
        };
        let agent = self.cluster.state.agents().next().unwrap();
        let inventory = TakeInventory {
            agent: agent.id.clone(),
            epoch: agent.epoch,
            report_seq: agent.report_seq,
            tasks: self.tasks().iter().map(describe).collect(),
            continues_in_next_entry: false,
        };
        (self.cluster.state, self.catalog) = (backup, Catalog::default());
        self.commit(Command::ChangeCluster(ChangeCluster {
            from: ClusterId(1),
            to: ClusterId(2),
            index: 1,
        }));
        self.elect();
        self.commit(Command::TakeInventory(inventory));
    }

    /// Plans and commits a request of an unrestricted caller.
    pub fn request(&mut self, request: &Request) -> Result<ResponseSubject, Error> {
        self.request_as(&Unrestricted, request)
    }

    /// The same with these rights.
    pub fn request_as(
        &mut self,
        rights: &dyn Rights,
        request: &Request,
    ) -> Result<ResponseSubject, Error> {
        let Fixture { state, now, .. } = &self.cluster;
        let cx = Context {
            rights,
            limits: self.limits,
            ..context(state, *now, WallTime(now.0))
        };
        let plan = request.plan(&self.catalog, cx)?;
        if !plan.writes.is_empty() {
            self.commit(Command::WriteDocuments(WriteDocuments {
                writes: plan.writes,
            }));
        }
        Ok(plan.subject)
    }

    /// Submits a run as the principal `ann`.
    pub fn submit(&mut self, job: &str) -> RunKey {
        self.submit_as("ann", job)
    }

    /// Submits a run.
    pub fn submit_as(&mut self, principal: &str, job: &str) -> RunKey {
        match self
            .request_as(&Principal(principal), &submission(job))
            .unwrap()
        {
            ResponseSubject::Run(key) => key,
            other => panic!("{other:?}"),
        }
    }

    /// The commands of one round of the planner. `connected` are the frameworks that get offers.
    pub(crate) fn plan(&mut self, connected: &BTreeSet<FrameworkId>) -> Vec<Command> {
        self.catalog.advance(&self.cluster.state);
        self.cluster
            .plan(&self.catalog, self.engine.waiting(), connected)
    }

    /// Returns what the engine proposes.
    pub(crate) fn round(&mut self) -> Vec<Command> {
        let cluster = &mut self.cluster;
        self.catalog.advance(&cluster.state);
        cluster.planner.assign_offers_to_owners(&cluster.state);
        let wall = WallTime(cluster.now.0 + self.time_without_leader.0);
        let round = self.engine.round(Inputs {
            limits: self.limits,
            is_attached: &|agent| cluster.attached.contains(agent),
            assignments: cluster.planner.assignments(),
            ..inputs(&self.catalog, cluster.now, wall)
        });
        commands_for(&cluster.state, round)
    }

    /// The planner and the engine do all that they can do without news of the agent.
    pub fn settle(&mut self) {
        for _ in 0..200 {
            let commands = self.round();
            let has_work = !commands.is_empty();
            commands.into_iter().for_each(|it| self.commit(it));
            let plan = self.plan(&[JOBS.id(&self.cluster.state)].into());
            if !has_work && plan.is_empty() {
                return;
            }
            plan.into_iter().for_each(|it| self.commit(it));
        }
        panic!("the engine does not come to rest");
    }

    /// Time passes, and the engine runs.
    pub fn pass(&mut self, seconds: u64) {
        self.cluster.now += DurationMs::from_secs(seconds);
        // As the leader's probe, which carries the time.
        self.commit(Command::ExpireFilters(ExpireFilters));
        self.settle();
    }

    /// The tasks in the order of their launch.
    pub fn tasks(&self) -> Vec<Arc<Task>> {
        let mut tasks: Vec<_> = self.cluster.state.tasks().cloned().collect();
        tasks.sort_by_key(|it| it.generation);
        tasks
    }

    /// The job and index of each task.
    pub fn running(&self) -> Vec<String> {
        let ids = self
            .tasks()
            .into_iter()
            .filter_map(|it| RunKey::from_task_id(it.key.task.as_str()));
        ids.map(|(key, index, _)| format!("{}.{index}", key.job))
            .collect()
    }

    /// The agent reports a state of the oldest task.
    pub fn report(&mut self, state: TaskState, message: &str) {
        let status = TaskStatus {
            message: Some(message.to_owned()),
            timestamp: Some(self.cluster.now.0 as f64 / 1000.0),
            ..TaskStatus::default()
        };
        self.cluster.report_status(&self.tasks()[0], state, &status);
        self.settle();
    }

    /// The oldest task exits.
    pub fn exit(&mut self, status: u8) {
        let state = if status == 0 {
            TaskState::Finished
        } else {
            TaskState::Failed
        };
        self.report(state, &format!("Command exited with status {status}"));
    }

    /// The jobs as an unrestricted caller sees them.
    pub fn view(&self) -> View<'_> {
        view(&self.catalog, &self.cluster.state, &Unrestricted)
    }

    /// The status of a job that exists.
    pub fn status(&self, job: &str) -> JobStatus {
        self.view().job(&job_id(job)).unwrap()
    }

    /// The runs of a job, the oldest first.
    pub fn runs(&self, job: &str) -> Vec<Run> {
        let page = self.view().runs(&job_id(job), 0, usize::MAX).unwrap();
        page.runs.into_iter().rev().collect()
    }

    /// The states of a job's runs, the oldest first.
    pub fn states(&self, job: &str) -> Vec<RunState> {
        self.runs(job).iter().map(|it| it.state).collect()
    }

    /// The keys of all documents of jobs.
    pub fn documents(&self) -> Vec<String> {
        self.cluster
            .state
            .documents("jobs/")
            .map(|it| it.key.clone())
            .collect()
    }
}
