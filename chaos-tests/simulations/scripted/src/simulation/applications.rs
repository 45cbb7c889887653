//! Whole applications in a history: their fields, the leader's runs of `beforeDeploy`, and the stored progress of rollouts.

use regency_jobs::request::AppJobs;
use regency_services::view::bodies::RolloutGate;
use regency_services::{Service, before_deploy};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::definitions::{AppName, AppSpec, Footprint, JobKind, JobSpec};
use super::machine::{Machine, Workload};
use super::masters::Proposer;
use super::world::World;
use crate::job_engine;

/// Added to the release of an app, it gives that of its migration.
pub(super) const MIGRATION_RELEASE: u64 = 1_000_000;
const PROMOTION_SECONDS: u64 = 40;

/// The fields of a whole application in one version of an app.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ApplicationFields {
    pub(super) migration: Option<Migration>,
    /// 0 without a canary.
    pub(super) n_canaries: usize,
    pub(super) promotes_itself: bool,
    /// Whether it has a file, an `init` step, and a sidecar with half of its cpus.
    pub(super) has_members: bool,
    /// Whether the exporter or the database needs a whole cpu, and so may find no room.
    pub(super) is_large: bool,
}

/// The command of `beforeDeploy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Migration {
    pub(super) seconds: u64,
    pub(super) succeeds: bool,
}

impl AppSpec {
    pub(super) fn fields(&self) -> ApplicationFields {
        self.application.unwrap_or_default()
    }

    /// Thousandths of a cpu for one instance. The small ones fit into the half cpu that all others leave of an agent.
    pub(super) fn millicpus(&self) -> i64 {
        match self.name {
            AppName::Db if !self.fields().is_large => 100,
            AppName::Exporter if !self.fields().is_large => 200,
            _ => 1000,
        }
    }

    /// Its canaries as an app of their own.
    pub(super) fn canaries(self) -> Self {
        Self {
            instances: self.instances.min(self.fields().n_canaries),
            ..self
        }
    }

    /// The job of its `beforeDeploy`.
    pub(super) fn migration_job(&self) -> Option<JobSpec> {
        let migration = self.fields().migration?;
        Some(JobSpec {
            kind: JobKind::Migration {
                app: self.name,
                succeeds: migration.succeeds,
            },
            release: self.release + MIGRATION_RELEASE,
            has_own_id: false,
            cpus: 1,
            n_tasks: 1,
            seconds: migration.seconds,
            retries: 0,
            priority: 100,
            pool: Some(self.pool),
            second_pool: None,
            bid: None,
            is_preemptible: false,
            replaces_unreachable: false,
            footprint: Footprint::SMALL,
        })
    }

    /// As the command line does, it sends `null` for those that it lacks.
    pub(super) fn add_application_fields(&self, app: &mut Value) {
        let Some(fields) = self.application else {
            return;
        };
        let cpus = self.millicpus() as f64 / if fields.has_members { 2000.0 } else { 1000.0 };
        let with_members = |member: Value| json!(fields.has_members.then_some([member]));
        let mem = self.footprint.mem / if fields.has_members { 2 } else { 1 };
        app["cpus"] = json!(cpus);
        app["mem"] = json!(mem);
        app["files"] =
            with_members(json!({"path": "app.conf", "text": "host ${HOST}", "expand": true}));
        app["init"] = with_members(json!({"name": "unpack", "cmd": "true"}));
        app["sidecars"] =
            with_members(json!({"name": "shipper", "cmd": "true", "cpus": cpus, "mem": mem}));
        app["beforeDeploy"] = json!(
            self.migration_job()
                .map(|job| json!({"args": [job.release.to_string()], "cpus": job.cpus, "mem": job.footprint.mem}))
        );
        let delay = fields.promotes_itself.then_some(PROMOTION_SECONDS);
        app["canary"] = json!(
            (fields.n_canaries > 0)
                .then(|| json!({"instances": fields.n_canaries, "promoteAfterSeconds": delay}))
        );
    }
}

impl World {
    /// Like a master, it takes turns with both engines. A leader may die before its entry is committed.
    pub(super) fn run_before_deploy(&mut self) {
        if !self.begin_round(Proposer::Services) || !self.begin_round(Proposer::Jobs) {
            return;
        }
        let masters = &self.masters;
        let jobs = AppJobs {
            catalog: &masters.jobs,
            cx: job_engine::context(&masters.state, masters.now, self.wall),
        };
        if let Some(writes) = before_deploy::next_writes(&masters.apps, &jobs, masters.now) {
            self.log_effect(format_args!("a step of beforeDeploy is proposed"));
            let command =
                regency_state::Command::WriteDocuments(regency_state::WriteDocuments { writes });
            self.propose(Proposer::Services, vec![command]);
        }
    }

    pub(super) fn service(&self, name: AppName) -> Option<&Service> {
        self.masters.apps.service(name.id())
    }

    /// The stored gate of an app.
    pub(super) fn gate(&self, name: AppName) -> Option<RolloutGate> {
        self.service(name)?.gate()
    }

    pub(super) fn has_failed_gate(&self, name: AppName) -> bool {
        matches!(
            self.gate(name),
            Some(RolloutGate::BeforeDeployFailed | RolloutGate::Halted)
        )
    }

    pub(super) fn is_at_canary(&self, name: AppName) -> bool {
        matches!(
            self.gate(name),
            Some(RolloutGate::CanaryStarting | RolloutGate::CanaryServing)
        )
    }

    /// The stored old version of an app, with the count that `docs/workloads/rollouts.md` promises for it.
    pub(super) fn old_version(&self, name: AppName) -> Option<AppSpec> {
        let old = self.service(name)?.fallback()?;
        let Workload::App(spec) = self.releases[old.app.cmd.as_ref()?] else {
            return None;
        };
        let wanted = self.wanted(name)?;
        let instances = match self.gate(name) {
            _ if name == AppName::Exporter => wanted.instances,
            Some(_) => old.app.instances as usize,
            None => wanted.serving_min().min(old.app.instances as usize),
        };
        Some(AppSpec { instances, ..spec })
    }

    /// The version whose strategy protects the serving instances of an app.
    pub(super) fn version_in_force(&self, name: AppName) -> Option<AppSpec> {
        self.gate(name)
            .and_then(|_| self.old_version(name))
            .or_else(|| self.wanted(name))
    }

    /// Whether the masters may give a machine new instances.
    pub(super) fn is_open(&self, machine: &Machine) -> bool {
        self.agent(machine)
            .is_some_and(|it| it.is_active() && it.evacuation.is_none())
    }
}
