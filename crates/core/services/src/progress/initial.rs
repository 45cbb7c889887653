//! The gates with which a new version begins: an upgrade gets `beforeDeploy` and a canary, scaling keeps the gates that
//! the app has reached, and a rollback adds none.
//!
//! A *gate* is a step that a new version passes before it replaces the old one: the wait for the apps that it depends
//! on, its `beforeDeploy` job, and its canary. A *configuration* is shared by the versions that need no restart between
//! them. The *fallback* is the old version, whose failed instances are still replaced during the upgrade.

use regency_state::FEATURE_LEVEL_APPLICATIONS;
use regency_types::ClusterTime;

use super::old_version::fallback;
use super::{BeforeDeployPhase, CanaryPhase, Progress};
use crate::app::App;
use crate::revision::Revision;
use crate::{Catalog, Definition, Service, Version};

/// A version that a request is about to store.
pub(crate) struct NewVersion<'a> {
    pub(crate) app: &'a App,
    pub(crate) version: Version,
    /// The first version with the same configuration; `version` itself if the configuration is new.
    pub(crate) config: Version,
    /// Whether the request gives `beforeDeploy`, which runs that job again if it has failed.
    pub(crate) gives_before_deploy: bool,
    /// Whether the request gives `dependencies` or the whole app, which resumes a halted wait for dependencies.
    pub(crate) gives_dependencies: bool,
    pub(crate) now: ClusterTime,
}

impl NewVersion<'_> {
    pub(crate) fn progress(&self, catalog: &Catalog) -> Progress {
        // Gates exist only from this feature level on.
        if catalog.feature_level < FEATURE_LEVEL_APPLICATIONS {
            return Progress::default();
        }
        let service = catalog.service(&self.app.id);
        let is_new_config = self.config == self.version;
        // A restart is a new configuration with the same content as the one before.
        let is_restart = |before: &Definition| is_new_config && before.app.has_config_of(self.app);
        let mut progress = match service.and_then(Service::definition) {
            Some(before) if before.config == self.config || is_restart(before) => {
                self.continued(before)
            }
            _ if is_new_config => self.upgrade(catalog, service),
            // The version returns to an earlier configuration.
            _ => service
                .and_then(|it| self.blocked_rollback(catalog, it))
                .unwrap_or_default(),
        };
        if self.gives_dependencies {
            progress.halt_reason = None;
        }
        if self.gives_before_deploy && progress.before_deploy_failure().is_some() {
            progress.before_deploy = Some(BeforeDeployPhase::Due { since: self.now });
        }
        progress
    }

    /// Scaling, a restart and a change of `canary` add no gates, and stay at the one that the app has reached, if any.
    fn continued(&self, before: &Definition) -> Progress {
        let mut progress = before.progress.clone();
        if self.app.canary.is_none() {
            progress.canary = None;
        } else if self.app.n_canaries() != before.app.n_canaries() && progress.canary.is_some() {
            progress.canary = Some(CanaryPhase::Starting);
        }
        // Scaling during an upgrade also scales the old version, which still serves.
        let is_scaled = self.app.instances != before.app.instances && !self.app.every_agent;
        if is_scaled && let Some(fallback) = &mut progress.fallback {
            fallback.instances = self.app.instances;
        }
        // The deadlines start again with this version, so earlier pauses no longer extend them.
        Progress {
            paused_ms: 0,
            continued_at: progress.is_at_gate().then_some(self.now),
            ..progress
        }
    }

    /// A new configuration begins before all of its gates. It inherits the previous version's wait for dependencies.
    fn upgrade(&self, catalog: &Catalog, service: Option<&Service>) -> Progress {
        let fallback = service.and_then(|it| fallback(self.app, catalog, it));
        let old = fallback.and_then(|it| service?.version(it.version));
        let can_run_beside_old =
            old.is_some_and(|it| !it.app.is_single_instance() && !it.app.every_agent);
        let has_canary = self.app.canary.is_some() && can_run_beside_old;
        let previous = service.and_then(Service::definition).map(|it| &it.progress);
        let was_waiting = previous.is_some_and(|it| it.awaits_dependencies_since.is_some());
        let has_before_deploy = self.app.before_deploy.is_some();
        let mut progress = Progress {
            before_deploy: has_before_deploy.then_some(BeforeDeployPhase::Due { since: self.now }),
            canary: has_canary.then_some(CanaryPhase::Starting),
            awaits_dependencies_since: was_waiting.then_some(self.now),
            halt_reason: previous.and_then(|it| it.halt_reason.clone()),
            ..Progress::default()
        };
        // The old version is the fallback while the new one waits at a gate. If the two can run side by side, it may
        // also be that without a gate, until an instance of the new one serves.
        if let Some(fallback) = fallback {
            let is_needed_without_gate =
                || old.is_some_and(|old| fallback.outlasts_gates(&old.app, self.app));
            if progress.is_at_gate() || is_needed_without_gate() {
                progress.fallback = Some(fallback);
            }
        }
        progress
    }

    /// The progress of a rollback to a configuration that never passed its gates; `None` for an ordinary rollback.
    ///
    /// Suppose v3 replaced v2 before the `beforeDeploy` of v2 ran. A rollback to v2 neither runs nor skips that job:
    /// the app stays blocked until it is applied again. The same holds for a wait for dependencies.
    fn blocked_rollback(&self, catalog: &Catalog, service: &Service) -> Option<Progress> {
        let mut newest_first = service
            .history
            .values()
            .rev()
            .filter_map(Revision::definition);
        let earlier = newest_first
            .find(|it| it.config == self.config)
            .filter(|it| it.awaits_dependencies_or_before_deploy())?;
        let before_deploy = earlier
            .progress
            .before_deploy
            .clone()
            .map(|phase| match phase {
                BeforeDeployPhase::Due { .. } => BeforeDeployPhase::Failed {
                    run: None,
                    cause: "it never ran for this version, and a rollback does not run it"
                        .to_owned(),
                },
                phase => phase,
            });
        let awaits_dependencies_since =
            earlier.progress.awaits_dependencies_since.map(|_| self.now);
        Some(Progress {
            awaits_dependencies_since,
            halt_reason: awaits_dependencies_since.map(|_| {
                "its dependencies had not passed their gates when it was replaced".to_owned()
            }),
            before_deploy,
            fallback: fallback(self.app, catalog, service),
            ..Progress::default()
        })
    }
}
