//! The ends of instances and rollouts between two catalogs, for counters and the log.

use std::sync::Arc;

use prost::Message as _;
use regency_state::differences;
use regency_types::TaskState;
use regency_wire::v1::TaskStatus;
use regency_wire::v1::task_status::Reason;
use regency_workload::framework;

use crate::{Action, Catalog, Deployment, Instance, PathId};

/// Why an instance has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EndCause {
    /// It was killed on request, as by an upgrade or a drain.
    Stopped,
    /// Its command has failed.
    Failed,
    /// Its command has succeeded, which an app is not meant to do.
    Exited,
    /// It has exceeded its memory.
    Memory,
    /// It was killed for its health check.
    HealthCheck,
    /// Its command never began.
    Launch,
    /// It has ended with its agent.
    Lost,
}

impl EndCause {
    /// In the order of the variants.
    pub const NAMES: [&str; 7] = [
        "stopped",
        "failed",
        "exited",
        "memory",
        "health_check",
        "launch",
        "lost",
    ];
}

/// How the start, upgrade or restart of an app has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RolloutOutcome {
    /// Its instances serve.
    Succeeded,
    /// A user has replaced, cancelled or undone it.
    Abandoned,
    /// It has failed, and was rolled back automatically.
    RolledBack,
}

impl RolloutOutcome {
    /// In the order of the variants.
    pub const NAMES: [&str; 3] = ["succeeded", "abandoned", "rolled_back"];
}

/// The end of the part of a deployment that starts or replaces the instances of one app.
#[derive(Debug)]
pub struct RolloutEnd<'a> {
    /// It has ended.
    pub deployment: &'a Deployment,
    /// One of its apps.
    pub app: &'a PathId,
    /// The result for that app.
    pub outcome: RolloutOutcome,
}

impl Instance {
    /// The kind of the end of an instance that has ended.
    #[must_use]
    pub fn end_cause(&self) -> EndCause {
        let status = TaskStatus::decode(self.task.status.clone()).unwrap_or_default();
        match self.task.state {
            _ if status.reason == Some(Reason::ContainerLimitationMemory.into()) => {
                EndCause::Memory
            }
            _ if self.task.kill.is_some() => EndCause::Stopped,
            _ if self.has_failed_to_launch() => EndCause::Launch,
            TaskState::Killed if self.has_crashed() => EndCause::HealthCheck,
            TaskState::Killed => EndCause::Stopped,
            TaskState::Finished => EndCause::Exited,
            TaskState::Failed => EndCause::Failed,
            TaskState::Error => EndCause::Launch,
            _ => EndCause::Lost,
        }
    }
}

impl Catalog {
    /// The instances whose tasks have completed since an earlier catalog, as far as the state still has them.
    #[must_use]
    pub fn instances_ended_since(&self, before: &Self) -> Vec<Arc<Instance>> {
        let completed = framework::SERVICES.completed_since(&before.state, &self.state);
        let ended = completed.filter_map(|task| {
            // An agent that is gone has taken its host name with it.
            let has_host = self.hosts.get(&task.agent).is_some();
            if has_host { self } else { before }.instance_from_task(task)
        });
        ended.collect()
    }

    /// The rollouts that have ended since an earlier catalog.
    #[must_use]
    pub fn rollouts_ended_since<'a>(&'a self, before: &'a Self) -> Vec<RolloutEnd<'a>> {
        let ended = differences(&before.deployments, &self.deployments)
            .filter(|it| it.before.is_none_or(|old| old.end.is_none()))
            .filter_map(|it| Some((it.after?, it.after?.end.as_ref()?)));
        let ends = ended.flat_map(|(deployment, end)| {
            let changes = deployment.changes.iter();
            let rollouts =
                changes.filter(|it| matches!(it.action, Action::Start | Action::Restart));
            rollouts.map(move |change| {
                let newest = self.definition(&change.app);
                let outcome = match &end.failure {
                    None if change.successor.is_none() => RolloutOutcome::Succeeded,
                    Some(_) if newest.is_some_and(|it| it.rollback_reason == end.failure) => {
                        RolloutOutcome::RolledBack
                    }
                    _ => RolloutOutcome::Abandoned,
                };
                RolloutEnd {
                    deployment,
                    app: &change.app,
                    outcome,
                }
            })
        });
        ends.collect()
    }
}
