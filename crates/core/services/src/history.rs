//! The history of an app: the numbers and outcomes of its versions.
//!
//! A version is a timestamp; its *number* (1, 2, 3) is what users see. Its *outcome* is stable, failed or unfinished.
//! That of the newest version is derived from the instances. That of an older one is stored with the version after
//! it.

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
            return self.stored_outcome(self.version(version)?);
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
        let is_complete = !self.rollout.has_candidate()
            || (!self.rollout.is_at_gate()
                && self.counts().up_to_date >= newest.app.instances as usize);
        Some(match self.status(now) {
            Status::Failing => VersionOutcome::Failed,
            _ if is_complete => VersionOutcome::Stable,
            _ => VersionOutcome::Unfinished,
        })
    }

    /// Whether an instance with the configuration of this version serves.
    pub(crate) fn is_served_by(&self, definition: &Definition) -> bool {
        self.instances()
            .any(|it| it.runs_config_of(definition) && it.is_serving())
    }

    /// `None` also if the version after it was pruned.
    pub(crate) fn stored_outcome(&self, version: &Definition) -> Option<VersionOutcome> {
        let mut later = self
            .history
            .range((Bound::Excluded(version.version), Bound::Unbounded));
        let successor = later.next()?.1.definition()?;
        let has_gap = version
            .number
            .zip(successor.number)
            .is_some_and(|(own, next)| next > own + 1);
        successor.previous_outcome.filter(|_| !has_gap)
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
