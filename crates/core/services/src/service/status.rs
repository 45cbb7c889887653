//! The overall status of an app, and the reason why too few of its instances serve.

use regency_types::{TaskState, WallTime};

use super::Service;
use crate::{Catalog, Version};

/// The overall status of an app.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// It was restored from a backup, but the agents run something else. It is left as it is until an operator decides.
    Held,
    /// Its instances fail again and again, or its candidate cannot start.
    Failing,
    /// A deployment changes it.
    Deploying,
    /// It is scaled to 0.
    Suspended,
    /// An instance fails its health check.
    Unhealthy,
    /// Fewer instances serve than should.
    Waiting,
    /// All instances serve.
    Running,
}

impl Status {
    /// As pages and commands show it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Failing => "failing",
            Self::Deploying => "deploying",
            Self::Suspended => "suspended",
            Self::Unhealthy => "unhealthy",
            Self::Waiting => "waiting",
            Self::Running => "running",
        }
    }
}

impl Service {
    /// Returns the service's status at `now`.
    #[must_use]
    pub fn status(&self, now: WallTime) -> Status {
        let wanted = self.definition().map_or(0, |it| it.app.instances as usize);
        if self.hold_reason().is_some() {
            Status::Held
        } else if self.failure_message().is_some()
            || (wanted > 0
                && self
                    .definition()
                    .is_some_and(|it| self.crash_loop(it, now).is_some()))
        {
            Status::Failing
        } else if self.deployment.is_some() {
            Status::Deploying
        } else if wanted == 0 && !self.is_on_every_agent() {
            Status::Suspended
        } else if self.counts().unhealthy > 0 {
            Status::Unhealthy
        } else if self.counts().serving < wanted.max(1) {
            // The `max(1)` includes an app with `everyAgent` that wants 0 instances because no agent matches.
            Status::Waiting
        } else {
            Status::Running
        }
    }

    /// Why its candidate starts nothing until it is applied again.
    pub(crate) fn failure_message(&self) -> Option<String> {
        if self.rollout.phase().has_failed() {
            return self.gate_message();
        }
        self.would_stop_everywhere().then(|| {
            "no agent in use matches its constraints, so its old instances stay; correct it, or roll it back".to_owned()
        })
    }

    /// Returns why too few instances are serving, if a hold, a gate or the existing instances are the cause.
    #[must_use]
    pub fn obstacle(&self) -> Option<String> {
        if let Some(reason) = self
            .hold_reason()
            .or_else(|| self.failure_message())
            .or_else(|| self.gate_message())
        {
            return Some(reason);
        }
        let definition = self.definition()?;
        if definition.app.every_agent && self.target_agents.is_empty() {
            return Some("no agent in use matches its constraints".to_owned());
        }
        if self.counts().up_to_date >= definition.app.instances as usize {
            return None;
        }
        if let Some(unreachable) = self.instances().find(|it| !it.is_live_and_reachable()) {
            let host = unreachable.hostname();
            return Some(format!(
                "waits for the unreachable agent {host}; if that is lost, run 'regency agents gone {host}'"
            ));
        }
        self.failing_check(definition.config)
    }

    /// Describes a check that a running instance of `config` fails. A failure with a reported cause is preferred.
    fn failing_check(&self, config: Version) -> Option<String> {
        let running = || {
            self.instances()
                .filter(move |it| it.labels.config == config && it.state() == TaskState::Running)
        };
        for instance in running() {
            if let Some(cause) = instance.health_failure() {
                let host = instance.hostname();
                return Some(format!("its health check fails on {host}: {cause}"));
            }
        }
        if let Some(unhealthy) = running().find(|it| it.healthy == Some(false)) {
            let host = unhealthy.hostname();
            return Some(format!("its health check fails on {host}"));
        }
        let host = running().find(|it| !it.ready)?.hostname();
        Some(format!("its readiness check does not pass on {host}"))
    }

    /// Whether it has the instances that it should have and no others, and its rollout is over.
    pub(crate) fn has_converged(&self) -> bool {
        let wanted = self.definition().map_or(0, |it| it.app.instances as usize);
        self.instances.len() == wanted
            && self.counts().up_to_date == wanted
            && self.counts().on_draining_agents == 0
            && self.is_rollout_at_rest()
            && (!self.is_on_every_agent() || self.covers_its_agents())
    }

    /// Whether its newest version serves with all instances, and no other is left. Unreachable ones hold nothing up.
    pub(crate) fn has_wanted_instances(&self, catalog: &Catalog) -> bool {
        let Some(newest) = self.definition() else {
            return false;
        };
        if newest.app.every_agent {
            return self.serves_where_it_fits(catalog, newest) && !self.would_stop_everywhere();
        }
        let counts = self.counts();
        let wanted = newest.app.instances as usize;
        counts.live_and_reachable <= wanted && counts.up_to_date == wanted
    }

    /// Whether all wanted instances run, and only the default minimum uptime may keep them from serving: the app sets
    /// neither checks nor a minimum uptime. The deployment of such an app does not lock it against further changes.
    pub(crate) fn lacks_only_default_uptime(&self) -> bool {
        self.definition().is_some_and(|definition| {
            let app = &definition.app;
            let running = self
                .instances()
                .filter(|it| it.runs_config_of(definition) && it.passes_checks());
            let has_only_default_uptime = app.health_checks.is_empty()
                && app.readiness_checks.is_empty()
                && app.min_uptime_seconds().is_none();
            !self.rollout.is_at_gate()
                && has_only_default_uptime
                && running.count() >= app.instances as usize
        })
    }
}
