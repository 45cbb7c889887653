//! The demand of an app: the instances that it lacks, and the reason why they are not launched, if there is one.
//!
//! The engine makes its demands again in each round. The planner reads them, finds resources (*room*) on agents, and has
//! those offered to the app.
//!
//! Not every missing instance can be launched right away, so a demand has several counts. In the table, each count is a
//! part of the one above it. The example is an app that lacks 5 instances, whose upgrade strategy allows only 3 more to
//! exist, and that is backing off after a failure:
//!
//! | number | value | meaning |
//! |---|---|---|
//! | `n_lacking` | 5 | all missing instances; the planner may keep the room of ending ones for them |
//! | `count` | 3 | those that need not wait for the end of another instance |
//! | `n_launchable()` | 3 | those that are launched on offers which the app already has |
//! | `n_requested()` | 0 | those for which it asks for new offers; 3 once the backoff ends |
//!
//! The number that is reported to users and to the scaler is `n_wanted()`. It normally equals `count`.

use std::sync::Arc;

use imbl::OrdSet;
use regency_state::model::Task;
use regency_types::{AgentId, ClusterTime, Generation, WallTime};

use super::vacancy::Vacancy;
use crate::rollout::InstanceScope;
use crate::volume::VolumeSet;
use crate::{AcceptedRoles, Catalog, Definition, PathId};

/// Instances that an app lacks.
#[derive(Debug, Clone)]
pub struct Demand {
    // What to launch, and when.
    /// The definition to launch.
    pub definition: Arc<Definition>,
    /// The number of instances that the app lacks, including those that must wait for the end of others.
    pub(super) n_lacking: usize,
    /// The number of lacking instances that need not wait for the end of another. A `hold` may still delay them.
    pub count: usize,
    /// Since when this leader has seen the app lack instances.
    pub since: WallTime,
    /// The reason for which no offers are requested, if any.
    pub hold: Option<LaunchHold>,
    /// Whether it replaces ended instances with the old version, during an upgrade whose new version cannot take over
    /// yet. The app may have a second demand, for the new version.
    pub is_fallback: bool,
    /// Whether it launches and stops nothing in this round, because the engine's writes about the app must be
    /// committed first.
    pub(super) awaits_document_writes: bool,
    /// The number of the cluster's latest launch when the instances were counted. Later launches reduce the demand.
    pub(super) generation_when_counted: Generation,

    // Where the new instances may run.
    /// With `everyAgent`, the agents that it is for.
    pub(super) only_on_agents: Option<OrdSet<AgentId>>,
    /// The default for apps that set no `acceptedResourceRoles`.
    pub(crate) default_roles: AcceptedRoles,
    pub(super) failed_on: super::backoff::FailureAgents,
    /// A hash that changes with what an instance needs of an agent.
    pub(super) shape_digest: u128,

    // The instances that they replace.
    /// The instances whose resources go to this demand when they end.
    pub(super) inherits_resources_of: InstanceScope,
    /// The tasks that are already being killed or have just ended. The planner keeps their resources for their
    /// successors.
    pub(super) vacancies: Vec<Vacancy>,
    /// An instance that is to be replaced but, unlike those in `vacancies`, still serves. It is stopped as soon as its
    /// successor has room.
    pub(crate) predecessor: Option<Arc<Task>>,

    // Their persistent volumes.
    /// The unused persistent volumes that instances return to.
    pub(crate) idle_volumes: Vec<Arc<VolumeSet>>,
    /// The number of instances that may get new volumes.
    pub(crate) n_new_volumes: usize,
    /// The volumes that the tasks in `vacancies` and the `predecessor` will leave to their successors.
    pub(super) returning_volumes: Vec<Arc<VolumeSet>>,
}

impl Demand {
    /// The number of instances that users and the scaler see as waiting. That is `count`, except in an upgrade that must
    /// stop `predecessor` before it launches anything: `count` is 0 then, but one instance waits for room.
    #[must_use]
    pub fn n_wanted(&self) -> usize {
        self.count.max(usize::from(self.predecessor.is_some()))
    }

    /// The predecessor, if nothing can be launched before it stops.
    pub(super) fn blocking_predecessor(&self) -> Option<&Task> {
        self.predecessor.as_deref().filter(|_| self.count == 0)
    }

    /// The number of instances for which offers are requested now.
    pub(super) fn n_requested(&self) -> usize {
        match self.hold {
            Some(_) => 0,
            None => self.n_launchable(),
        }
    }

    /// The number of instances that are launched if there are offers. A backoff does not reduce it: the app may have
    /// preempted other tasks to get an offer, and would lose that room by declining it.
    pub(super) fn n_launchable(&self) -> usize {
        let hold_forbids_launch = matches!(
            self.hold,
            Some(LaunchHold::Dependency(_) | LaunchHold::BeforeDeploy | LaunchHold::Refused(_))
        );
        if hold_forbids_launch || self.awaits_document_writes {
            return 0;
        }
        // Each instance of an app with persistent volumes needs idle volumes or new ones.
        if self.definition.app.has_persistent_volumes() {
            self.count.min(self.idle_volumes.len() + self.n_new_volumes)
        } else {
            self.count
        }
    }

    /// The number of instances of this configuration that were launched after this demand was made.
    pub(super) fn n_launched_since(&self, catalog: &Catalog) -> usize {
        // Each launch in the cluster gets the next generation.
        let has_launches =
            Generation(catalog.state.counters().generation) > self.generation_when_counted;
        if !has_launches {
            return 0;
        }
        let Some(service) = catalog.services.get(&self.definition.app.id) else {
            return 0;
        };
        service
            .instances
            .values()
            .filter(|it| it.task.generation > self.generation_when_counted)
            .filter(|it| it.runs_config_of(&self.definition))
            .count()
    }
}

/// The reason for which an app asks for no offers. All but `Backoff` also prevent launches on the offers that it
/// already has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LaunchHold {
    /// Earlier instances failed.
    Backoff {
        /// The time of the next launch.
        until: ClusterTime,
        /// The number of failures; instances that fail during one delay count once.
        failures: u32,
        /// The cause of the last failure.
        last: String,
    },
    /// The named app comes earlier in the same deployment, and is not done.
    Dependency(PathId),
    /// The candidate is halted, or its `beforeDeploy` has not succeeded.
    BeforeDeploy,
    /// The definition may not be run, for this reason.
    Refused(String),
}
