//! The transitions of a rollout. Requests, the engine and the runs of `beforeDeploy` all go through [`next`].

use std::sync::Arc;

use regency_types::{AgentId, ClusterTime, DurationMs};
use regency_workload::restore::awaits_agents;

use super::{Canary, Candidate, Fallback, Migration, Release, Rollout, Wait};
use crate::app::App;
use crate::revision::Revision;
use crate::{Catalog, Definition, Instance, Service, Version};

/// What happens to a rollout.
pub(crate) enum Event<'a> {
    /// A request stores a version: an upgrade, a scaling, a restart or a rollback.
    Defined(NewVersion<'a>),
    /// A dependency that it waits for is given up, with the reason.
    DependencyGivenUp(String),
    /// The run of `beforeDeploy` has this state now; `None` after its success.
    Migrated(Option<Migration>),
    Promoted,
    /// The engine looks at its instances and its dependencies.
    Observed {
        is_attached: &'a dyn Fn(&AgentId) -> bool,
    },
}

/// A version that a request is about to store.
pub(crate) struct NewVersion<'a> {
    pub(crate) app: &'a App,
    pub(crate) version: Version,
    /// It equals `version` if the configuration is new.
    pub(crate) config: Version,
    /// Set if the request names an unfinished dependency.
    pub(crate) wait: Option<Wait>,
    /// Whether the request gives `beforeDeploy`, which retries a failed run.
    pub(crate) gives_before_deploy: bool,
    /// Whether the request gives `dependencies` or the whole app, which lifts a halt.
    pub(crate) gives_dependencies: bool,
}

/// The rollout of an app after an event.
pub(crate) fn next(
    catalog: &Catalog,
    service: &Service,
    event: Event<'_>,
    now: ClusterTime,
) -> Rollout {
    let before = &*service.rollout;
    let step = Transition {
        catalog,
        service,
        now,
    };
    let observed = match &event {
        Event::Observed { is_attached } => Some(*is_attached),
        _ => None,
    };
    let mut candidate = before.candidate.clone();
    match (event, &mut candidate) {
        (Event::Defined(new), _) => return step.define(&new),
        (_, None) => {}
        (Event::DependencyGivenUp(reason), Some(candidate)) => {
            if let Some(wait) = &mut candidate.wait {
                wait.halt = Some(reason);
            }
        }
        (Event::Migrated(migration), Some(candidate)) => candidate.migration = migration,
        (Event::Promoted, Some(candidate)) => candidate.canary = None,
        (Event::Observed { is_attached }, Some(candidate)) => step.observe(candidate, is_attached),
    }
    let (Some(mut candidate), Some(newest)) = (candidate, service.definition()) else {
        return before.clone();
    };
    if !candidate.has_gates() {
        // The counts come first, and save a walk over the instances until all of them serve.
        let is_complete = |is_attached| {
            service.counts().up_to_date > 0
                && service.has_wanted_instances(catalog)
                && step.seen_serving(is_attached).next().is_some()
        };
        if observed.is_some_and(is_complete) {
            return steady(newest.release());
        }
        candidate.fallback = candidate.fallback.filter(|it| step.needs(it, &newest.app));
    }
    candidate.published = step.published(&candidate, &newest.app, newest.version, newest.config);
    let mut after = Rollout {
        candidate: Some(candidate),
        is_derived: false,
        ..before.clone()
    };
    // A pause that has ended is added to the earlier ones.
    let ended_ms = (before.time_paused(now).0).saturating_sub(after.time_paused(now).0);
    if let Some(candidate) = &mut after.candidate {
        candidate.paused_ms += ended_ms;
    }
    after
}

fn steady(stable: Release) -> Rollout {
    Rollout {
        stable: Some(stable),
        ..Rollout::default()
    }
}

impl Candidate {
    fn has_gates(&self) -> bool {
        self.wait.is_some() || self.migration.is_some() || self.canary.is_some()
    }
}

struct Transition<'a> {
    catalog: &'a Catalog,
    service: &'a Service,
    now: ClusterTime,
}

impl Transition<'_> {
    fn define(&self, new: &NewVersion<'_>) -> Rollout {
        let service = self.service;
        let stable = service.rollout.stable;
        let stable = stable.and_then(|it| service.version(it.version));
        let mut rollout = match service.definition() {
            Some(before) if before.config == new.config => self.continued(before, new),
            _ if stable.is_some_and(|it| it.config == new.config) => Rollout::default(),
            _ => self.proposed(new),
        };
        let Some(candidate) = &mut rollout.candidate else {
            return steady(Release {
                version: new.version,
                instances: new.app.instances,
            });
        };
        if new.gives_dependencies
            && let Some(wait) = &mut candidate.wait
        {
            wait.halt = None;
        }
        if new.gives_before_deploy && matches!(candidate.migration, Some(Migration::Failed { .. }))
        {
            candidate.migration = Some(Migration::Due { since: self.now });
        }
        candidate.published = self.published(candidate, new.app, new.version, new.config);
        rollout
    }

    /// The published routes stay until the last gate is passed and an instance of the candidate serves, or no other
    /// takes traffic or is kept running. Then they change for good: a path must not lose its new password because that instance crashes.
    fn published(
        &self,
        candidate: &Candidate,
        app: &App,
        version: Version,
        config: Version,
    ) -> Option<Version> {
        let service = self.service;
        let is_awaited = || {
            let [_, has_other_traffic] = service.traffic_by_config(config);
            // Until the agents of a restored cluster have reported, it is not known what serves.
            (has_other_traffic || candidate.fallback.is_some_and(|it| it.has_served))
                && !service.has_serving_instance_of(config)
                && !awaits_agents(&self.catalog.state)
        };
        let reported = service.reported_instance().map(Instance::config);
        let current = match reported {
            Some(config) => service.versions().find(|it| it.config == config),
            None => service.published_version(),
        };
        let is_unstored = current.is_none() && reported.is_some_and(|it| it != config);
        if is_unstored && (candidate.has_gates() || is_awaited()) {
            return reported;
        }
        let behind_gate = candidate.fallback.filter(|_| candidate.has_gates());
        let behind_gate = behind_gate.and_then(|it| service.version(it.version));
        let stays = |old: &&Arc<Definition>| {
            if old.config == config || service.has_outrun(old, config) {
                return false;
            }
            if candidate.has_gates() {
                return behind_gate.is_some() || is_awaited();
            }
            !app.has_names_of(&old.app)
                && is_awaited()
                && !self
                    .catalog
                    .names
                    .spans_apps(app.id.as_str(), [&old.app.routing(), &app.routing()])
        };
        let old = current.filter(stays);
        let (published, published_config) =
            old.map_or((version, config), |it| (it.version, it.config));
        (published_config != behind_gate.map_or(config, |it| it.config)).then_some(published)
    }

    /// A change that restarts nothing leaves the candidate where it is.
    fn continued(&self, before: &Definition, new: &NewVersion<'_>) -> Rollout {
        let mut rollout = Rollout::clone(&self.service.rollout);
        if new.app.instances != before.app.instances && !new.app.every_agent {
            rollout.set_count(new.app.instances);
        }
        if let Some(candidate) = &mut rollout.candidate {
            candidate.canary = candidate.canary.filter(|_| new.app.canary.is_some());
            if new.app.n_canaries() != before.app.n_canaries()
                && let Some(canary) = &mut candidate.canary
            {
                canary.serving_since = None;
            }
            candidate.paused_ms = 0;
            candidate.continued_at = candidate.has_gates().then_some(self.now);
        }
        rollout
    }

    /// Another configuration replaces the candidate, or becomes one.
    fn proposed(&self, new: &NewVersion<'_>) -> Rollout {
        let service = self.service;
        let stable = self.stable_after_replacement();
        let is_restart = service
            .definition()
            .is_some_and(|it| new.config == new.version && it.app.has_config_of(new.app));
        let mut definitions = service
            .history
            .values()
            .rev()
            .filter_map(Revision::definition);
        let mut candidate = match definitions.find(|it| it.config == new.config) {
            _ if is_restart => Candidate::default(),
            Some(earlier) => self.returned_to(earlier),
            None if new.config == new.version => self.upgrade(new, stable),
            None => self.taken_over(new),
        };
        if let Some(wait) = new.wait.clone() {
            candidate.wait = Some(match candidate.wait.take() {
                Some(inherited) => Wait {
                    from: wait.from.min(inherited.from),
                    is_behind_gate: wait.is_behind_gate || inherited.is_behind_gate,
                    ..inherited
                },
                None => wait,
            });
        }
        let is_upgrade = new.config == new.version && !is_restart;
        candidate.fallback = if candidate.has_gates() {
            self.fallback(new.app, stable)
        } else if is_upgrade {
            let fallback = self.fallback(new.app, stable);
            fallback.filter(|it| self.outlasts_gates(it, new.app))
        } else {
            service.rollout.fallback().filter(|_| is_restart)
        };
        Rollout {
            stable,
            candidate: Some(candidate),
            ..Rollout::default()
        }
    }

    /// A candidate that serves and has nothing left to replace counts as stable, even if it lacks room for an instance.
    fn stable_after_replacement(&self) -> Option<Release> {
        let service = self.service;
        let newest = service.definition()?;
        let n_serving = service.counts().up_to_date;
        let has_replaced_all = || {
            let mut live = service
                .instances
                .values()
                .filter(|it| it.is_live_and_reachable());
            service.failures().is_none() && live.all(|it| it.runs_config_of(newest))
        };
        let has_proved_itself = n_serving > 0
            && !service.rollout.is_at_gate()
            && (n_serving >= newest.app.instances as usize || has_replaced_all());
        match has_proved_itself {
            true => Some(newest.release()),
            false => service.rollout.stable,
        }
    }

    /// A new configuration has all its gates ahead, and inherits the wait of the candidate that it replaces.
    fn upgrade(&self, new: &NewVersion<'_>, stable: Option<Release>) -> Candidate {
        let fallback = self.fallback(new.app, stable);
        let old = fallback.and_then(|it| self.service.version(it.version));
        let can_overlap = old.is_some_and(|it| !it.app.is_single_instance() && !it.app.every_agent);
        let since = self.now;
        Candidate {
            wait: self.service.rollout.wait().map(|it| Wait {
                since,
                ..it.clone()
            }),
            migration: new
                .app
                .before_deploy
                .as_ref()
                .map(|_| Migration::Due { since }),
            canary: (new.app.canary.is_some() && can_overlap).then(Canary::default),
            ..Candidate::default()
        }
    }

    /// A rollback has no gates. But it does not start a configuration that was never allowed to start.
    fn returned_to(&self, earlier: &Definition) -> Candidate {
        let left = earlier.candidate();
        let halt = "its dependencies had not passed their gates when it was replaced";
        Candidate {
            wait: left.wait.map(|wait| Wait {
                since: self.now,
                halt: Some(halt.to_owned()),
                ..wait
            }),
            migration: left.migration.map(|migration| match migration {
                Migration::Due { .. } => Migration::Failed {
                    run: None,
                    cause: "it never ran for this version, and a rollback does not run it"
                        .to_owned(),
                },
                other => other,
            }),
            ..Candidate::default()
        }
    }

    /// A configuration that runs, and that the restored backup lacks. If it looks like a canary, it stays one.
    fn taken_over(&self, new: &NewVersion<'_>) -> Candidate {
        let active = self.service.instances().filter(|it| it.is_active());
        let (own, others): (Vec<_>, Vec<_>) = active.partition(|it| it.labels.config == new.config);
        let is_canary = !others.is_empty() && own.len() <= new.app.n_canaries() as usize;
        Candidate {
            canary: is_canary.then_some(Canary {
                serving_since: None,
                needs_order: true,
            }),
            ..Candidate::default()
        }
    }

    fn fallback(&self, new: &App, stable: Option<Release>) -> Option<Fallback> {
        let service = self.service;
        let state = &self.catalog.state;
        let replaced = service.definition()?;
        let active = || service.instances().filter(|it| it.is_active());
        let inherited = service.rollout.fallback();
        let fallback = if service.rollout.is_at_gate() || inherited.is_some() {
            inherited?
        } else {
            // A candidate past its gates may have changed the data, so nothing older starts on its volumes.
            let is_usable =
                |it: &Release| it.version == replaced.version || !new.has_persistent_volumes();
            let runs = active().next().is_none() || active().any(|it| it.runs_config_of(replaced));
            let release = stable
                .filter(is_usable)
                .or(runs.then(|| replaced.release()))?;
            let old = service.version(release.version)?;
            Fallback {
                version: release.version,
                instances: release.instances,
                has_served: active().any(|it| it.runs_config_of(old) && it.may_serve()),
                generation: state.counters().generation,
            }
        };
        // The version of a backup may be older than the app's data, unless it still serves.
        let old = service.version(fallback.version)?;
        let is_in_doubt = awaits_agents(state)
            || (service.is_under_restore_review() && !service.is_served_by(old));
        (new.instances > 0 && fallback.instances > 0 && !is_in_doubt).then_some(fallback)
    }

    /// Whether a fallback may stay after the last gate: it has served, both versions can run side by side, and the
    /// upgrade must keep some instance healthy.
    fn outlasts_gates(&self, fallback: &Fallback, new: &App) -> bool {
        let old = self.service.version(fallback.version);
        fallback.has_served
            && old.is_some_and(|it| it.app.allows_extra_instances())
            && new.allows_extra_instances()
            && new.upgrade_bounds().healthy_min > 0
    }

    /// After the last gate, a fallback stays until an instance of the candidate has served. One that the restored
    /// backup lacks may have.
    fn needs(&self, fallback: &Fallback, new: &App) -> bool {
        let config = |version| self.service.version(version).map(|it| it.config);
        self.service.counts().up_to_date == 0
            && config(fallback.version) != self.service.definition().map(|it| it.config)
            && !self.new_instances().any(|it| it.task.is_adopted())
            && self.outlasts_gates(fallback, new)
    }

    fn new_instances(&self) -> impl Iterator<Item = &Instance> {
        let config = self.service.definition().map(|it| it.config);
        let instances = self.service.instances.values().map(AsRef::as_ref);
        instances.filter(move |it| Some(it.labels.config) == config)
    }

    /// The instances of the candidate that serve. The status of one whose agent is not attached may be stale.
    fn seen_serving(
        &self,
        is_attached: &dyn Fn(&AgentId) -> bool,
    ) -> impl Iterator<Item = &Instance> {
        let serving = self.new_instances().filter(|it| it.is_serving());
        serving.filter(move |it| is_attached(&it.task.agent))
    }

    fn observe(&self, candidate: &mut Candidate, is_attached: &dyn Fn(&AgentId) -> bool) {
        let service = self.service;
        let Some(newest) = service.definition() else {
            return;
        };
        let is_awaiting = self.catalog.awaited_app(&service.id).is_some();
        if self.new_instances().next().is_some() {
            // With a gate left, this record is of a backup, and the gate was passed after that.
            candidate.wait = None;
            candidate.migration = None;
        } else if service.rollout.is_derived && is_awaiting && candidate.wait.is_none() {
            // Earlier releases kept this wait in the deployment.
            candidate.wait = Some(Wait {
                since: self.now,
                from: newest.version,
                is_behind_gate: false,
                halt: None,
            });
            let before = service
                .change
                .as_ref()
                .and_then(|it| service.version(it.before?));
            candidate.fallback = candidate.fallback.or(before.map(|it| Fallback {
                version: it.version,
                instances: it.app.instances,
                has_served: service.is_served_by(it),
                generation: self.catalog.state.counters().generation,
            }));
        }
        candidate
            .wait
            .take_if(|it| it.halt.is_none() && !is_awaiting);
        let is_from_backup = service.is_older_than_restore(newest);
        candidate.canary = candidate.canary.and_then(|mut canary| {
            canary.needs_order |= is_from_backup;
            self.observe_canary(canary, &newest.app, is_attached)
        });
    }

    /// `None` if it is promoted.
    fn observe_canary(
        &self,
        canary: Canary,
        app: &App,
        is_attached: &dyn Fn(&AgentId) -> bool,
    ) -> Option<Canary> {
        let settings = app.canary?;
        let n_staying = self
            .new_instances()
            .filter(|it| it.is_active() && it.is_live_and_reachable() && !it.is_on_draining_agent)
            .count();
        let was_promoted_after_backup = self.service.is_under_restore_review()
            && self.new_instances().any(|it| it.task.is_adopted())
            && n_staying > settings.instances as usize;
        let n_wanted = app.n_canaries() as usize;
        let are_serving = n_wanted > 0 && self.service.counts().up_to_date >= n_wanted;
        let n_confirmed = self.seen_serving(is_attached).count();
        let timer = canary.serving_since.zip(settings.promote_after_seconds);
        let is_due = timer.is_some_and(|(since, seconds)| {
            self.now.since(since) >= DurationMs::from_secs(seconds.into())
        });
        let is_promoted = is_due && are_serving && n_confirmed >= n_wanted && !canary.needs_order;
        (!is_promoted && !was_promoted_after_backup).then_some(Canary {
            serving_since: are_serving.then(|| canary.serving_since.unwrap_or(self.now)),
            ..canary
        })
    }
}
