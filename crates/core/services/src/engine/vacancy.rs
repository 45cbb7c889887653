//! Vacancies: the resources that an app's ending instances free on their agents.
//!
//! In each round, the service engine makes a `Demand` for an app: its request to launch instances. The demand names
//! the app's vacancies, and the planner keeps these for the app, so that nothing takes them before the successors
//! launch. It also names the persistent volumes that the ending instances will leave to their successors.
//!
//! An ended task leaves the replicated state once its last update is acknowledged, which may be before its successor
//! launches. Each demand therefore carries over the unfilled vacancies of the previous round's demand.
//!
//! The engine does not track which launch fills which vacancy. It assumes that launches fill the list from the front,
//! where the carried-over vacancies are. A list that is too long is also shortened from the front.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_state::State;
use regency_state::model::Task;
use regency_types::{ClusterTime, DurationMs};

use super::directives::DeploymentDirectives;
use super::{Demand, RoundInputs};
use crate::instance::instance_id_of_task;
use crate::volume::{Ownership, VolumeSet};
use crate::{Instance, Service};

/// How long a vacancy outlives its task. The planner needs only its next pass to set its resources aside.
const VACANCY_LIFE: DurationMs = DurationMs::from_secs(10);
/// Most vacancies that a demand names for each instance that it lacks.
const CHOICES_PER_INSTANCE: usize = 4;

/// A task that is being killed or has just ended, and has no successor yet.
#[derive(Debug, Clone)]
pub(super) struct Vacancy {
    pub(super) task: Arc<Task>,
    expires_at: ClusterTime,
    /// Whether this round is the first to list the vacancy. The planner has not seen such a vacancy yet, so the
    /// launches of this round cannot fill it.
    is_new: bool,
}

impl Demand {
    /// Sets the vacancies of this demand, and the volumes that they free. Also renews the hash by which the planner
    /// notices a changed demand. `previous` is the same demand in the round before.
    pub(super) fn add_vacancies(
        &mut self,
        inputs: RoundInputs<'_>,
        directives: &DeploymentDirectives<'_>,
        service: &Service,
        previous: Option<&Self>,
    ) {
        let mut vacancies = self.all_vacancies(inputs, service, previous);
        if let Some(agents) = &self.only_on_agents {
            vacancies.retain(|it| agents.contains(&it.task.agent));
        }
        // The planner gets several vacancies to choose from, unless volumes fix the agents.
        let vacancies_max = if self.definition.app.has_persistent_volumes() {
            self.n_lacking
        } else {
            self.n_lacking.saturating_mul(CHOICES_PER_INSTANCE)
        };
        self.vacancies = best_vacancies(vacancies, vacancies_max, &inputs.catalog.state);
        if self.definition.app.has_persistent_volumes() {
            self.returning_volumes = self.volumes_of_ending_tasks(directives, service);
        }
        self.shape_digest = self.compute_shape_digest(service);
    }

    /// The vacancies carried over from `previous`, then those of the instances that are ending.
    fn all_vacancies(
        &self,
        inputs: RoundInputs<'_>,
        service: &Service,
        previous: Option<&Self>,
    ) -> Vec<Vacancy> {
        let mut vacancies =
            previous.map_or_else(Vec::new, |it| vacancies_to_carry_over(it, inputs, service));
        // A generation is the unique number of a task's launch.
        let known_generations: BTreeSet<_> = previous
            .iter()
            .flat_map(|it| &it.vacancies)
            .map(|it| it.task.generation)
            .collect();
        for instance in service.instances.values() {
            // During an upgrade, the old and the new version may each have a demand. `inherits_resources_of` selects
            // the instances that leave their resources to this one.
            if is_ending(instance) && self.inherits_resources_of.contains(instance) {
                vacancies.push(Vacancy {
                    task: Arc::clone(&instance.task),
                    expires_at: inputs.now + VACANCY_LIFE,
                    is_new: !known_generations.contains(&instance.task.generation),
                });
            }
        }
        vacancies
    }

    /// The persistent volumes that are about to become free for successors: those of the vacancies, and those of
    /// `self.predecessor`, the serving instance that is stopped next.
    fn volumes_of_ending_tasks(
        &self,
        directives: &DeploymentDirectives<'_>,
        service: &Service,
    ) -> Vec<Arc<VolumeSet>> {
        let vacating = self.vacancies.iter().map(|it| &it.task);
        let tasks = vacating.chain(&self.predecessor);
        // Once a task has left the state, its volumes are already free, so only the tasks in the state matter here.
        let tasks = tasks.filter(|it| service.instances.contains_key(&it.key.task));
        let instance_ids: Vec<&str> = tasks.map(|it| instance_id_of_task(&it.key.task)).collect();
        let sets = service.volumes.values().filter(|set| {
            let belongs_to_ending_instance = instance_ids.contains(&set.instance.as_str());
            // The demand lists free volumes separately, and must not name a volume twice.
            let is_listed_as_free = || self.idle_volumes.contains(set);
            // A user can kill an instance and have its volumes destroyed (wiped). The app then no longer owns them.
            belongs_to_ending_instance
                && !is_listed_as_free()
                && service.ownership(set, &directives.wiped_instances) == Ownership::Owned
        });
        sets.cloned().collect()
    }

    /// Returns the vacancies that remain after `n_launched` launches. Each launch is assumed to have filled the first
    /// remaining vacancy that the planner knew, so new vacancies always remain.
    pub(super) fn open_vacancies(&self, n_launched: usize) -> impl Iterator<Item = &Vacancy> {
        let known_to_planner = self.vacancies.iter().filter(|it| !it.is_new);
        // An app with `everyAgent` names its agents. Its launch on one agent fills no vacancy on another.
        let n_filled = if self.only_on_agents.is_some() {
            0
        } else {
            n_launched
        };
        known_to_planner
            .skip(n_filled)
            .chain(self.vacancies.iter().filter(|it| it.is_new))
    }
}

/// Returns the vacancies of the previous round's demand that are neither filled nor expired, and whose tasks have left
/// the state. Tasks that are still in the state need not be carried over, because `all_vacancies` finds them again.
fn vacancies_to_carry_over(
    previous: &Demand,
    inputs: RoundInputs<'_>,
    service: &Service,
) -> Vec<Vacancy> {
    // These are the instances that were launched since that demand was made.
    let n_launched = previous.n_launched_since(inputs.catalog);
    previous
        .open_vacancies(n_launched)
        .filter(|it| inputs.now < it.expires_at)
        .filter(|it| !service.instances.contains_key(&it.task.key.task))
        .map(|it| Vacancy {
            is_new: false,
            ..it.clone()
        })
        .collect()
}

/// Whether an instance has ended, or is being killed on a reachable agent.
fn is_ending(instance: &Instance) -> bool {
    // An instance is live until its task ends, but active only until its kill begins.
    let is_being_killed = instance.is_live_and_reachable() && !instance.is_active();
    instance.task.is_terminal() || is_being_killed
}

/// Up to `n_max` of the vacancies. Those on active agents are preferred, and then those later in the list.
fn best_vacancies(mut vacancies: Vec<Vacancy>, n_max: usize, state: &State) -> Vec<Vacancy> {
    // The stable sort moves the preferred vacancies to the end, which is the part that is kept.
    vacancies.sort_by_key(|vacancy| {
        let agent = state.agent(&vacancy.task.agent);
        agent.is_some_and(|it| it.is_active())
    });
    let n_dropped = vacancies.len().saturating_sub(n_max);
    vacancies.split_off(n_dropped)
}
