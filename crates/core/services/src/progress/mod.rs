//! The progress of a *rollout*, in which an app's instances are replaced with those of a new configuration.
//!
//! Before any old instance is stopped, the new configuration passes up to three *gates*, in this order:
//!
//! 1. It waits for the rollouts of the apps that it depends on.
//! 2. It runs `beforeDeploy`, a command that must succeed once, such as a migration.
//! 3. It starts a *canary*, a few new instances beside the old ones, and waits until that is promoted.
//!
//! The *fallback* is the old version, whose failed instances are still replaced during the rollout. It is kept until
//! the gates are passed and an instance of the new configuration serves.
//!
//! The progress is stored with the app's newest version, and is the only part of a version that is rewritten.

mod gate_message;
mod initial;
mod old_version;
mod update;

use regency_state::{DocumentWrite, State};
use regency_types::{ClusterTime, DurationMs};
use serde::{Deserialize, Serialize};

pub(crate) use self::initial::NewVersion;
use self::old_version::Fallback;
pub(crate) use self::old_version::fallback;
pub(crate) use self::update::{awaited_dependency, next_progress};
use crate::document::DocumentKey;
use crate::{Definition, Service};

/// The gates that a new configuration has yet to pass, and its fallback. The default has neither.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Progress {
    /// Set while it waits for the gates of its dependencies.
    #[serde(rename = "waiting_since", skip_serializing_if = "Option::is_none")]
    pub(crate) awaits_dependencies_since: Option<ClusterTime>,
    /// The reason why that wait cannot end by itself. Applying the app again lifts it.
    #[serde(rename = "halt", skip_serializing_if = "Option::is_none")]
    pub(crate) halt_reason: Option<String>,
    /// `None` if the app has no `beforeDeploy`, or once that has succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) before_deploy: Option<BeforeDeployPhase>,
    /// `None` if the app has no canary, or once that is promoted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) canary: Option<CanaryPhase>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fallback: Option<Fallback>,
    /// The total length of the pauses that have ended. A rollout pauses while it waits for dependencies, while
    /// `beforeDeploy` runs, and while its canary serves. Its deadlines do not count that time.
    pub(crate) paused_ms: u64,
    /// The time at which a new version of the app, such as one that only scales it, continued this rollout at a gate.
    /// The deadlines start again with that version, so only the part of a pause after this time extends them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) continued_at: Option<ClusterTime>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum BeforeDeployPhase {
    Due { since: ClusterTime },
    Started { run: String, since: ClusterTime },
    Failed { run: Option<String>, cause: String },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CanaryPhase {
    Starting,
    Serving { since: ClusterTime },
}

impl Progress {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a gate is still to be passed. Until then all old instances stay.
    pub(crate) fn is_at_gate(&self) -> bool {
        self.awaits_dependencies_since.is_some()
            || self.before_deploy.is_some()
            || self.canary.is_some()
    }

    /// Whether a gate or the fallback is left.
    pub(crate) fn has_gate_or_fallback(&self) -> bool {
        self.is_at_gate() || self.fallback.is_some()
    }

    /// The cause of a failure of `beforeDeploy`.
    pub(crate) fn before_deploy_failure(&self) -> Option<&str> {
        match &self.before_deploy {
            Some(BeforeDeployPhase::Failed { cause, .. }) => Some(cause),
            _ => None,
        }
    }

    /// Whether the rollout has stopped at a failed `beforeDeploy`, a halt or a serving canary.
    pub(crate) fn awaits_user_decision(&self) -> bool {
        self.before_deploy_failure().is_some()
            || self.halt_reason.is_some()
            || matches!(self.canary, Some(CanaryPhase::Serving { .. }))
    }

    /// The start of the current pause, if the rollout is in one.
    fn paused_since(&self) -> Option<ClusterTime> {
        if let Some(BeforeDeployPhase::Started { since, .. }) = &self.before_deploy {
            return Some(*since);
        }
        if let Some(CanaryPhase::Serving { since }) = self.canary {
            return Some(since);
        }
        self.awaits_dependencies_since
    }

    /// The time that it has spent at gates until `now`: the pauses that have ended, plus the current one.
    pub(crate) fn time_at_gates(&self, now: ClusterTime) -> DurationMs {
        let pause_start = self.paused_since().unwrap_or(now);
        let counted_from = self
            .continued_at
            .map_or(pause_start, |time| time.max(pause_start));
        DurationMs(self.paused_ms + now.since(counted_from).0)
    }

    /// Moves `beforeDeploy` to `phase`, and adds the current pause to `paused_ms`.
    pub(crate) fn with_before_deploy(
        &self,
        phase: Option<BeforeDeployPhase>,
        now: ClusterTime,
    ) -> Self {
        Self {
            before_deploy: phase,
            paused_ms: self.time_at_gates(now).0,
            ..self.clone()
        }
    }

    /// Moves the canary to `phase`, and adds the current pause to `paused_ms`.
    pub(crate) fn with_canary(&self, phase: Option<CanaryPhase>, now: ClusterTime) -> Self {
        Self {
            canary: phase,
            paused_ms: self.time_at_gates(now).0,
            ..self.clone()
        }
    }
}

impl Definition {
    /// Whether no instance of it may start, because of its dependencies or its `beforeDeploy`.
    pub(crate) fn awaits_dependencies_or_before_deploy(&self) -> bool {
        self.progress.awaits_dependencies_since.is_some() || self.progress.before_deploy.is_some()
    }
}

impl Service {
    /// Whether its newest version is halted, or its `beforeDeploy` has failed.
    pub(crate) fn has_failed_gate(&self) -> bool {
        self.definition().is_some_and(|it| {
            it.progress.before_deploy_failure().is_some() || it.progress.halt_reason.is_some()
        })
    }

    /// The write that stores another progress with the newest version.
    pub(crate) fn progress_write(
        &self,
        state: &State,
        progress: Progress,
    ) -> Option<DocumentWrite> {
        let stored = self.versions().next()?;
        let definition = Definition {
            progress,
            ..Definition::clone(stored)
        };
        Some(DocumentKey::App(self.id.clone(), stored.version).put(
            state,
            &definition,
            stored.author.as_deref(),
        ))
    }
}
