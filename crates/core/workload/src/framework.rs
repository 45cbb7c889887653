//! The identities of the built-in frameworks: names, ids and `FrameworkInfo`.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_state::State;
use regency_state::model::{Framework, Task};
use regency_types::FrameworkId;
use regency_wire::v1::FrameworkInfo;
use regency_wire::v1::framework_info::Capability;
use regency_wire::v1::framework_info::capability::Type;

/// The user of tasks that name none. An agent that is not root runs them as itself.
pub const USER: &str = "root";
/// The failover timeout of built-in frameworks: a hundred years.
pub const FAILOVER_TIMEOUT_SECS: u32 = 100 * 365 * 24 * 3600;

/// The framework that runs the instances of all apps.
pub const SERVICES: BuiltinFramework = BuiltinFramework {
    name: "marathon",
    id_prefix: FrameworkId::SERVICES_PREFIX,
};
/// The framework that runs the attempts of all jobs.
pub const JOBS: BuiltinFramework = BuiltinFramework {
    name: "metronome",
    id_prefix: FrameworkId::JOBS_PREFIX,
};

/// Whether this is an id of a built-in framework, which no other framework may subscribe with.
#[must_use]
pub fn is_builtin_id(id: &str) -> bool {
    SERVICES.has_id(id) || JOBS.has_id(id)
}

/// A framework that runs in the leading master.
#[derive(Debug, Clone, Copy)]
pub struct BuiltinFramework {
    /// Its name, which mesos-dns and similar tools make part of host names.
    pub name: &'static str,
    id_prefix: &'static str,
}

impl BuiltinFramework {
    fn sequence_number(&self, id: &str) -> Option<u32> {
        id.strip_prefix(self.id_prefix)?.parse().ok()
    }

    /// Whether this is one of its ids.
    #[must_use]
    pub fn has_id(&self, id: &str) -> bool {
        self.sequence_number(id).is_some()
    }

    /// Its record, from its first subscription until a teardown.
    #[must_use]
    pub fn current<'a>(&self, state: &'a State) -> Option<&'a Arc<Framework>> {
        state
            .frameworks()
            .rfind(|framework| self.has_id(framework.id.as_str()))
    }

    /// Its tasks that completed between two states, as far as the later one has them, the oldest first.
    pub fn completed_since<'a>(
        &self,
        before: &State,
        after: &'a State,
    ) -> std::vec::IntoIter<&'a Arc<Task>> {
        let mut completed = Vec::new();
        if let Some(framework) = self.current(after) {
            // Completed tasks are appended, so the new ones follow the last that `before` had. A generation identifies
            // one launch, even if its task id is used again.
            let earlier = before.framework(&framework.id);
            let last = earlier.and_then(|it| it.completed_tasks.back());
            let is_new = |task: &&Arc<Task>| last.is_none_or(|it| it.generation != task.generation);
            completed.extend(framework.completed_tasks.iter().rev().take_while(is_new));
        }
        completed.reverse();
        completed.into_iter()
    }

    /// The id to subscribe with: the current id, or after a teardown the id with the next sequence number.
    #[must_use]
    pub fn id(&self, state: &State) -> FrameworkId {
        if let Some(framework) = self.current(state) {
            return framework.id.clone();
        }
        let ended = state.completed_frameworks();
        let last = ended
            .filter_map(|ended| self.sequence_number(ended.framework.id.as_str()))
            .max();
        let next = last.unwrap_or(0).wrapping_add(1);
        FrameworkId::new(format!("{}{next}", self.id_prefix))
            .expect("letters, digits and hyphens are an id")
    }

    /// Builds the `FrameworkInfo` to subscribe with.
    #[must_use]
    pub fn info(&self, id: &FrameworkId, roles: &BTreeSet<String>) -> FrameworkInfo {
        let capabilities = [
            Type::GpuResources,
            Type::MultiRole,
            Type::PartitionAware,
            Type::RegionAware,
            Type::ReservationRefinement,
            Type::TaskKillingState,
        ];
        let capability = |kind| Capability {
            r#type: Some(kind as i32),
        };
        FrameworkInfo {
            id: Some(id.into()),
            name: self.name.to_owned(),
            user: USER.to_owned(),
            roles: roles.iter().cloned().collect(),
            checkpoint: Some(true),
            failover_timeout: Some(FAILOVER_TIMEOUT_SECS.into()),
            capabilities: capabilities.map(capability).into(),
            ..FrameworkInfo::default()
        }
    }
}
