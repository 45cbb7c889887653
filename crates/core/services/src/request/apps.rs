//! The handling of Marathon requests that create, update, roll back or restart apps, and the checks of their app ids.
//!
//! Nothing is stored here. Each method adds its changes to a `Draft`, which collects the changes of one request.

use std::borrow::Cow;
use std::collections::BTreeSet;

use regency_workload::application::{check_owner, is_foreign_value};
use regency_workload::json::deserialize_with_path;
use regency_workload::pattern::PatternBudget;
use serde_json::{Map, Value};

use super::app_checks::refuse_manual_scaling;
use super::{Draft, UpdateMode};
use crate::app::{App, Defaults};
use crate::{Error, PathId, app};

/// Names that are API routes below an app, and so cannot be part of an id.
const RESERVED_NAMES: [&str; 3] = ["restart", "tasks", "versions"];

impl<'a> Draft<'a> {
    pub(super) fn create_app(&mut self, body: &Value) -> Result<(), Error> {
        let id = member_id(body, &PathId::root(), &mut BTreeSet::new())?;
        self.authorize_and_add_to_scope(&id)?;
        if self.catalog.definition(&id).is_some() {
            return Err(Error::Conflict(format!(
                "An app with id [{id}] already exists."
            )));
        }
        self.put_app(&id, &PathId::root(), body, UpdateMode::Replace)
    }

    pub(super) fn update_app(
        &mut self,
        id: &PathId,
        body: &Value,
        update: UpdateMode,
    ) -> Result<(), Error> {
        // An id in the body is ignored, as in Marathon's `AppsResource.replace`.
        self.put_app(id, &PathId::root(), body, update)
    }

    pub(super) fn update_apps(&mut self, body: &Value, update: UpdateMode) -> Result<(), Error> {
        let bodies = body
            .as_array()
            .ok_or_else(|| Error::malformed("/", "expected a list of apps"))?;
        self.check_room_for_new_apps(bodies.iter(), &PathId::root())?;
        let mut defined_ids = BTreeSet::new();
        for (n, body) in bodies.iter().enumerate() {
            member_id(body, &PathId::root(), &mut defined_ids)
                .and_then(|id| self.put_app(&id, &PathId::root(), body, update))
                .map_err(|error| error.with_path_prefix(&format!("/({n})")))?;
        }
        Ok(())
    }

    /// Refuses too many new apps before any is read, which takes far longer than counting them. A bad id is left to
    /// the reading, whose error names its place.
    pub(super) fn check_room_for_new_apps<'b>(
        &self,
        bodies: impl Iterator<Item = &'b Value>,
        group: &PathId,
    ) -> Result<(), Error> {
        let new_ids: BTreeSet<PathId> = bodies
            .filter_map(|body| id_in(body, group).ok().flatten())
            .filter(|id| self.catalog.definition(id).is_none() && !self.apps.contains_key(id))
            .collect();
        self.check_room_for_writes(new_ids.len())
    }

    /// Creates, updates or rolls back one app. Paths in `body` are relative to `group`.
    ///
    /// A body that names only a version is a rollback to that version. Any other body is parsed into a new version of
    /// the app, and `update` decides whether omitted fields keep their stored values.
    pub(super) fn put_app(
        &mut self,
        id: &PathId,
        group: &PathId,
        body: &Value,
        update: UpdateMode,
    ) -> Result<(), Error> {
        refuse_reserved_names(id)?;
        // Authorize before parsing: an error may quote the existing definition.
        self.authorize_and_add_to_scope(id)?;
        let body = &*without_foreign_application(body);
        let fields = regency_workload::json::object(body)?;
        if let Some(version) = rollback_version(&fields) {
            let version = deserialize_with_path(version)
                .map_err(|error| error.with_path_prefix("/version"))?;
            return self.return_to_version(self.catalog.app_version(
                id,
                version,
                self.context.rights,
            )?);
        }

        let base = self.base_app(id, update)?;
        let enforced = self.enforced_role(id);
        let defaults = Defaults {
            role: enforced.as_deref().unwrap_or(self.context.defaults.role),
            ..self.context.defaults
        };
        self.note_given_fields(id, &fields, base);
        // Marathon's clients do not know the fields that Regency adds to an app. If the body omits them, they are
        // copied from the stored app; otherwise each update from such a client would remove them.
        let body =
            &app::with_non_marathon_fields(body, self.catalog.definition(id).map(|it| &it.app));
        let app = app::read(id, group, body, base, defaults, &mut self.patterns)?;
        refuse_ignored_count(&app, base, &fields)?;
        if !self.context.force {
            let owner = self.catalog.application_of(id);
            check_owner(id, owner, app.application.as_deref())?;
        }

        if base.is_none() && fields.contains_key("application") {
            self.deployment.application.clone_from(&app.application);
        }

        // After a restore from a backup, the stored definition may be outdated. The user confirms the app by sending
        // its complete definition; a partial update does not count, since it would keep outdated fields. To find out
        // whether the body is complete, it is parsed again without `base`, and the two results are compared.
        let is_complete_definition = || {
            let mut patterns = PatternBudget::default();
            app::read(id, group, body, None, defaults, &mut patterns)
                .is_ok_and(|from_body_alone| self.equals_merged_app(from_body_alone, &app))
        };
        if self.is_in_doubt_after_restore(id) && (base.is_none() || is_complete_definition()) {
            self.apps_confirmed_after_restore.insert(id.clone());
        }

        let is_new_app = self.catalog.definition(id).is_none();
        if is_new_app {
            // A new app inside another principal's group must not keep that principal from changing the group.
            self.check_foreign_groups(&app)?;
        }
        let forced_config = None;
        self.add_version(app, forced_config)
    }

    /// The stored app that supplies the fields which a body leaves out; `None` if they get their defaults.
    fn base_app(&self, id: &PathId, update: UpdateMode) -> Result<Option<&'a App>, Error> {
        let stored = self.catalog.definition(id).map(|it| &it.app);
        match update {
            UpdateMode::Replace => Ok(None),
            UpdateMode::Patch if stored.is_none() => {
                Err(self.catalog.unknown_app(id, self.context.rights))
            }
            UpdateMode::Merge | UpdateMode::Patch => Ok(stored),
        }
    }

    /// Whether the cluster was restored from a backup whose definition of the app may be outdated, or which lacks the
    /// app although agents run its instances.
    fn is_in_doubt_after_restore(&self, id: &PathId) -> bool {
        let service = self.catalog.service(id);
        service.is_some_and(|it| it.is_under_restore_review() || it.orphans().next().is_some())
    }

    /// Whether a request's body gives the same app on its own as when it is merged with the stored definition.
    fn equals_merged_app(&self, mut from_body_alone: App, merged: &App) -> bool {
        // An app that runs on every agent ignores its count.
        if from_body_alone.every_agent {
            from_body_alone.instances = merged.instances;
        }
        self.with_service_ports(from_body_alone) == self.with_service_ports(merged.clone())
    }

    /// Records whether the request sends three fields that have an effect even if their value is unchanged.
    ///
    /// An app declares its routes in `labels`. Sending that field may make this caller their author, and the rights of
    /// the author decide which routes are published. Sending `dependencies` resumes a halted wait for those
    /// dependencies. A request without a `base` replaces the whole app, so it counts as sending both fields.
    ///
    /// Sending `beforeDeploy` retries that command if it has failed. The body must name this field, because it is not
    /// one of Marathon's, and so even a replacement keeps its stored value.
    fn note_given_fields(&mut self, id: &PathId, fields: &Map<String, Value>, base: Option<&App>) {
        if base.is_none() || fields.contains_key("labels") {
            self.apps_with_given_labels.insert(id.clone());
        }
        if base.is_none() || fields.contains_key("dependencies") {
            self.apps_with_given_dependencies.insert(id.clone());
        }
        if fields.contains_key("beforeDeploy") {
            self.apps_with_given_before_deploy.insert(id.clone());
        }
    }

    pub(super) fn restart_app(&mut self, id: &PathId) -> Result<(), Error> {
        let (service, definition) = self.catalog.app(id, self.context.rights)?;
        if let Some(reason) = service.hold_reason() {
            return Err(Error::Conflict(format!(
                "{id} is not restarted while it is {reason}"
            )));
        }
        if service.rollout.is_at_gate() {
            return Err(Error::Conflict(format!(
                "{id} is not restarted while its upgrade is at a gate, which keeps the old instances; finish the upgrade, roll it back, or kill single instances"
            )));
        }
        // A new configuration makes all present instances outdated.
        let forced_config = Some(self.deployment.version);
        self.add_version(definition.app.clone(), forced_config)
    }
}

/// The id in a body, which may be relative to `group`.
pub(super) fn id_in(body: &Value, group: &PathId) -> Result<Option<PathId>, Error> {
    if !body.is_object() {
        return Err(Error::malformed("/", "expected an object"));
    }
    let text: Option<String> =
        deserialize_with_path(&body["id"]).map_err(|error| error.with_path_prefix("/id"))?;
    text.map(|text| {
        group
            .join(&text)
            .map_err(|reason| Error::invalid("/id", reason))
    })
    .transpose()
}

/// The id of one of several members of `group`.
pub(super) fn member_id(
    body: &Value,
    group: &PathId,
    defined_ids: &mut BTreeSet<PathId>,
) -> Result<PathId, Error> {
    let id = id_in(body, group)?.ok_or_else(|| Error::invalid("/id", "is required"))?;
    if id == *group || !id.is_within(group) {
        return Err(Error::invalid(
            "/id",
            format!("'{id}' does not lie in the group '{group}'"),
        ));
    }
    let is_unique = defined_ids.insert(id.clone());
    if is_unique {
        Ok(id)
    } else {
        Err(Error::invalid("/id", format!("'{id}' is defined twice")))
    }
}

fn refuse_reserved_names(id: &PathId) -> Result<(), Error> {
    // The first name, which follows the leading slash, cannot be mistaken for a route.
    let mut names = id.as_str().split('/').skip(2);
    match names.find(|name| RESERVED_NAMES.contains(name)) {
        Some(name) => Err(Error::invalid(
            "/id",
            format!("'{name}' is a route of the API, and no name within a group"),
        )),
        None => Ok(()),
    }
}

/// Refuses a request that sets `instances` although `autoscale` or `everyAgent` decides the number of instances.
///
/// `app` is the result of applying the `fields` of the request to the stored app `base`.
fn refuse_ignored_count(
    app: &App,
    base: Option<&App>,
    fields: &Map<String, Value>,
) -> Result<(), Error> {
    // Case 1: the request only changes the count. `refuse_manual_scaling` lets that pass unless the app has one of the
    // two settings. A body with `autoscale` is exempt, because `instances` is then just the initial count.
    let only_scales =
        base.is_some_and(|base| base.instances != app.instances && base.has_config_of(app));
    if only_scales && !fields.contains_key("autoscale") {
        refuse_manual_scaling(app)?;
    }
    // Case 2: the body has both `everyAgent` and `instances`, which contradict each other. But the response to a GET
    // has both too, and a client may send it back. Such a body is recognized by its `version`.
    let is_echoed = fields.contains_key("version");
    let sets_every_agent = app.every_agent && fields.contains_key("everyAgent");
    if sets_every_agent && fields.contains_key("instances") && !is_echoed {
        refuse_manual_scaling(app)?;
    }
    Ok(())
}

/// The version to which a request rolls back. Beside other fields than `id`, `version` is only echoed from a GET.
fn rollback_version(fields: &Map<String, Value>) -> Option<&Value> {
    let version = fields.get("version")?;
    fields
        .keys()
        .all(|key| key == "version" || key == "id")
        .then_some(version)
}

fn without_foreign_application(body: &Value) -> Cow<'_, Value> {
    let mut body = Cow::Borrowed(body);
    if is_foreign_value(&body["application"])
        && let Value::Object(fields) = body.to_mut()
    {
        fields.remove("application");
    }
    body
}
