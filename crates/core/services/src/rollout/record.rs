//! The stored form of a rollout, and the derivation of one from the documents of earlier releases.
//!
//! Masters of 0.4.0 read the gates and the fallback, and drop the other fields when they write.

use std::sync::Arc;

use regency_state::{DocumentWrite, State};
use regency_types::ClusterTime;
use serde::{Deserialize, Serialize};

use super::{Canary, Candidate, Fallback, Migration, Release, Rollout, Wait};
use crate::document::DocumentKey;
use crate::{Definition, Service, Version};

/// The rollout in the document of a version. It is the only part of that which is rewritten, and only in the newest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    /// `None` if an earlier release wrote it.
    #[serde(skip_serializing_if = "Option::is_none")]
    stability: Option<Stability>,
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_since: Option<ClusterTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_from: Option<Version>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    waits_without_gate: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    halt: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    before_deploy: Option<Migration>,
    #[serde(skip_serializing_if = "Option::is_none")]
    canary: Option<CanaryRecord>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    canary_needs_order: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    fallback: Option<Fallback>,
    #[serde(skip_serializing_if = "Option::is_none")]
    published: Option<Version>,
    #[serde(skip_serializing_if = "is_zero")]
    paused_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    continued_at: Option<ClusterTime>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Stability {
    Stable,
    Candidate { stable: Option<Release> },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum CanaryRecord {
    Starting,
    Serving { since: ClusterTime },
}

fn is_zero(n: &u64) -> bool {
    *n == 0
}

impl Record {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    fn has_gate_or_fallback(&self) -> bool {
        self.waiting_since.is_some()
            || self.before_deploy.is_some()
            || self.canary.is_some()
            || self.fallback.is_some()
    }
}

impl Rollout {
    pub(crate) fn record(&self) -> Record {
        let Some(candidate) = self.candidate.clone() else {
            return Record {
                stability: Some(Stability::Stable),
                ..Record::default()
            };
        };
        let wait = candidate.wait;
        Record {
            stability: Some(Stability::Candidate {
                stable: self.stable,
            }),
            waiting_since: wait.as_ref().map(|it| it.since),
            waiting_from: wait.as_ref().map(|it| it.from),
            waits_without_gate: wait.as_ref().is_some_and(|it| !it.is_behind_gate),
            halt: wait.and_then(|it| it.halt),
            before_deploy: candidate.migration,
            canary: candidate.canary.map(|it| match it.serving_since {
                Some(since) => CanaryRecord::Serving { since },
                None => CanaryRecord::Starting,
            }),
            canary_needs_order: candidate.canary.is_some_and(|it| it.needs_order),
            fallback: candidate.fallback,
            published: candidate.published,
            paused_ms: candidate.paused_ms,
            continued_at: candidate.continued_at,
        }
    }

    /// Reads the rollout of an app from its versions and its deployment.
    pub(crate) fn read(service: &Service) -> Self {
        let Some(newest) = service.definition() else {
            return Self {
                is_deleted: service.deletion_version().is_some(),
                ..Self::default()
            };
        };
        let stability = newest.record.stability;
        let mut rollout = match stability.unwrap_or_else(|| derive_stability(service, newest)) {
            Stability::Stable => Self {
                stable: Some(newest.release()),
                ..Self::default()
            },
            Stability::Candidate { stable } => Self {
                stable,
                candidate: Some(newest.candidate()),
                ..Self::default()
            },
        };
        if service.scaled.is_some() && !newest.app.every_agent {
            rollout.set_count(newest.app.instances);
        }
        let stable = rollout.stable.and_then(|it| service.version(it.version));
        rollout.previous = stable.and_then(|it| previous_version(service, it));
        rollout.is_derived = stability.is_none();
        rollout
    }
}

/// Earlier releases stored no stable version. It is the one that they keep running, or else the last that did not fail.
fn derive_stability(service: &Service, newest: &Definition) -> Stability {
    let record = &newest.record;
    if !record.has_gate_or_fallback() && service.change.is_none() {
        return Stability::Stable;
    }
    let kept = record
        .fallback
        .filter(|it| it.has_served)
        .map(|it| Release {
            version: it.version,
            instances: it.instances,
        });
    let last_stable = service.versions().skip(1).find(|it| service.was_stable(it));
    if !record.has_gate_or_fallback() && last_stable.is_some_and(|it| it.config == newest.config) {
        return Stability::Stable;
    }
    Stability::Candidate {
        stable: kept.or(last_stable.map(|it| it.release())),
    }
}

fn previous_version(service: &Service, stable: &Definition) -> Option<Version> {
    let mut older = service.versions().filter(|it| it.version < stable.version);
    let previous = older.find(|it| service.was_stable(it) && !it.has_settings_of(stable))?;
    Some(previous.version)
}

impl Definition {
    pub(super) fn release(&self) -> Release {
        Release {
            version: self.version,
            instances: self.app.instances,
        }
    }

    /// Whether it awaits the promotion of its canary, or was replaced before that.
    pub(crate) fn is_behind_canary(&self) -> bool {
        self.record.canary.is_some()
    }

    /// The gates and the fallback that it has, or had when it was replaced.
    pub(super) fn candidate(&self) -> Candidate {
        let record = self.record.clone();
        Candidate {
            wait: record.waiting_since.map(|since| Wait {
                since,
                from: record.waiting_from.unwrap_or(self.config),
                is_behind_gate: !record.waits_without_gate,
                halt: record.halt,
            }),
            migration: record.before_deploy,
            canary: record.canary.map(|phase| Canary {
                serving_since: match phase {
                    CanaryRecord::Starting => None,
                    CanaryRecord::Serving { since } => Some(since),
                },
                needs_order: record.canary_needs_order,
            }),
            fallback: record.fallback,
            published: record.published,
            paused_ms: record.paused_ms,
            continued_at: record.continued_at,
        }
    }

    /// The rollout of a version that is not stored yet, without the versions before it.
    pub(crate) fn planned_rollout(&self) -> Rollout {
        let is_stable = self.record.stability == Some(Stability::Stable);
        Rollout {
            candidate: (!is_stable).then(|| self.candidate()),
            ..Rollout::default()
        }
    }
}

impl Service {
    /// Whether a version was stable, and had not failed, when it was replaced.
    pub(crate) fn was_stable(&self, version: &Definition) -> bool {
        match self.stored_outcome(version) {
            Some(outcome) => !outcome.is_failed_or_unfinished(),
            None => match version.record.stability {
                Some(stability) => stability == Stability::Stable,
                None => !version.record.has_gate_or_fallback(),
            },
        }
    }

    /// Updates `rollout`. Call it after each change of the versions, the count or the deployment.
    pub(crate) fn refresh_rollout(&mut self) {
        self.rollout = Arc::new(Rollout::read(self));
    }

    /// The write that stores another rollout with the newest version.
    pub(crate) fn rollout_write(&self, state: &State, rollout: &Rollout) -> Option<DocumentWrite> {
        let stored = self.versions().next()?;
        let definition = Definition {
            record: rollout.record(),
            ..Definition::clone(stored)
        };
        let key = DocumentKey::App(self.id.clone(), stored.version);
        Some(key.put(state, &definition, stored.author.as_deref()))
    }
}
