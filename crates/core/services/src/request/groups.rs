//! Marathon requests on groups: create, update, scale, roll back, delete.
//!
//! A *group* is a folder of apps, such as `/shop`. A `Draft` collects the changes of one request.

use std::collections::BTreeSet;

use regency_workload::json::deserialize_with_path;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::apps::{id_in, member_id};
use super::{Draft, UpdateMode};
use crate::app::multiply_count;
use crate::{Error, Group, PathId, Unrestricted, Version, view};

/// The JSON body of a group. A list that is given replaces the group's; an absent one leaves it unchanged. Members are
/// skipped here and read from the JSON itself; otherwise each level of a tree would copy all levels below it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GroupBody {
    apps: Option<Vec<IgnoredAny>>,
    groups: Option<Vec<IgnoredAny>>,
    dependencies: Option<Vec<String>>,
    pods: Option<Vec<IgnoredAny>>,
    enforce_role: Option<bool>,
    scale_by: Option<f64>,
    version: Option<Version>,
}

fn resolve_dependencies(group: &PathId, paths: &[String]) -> Result<Vec<PathId>, Error> {
    let resolve = |(n, text): (usize, &String)| {
        group
            .group_dependency(text)
            .map_err(|reason| Error::invalid(format!("/dependencies({n})"), reason))
    };
    paths.iter().enumerate().map(resolve).collect()
}

/// The group that a PUT changes: that of the URL, unless the `id` in the body names one below it.
fn updated_group_id(url_path: &PathId, body: &Value) -> Result<PathId, Error> {
    let id_relative_to = |base: &PathId| id_in(body, base);
    let Some(body_id) = id_relative_to(&url_path.parent())? else {
        return Ok(url_path.clone());
    };
    if url_path.is_root() {
        return Ok(body_id);
    }
    // For the URL `/shop/web`, both `web` and `shop/web` repeat it.
    let repeats_url =
        body_id == *url_path || id_relative_to(&PathId::root())?.as_ref() == Some(url_path);
    if repeats_url {
        return Ok(url_path.clone());
    }
    // Any other id is relative to the URL, as in Marathon's `GroupsResource.update`: `api` is `/shop/web/api`.
    let below = id_relative_to(url_path)?.filter(|it| it.is_within(url_path));
    below.ok_or_else(|| {
        Error::invalid(
            "/id",
            format!("is '{body_id}', but the URL names '{url_path}'"),
        )
    })
}

/// Refuses the fields that the definition of the group `id` must not have.
fn check_group_fields(id: &PathId, body: &GroupBody) -> Result<(), Error> {
    if body.pods.as_ref().is_some_and(|pods| !pods.is_empty()) {
        return Err(Error::invalid("/pods", "pods are not supported"));
    }
    let is_top_level = || !id.is_root() && id.parent().is_root();
    if body.enforce_role == Some(true) && !is_top_level() {
        return Err(Error::invalid(
            "/enforceRole",
            "is only for groups at the top",
        ));
    }
    if body.scale_by.is_some() {
        return Err(Error::invalid(
            "/scaleBy",
            "goes with no other field, in a PUT",
        ));
    }
    Ok(())
}

impl Draft<'_> {
    pub(super) fn create_group(&mut self, url_path: &PathId, body: &Value) -> Result<(), Error> {
        let id = id_in(body, url_path)?.unwrap_or_else(|| url_path.clone());
        // The root always exists, but may be created as long as nothing is in it.
        let is_empty_root = id.is_root()
            && self.catalog.groups.is_empty()
            && self.catalog.apps(&Unrestricted).next().is_none();
        if !is_empty_root && self.catalog.group_ids(&Unrestricted).contains(&id) {
            return Err(Error::Conflict(format!(
                "Group {id} is already created. Use PUT to change this group."
            )));
        }
        self.put_group(&id, body, &mut BTreeSet::new())
    }

    pub(super) fn update_group(&mut self, url_path: &PathId, body: &Value) -> Result<(), Error> {
        let id = updated_group_id(url_path, body)?;
        let fields: GroupBody = deserialize_with_path(body)?;
        let is_definition =
            fields.apps.is_some() || fields.groups.is_some() || fields.dependencies.is_some();
        // A body with only `scaleBy` scales the apps, and one with only `version` rolls them back to that version.
        match (fields.scale_by, fields.version) {
            (Some(factor), None) if !is_definition => self.scale_group(&id, factor),
            (None, Some(version)) if !is_definition => self.roll_back_group(&id, version),
            _ => self.put_group(&id, body, &mut BTreeSet::new()),
        }
    }

    pub(super) fn delete_group(&mut self, id: &PathId) -> Result<(), Error> {
        self.require_group(id)?;
        self.destroys_volumes = true;
        self.delete_members(id, |_app| true, |_group| true)
    }

    fn require_group(&self, id: &PathId) -> Result<(), Error> {
        if self.catalog.group_ids(self.context.rights).contains(id) {
            Ok(())
        } else {
            Err(Error::unknown("Group", id))
        }
    }

    /// Defines a group with its apps and subgroups. `defined_ids` collects the ids of all apps and groups of the
    /// request.
    fn put_group(
        &mut self,
        id: &PathId,
        json: &Value,
        defined_ids: &mut BTreeSet<PathId>,
    ) -> Result<(), Error> {
        let body: GroupBody = deserialize_with_path(json)?;
        let members = |list: &str| json[list].as_array().into_iter().flatten();
        check_group_fields(id, &body)?;
        let before = self.catalog.groups.get(id);
        let enforce_role = body
            .enforce_role
            .unwrap_or(before.is_some_and(|it| it.enforce_role));
        // The apps below need this setting before the group itself is written.
        self.enforce_role_by_group.insert(id.clone(), enforce_role);
        self.check_room_for_new_apps(members("apps"), id)?;
        for (n, app) in members("apps").enumerate() {
            member_id(app, id, defined_ids)
                .and_then(|member| self.put_app(&member, id, app, UpdateMode::Replace))
                .map_err(|error| error.with_path_prefix(&format!("/apps({n})")))?;
        }
        let mut subgroups = BTreeSet::new();
        for (n, group) in members("groups").enumerate() {
            let add_path = |error: Error| error.with_path_prefix(&format!("/groups({n})"));
            let member = member_id(group, id, defined_ids).map_err(add_path)?;
            self.put_group(&member, group, defined_ids)
                .map_err(add_path)?;
            subgroups.insert(member);
        }
        self.delete_omitted_members(id, &body, &subgroups, defined_ids)?;
        let dependencies = match &body.dependencies {
            Some(paths) => resolve_dependencies(id, paths)?,
            None => before.map(|it| it.dependencies.clone()).unwrap_or_default(),
        };
        let group = Group {
            dependencies,
            enforce_role,
            ..Group::default()
        };
        // The root always exists, so it is stored only if it has dependencies.
        let needs_document = !id.is_root() || !group.dependencies.is_empty();
        self.set_group(id, needs_document.then_some(group))
    }

    /// Deletes what the body of the group `id` omits from its lists `apps` and `groups`. An absent list omits nothing.
    fn delete_omitted_members(
        &mut self,
        id: &PathId,
        body: &GroupBody,
        listed_subgroups: &BTreeSet<PathId>,
        defined_ids: &BTreeSet<PathId>,
    ) -> Result<(), Error> {
        let replaces_apps = body.apps.is_some();
        let replaces_subgroups = body.groups.is_some();
        let is_in_listed_subgroup = |path: &PathId| {
            listed_subgroups.contains(path)
                || path
                    .ancestors()
                    .any(|group| listed_subgroups.contains(&group))
        };
        let is_in_omitted_subgroup =
            |path: &PathId| replaces_subgroups && !is_in_listed_subgroup(path);
        let deletes_app = |app: &PathId| {
            if defined_ids.contains(app) {
                return false;
            }
            let is_direct_member = app.parent() == *id;
            if is_direct_member {
                replaces_apps
            } else {
                is_in_omitted_subgroup(app)
            }
        };
        let deletes_group = |group: &PathId| group != id && is_in_omitted_subgroup(group);
        self.delete_members(id, deletes_app, deletes_group)
    }

    /// Deletes some of the apps and groups at and below `id`.
    fn delete_members(
        &mut self,
        id: &PathId,
        deletes_app: impl Fn(&PathId) -> bool,
        deletes_group: impl Fn(&PathId) -> bool,
    ) -> Result<(), Error> {
        let catalog = self.catalog;
        self.deployment.scope.insert(id.clone());
        let members = catalog.services_within(id).filter(|it| it.id != *id);
        for service in members.filter(|it| deletes_app(&it.id)) {
            if let Some(definition) = service.definition() {
                self.authorize_member(&service.id, &definition.app.run_as().for_stopping())?;
            }
            self.delete(&service.id)?;
        }
        let mut deleted_groups = catalog.groups_within(id).filter(|it| deletes_group(it));
        deleted_groups.try_for_each(|group| self.set_group(group, None))
    }

    fn scale_group(&mut self, id: &PathId, factor: f64) -> Result<(), Error> {
        self.require_group(id)?;
        if factor < 0.0 {
            return Err(Error::invalid(
                "/scaleBy",
                format!("got {factor}, expected 0 or more"),
            ));
        }
        for definition in self
            .catalog
            .services_within(id)
            .filter_map(|it| it.definition())
        {
            let app = &definition.app;
            // `for_stopping` leaves the secrets of the app out of this check.
            self.authorize_member(&app.id, &app.run_as().for_stopping())?;
            let instances = multiply_count(app.instances, factor).ceil();
            if instances > f64::from(u32::MAX) {
                return Err(Error::invalid(
                    "/scaleBy",
                    format!(
                        "got {factor:?}, which makes more than {} instances",
                        u32::MAX
                    ),
                ));
            }
            self.scale(app, instances as u32)?;
        }
        Ok(())
    }

    fn roll_back_group(&mut self, id: &PathId, version: Version) -> Result<(), Error> {
        let earlier_apps = view::group::apps_at(self.catalog, id, version, self.context.rights)?;
        earlier_apps
            .values()
            .try_for_each(|definition| self.return_to_version(definition))?;
        self.delete_members(id, |app| !earlier_apps.contains_key(app), |_group| false)
    }
}
