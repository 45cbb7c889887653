//! The search for a *contradiction*: a report of the agents which shows that an app was changed after the restored
//! backup. Such an app is held: nothing of it is launched or killed until a user decides.
//!
//! A `RestoreReview` has the app's version, configuration and number of instances in the backup. `awaits_agents` is
//! true while the cluster still waits for agents to report their tasks.
//!
//! A *former instance* is one that was launched before the restore. The review's `agent_boot_ids` records agents on
//! which the app ran in the backup, each with the boot id that it had then. That map is cleared once a running
//! instance proves that the app was not stopped after the backup.

use regency_state::State;
use regency_types::AgentId;
use serde::{Deserialize, Serialize};

use super::{RestoreReview, boot_of, is_reported_active};
use crate::app::App;
use crate::{Instance, Service, Version};

/// The reason that an app is held after a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Contradiction {
    /// An instance or a volume has this version, which is newer than the backup.
    OtherVersion(Version),
    /// This many instances run, which is more than the backup allows.
    MoreInstances(u32),
    /// The instances of the backup have ended, so the app may have been stopped since.
    AllEnded,
    /// The backup was taken during its removal, which may have been rolled back.
    NotRemoved,
    /// The document of the review cannot be decoded.
    Unreadable,
}

impl RestoreReview {
    /// The contradiction that holds the app now: another version, or else more instances, or else ended instances.
    /// The first two stay once found, even if their instances end. `AllEnded` stays until an instance is reported.
    pub(super) fn find_contradiction(
        &self,
        state: &State,
        service: &Service,
        awaits_agents: bool,
    ) -> Option<Contradiction> {
        let Some(app) = service.definition().map(|it| &it.app) else {
            return self.contradiction_of_undefined_app(service, awaits_agents);
        };
        let earlier = self.contradiction;
        if let Some(Contradiction::OtherVersion(_) | Contradiction::Unreadable) = earlier {
            return earlier;
        }
        if let Some(version) = self.other_version(service) {
            return Some(Contradiction::OtherVersion(version));
        }
        let n_reported = self.n_reported(state, service);
        if let Some(Contradiction::MoreInstances(count)) = earlier {
            return Some(Contradiction::MoreInstances(count.max(n_reported)));
        }
        if self.has_grown(service, app, n_reported) {
            return Some(Contradiction::MoreInstances(n_reported));
        }
        if earlier == Some(Contradiction::AllEnded) && n_reported == 0 {
            return earlier;
        }
        // An app whose instances have all ended was probably stopped after the backup.
        let seems_stopped =
            !awaits_agents && self.have_instances_ended_unexpectedly(state, service, app);
        seems_stopped.then_some(Contradiction::AllEnded)
    }

    fn have_instances_ended_unexpectedly(
        &self,
        state: &State,
        service: &Service,
        app: &App,
    ) -> bool {
        let has_volumes = app.has_persistent_volumes();
        self.expects_running_instances(state, has_volumes)
            && self.have_all_instances_ended(state, service, has_volumes)
    }

    /// The contradiction for an app without a definition, such as one that the backup has as removed. The review of a
    /// removed app is deleted when its last instance and volume are gone. So if the review still exists after the
    /// wait for agents, the agents still have instances or volumes of the app.
    fn contradiction_of_undefined_app(
        &self,
        service: &Service,
        awaits_agents: bool,
    ) -> Option<Contradiction> {
        let has_leftovers = service.deletion_version().is_some() && !awaits_agents;
        self.contradiction
            .or(has_leftovers.then_some(Contradiction::NotRemoved))
    }

    /// Whether the app was scaled up after the backup: more instances are reported than the backup or the definition
    /// allows, and an active one has a later version.
    fn has_grown(&self, service: &Service, app: &App, n_reported: u32) -> bool {
        let policy = app.autoscale.as_ref();
        let defined_max = policy.map_or(app.instances, |policy| policy.max);
        let has_too_many = !app.every_agent && n_reported > defined_max.max(self.instances);
        let mut newer = self
            .former_instances(service)
            .filter(|it| it.version() > self.version);
        has_too_many && newer.any(Instance::is_active)
    }

    /// Whether an instance of the backup should still be running, unless a user has stopped the app. If all of its
    /// agents have rebooted, that explains why the instances have ended. This explanation is not accepted for an app
    /// with volumes. Otherwise the backup's version could start on data that a newer version has written.
    fn expects_running_instances(&self, state: &State, has_volumes: bool) -> bool {
        if has_volumes {
            // The map has entries if the app ran in the backup, and no running instance has been reported since.
            return !self.agent_boot_ids.is_empty();
        }
        self.agent_boot_ids
            .iter()
            .any(|(agent, boot_in_backup)| boot_of(state, agent).as_ref() == Some(boot_in_backup))
    }

    fn have_all_instances_ended(
        &self,
        state: &State,
        service: &Service,
        has_volumes: bool,
    ) -> bool {
        let awaits_report =
            |agent: &AgentId| state.agent(agent).is_some_and(|it| it.awaits_inventory);
        // An instance on an agent that has not reported yet normally counts as running, which prevents the hold. For an
        // app with volumes that is unsafe: the backup's version would start on the data of the agents that have
        // reported. So once any of its agents has reported, such an app counts the unreported instances as ended.
        let has_any_agent_reported = || {
            self.agent_boot_ids
                .keys()
                .any(|agent| !awaits_report(agent))
        };
        let counts_unreported_as_ended = has_volumes && has_any_agent_reported();
        service.instances.values().all(|instance| {
            instance.task.is_terminal()
                || (counts_unreported_as_ended && awaits_report(&instance.task.agent))
        })
    }

    /// The newest version after the backup that runs with another configuration, or that has written to a volume.
    fn other_version(&self, service: &Service) -> Option<Version> {
        let app = &service.definition()?.app;
        // An instance that has ended counts only if it may have left data on a volume.
        let reconfigured = self.former_instances(service).filter(|it| {
            it.labels.config != self.config && (it.is_active() || app.has_persistent_volumes())
        });
        let volumes = service.volumes.values().filter(|it| it.role == app.role);
        let newest = reconfigured
            .map(Instance::version)
            .chain(volumes.map(|it| it.created))
            .max();
        newest.filter(|it| *it > self.version)
    }

    /// The number of former instances with the backup's configuration that their agents report as active.
    pub(super) fn n_reported(&self, state: &State, service: &Service) -> u32 {
        let current = self
            .former_instances(service)
            .filter(|it| it.labels.config == self.config);
        current.filter(|it| is_reported_active(state, it)).count() as u32
    }

    /// Returns the instances that were launched before the restore. An *adopted* task is missing from the backup, and
    /// known only from its agent's report. The tasks of the backup are recognized by their *generation*, the number
    /// that counts all launches in the cluster.
    fn former_instances<'a>(&'a self, service: &'a Service) -> impl Iterator<Item = &'a Instance> {
        let instances = service.instances.values().map(|it| &**it);
        instances
            .filter(|it| it.task.is_adopted() || it.task.generation.0 <= self.generation_at_restore)
    }

    pub(super) fn describe(&self, contradiction: Contradiction) -> String {
        match contradiction {
            Contradiction::OtherVersion(version) => format!(
                "the backup has version {}, and the agents report {version}",
                self.version
            ),
            Contradiction::MoreInstances(count) => format!(
                "the backup has {} instance(s), and the agents report {count}",
                self.instances
            ),
            Contradiction::AllEnded => format!(
                "the backup has {} instance(s), and the agents report none",
                self.instances
            ),
            Contradiction::NotRemoved => {
                "the backup has it as removed, and the agents still have its instances or volumes"
                    .to_owned()
            }
            Contradiction::Unreadable => "its comparison with the backup cannot be read".to_owned(),
        }
    }
}
