//! The history of an app: the numbers and outcomes of its versions, and the target of a rollback.
//!
//! A version is a timestamp; its *number* (1, 2, 3) is what users see. Its *outcome* is stable, failed or unfinished.
//! That of the newest version is derived from the instances. That of an older one is stored with the version after
//! it.
//!
//! Versions that need no restart between them share a *configuration*. For example, scaling changes a version's `app`,
//! which holds all its settings, but keeps its configuration.

use std::ops::Bound;

use regency_api::plan::VersionOutcome;
use regency_types::WallTime;

use crate::{Catalog, Definition, PathId, Service, Status, Version};

impl Catalog {
    /// The number of an app's newest version; 0 if it does not exist.
    pub(crate) fn version_number(&self, id: &PathId) -> u32 {
        self.services
            .get(id)
            .and_then(|it| it.version_number(it.definition()?.version))
            .unwrap_or(0)
    }
}

impl Service {
    /// The number of a version, if it is kept. Earlier releases stored no numbers, so those are counted from a
    /// version that has one: the stored `[none, 8, none]` gives 7, 8, 9. If none has one, the oldest is 1.
    #[must_use]
    pub fn version_number(&self, version: Version) -> Option<u32> {
        if let Some(number) = self.version(version)?.number {
            return Some(number);
        }
        // The newest version has the age 0.
        let by_age = || (0_u32..).zip(self.versions());
        let (own_age, _) = by_age().find(|(_, it)| it.version == version)?;
        let newest_number = by_age()
            .find_map(|(age, it)| Some(it.number? + age))
            .unwrap_or_else(|| self.versions().count() as u32);
        newest_number.checked_sub(own_age)
    }

    /// The outcome of a version, if it is known.
    #[must_use]
    pub fn outcome(&self, version: Version, now: WallTime) -> Option<VersionOutcome> {
        let Some(newest) = self.definition().filter(|it| it.version == version) else {
            return self.stored_outcome(version);
        };
        self.outcome_of_newest(newest, now)
    }

    fn outcome_of_newest(&self, newest: &Definition, now: WallTime) -> Option<VersionOutcome> {
        if newest.app.instances == 0 {
            // A version without instances proves nothing. If it was only scaled to 0, the earlier outcome stays.
            // `config` is the version that introduced the settings, and scaling keeps it.
            let reuses_config = newest.config != newest.version;
            return newest.previous_outcome.filter(|_| reuses_config);
        }
        // `up_to_date` counts those of the `serving` instances that have the newest configuration.
        let counts = self.counts();
        let is_complete = counts.up_to_date >= newest.app.instances as usize;
        let is_served_only_by_newest = counts.up_to_date > 0 && counts.up_to_date >= counts.serving;
        // An instance that ends after the deployment has finished does not make the version unfinished again.
        let was_deployed = self.deployment.is_none() && is_served_only_by_newest;
        Some(match self.status(now) {
            Status::Failing => VersionOutcome::Failed,
            // It still waits for its dependencies, its `beforeDeploy` or its canaries.
            _ if newest.progress.is_at_gate() => VersionOutcome::Unfinished,
            _ if is_complete || was_deployed => VersionOutcome::Stable,
            _ => VersionOutcome::Unfinished,
        })
    }

    /// Whether an instance with the configuration of this version serves.
    pub(crate) fn is_served_by(&self, definition: &Definition) -> bool {
        self.instances()
            .any(|it| it.runs_config_of(definition) && it.is_serving())
    }

    /// Whether a version had failed, or was unfinished, when it was replaced.
    pub(crate) fn was_bad(&self, version: Version) -> bool {
        self.stored_outcome(version)
            .is_some_and(VersionOutcome::is_failed_or_unfinished)
    }

    fn stored_outcome(&self, version: Version) -> Option<VersionOutcome> {
        let (_, successor) = self
            .history
            .range((Bound::Excluded(version), Bound::Unbounded))
            .next()?;
        successor.definition()?.previous_outcome
    }

    /// The newest version that is not known to have failed or to be unfinished.
    pub(crate) fn last_good_version(&self, now: WallTime) -> Option<Version> {
        let mut versions = self.versions().map(|it| it.version);
        versions.find(|it| {
            !self
                .outcome(*it, now)
                .is_some_and(VersionOutcome::is_failed_or_unfinished)
        })
    }

    /// The version that a rollback should return to. It is the first of these that exists:
    ///
    /// 1. the old version that is kept running while the newest waits, such as at its canary;
    /// 2. the newest version that serves, if it has another configuration;
    /// 3. the last version with a different `app` than the newest that was neither failed nor unfinished;
    /// 4. the last version with a different `app`.
    #[must_use]
    pub fn rollback_version(&self) -> Option<Version> {
        if let Some(version) = self.version_serving_during_gate() {
            return Some(version);
        }
        let newest = self.versions().next()?;
        let still_serves = self.versions().find(|it| self.is_served_by(it));
        let different = || self.versions().filter(|it| it.app != newest.app);
        still_serves
            .filter(|it| it.config != newest.config)
            .or_else(|| different().find(|it| !self.was_bad(it.version)))
            .or_else(|| different().next())
            .map(|it| it.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::revision::Revision;

    #[test]
    fn versions_of_earlier_releases_are_counted_from_a_neighbour() {
        for (stored, expected) in [
            ([None, None, None], [1, 2, 3]),
            ([None, Some(8), None], [7, 8, 9]),
        ] {
            let versions = [1, 2, 3].map(|it| Version(WallTime(it)));
            let mut service = Service::new(PathId::new("web").unwrap());
            for (version, number) in versions.into_iter().zip(stored) {
                let definition = Definition {
                    version,
                    number,
                    ..Definition::default()
                };
                service
                    .history
                    .insert(version, Revision::Defined(definition.into()));
            }
            assert_eq!(
                versions.map(|it| service.version_number(it).unwrap()),
                expected
            );
        }
    }
}
