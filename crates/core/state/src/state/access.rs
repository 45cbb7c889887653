//! Accessors of [`State`] for access control: the audit trail, owners of ids, and a copy filtered by visibility.

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use regency_types::{FrameworkId, TaskKey};

use crate::model::{Agent, AuditRecord, CompletedFramework, Executor, Framework, OwnedId, Task};
use crate::state::State;

/// The filter that selects the records which [`State::filtered`] keeps. Each method returns whether its subject is
/// visible.
pub trait Visibility {
    /// A framework. If it is hidden, so are its tasks, executors, offers and operations.
    fn framework(&self, framework: &Framework) -> bool;
    /// A task of a visible framework, with its executor while that runs.
    fn task(&self, framework: &Framework, task: &Task, executor: Option<&Arc<Executor>>) -> bool;
    /// An executor of a visible framework.
    fn executor(&self, framework: &Framework, executor: &Executor) -> bool;
    /// Quota, weight and reservations of a role.
    fn role(&self, role: &str) -> bool;
    /// The windows of the maintenance schedule.
    fn maintenance_schedule(&self) -> bool;
    /// The machines that are down or going to be.
    fn maintenance_status(&self) -> bool;
}

impl State {
    /// The latest changes by operators, the oldest first.
    pub fn audit_trail(&self) -> impl DoubleEndedIterator<Item = &Arc<AuditRecord>> {
        self.audit_trail.iter()
    }

    /// Returns the only principal that may use this id, if known: the one that a framework names, or else the first
    /// that authenticated for the id.
    #[must_use]
    pub fn owner(&self, owned: &OwnedId) -> Option<&str> {
        let named = match owned {
            OwnedId::Framework(id) => self.framework(id)?.spec.principal.as_deref(),
            OwnedId::Agent(_) => None,
        };
        named
            .filter(|name| !name.is_empty())
            .or_else(|| self.owners.get(owned).map(String::as_str))
    }

    /// Returns a copy with only the visible records. It is for display only, because its sums of resources no
    /// longer match its records. Costs O(size of the state).
    #[must_use]
    pub fn filtered(&self, visible: &impl Visibility) -> Self {
        let mut view = self.clone();
        let visible_frameworks =
            filter_values(&self.frameworks, |framework| visible.framework(framework));
        view.tasks = filter_values(&self.tasks, |task| {
            visible_frameworks
                .get(&task.key.framework)
                .is_some_and(|framework| visible.task(framework, task, self.executor_of(task)))
        });
        view.offers = filter_values(&self.offers, |offer| {
            visible_frameworks.contains_key(&offer.framework)
        });
        view.inverse_offers = filter_values(&self.inverse_offers, |offer| {
            visible_frameworks.contains_key(&offer.framework)
        });
        view.operations = filter_values(&self.operations, |operation| {
            visible_frameworks.contains_key(&operation.key.framework)
        });
        view.claims = filter_values(&self.claims, |claim| visible.role(&claim.role));
        view.role_configs = filter_values(&self.role_configs, |config| visible.role(&config.role));
        view.completed_frameworks = self.visible_completed_frameworks(&view, visible);
        view.frameworks = OrdMap::new();
        for framework in visible_frameworks.values() {
            let copy = self.without_hidden_tasks(framework, &view, visible);
            view.frameworks.insert(copy.id.clone(), Arc::new(copy));
        }
        // Every agent stays visible, but loses its hidden tasks, executors and reservations.
        for (id, agent) in &self.agents {
            let agent = filter_agent(agent, &visible_frameworks, &view.tasks, visible);
            view.agents.insert(id.clone(), Arc::new(agent));
        }
        view.indexes = super::indexes::Indexes::from_state(&view);
        if !visible.maintenance_schedule() {
            view.maintenance_windows = Vector::new();
        }
        if !visible.maintenance_status() {
            view.scheduled_machines = OrdMap::new();
        }
        view
    }

    fn visible_completed_frameworks(
        &self,
        view: &Self,
        visible: &impl Visibility,
    ) -> Vector<Arc<CompletedFramework>> {
        self.completed_frameworks
            .iter()
            .filter(|ended| visible.framework(&ended.framework))
            .map(|ended| CompletedFramework {
                framework: self.without_hidden_tasks(&ended.framework, view, visible),
                unregistered: ended.unregistered,
            })
            .map(Arc::new)
            .collect()
    }

    /// Copies a framework for `view`, whose tasks are filtered already.
    fn without_hidden_tasks(
        &self,
        framework: &Framework,
        view: &Self,
        visible: &impl Visibility,
    ) -> Framework {
        let mut copy = framework.clone();
        copy.tasks = view
            .tasks_of(framework)
            .map(|task| task.key.task.clone())
            .collect();
        copy.completed_tasks = framework
            .completed_tasks
            .iter()
            .filter(|task| visible.task(framework, task, self.executor_of(task)))
            .cloned()
            .collect();
        copy
    }
}

/// Copies an agent without its hidden tasks, executors and reservations.
fn filter_agent(
    agent: &Agent,
    visible_frameworks: &OrdMap<FrameworkId, Arc<Framework>>,
    visible_tasks: &OrdMap<TaskKey, Arc<Task>>,
    visible: &impl Visibility,
) -> Agent {
    let mut agent = agent.clone();
    agent.tasks = agent
        .tasks
        .iter()
        .filter(|key| visible_tasks.contains_key(*key))
        .cloned()
        .collect();
    agent.executors = filter_values(&agent.executors, |executor| {
        visible_frameworks
            .get(&executor.key.framework)
            .is_some_and(|framework| visible.executor(framework, executor))
    });
    hide_reservations(&mut agent, visible);
    agent
}

/// Removes the resources that are reserved for hidden roles from all of the agent's sums.
fn hide_reservations(agent: &mut Agent, visible: &impl Visibility) {
    for resources in [
        &mut agent.total,
        &mut agent.spec.total,
        &mut agent.checkpointed,
        &mut agent.allocated,
        &mut agent.offered,
    ] {
        *resources = resources.filter(|entry| {
            entry
                .key
                .reserved_role()
                .is_none_or(|role| visible.role(role))
        });
    }
}

fn filter_values<K: Ord + Clone, V>(
    all: &OrdMap<K, Arc<V>>,
    keep: impl Fn(&V) -> bool,
) -> OrdMap<K, Arc<V>> {
    let kept = all.iter().filter(|(_, value)| keep(value));
    kept.map(|(key, value)| (key.clone(), Arc::clone(value)))
        .collect()
}
