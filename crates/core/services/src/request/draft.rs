//! The draft in which the changes of one Marathon request are collected. Every change passes through it and is
//! authorized here.
//!
//! - A *configuration* is shared by the versions of an app that need no restart between them. The first of them
//!   identifies it.
//! - A *gate* is a step that a new configuration passes while the old one serves: dependencies, `beforeDeploy`,
//!   canary.
//! - After a restore from a backup, an app is under *review* while it is compared with the agents' reports, and
//!   instances without a definition are *orphans*. A request that gives the whole definition *confirms* such an app.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use regency_api::plan::VersionOutcome;
use regency_api::short_id;
use regency_routing::NameRegistry;
use regency_state::{
    DocumentWrite, FEATURE_LEVEL_APPLICATIONS, FEATURE_LEVEL_AUTOSCALING, FEATURE_LEVEL_DISCOVERY,
    FEATURE_LEVEL_ORPHANS, FEATURE_LEVEL_SECRETS,
};
use regency_workload::pattern::PatternBudget;

use super::Context;
use crate::app::{App, ServicePorts};
use crate::id::derived_uuid;
use crate::progress::NewVersion;
use crate::{Catalog, Definition, Deployment, Error, Group, PathId, RunAs, Service, Version};

pub(super) struct Draft<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) context: Context<'a>,
    /// The deployment that records the request. `seal` adds its changes, in the order of their dependencies.
    pub(super) record: Deployment,
    /// The apps that change, each with its new definition, or `None` if it is deleted.
    pub(super) apps: BTreeMap<PathId, Option<Definition>>,
    /// The groups that change, likewise.
    pub(super) groups: BTreeMap<PathId, Option<Group>>,
    /// The `enforceRole` settings of the request, known before its groups are complete.
    pub(super) enforced: BTreeMap<PathId, bool>,
    /// Deployments that are given up, and why.
    pub(super) ended: BTreeMap<&'a str, (&'a Deployment, String)>,
    /// Deployments from which the request takes apps over, as they will be stored.
    pub(super) predecessors: Vec<Deployment>,
    /// Whether it undoes a running deployment.
    pub(super) is_rollback: bool,
    /// Whether it names the apps that it deletes, so that their volumes go too.
    pub(super) destroys_volumes: bool,
    /// Apps that it defines whole, and that are under review or run as orphans.
    pub(super) confirmed: BTreeSet<PathId>,
    /// Apps whose labels the request gives.
    pub(super) relabelled: BTreeSet<PathId>,
    /// Apps whose `beforeDeploy` the request gives.
    pub(super) with_before_deploy: BTreeSet<PathId>,
    /// Apps whose `dependencies` the request gives, or that it replaces whole.
    pub(super) with_dependencies: BTreeSet<PathId>,
    /// The writes that end a canary or halt a dependent, without a new version.
    pub(super) progress_writes: Vec<DocumentWrite>,
    /// The host names and routes that apps have claimed, with those of this request.
    pub(super) names: NameRegistry,
    /// Groups of other principals to which the caller was found to be allowed to add apps.
    pub(super) shared_groups: BTreeSet<PathId>,
    /// Set if the request is an automatic rollback.
    pub(super) rollback_reason: Option<&'a str>,
    /// Whether at least one authorization check has passed.
    pub(super) is_authorized: Cell<bool>,
    /// The memory that the regular expressions of its constraints have taken.
    pub(super) patterns: PatternBudget,
    /// The size of `apps` as JSON.
    pub(super) app_bytes: usize,
    /// The service ports in use, with those of this request.
    service_ports: ServicePorts,
}

impl<'a> Draft<'a> {
    /// An empty draft, with a version later than all known ones. `digest` is that of the request.
    pub(super) fn new(catalog: &'a Catalog, context: Context<'a>, digest: u128) -> Self {
        let version = catalog.head.max(catalog.newest_launched).next(context.wall);
        let record = Deployment {
            id: derived_uuid(digest, version.0.0),
            version,
            began: context.now,
            author: context.rights.principal().map(str::to_owned),
            listed: true,
            request: format!("{digest:032x}"),
            request_id: context.request_id.map(str::to_owned),
            term: catalog.term,
            ..Deployment::default()
        };
        Self {
            catalog,
            context,
            record,
            apps: BTreeMap::new(),
            groups: BTreeMap::new(),
            enforced: BTreeMap::new(),
            ended: BTreeMap::new(),
            predecessors: Vec::new(),
            is_rollback: false,
            destroys_volumes: false,
            confirmed: BTreeSet::new(),
            relabelled: BTreeSet::new(),
            with_before_deploy: BTreeSet::new(),
            with_dependencies: BTreeSet::new(),
            progress_writes: Vec::new(),
            names: catalog.names.clone(),
            shared_groups: BTreeSet::new(),
            rollback_reason: None,
            is_authorized: Cell::new(false),
            patterns: PatternBudget::default(),
            app_bytes: 0,
            service_ports: catalog.service_ports.clone(),
        }
    }

    /// Checks that the caller may run apps with this identity. `None` requires the rights of an administrator.
    pub(super) fn authorize(&self, app: Option<&RunAs>) -> Result<(), Error> {
        self.context.rights.authorize(app)?;
        self.is_authorized.set(true);
        Ok(())
    }

    /// Checks that the caller may stop the existing app with this id, and adds the id to the request's scope.
    pub(super) fn claim(&mut self, id: &PathId) -> Result<(), Error> {
        self.record.scope.insert(id.clone());
        let Some(service) = self.catalog.services.get(id) else {
            return Ok(());
        };
        // After a restore, another team's instances may have this id.
        if service.hold_reason().is_some() || service.has_open_review() {
            let mut active = service.instances().filter(|it| it.is_active());
            active.try_for_each(|it| self.authorize(Some(&it.run_as())))?;
        }
        match service.definition() {
            Some(it) => self.authorize(Some(&it.app.run_as().for_stopping())),
            None if service.is_unreadable() => self.authorize(None),
            None => service
                .orphans()
                .try_for_each(|it| self.authorize(Some(&it.run_as()))),
        }
    }

    /// The role that the group at the top gives to an app, if it has `enforceRole`.
    pub(super) fn enforced_role(&self, app: &PathId) -> Option<String> {
        let top = app
            .ancestors()
            .find(|it| !it.is_root() && it.parent().is_root())?;
        let stored = || {
            self.catalog
                .groups
                .get(&top)
                .is_some_and(|it| it.enforce_role)
        };
        let is_enforced = self.enforced.get(&top).copied().unwrap_or_else(stored);
        is_enforced.then(|| top.flat())
    }

    /// Checks that the caller may run the new definition and those that it replaces, and that its group allows its role.
    /// Scaling to 0 needs only the right to stop the app.
    fn authorize_definition(&self, app: &App) -> Result<(), Error> {
        let catalog = self.catalog;
        let before = catalog.definition(&app.id);
        let suspended = |old: &App| App {
            instances: 0,
            ..old.clone()
        };
        let only_suspends = app.instances == 0
            && app.autoscale.is_none()
            && before.is_some_and(|old| *app == suspended(&old.app));
        if !only_suspends {
            // At a gate, a change may start instances of the old version.
            let serving = catalog
                .service(&app.id)
                .and_then(Service::published_version);
            let old = serving.filter(|old| before.is_some_and(|it| it.version != old.version));
            for version in before.into_iter().chain(old).map(|it| &it.app).chain([app]) {
                self.authorize(Some(&version.run_as()))?;
            }
        }
        if let Some(role) = self.enforced_role(&app.id)
            && role != app.role
            && before.is_none_or(|it| it.app.role != app.role)
        {
            let message = format!("is '{}', but the group /{role} has enforceRole", app.role);
            return Err(Error::invalid("/role", message));
        }
        Ok(())
    }

    /// Makes `app` the newest definition, unless nothing would change. If `config` is given, the instances of all
    /// other configurations are replaced. Otherwise `choose_config` decides.
    pub(super) fn define(&mut self, mut app: App, config: Option<Version>) -> Result<(), Error> {
        self.claim(&app.id)?;
        if app.every_agent {
            // The stored count is a placeholder, which the catalog replaces by the number of agents.
            app.instances = 1;
        }
        let catalog = self.catalog;
        let version = self.record.version;
        let before = catalog.definition(&app.id);
        self.authorize_definition(&app)?;
        check_feature_level(&app, catalog.feature_level)?;
        self.keep_count(&mut app)?;
        app.assign_service_ports(&self.former_service_ports(&app.id), &mut self.service_ports)?;
        let service = catalog.services.get(&app.id);
        if let Some(service) = service {
            check_takeover(service, &app, catalog.feature_level)?;
        }
        let is_confirmed = self.confirmed.contains(&app.id);
        let config = config.unwrap_or_else(|| self.choose_config(&app));
        let names = self.grant_names(&app, config);
        let new_version = NewVersion {
            app: &app,
            version,
            config,
            gives_before_deploy: self.with_before_deploy.contains(&app.id),
            gives_dependencies: self.with_dependencies.contains(&app.id),
            now: self.context.now,
        };
        let progress = new_version.progress(catalog);
        if let Some(before) = before {
            // Volumes cannot be changed. The exception is a restored app that was created again after the backup: it
            // may get the volumes that the agents report.
            let mut sets = service.iter().flat_map(|it| it.volumes.values());
            let fits_reported_volumes = is_confirmed && sets.all(|it| it.has_layout_of(&app));
            if !fits_reported_volumes {
                check_volumes_unchanged(&before.app, &app)?;
            }
            // With `everyAgent`, the catalog shows the number of agents, while the document has 1.
            let stored = if app.every_agent {
                &before.with_instances(1)
            } else {
                before
            };
            let is_unchanged = stored.app == app
                && before.progress.before_deploy == progress.before_deploy
                && before.progress.halt == progress.halt
                && before.config == config
                && before.names.clone().unwrap_or_default() == names.clone().unwrap_or_default();
            // An unchanged app is stored again for another author, because launches are checked against the rights
            // of the author.
            if is_unchanged && before.author == self.record.author && !is_confirmed {
                return Ok(());
            }
        }
        self.add_app_bytes(&app)?;
        let created = before.map_or(version, |it| it.created);
        let previous = service.zip(before.map(|it| it.version));
        let previous_number =
            previous.and_then(|(service, replaced)| service.version_number(replaced));
        let previous_outcome =
            previous.and_then(|(service, replaced)| self.final_outcome(service, replaced));
        self.apps.insert(
            app.id.clone(),
            Some(Definition {
                app,
                version,
                config,
                created,
                names,
                progress,
                number: Some(previous_number.unwrap_or(0) + 1),
                previous_outcome,
                confirmed: is_confirmed
                    .then_some(version)
                    .or(before.and_then(|it| it.confirmed)),
                rollback_reason: self.rollback_reason.map(str::to_owned),
                ..Definition::default()
            }),
        );
        self.check_count()
    }

    /// The outcome of the version that this request replaces. If an automatic rollback replaces an unfinished one,
    /// that has failed.
    fn final_outcome(&self, service: &Service, replaced: Version) -> Option<VersionOutcome> {
        match service.outcome(replaced, self.context.wall) {
            Some(VersionOutcome::Unfinished) if self.rollback_reason.is_some() => {
                Some(VersionOutcome::Failed)
            }
            other => other,
        }
    }

    /// The configuration for a new version: an existing one that equals `app`, so that its instances stay, or else a
    /// new one.
    fn choose_config(&self, app: &App) -> Version {
        let Some(service) = self.catalog.service(&app.id) else {
            return self.record.version;
        };
        if self.confirmed.contains(&app.id)
            && let Some(config) = reported_config(service, app)
        {
            return config;
        }
        if let Some(newest) = service.definition()
            && newest.app.has_config_of(app)
        {
            return newest.config;
        }
        // Undoing an upgrade by applying the earlier file keeps the instances that still serve.
        let still_serving = service
            .versions()
            .filter(|earlier| !service.was_bad(earlier.version) && earlier.app.has_config_of(app))
            .find(|earlier| service.is_served_by(earlier));
        still_serving.map_or(self.record.version, |earlier| earlier.config)
    }

    /// The service ports that an app keeps: those of its definition, or of its orphans if they are still free.
    fn former_service_ports(&mut self, id: &PathId) -> Vec<u16> {
        let service = self.catalog.services.get(id);
        let orphan = service.and_then(|it| it.orphans().max_by_key(|it| it.version()));
        match orphan.map(|it| &it.labels.service_ports) {
            Some(ports) if !ports.iter().any(|it| self.service_ports.contains(*it)) => {
                self.service_ports.reserve(ports);
                ports.clone()
            }
            _ => self.catalog.service_ports_of(id),
        }
    }

    /// An app with the service ports that it would get; `None` if none are free.
    pub(super) fn with_service_ports(&self, mut app: App) -> Option<App> {
        let before = self.catalog.service_ports_of(&app.id);
        app.assign_service_ports(&before, &mut self.service_ports.clone())
            .ok()?;
        Some(app)
    }

    /// With `autoscale`, `instances` is only the first count, and never lowers that of an app that exists.
    fn keep_count(&self, app: &mut App) -> Result<(), Error> {
        let Some(policy) = &app.autoscale else {
            return Ok(());
        };
        Error::require_level(
            "'autoscale'",
            FEATURE_LEVEL_AUTOSCALING,
            self.catalog.feature_level,
        )?;
        app.instances = policy.bounded(match self.catalog.definition(&app.id).map(|it| &it.app) {
            Some(before) if before.autoscale.is_some() => before.instances,
            Some(before) => before.instances.max(app.instances),
            None => app.instances,
        });
        if self.confirmed.contains(&app.id) {
            let reported = self.catalog.services[&app.id]
                .instances()
                .filter(|it| it.is_active());
            app.instances = app.instances.max(policy.bounded(reported.count() as u32));
        }
        Ok(())
    }

    /// Returns to an earlier version, with the instances and volumes that are left of it.
    pub(super) fn restore(&mut self, earlier: &Definition) -> Result<(), Error> {
        let id = &earlier.app.id;
        let mut instances = self
            .catalog
            .services
            .get(id)
            .into_iter()
            .flat_map(|it| it.instances());
        let has_instances =
            instances.any(|it| it.is_active() && it.labels.config == earlier.config);
        // Instances of an equal definition need no restart.
        let equal = self
            .catalog
            .definition(id)
            .filter(|it| !has_instances && it.app.has_config_of(&earlier.app));
        let mut app = earlier.app.clone();
        // If the app was scaled while at a gate, that count was meant for the old version, which served.
        if let Some(newest) = self.catalog.definition(id)
            && newest.progress.is_gated()
            && let Some(fallback) = newest.progress.fallback
            && fallback.version == earlier.version
            && !app.is_single_instance()
        {
            app.instances = fallback.instances;
        }
        self.define(app, Some(equal.map_or(earlier.config, |it| it.config)))?;
        // Undoing a deletion continues the earlier app, so that it owns its volumes again.
        if self.catalog.definition(id).is_none()
            && let Some(Some(restored)) = self.apps.get_mut(id)
        {
            restored.created = earlier.created;
            restored.number = earlier.number.map(|it| it + 1);
        }
        Ok(())
    }

    pub(super) fn scale(&mut self, app: &App, instances: u32) -> Result<(), Error> {
        self.claim(&app.id)?;
        refuse_manual_scaling(app)?;
        self.define(
            App {
                instances,
                ..app.clone()
            },
            None,
        )
    }

    pub(super) fn delete(&mut self, id: &PathId) -> Result<(), Error> {
        if self.catalog.definition(id).is_some() {
            self.claim(id)?;
            self.names.remove(id.as_str());
            self.apps.insert(id.clone(), None);
        }
        self.check_count()
    }

    /// Sets the settings of a group, or removes its document. The caller must be allowed to change all apps in
    /// it. An empty group belongs to its author and to administrators.
    pub(super) fn set_group(&mut self, id: &PathId, group: Option<Group>) -> Result<(), Error> {
        self.record.scope.insert(id.clone());
        let before = self.catalog.groups.get(id);
        let settings = |it: &Group| (it.dependencies.clone(), it.enforce_role);
        if before.map(settings) == group.as_ref().map(settings) {
            return Ok(());
        }
        let mut apps = BTreeMap::new();
        for member in self.catalog.within(id).filter_map(|it| it.definition()) {
            let run_as = match group {
                Some(_) => member.app.run_as(),
                None => member.app.run_as().for_stopping(),
            };
            apps.insert(run_as, &member.app.id);
        }
        apps.iter()
            .try_for_each(|(run_as, app)| self.authorize_member(app, run_as))?;
        let is_own = match before {
            Some(group) => group.author == self.record.author,
            None => self.apps.keys().any(|app| app.is_within(id)),
        };
        if apps.is_empty() && !is_own {
            self.authorize(None)?;
        }
        self.is_authorized.set(true);
        self.record.groups.insert(id.clone(), before.cloned());
        self.groups.insert(id.clone(), group);
        self.check_count()
    }

    /// Checks that the caller may stop all apps of a deployment, since its end concerns them all.
    pub(super) fn authorize_ending(&self, deployment: &Deployment) -> Result<(), Error> {
        deployment
            .run_as(self.catalog)
            .try_for_each(|app| self.authorize(Some(&app.for_stopping())))
    }

    /// Gives up a deployment.
    pub(super) fn end(&mut self, deployment: &'a Deployment, reason: String) -> Result<(), Error> {
        self.authorize_ending(deployment)?;
        let reason = self.rollback_reason.map_or(reason, str::to_owned);
        self.ended.insert(&deployment.id, (deployment, reason));
        self.check_count()
    }

    fn running(&self, id: &str) -> Result<&'a Deployment, Error> {
        let deployment = self.catalog.deployment(id, self.context.rights)?;
        match deployment.end {
            None => Ok(deployment),
            Some(_) => Err(Error::unknown("DeploymentPlan", id)),
        }
    }

    pub(super) fn cancel(&mut self, id: &str) -> Result<(), Error> {
        self.record.listed = false;
        self.end(self.running(id)?, "canceled".to_owned())
    }

    pub(super) fn roll_back(&mut self, id: &str) -> Result<(), Error> {
        let deployment = self.running(id)?;
        self.is_rollback = true;
        if let Some(successor) = deployment.last_successor(self.catalog) {
            return Err(Error::Conflict(format!(
                "deployment {successor} has taken over the apps of {}; roll that one back",
                deployment.id
            )));
        }
        self.end(
            deployment,
            format!(
                "rolled back by deployment {}",
                short_id::deployment(&self.record.id)
            ),
        )?;
        for change in deployment.own_changes() {
            if change.confirms_app(self.catalog) {
                return Err(Error::Conflict(format!(
                    "undoing this deployment would return {} to the restored backup, which may be older than its data; \
                     remove an app, or change it with force, such as by 'regency service rollback APP --to VERSION --force'",
                    change.app
                )));
            }
            let Some(version) = change.before else {
                self.delete(&change.app)?;
                continue;
            };
            let before = self
                .catalog
                .services
                .get(&change.app)
                .and_then(|it| it.version(version));
            self.restore(before.ok_or_else(|| Error::unknown("Version", version))?)?;
        }
        for (id, before) in &deployment.groups {
            self.set_group(id, before.clone())?;
        }
        Ok(())
    }
}

fn check_feature_level(app: &App, level: u32) -> Result<(), Error> {
    if !app.secrets.is_empty() || app.secret_uses().next().is_some() {
        Error::require_level("a secret", FEATURE_LEVEL_SECRETS, level)?;
    }
    if app.uses_discovery_fields() {
        Error::require_level(
            "'upstreams' or 'shutdownDelaySeconds'",
            FEATURE_LEVEL_DISCOVERY,
            level,
        )?;
    }
    // The first field in use, such as `files` or `init`, that came with this level.
    app.application_field().map_or(Ok(()), |field| {
        Error::require_level(field, FEATURE_LEVEL_APPLICATIONS, level)
    })
}

pub(super) fn refuse_manual_scaling(app: &App) -> Result<(), Error> {
    if app.every_agent {
        let message = format!(
            "cannot be set with everyAgent: {} has one instance on each agent that matches its constraints",
            app.id
        );
        return Err(Error::invalid("/instances", message));
    }
    let Some(policy) = &app.autoscale else {
        return Ok(());
    };
    let message = format!(
        "{} follows its load, from {} to {} instances; change min and max of its 'autoscale', or remove that",
        app.id, policy.min, policy.max
    );
    Err(Error::invalid("/instances", message))
}

/// The configuration of the newest instance that was launched from this definition, if its record was lost.
fn reported_config(service: &Service, app: &App) -> Option<Version> {
    let digest = Some(app.config_digest());
    let instances = service.instances.values();
    let equal = instances
        .filter(|it| it.is_active() && it.labels.digest == digest && !service.has_deleted(it));
    equal
        .max_by_key(|it| it.version())
        .map(|it| it.labels.config)
}

/// Refuses a new app that would harm the orphans of its id.
fn check_takeover(service: &Service, app: &App, feature_level: u32) -> Result<(), Error> {
    let mut sets = service.volumes.values();
    if service.definition().is_none()
        && sets.any(|it| it.has_data() && service.deletion_of(it).is_none())
    {
        Error::require_level(
            "an app whose id has orphaned volumes",
            FEATURE_LEVEL_ORPHANS,
            feature_level,
        )?;
    }
    let Some(orphan) = service
        .orphans()
        .find(|it| !service.could_take_over(app, it))
    else {
        return Ok(());
    };
    Err(Error::Conflict(format!(
        "{0} runs without a definition, as user '{1}' in role '{2}'; to take it over, give it that user and role and the same persistent volumes, or stop it with 'regency service remove {0}'",
        app.id,
        orphan.run_as().user,
        orphan.task.role
    )))
}

/// Refuses a change of the persistent volumes, or of the role for which they are reserved.
fn check_volumes_unchanged(before: &App, after: &App) -> Result<(), Error> {
    if !before.persistent_volumes().eq(after.persistent_volumes()) {
        return Err(Error::invalid(
            "/container/volumes",
            "persistent volumes cannot be changed; create another app",
        ));
    }
    if before.is_resident() && before.role != after.role {
        return Err(Error::invalid(
            "/role",
            format!(
                "must stay '{}', for which the volumes are reserved",
                before.role
            ),
        ));
    }
    Ok(())
}
