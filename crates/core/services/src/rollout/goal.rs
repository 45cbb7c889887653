//! The goal of a rollout: for each version how many instances should run, and what the engine may do for that.

use std::sync::Arc;

use super::Phase;
use crate::restore::Contradiction;
use crate::{Definition, Instance, Service, Version};

/// What should become of the instances of an app.
pub(crate) enum Goal {
    /// They stay as they are: the app has no definition, or its deletion is held.
    Leave,
    /// Those of the deleted app end.
    Stop,
    Run {
        newest: Share,
        /// The version that is kept running for the candidate.
        fallback: Option<Share>,
    },
}

/// The part of a goal for one version.
pub(crate) struct Share {
    /// Its `instances` is the count of this share.
    pub(crate) definition: Arc<Definition>,
    /// The instances that count for it, or that it replaces.
    pub(crate) scope: InstanceScope,
    pub(crate) mode: Mode,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Launches and kills by the rolling rule.
    Roll,
    /// Replaces instances that end, and kills none. Those of a fallback with a higher generation are such replacements.
    Fill { generation: u64 },
    /// Launches nothing, and is listed as waiting.
    Wait,
}

/// A subset of an app's instances, by configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InstanceScope {
    All,
    Empty,
    OfConfig(Version),
    OfOtherConfigs(Version),
}

impl InstanceScope {
    pub(crate) fn contains(self, instance: &Instance) -> bool {
        match self {
            Self::All => true,
            Self::Empty => false,
            Self::OfConfig(config) => instance.labels.config == config,
            Self::OfOtherConfigs(config) => instance.labels.config != config,
        }
    }
}

/// What holds an app beside its rollout.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Holds {
    /// The cluster was restored, and its agents have yet to report.
    pub(crate) awaits_agents: bool,
    /// Its scaling or deletion comes after that of another app.
    pub(crate) awaits_turn: bool,
}

pub(crate) fn goal(service: &Service, holds: Holds) -> Goal {
    let is_held = holds.awaits_agents || service.hold_reason().is_some();
    let phase = service.rollout.phase();
    let Some(newest) = service.definition() else {
        // An unreadable definition, or one that a restored backup lacks, is no deletion.
        let is_due = phase == Phase::Deleting && !is_held && !holds.awaits_turn;
        return if is_due { Goal::Stop } else { Goal::Leave };
    };
    let share = |definition, scope, mode| Share {
        definition,
        scope,
        mode,
    };
    let whole = |definition, mode| share(definition, InstanceScope::All, mode);
    // A gate does not hold up a suspension.
    let is_suspended = newest.app.instances == 0 && !newest.app.every_agent;
    let old = is_suspended
        .then(|| Arc::clone(newest))
        .or_else(|| service.fallback());
    let (newest, fallback) = match phase {
        _ if is_held => match reported_count(service, newest).filter(|_| !holds.awaits_agents) {
            Some(count) => (
                whole(newest.with_instances(count), Mode::Fill { generation: 0 }),
                None,
            ),
            None => (whole(Arc::clone(newest), Mode::Wait), None),
        },
        Phase::Waiting(_) | Phase::Halted(_) | Phase::Migrating(_) | Phase::Failed { .. } => (
            whole(Arc::clone(newest), Mode::Wait),
            old.map(|it| {
                // A version that is half rolled out must not choose which volumes stay.
                let keeps_all = it.app.has_persistent_volumes()
                    && !is_suspended
                    && service.is_other_than_stable(it.config);
                whole(
                    it,
                    if keeps_all {
                        Mode::Fill { generation: 0 }
                    } else {
                        Mode::Roll
                    },
                )
            }),
        ),
        Phase::Canary(_) => (
            share(
                newest.with_instances(newest.app.n_canaries()),
                InstanceScope::OfConfig(newest.config),
                Mode::Roll,
            ),
            old.map(|it| share(it, InstanceScope::OfOtherConfigs(newest.config), Mode::Roll)),
        ),
        Phase::Steady | Phase::Replacing | Phase::Deleting => {
            let count = match holds.awaits_turn {
                true => count_before_turn(service, newest),
                false => newest.app.instances,
            };
            let kept = service
                .fallback()
                .zip(service.rollout.fallback())
                .map(|(old, record)| {
                    let healthy_min = newest.app.upgrade_bounds().healthy_min as u32;
                    share(
                        old.with_instances(old.app.instances.min(healthy_min)),
                        InstanceScope::OfOtherConfigs(newest.config),
                        Mode::Fill {
                            generation: record.generation,
                        },
                    )
                });
            (whole(newest.with_instances(count), Mode::Roll), kept)
        }
    };
    Goal::Run { newest, fallback }
}

/// The count at which an app is kept that is held only because the agents report more instances than the backup has.
fn reported_count(service: &Service, newest: &Definition) -> Option<u32> {
    let Some(Contradiction::MoreInstances(count)) = service.backup_contradiction() else {
        return None;
    };
    let count = if newest.app.is_single_instance() {
        1
    } else {
        count
    };
    (!newest.app.every_agent && !service.rollout.is_blocked()).then_some(count)
}

/// A scaling that waits for its turn keeps the instances that the app has, between the old count and the new.
fn count_before_turn(service: &Service, newest: &Definition) -> u32 {
    let wanted = newest.app.instances;
    let before = service
        .change
        .as_ref()
        .and_then(|it| service.version(it.before?));
    let before = before.map_or(wanted, |it| it.app.instances);
    let staying = service
        .instances()
        .filter(|it| it.is_active() && !it.must_move(newest));
    (staying.count() as u32).clamp(before.min(wanted), before.max(wanted))
}
