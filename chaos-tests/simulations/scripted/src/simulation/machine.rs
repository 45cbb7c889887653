//! A simulated machine with its ledger of processes and data, which no restore of the masters changes.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;

use bytes::Bytes;
use prost::Message as _;
use regency_jobs::RunKey;
use regency_leader_core::session::AttachRequest;
use regency_leader_core::session::message::Launch;
use regency_resources::{Resources, parse};
use regency_state::model::{AgentSpec, FrameworkSpec};
use regency_state::{ReportedUpdate, TaskSpec};
use regency_types::{AgentEpoch, BootId, TaskId, TaskState, Term, UpdateUuid, WallTime};
use regency_wire::abilities::{self, Ability};
use regency_wire::v1::TaskStatus;
use regency_wire::v1::task_status::Reason;

use super::definitions::{AppName, AppSpec, Footprint, JobKind, JobSpec, Program};
use crate::cluster::agent_info;

pub(super) const RESOURCES: &str = "cpus:4.5;mem:1000;disk:1000;ports:[8000-8099]";
const WHOLE_RESOURCES: &str = "cpus:4;mem:1000;disk:1000;ports:[8000-8099]";
/// The cpus of an agent that jobs can use.
pub(super) const WHOLE_CPUS: u64 = 4;
pub(super) const SELF_TEST_INTERVAL_MS: u64 = 10_000;
pub(super) const MEM: i64 = 1000;

/// The program of a process.
#[derive(Debug, Clone, Copy)]
pub(super) enum Workload {
    App(AppSpec),
    Job(JobSpec),
    /// One without a spec: a task of the outside framework, or of a damaged app.
    Outside,
}

/// A process, from its start until its end is acknowledged.
#[derive(Debug, Clone)]
pub(super) struct Process {
    /// Unique in a history, and ascending.
    pub(super) pid: u64,
    pub(super) launch: Launch,
    pub(super) spec: TaskSpec,
    pub(super) role: String,
    pub(super) framework: FrameworkSpec,
    pub(super) workload: Workload,
    pub(super) volume: Option<String>,
    pub(super) started: WallTime,
    pub(super) signalled: Option<WallTime>,
    pub(super) kill_reason: Option<Reason>,
    pub(super) state: TaskState,
    pub(super) healthy: Option<bool>,
    /// The updates that are not acknowledged.
    pub(super) updates: VecDeque<ReportedUpdate>,
    pub(super) n_acknowledged: u64,
    pub(super) acknowledged_status: Bytes,
    pub(super) is_report_due: bool,
}

impl Process {
    pub(super) fn is_alive(&self) -> bool {
        !self.state.is_terminal()
    }

    pub(super) fn app(&self) -> Option<AppSpec> {
        match self.workload {
            Workload::App(spec) => Some(spec),
            _ => None,
        }
    }

    pub(super) fn belongs_to(&self, app: AppName) -> bool {
        self.app().is_some_and(|it| it.name == app)
    }

    /// Whether it would answer a client.
    pub(super) fn is_serving(&self) -> bool {
        let works =
            |it: AppSpec| it.program == Program::Serves && self.healthy.unwrap_or(!it.has_check);
        self.is_alive() && self.signalled.is_none() && self.app().is_some_and(works)
    }

    /// Whether it has a status that no master can know yet.
    pub(super) fn has_unsent_status(&self) -> bool {
        self.is_report_due || self.updates.len() > 1
    }

    /// The content of its `$REGENCY_OUTPUT` that goes with an update.
    fn output(&self, state: TaskState) -> Option<String> {
        let (Workload::Job(job), TaskState::Finished) = (self.workload, state) else {
            return None;
        };
        let (run, ..) = RunKey::from_task_id(self.spec.task.as_str())?;
        Some(format!("{}={}\n", job.output_name()?, run.id))
    }

    /// As in a real agent, a success is not reported ahead of its outputs.
    pub(super) fn reported_state(&self) -> TaskState {
        match self.updates.len() > 1 && self.output(self.state).is_some() {
            true => TaskState::Running,
            false => self.state,
        }
    }

    pub(super) fn update(&mut self, state: TaskState, reason: Option<Reason>, wall: WallTime) {
        let mut status = TaskStatus {
            healthy: self.healthy.filter(|_| state == TaskState::Running),
            timestamp: Some(wall.0 as f64 / 1000.0),
            data: self.output(state).map(Into::into),
            reason: reason.map(Into::into),
            ..TaskStatus::default()
        };
        status.set_state(state.into());
        let number = self.n_acknowledged + self.updates.len() as u64;
        self.updates.push_back(ReportedUpdate {
            uuid: UpdateUuid(u128::from(self.pid) << 64 | u128::from(number)),
            state,
            status: status.encode_to_vec().into(),
        });
        self.state = state;
        self.is_report_due = true;
    }

    /// Lets it run until `wall`. Returns what has happened to it.
    pub(super) fn advance(&mut self, wall: WallTime) -> Option<&'static str> {
        let footprint = match self.workload {
            Workload::App(app) => app.footprint,
            Workload::Job(job) => job.footprint,
            Workload::Outside => Footprint::SMALL,
        };
        let stop_ms = footprint.stop_seconds * 1000;
        let (state, event) = match self.workload {
            _ if !self.is_alive() => return None,
            _ if self.signalled.is_some_and(|it| it.0 + stop_ms <= wall.0) => {
                (TaskState::Killed, "ends")
            }
            Workload::App(app) if app.program == Program::Crashes => (TaskState::Failed, "crashes"),
            Workload::App(app) if app.has_check && self.healthy.is_none() => {
                let passes = app.program == Program::Serves;
                self.healthy = Some(passes);
                (
                    TaskState::Running,
                    if passes { "is healthy" } else { "is unhealthy" },
                )
            }
            Workload::Job(job) if self.started.0 + job.seconds * 1000 <= wall.0 => match job.kind {
                JobKind::Migration {
                    succeeds: false, ..
                } => (TaskState::Failed, "fails"),
                _ => (TaskState::Finished, "succeeds"),
            },
            _ => return None,
        };
        self.update(
            state,
            self.kill_reason.filter(|_| state == TaskState::Killed),
            wall,
        );
        Some(event)
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.workload {
            Workload::App(app) => write!(
                f,
                "process {} ({} release {})",
                self.pid, app.name, app.release
            ),
            _ => write!(f, "process {} ({})", self.pid, self.spec.task),
        }
    }
}

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) name: String,
    /// Whether the machine program has created it.
    pub(super) is_rented: bool,
    pub(super) is_on: bool,
    pub(super) is_cut_off: bool,
    /// While it is sick, the time from which its agent reports a fault.
    pub(super) reports_fault_from: Option<WallTime>,
    /// Whether an operator has declared it gone.
    pub(super) is_marked_gone: bool,
    /// Whether an operator has named it to be destroyed.
    pub(super) has_destroy_order: bool,
    /// Its agent does not try to attach before this time.
    pub(super) attaches_at: WallTime,
    /// When it last attached, and so reported what had ended before.
    pub(super) last_attached: WallTime,
    /// The launches that it has dropped while it was sick.
    pub(super) dropped: Vec<(TaskId, WallTime)>,
    /// The identity and the cursors of its agent.
    pub(super) checkpoint: AttachRequest,
    pub(super) processes: Vec<Process>,
    /// The persistent volumes that a process has written to, by id.
    pub(super) volumes: BTreeSet<String>,
    /// Its reservations and volumes, as the masters last sent them.
    pub(super) reservations: Option<Resources>,
}

impl Machine {
    pub(super) fn new(name: String, attributes: &str, epoch: AgentEpoch) -> Self {
        let mut spec = AgentSpec {
            info: agent_info(attributes).into(),
            hostname: name.clone(),
            address: format!("{name}:5051"),
            total: parse::resources(RESOURCES, "*").unwrap(),
            version: String::new(),
            abilities: abilities::to_names(&Ability::ALL.into()),
        };
        spec.set_discovery(Some(&[]));
        Self {
            name,
            is_rented: false,
            is_on: true,
            is_cut_off: false,
            reports_fault_from: None,
            is_marked_gone: false,
            has_destroy_order: false,
            attaches_at: WallTime(0),
            last_attached: WallTime(0),
            dropped: Vec::new(),
            checkpoint: empty_checkpoint(spec, epoch),
            processes: Vec::new(),
            volumes: BTreeSet::new(),
            reservations: None,
        }
    }

    /// Takes away the half cpu that no job can use. Guarantees are kept as sums, in which two halves count as one.
    pub(super) fn keep_whole_cpus(&mut self) {
        self.checkpoint.spec.total = parse::resources(WHOLE_RESOURCES, "*").unwrap();
    }

    pub(super) const fn is_sick(&self) -> bool {
        self.reports_fault_from.is_some()
    }

    pub(super) fn faults(&self, wall: WallTime) -> Vec<String> {
        let noticed = self.reports_fault_from.filter(|it| *it <= wall);
        Vec::from_iter(noticed.map(|_| "no-processes".to_owned()))
    }

    pub(super) fn alive(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter().filter(|it| it.is_alive())
    }

    pub(super) fn power_off(&mut self, wall: WallTime) {
        self.is_on = false;
        self.checkpoint.boot.0 += 1;
        for process in self.processes.iter_mut().filter(|it| it.is_alive()) {
            process.update(TaskState::Failed, Some(Reason::ExecutorTerminated), wall);
        }
    }

    pub(super) fn erase_disk(&mut self, epoch: AgentEpoch) {
        self.checkpoint = empty_checkpoint(self.checkpoint.spec.clone(), epoch);
        self.is_marked_gone = false;
        self.processes.clear();
        self.volumes.clear();
        self.reservations = None;
    }
}

fn empty_checkpoint(spec: AgentSpec, epoch: AgentEpoch) -> AttachRequest {
    AttachRequest {
        cluster: None,
        agent: None,
        epoch,
        boot: BootId(1),
        highest_term: Term(0),
        spec,
        has_domain: false,
        report_seq: 0,
        command_seq: 0,
        digest: None,
    }
}

/// The ids of the persistent volumes among these resources.
pub(super) fn volume_ids(resources: &Resources) -> impl Iterator<Item = &String> {
    resources
        .iter()
        .filter_map(|(key, _)| Some(&key.disk.as_ref()?.persistence.as_ref()?.id))
}
