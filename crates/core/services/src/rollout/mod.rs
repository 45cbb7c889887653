//! The *rollout* of an app: its *stable* version, the *previous* one, and at most one *candidate* with its phase.
//!
//! | module | job |
//! |---|---|
//! | `record` | the stored form, which is part of the app's newest version |
//! | `transition` | the one function that changes a rollout |
//! | `goal` | the one function that says which instances should run |
//! | `wait` | the app that a candidate, a scaling or a deletion waits for |
//! | `rollback` | the version that a rollback returns to |
//! | `message` | the phase in words |
//!
//! `docs/workloads/rollouts.md` has a diagram of the phases.

mod goal;
mod message;
mod record;
mod rollback;
mod transition;
mod wait;

use std::sync::Arc;

use regency_types::{ClusterTime, DurationMs};
use serde::{Deserialize, Serialize};

pub(crate) use self::goal::{Goal, Holds, InstanceScope, Mode, Share, goal};
pub(crate) use self::record::Record;
pub(crate) use self::transition::{Event, NewVersion, next};
pub(crate) use self::wait::AwaitedApps;
use crate::{Definition, Service, Version};

/// The rollout of one app.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Rollout {
    /// The last version whose replacement was complete. Without a candidate that is the newest.
    pub(crate) stable: Option<Release>,
    /// The stable version before it, unless that had the same settings or had failed.
    pub(crate) previous: Option<Version>,
    candidate: Option<Candidate>,
    is_deleted: bool,
    /// Whether an earlier release wrote the newest version, so that `stable` is derived from the history.
    is_derived: bool,
}

/// A version, with the count that it has now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Release {
    pub(crate) version: Version,
    pub(crate) instances: u32,
}

/// The newest version, until its replacement is complete. The first three fields are the gates that it has yet to pass.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Candidate {
    wait: Option<Wait>,
    migration: Option<Migration>,
    canary: Option<Canary>,
    fallback: Option<Fallback>,
    /// The version whose routes are published, if that is not [`Service::version_in_force`]. After a restore it may be
    /// known only from instances.
    published: Option<Version>,
    /// The length of the pauses that have ended. Deadlines do not count it.
    paused_ms: u64,
    /// The time of a later version with the same configuration. Deadlines begin again then.
    continued_at: Option<ClusterTime>,
}

/// The wait of a candidate for its dependencies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Wait {
    pub(crate) since: ClusterTime,
    /// It waits for the dependencies that this request or a later one has changed.
    pub(crate) from: Version,
    /// Whether it began behind the gate of a dependency. It is then a pause, and lasts through all such gates.
    pub(crate) is_behind_gate: bool,
    /// Why it cannot end until the app is applied again.
    pub(crate) halt: Option<String>,
}

/// The run of `beforeDeploy`, until it has succeeded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Migration {
    Due {
        since: ClusterTime,
    },
    Started {
        run: String,
        since: ClusterTime,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        awaits_room: bool,
    },
    Failed {
        run: Option<String>,
        cause: String,
    },
}

/// The canary, until it is promoted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Canary {
    pub(crate) serving_since: Option<ClusterTime>,
    /// Whether it is older than a restore. It may have been rejected since, so no timer promotes it.
    pub(crate) needs_order: bool,
}

/// The version whose instances are kept running for a candidate: the stable one, unless the volumes have been used since.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Fallback {
    version: Version,
    instances: u32,
    /// Whether it served when the candidate came. If not, it is kept only until the last gate is passed.
    has_served: bool,
    /// The cluster's counter of launches at that time.
    generation: u64,
}

/// Where a rollout stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase<'a> {
    /// It has no candidate.
    Steady,
    Waiting(&'a Wait),
    Halted(&'a str),
    /// The migration is due or has started.
    Migrating(&'a Migration),
    /// The migration has failed.
    Failed {
        run: Option<&'a str>,
        cause: &'a str,
    },
    Canary(Canary),
    /// All gates are passed. A candidate that crashes stays here, and keeps trying.
    Replacing,
    Deleting,
}

impl Rollout {
    pub(crate) fn phase(&self) -> Phase<'_> {
        if self.is_deleted {
            return Phase::Deleting;
        }
        if self.candidate.is_none() {
            return Phase::Steady;
        }
        // A failure shows even behind a wait.
        let failed = self.gates().find(|it| it.has_failed());
        failed
            .or_else(|| self.gates().next())
            .unwrap_or(Phase::Replacing)
    }

    /// The gates that the candidate has yet to pass, in their order.
    pub(crate) fn gates(&self) -> impl Iterator<Item = Phase<'_>> {
        self.candidate.iter().flat_map(|candidate| {
            let wait = candidate.wait.as_ref().map(|wait| match &wait.halt {
                Some(reason) => Phase::Halted(reason),
                None => Phase::Waiting(wait),
            });
            let migration = candidate.migration.as_ref().map(|it| match it {
                Migration::Failed { run, cause } => Phase::Failed {
                    run: run.as_deref(),
                    cause,
                },
                _ => Phase::Migrating(it),
            });
            [wait, migration, candidate.canary.map(Phase::Canary)]
                .into_iter()
                .flatten()
        })
    }

    pub(crate) fn has_candidate(&self) -> bool {
        self.candidate.is_some()
    }

    pub(crate) fn is_at_gate(&self) -> bool {
        self.gates().next().is_some()
    }

    /// Whether it may stay at a gate for long: at any but the wait for a dependency that has no gate itself.
    pub(crate) fn is_gated(&self) -> bool {
        self.gates()
            .any(|it| !matches!(it, Phase::Waiting(wait) if !wait.is_behind_gate))
    }

    /// Whether no instance of the candidate may start.
    pub(crate) fn is_blocked(&self) -> bool {
        self.gates().any(|it| !matches!(it, Phase::Canary(_)))
    }

    pub(crate) fn wait(&self) -> Option<&Wait> {
        self.candidate.as_ref()?.wait.as_ref()
    }

    pub(crate) fn migration(&self) -> Option<&Migration> {
        self.candidate.as_ref()?.migration.as_ref()
    }

    pub(crate) fn canary(&self) -> Option<Canary> {
        self.candidate.as_ref()?.canary
    }

    /// The versions that must not be pruned.
    pub(crate) fn needed_versions(&self) -> impl Iterator<Item = Version> {
        let stable = self.stable.map(|it| it.version);
        [
            stable,
            self.previous,
            self.fallback().map(|it| it.version),
            self.published(),
        ]
        .into_iter()
        .flatten()
    }

    /// The time that the candidate has spent in pauses: behind a gate, in a running migration, or at a serving canary.
    pub(crate) fn time_paused(&self, now: ClusterTime) -> DurationMs {
        let Some(candidate) = &self.candidate else {
            return DurationMs(0);
        };
        let start = match self.phase() {
            Phase::Waiting(wait) if wait.is_behind_gate => wait.since,
            Phase::Migrating(Migration::Started {
                since,
                awaits_room: false,
                ..
            }) => *since,
            Phase::Canary(canary) => canary.serving_since.unwrap_or(now),
            _ => now,
        };
        let start = candidate.continued_at.map_or(start, |it| it.max(start));
        DurationMs(candidate.paused_ms + now.since(start).0)
    }

    fn fallback(&self) -> Option<Fallback> {
        self.candidate.as_ref()?.fallback
    }

    pub(crate) fn published(&self) -> Option<Version> {
        self.candidate.as_ref()?.published
    }

    /// Scaling sets the count of the stable version too.
    fn set_count(&mut self, instances: u32) {
        if let Some(stable) = &mut self.stable {
            stable.instances = instances;
        }
        if let Some(fallback) = self.candidate.as_mut().and_then(|it| it.fallback.as_mut()) {
            fallback.instances = instances;
        }
    }
}

impl Phase<'_> {
    /// Whether the candidate starts only when it is applied again.
    pub(crate) fn has_failed(self) -> bool {
        matches!(self, Self::Halted(_) | Self::Failed { .. })
    }

    /// Whether it has failed, or its canary serves.
    pub(crate) fn awaits_decision(self) -> bool {
        self.has_failed() || matches!(self, Self::Canary(it) if it.serving_since.is_some())
    }
}

impl Service {
    /// The version that is kept running for the candidate, with its count.
    #[must_use]
    pub fn fallback(&self) -> Option<Arc<Definition>> {
        let newest = &self.definition()?.app;
        let fallback = self.rollout.fallback()?;
        let old = self.version(fallback.version)?;
        let count_max = if old.app.is_single_instance() {
            1
        } else if newest.is_single_instance() || newest.has_persistent_volumes() {
            // Such an app never runs more instances than its newest version asks for.
            newest.instances
        } else {
            u32::MAX
        };
        Some(old.with_instances(fallback.instances.min(count_max)))
    }

    /// Whether the app has a stable version, and that has another configuration.
    pub(crate) fn is_other_than_stable(&self, config: Version) -> bool {
        let stable = self.rollout.stable.and_then(|it| self.version(it.version));
        stable.is_some_and(|it| it.config != config)
    }

    /// The version that serves while the candidate is at a gate.
    pub(crate) fn definition_behind_gate(&self) -> Option<&Arc<Definition>> {
        let fallback = self.rollout.fallback()?;
        self.version(fallback.version)
            .filter(|_| self.rollout.is_at_gate())
    }

    /// The version of which instances are launched: the old one while the candidate is at a gate.
    pub(crate) fn version_in_force(&self) -> Option<&Arc<Definition>> {
        self.definition_behind_gate().or_else(|| self.definition())
    }

    /// The stored version whose names and routes are published.
    #[must_use]
    pub fn published_version(&self) -> Option<&Arc<Definition>> {
        self.published_old_version().or_else(|| self.definition())
    }

    /// The published version, while that has another configuration than the newest.
    pub(crate) fn published_old_version(&self) -> Option<&Arc<Definition>> {
        let newest = self.definition()?;
        let recorded = self.rollout.published().and_then(|it| self.version(it));
        let published = recorded.or_else(|| self.definition_behind_gate());
        published.filter(|it| it.config != newest.config)
    }

    /// Whether its rollout can change only by a request. A candidate without instances proves nothing, so it stays one.
    pub(crate) fn is_rollout_at_rest(&self) -> bool {
        let rollout = &self.rollout;
        let is_suspended = || self.definition().is_some_and(|it| it.app.instances == 0);
        !rollout.has_candidate()
            || (!rollout.is_at_gate() && rollout.fallback().is_none() && is_suspended())
    }
}
