//! The JSON of groups in `/v2/groups`. The versions of a group are those of the apps in it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::app::{self, Embed};
use super::bodies::AppGroup;
use crate::{Catalog, Definition, Error, PathId, Rights, Version};

/// A group with all in it that the caller may see.
///
/// # Errors
/// If there is no such group.
pub fn status(
    catalog: &Catalog,
    id: &PathId,
    rights: &dyn Rights,
    embed: Embed,
) -> Result<Value, Error> {
    let groups = catalog.group_ids(rights);
    if !groups.contains(id) {
        return Err(Error::unknown("Group", id));
    }
    let version = versions(catalog, id, rights)?
        .first()
        .copied()
        .unwrap_or(catalog.last_written_version);
    let apps = catalog.apps(rights).filter(|(it, _)| it.id.is_within(id));
    let apps = apps.map(|(service, it)| (it, app::status(catalog, service, it, embed)));
    Ok(tree(catalog, id, version, groups, apps))
}

/// A group with the apps that it had at one of its versions.
///
/// # Errors
/// If there is no such group, or the version is not kept.
pub fn at(
    catalog: &Catalog,
    id: &PathId,
    version: Version,
    rights: &dyn Rights,
) -> Result<Value, Error> {
    let mut apps = apps_at(catalog, id, version, rights)?;
    apps.retain(|_, it| rights.may_view(Some(&it.app.run_as())));
    let groups = apps.keys().flat_map(PathId::ancestors).collect();
    Ok(tree(
        catalog,
        id,
        version,
        groups,
        apps.into_values().map(|it| (it, app::definition(it))),
    ))
}

/// The versions of a group, the newest first. A deleted group has versions as long as those of its apps are kept.
///
/// # Errors
/// If there is no such group.
pub fn versions(
    catalog: &Catalog,
    id: &PathId,
    rights: &dyn Rights,
) -> Result<Vec<Version>, Error> {
    let services = catalog
        .services_within(id)
        .filter(|it| it.id != *id && rights.may_view(it.run_as().as_ref()));
    let mut all: BTreeSet<Version> = services.flat_map(|it| it.history.keys().copied()).collect();
    if all.is_empty() && !catalog.group_ids(rights).contains(id) {
        return Err(Error::unknown("Group", id));
    }
    all.extend(catalog.groups.get(id).map(|group| group.version));
    Ok(all.into_iter().rev().collect())
}

/// All apps that a group had at one of its versions.
pub(crate) fn apps_at<'a>(
    catalog: &'a Catalog,
    id: &'a PathId,
    version: Version,
    rights: &dyn Rights,
) -> Result<BTreeMap<PathId, &'a Definition>, Error> {
    let not_kept = || Error::NotFound(format!("Group '{id}' does not exist in version {version}"));
    if !versions(catalog, id, rights)?.contains(&version) {
        return Err(not_kept());
    }
    let mut apps = BTreeMap::new();
    for service in catalog.services_within(id) {
        let existed_at_version = || {
            let mut definitions = service.history.values().filter_map(|it| it.definition());
            definitions.any(|it| it.created <= version)
        };
        // The app's last revision at or before `version`.
        match service.history.get_prev(&version) {
            Some((_, revision)) => {
                apps.extend(revision.definition().map(|it| (service.id.clone(), &**it)))
            }
            // The app's definition of that time is no longer kept.
            None if existed_at_version() => return Err(not_kept()),
            None => {}
        }
    }
    Ok(apps)
}

/// The JSON of the direct members of one group, and the newest version among them.
#[derive(Default)]
struct GroupMembers {
    apps: Vec<Value>,
    /// In descending order of their ids.
    groups: Vec<Value>,
    version: Version,
}

/// Nests `apps` and `groups` into the JSON of the group `top`, from the innermost groups outwards.
fn tree<'a>(
    catalog: &Catalog,
    top: &PathId,
    version: Version,
    groups: BTreeSet<PathId>,
    apps: impl Iterator<Item = (&'a Definition, Value)>,
) -> Value {
    let mut by_group: BTreeMap<PathId, GroupMembers> = BTreeMap::new();
    for (definition, json) in apps {
        let members = by_group.entry(definition.app.id.parent()).or_default();
        members.apps.push(json);
        members.version = members.version.max(definition.version);
    }
    // In descending order of ids, each group is complete before the one around it is encoded.
    for id in groups
        .iter()
        .rev()
        .filter(|id| *id != top && id.is_within(top))
    {
        let mut members = by_group.remove(id).unwrap_or_default();
        let own_version = catalog.groups.get(id).map(|group| group.version);
        members.version = members.version.max(own_version.unwrap_or_default());
        let parent = by_group.entry(id.parent()).or_default();
        parent.version = parent.version.max(members.version);
        parent.groups.push(group_json(catalog, id, members));
    }
    group_json(
        catalog,
        top,
        GroupMembers {
            version,
            ..by_group.remove(top).unwrap_or_default()
        },
    )
}

fn group_json(catalog: &Catalog, id: &PathId, members: GroupMembers) -> Value {
    let stored = catalog.groups.get(id);
    let dependencies = stored.map_or(&[][..], |it| &it.dependencies);
    let enforce_role = stored.is_some_and(|it| it.enforce_role).then_some(true);
    // The members are moved in afterwards, since encoding would copy them at each level.
    let mut json = json!(AppGroup {
        id,
        version: members.version,
        dependencies,
        pods: &[],
        enforce_role,
        apps: Vec::new(),
        groups: Vec::new()
    });
    json["apps"] = members.apps.into();
    json["groups"] = members.groups.into_iter().rev().collect();
    json
}
