//! The initial [`Progress`] of an app's new version, which is computed when a request stores that version.
//!
//! Each change of an app makes a new *version*. Versions that can keep the same instances, as after scaling, share one
//! *configuration*, which is identified by the first version that had it.
//!
//! The progress lists the *gates* that a version must pass before it replaces the old instances: the wait for the apps
//! that it depends on, its `beforeDeploy` job, and its *canary*, a few new instances beside the old ones. The wait for
//! dependencies is *halted* if it cannot end until a user applies the app again. The progress also names the
//! *fallback*: the old version, whose failed instances are still replaced during the upgrade.
//!
//! There are three cases:
//!
//! - Scaling or a restart keeps the gates that the previous version had yet to pass.
//! - An upgrade begins before all of its gates.
//! - A rollback has no gates, unless it returns to a configuration that was never allowed to start.

use regency_state::FEATURE_LEVEL_APPLICATIONS;
use regency_types::ClusterTime;

use super::old_version;
use super::{BeforeDeployPhase, CanaryPhase, Progress};
use crate::app::App;
use crate::revision::Revision;
use crate::{Catalog, Definition, Service, Version};

/// A version that a request is about to store.
pub(crate) struct NewVersion<'a> {
    pub(crate) app: &'a App,
    pub(crate) version: Version,
    /// The id of its configuration. It equals `version` if the configuration is new.
    pub(crate) config: Version,
    /// Whether the request gives `beforeDeploy`, which runs that job again if it has failed.
    pub(crate) gives_before_deploy: bool,
    /// Whether the request gives `dependencies` or the whole app, which resumes a halted wait for dependencies.
    pub(crate) gives_dependencies: bool,
    pub(crate) now: ClusterTime,
}

impl NewVersion<'_> {
    /// Returns the progress to store with this version.
    pub(crate) fn progress(&self, catalog: &Catalog) -> Progress {
        // Gates exist only from this feature level on.
        if catalog.feature_level < FEATURE_LEVEL_APPLICATIONS {
            return Progress::default();
        }
        let service = catalog.service(&self.app.id);
        let is_new_config = self.config == self.version;
        // A restart gets a new configuration id so that all instances are replaced, although their settings are
        // unchanged.
        let is_restart = |before: &Definition| is_new_config && before.app.has_config_of(self.app);
        let keeps_instances = |before: &Definition| before.config == self.config;
        let mut progress = match service.and_then(Service::definition) {
            Some(before) if keeps_instances(before) || is_restart(before) => self.continued(before),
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
        // Time spent waiting at gates extends the deadlines of a rollout. Those deadlines start again with this
        // version, so earlier pauses are forgotten, and a pause that is still going on counts only from `continued_at`.
        Progress {
            paused_ms: 0,
            continued_at: progress.is_at_gate().then_some(self.now),
            ..progress
        }
    }

    /// A new configuration begins before all of its gates. It inherits the previous version's wait for dependencies.
    fn upgrade(&self, catalog: &Catalog, service: Option<&Service>) -> Progress {
        // Find the old version that could be the fallback, since a canary needs one to run beside. It need not be the
        // previous version: if that one never started, an older one still runs.
        let possible_fallback = service.and_then(|it| old_version::fallback(self.app, catalog, it));
        let fallback_definition = possible_fallback.and_then(|it| service?.version(it.version));
        let can_run_beside_old = fallback_definition
            .is_some_and(|it| !it.app.is_single_instance() && !it.app.every_agent);
        let has_canary = self.app.canary.is_some() && can_run_beside_old;

        // Set up the gates.
        let previous_progress = service.and_then(Service::definition).map(|it| &it.progress);
        let was_waiting =
            previous_progress.is_some_and(|it| it.awaits_dependencies_since.is_some());
        let has_before_deploy = self.app.before_deploy.is_some();
        let mut progress = Progress {
            before_deploy: has_before_deploy.then_some(BeforeDeployPhase::Due { since: self.now }),
            canary: has_canary.then_some(CanaryPhase::Starting),
            awaits_dependencies_since: was_waiting.then_some(self.now),
            halt_reason: previous_progress.and_then(|it| it.halt_reason.clone()),
            ..Progress::default()
        };

        // Now that the gates are known, decide whether the fallback is needed. It is kept while the new version waits
        // at a gate. If the two versions can run side by side, it may also be kept without a gate, until an instance of
        // the new version serves.
        if let Some(fallback) = possible_fallback {
            let is_needed_without_gate = || {
                fallback_definition.is_some_and(|old| fallback.outlasts_gates(&old.app, self.app))
            };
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
        let was_waiting = earlier.progress.awaits_dependencies_since.is_some();
        Some(Progress {
            awaits_dependencies_since: was_waiting.then_some(self.now),
            halt_reason: was_waiting.then(|| {
                "its dependencies had not passed their gates when it was replaced".to_owned()
            }),
            before_deploy,
            fallback: old_version::fallback(self.app, catalog, service),
            ..Progress::default()
        })
    }
}
