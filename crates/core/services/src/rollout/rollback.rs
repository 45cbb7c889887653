//! The version that a rollback of an app returns to.

use super::Release;
use crate::{Definition, Service, Version};

impl Service {
    /// The target of a rollback that names no version.
    #[must_use]
    pub fn rollback_version(&self) -> Option<Version> {
        self.rollback_release().map(|it| it.version)
    }

    /// A rollback drops the candidate. Without one it undoes the last change, but never returns to a dropped candidate.
    pub(crate) fn rollback_release(&self) -> Option<Release> {
        let rollout = &self.rollout;
        let before = self.change.as_ref().and_then(|it| self.version(it.before?));
        let Some(newest) = self.versions().next() else {
            // Its deletion is in progress.
            return before.map(|it| it.release());
        };
        let is_scaling = |it: &Definition| it.config == newest.config;
        if rollout.has_candidate() {
            let in_force = rollout
                .fallback()
                .filter(|it| rollout.is_at_gate() && (it.has_served || rollout.stable.is_none()))
                .map(|it| Release {
                    version: it.version,
                    instances: it.instances,
                });
            // Nothing was stable yet. A version may serve all the same, if it was replaced while it warmed up.
            let serving = || {
                self.versions()
                    .find(|it| !is_scaling(it) && self.is_served_by(it))
            };
            let untried = || {
                self.versions().find(|it| {
                    !is_scaling(it) && self.stored_outcome(it).is_none() && it.app.instances == 0
                })
            };
            let other = || {
                serving()
                    .or_else(untried)
                    .or(before.filter(|it| is_scaling(it)))
                    .map(|it| it.release())
            };
            return in_force.or(rollout.stable).or_else(other);
        }
        let previous = || self.version(rollout.previous?);
        let target = match before {
            Some(before) if is_scaling(before) || self.was_stable(before) => Some(before),
            // The deployment is itself the rollback of a candidate.
            Some(before) if before.config > newest.config => None,
            Some(_) => previous(),
            None => {
                let last = self.versions().find(|it| it.app != newest.app);
                last.filter(|it| it.has_settings_of(newest) && self.was_stable(it))
                    .or_else(previous)
            }
        };
        target.map(|it| it.release())
    }
}
