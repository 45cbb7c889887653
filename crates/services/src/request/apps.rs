//! Requests about apps and their tasks.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value;

use super::{AfterKill, Draft, Tasks, Update};
use crate::error::typed;
use crate::{Error, Instance, PathId, app};

/// Below an app, these are routes of the API.
const RESERVED_NAMES: [&str; 3] = ["restart", "tasks", "versions"];

/// The id in a body, which may be relative to `group`.
pub(super) fn id_in(body: &Value, group: &PathId) -> Result<Option<PathId>, Error> {
    if !body.is_object() {
        return Err(Error::malformed("/", "expected an object"));
    }
    let text: Option<String> = typed(&body["id"]).map_err(|error| error.below("/id"))?;
    text.map(|text| group.join(&text).map_err(|why| Error::invalid("/id", why)))
        .transpose()
}

/// The id of one of several things in `group`.
pub(super) fn member_id(
    body: &Value,
    group: &PathId,
    seen: &mut BTreeSet<PathId>,
) -> Result<PathId, Error> {
    let id = id_in(body, group)?.ok_or_else(|| Error::invalid("/id", "is required"))?;
    if id == *group || !id.is_within(group) {
        return Err(Error::invalid(
            "/id",
            format!("'{id}' does not lie in the group '{group}'"),
        ));
    }
    match seen.insert(id.clone()) {
        true => Ok(id),
        false => Err(Error::invalid("/id", format!("'{id}' is defined twice"))),
    }
}

impl<'a> Draft<'a> {
    pub(super) fn create_app(&mut self, body: &Value) -> Result<(), Error> {
        let id = member_id(body, &PathId::root(), &mut BTreeSet::new())?;
        self.claim(&id)?;
        if self.catalog.definition(&id).is_some() {
            return Err(Error::Conflict(format!(
                "An app with id [{id}] already exists."
            )));
        }
        self.put_app(&id, &PathId::root(), body, Update::Replace)
    }

    pub(super) fn update_app(
        &mut self,
        id: &PathId,
        body: &Value,
        update: Update,
    ) -> Result<(), Error> {
        if let Some(named) = id_in(body, &id.parent())?
            && named != *id
            && id_in(body, &PathId::root())?.as_ref() != Some(id)
        {
            return Err(Error::invalid(
                "/id",
                format!("is '{named}', but the URL names '{id}'"),
            ));
        }
        self.put_app(id, &PathId::root(), body, update)
    }

    pub(super) fn update_apps(&mut self, body: &Value, update: Update) -> Result<(), Error> {
        let bodies = body
            .as_array()
            .ok_or_else(|| Error::malformed("/", "expected a list of apps"))?;
        let mut seen = BTreeSet::new();
        for (n, body) in bodies.iter().enumerate() {
            member_id(body, &PathId::root(), &mut seen)
                .and_then(|id| self.put_app(&id, &PathId::root(), body, update))
                .map_err(|error| error.below(&format!("/({n})")))?;
        }
        Ok(())
    }

    /// `group` is what paths in `body` are relative to.
    pub(super) fn put_app(
        &mut self,
        id: &PathId,
        group: &PathId,
        body: &Value,
        update: Update,
    ) -> Result<(), Error> {
        let mut names = id.as_str().split('/').skip(2);
        if let Some(name) = names.find(|name| RESERVED_NAMES.contains(name)) {
            return Err(Error::invalid(
                "/id",
                format!("'{name}' is a route of the API, and no name within a group"),
            ));
        }
        // Before anything is read: an error may quote the definition that is there.
        self.claim(id)?;
        let given = app::object(body)?;
        // Beside other fields it is what the client read, and no request to go back.
        if let Some(version) = given.get("version")
            && given.keys().all(|key| key == "version" || key == "id")
        {
            let version = typed(version).map_err(|error| error.below("/version"))?;
            return self.restore(self.catalog.app_version(id, version, self.cx.rights)?);
        }
        let base = match (update, self.catalog.definition(id)) {
            (Update::Patch, None) => return Err(Error::unknown("App", id)),
            (Update::Replace, _) | (Update::Merge, None) => None,
            (Update::Merge | Update::Patch, Some(before)) => Some(&before.app),
        };
        self.define(
            app::read(id, group, body, base, self.cx.default_role)?,
            None,
        )
    }

    pub(super) fn restart_app(&mut self, id: &PathId) -> Result<(), Error> {
        let (_, definition) = self.catalog.app(id, self.cx.rights)?;
        self.define(definition.app.clone(), Some(self.record.version))
    }

    pub(super) fn kill(&mut self, tasks: &Tasks, after: AfterKill) -> Result<(), Error> {
        for instance in self.select(tasks)? {
            self.record
                .kills
                .entry(instance.app().clone())
                .or_default()
                .insert(instance.id().clone());
        }
        self.record.listed = after == AfterKill::Scale;
        self.record.wipe = after == AfterKill::Wipe;
        for (id, tasks) in self.record.kills.clone() {
            self.claim(&id)?;
            if after == AfterKill::Scale {
                let (service, definition) = self.catalog.app(&id, self.cx.rights)?;
                let killed = service
                    .instances()
                    .filter(|it| it.is_active() && tasks.contains(it.id()));
                self.scale(
                    &definition.app,
                    definition
                        .app
                        .instances
                        .saturating_sub(killed.count() as u32),
                )?;
            }
        }
        Ok(())
    }

    fn select(&self, tasks: &Tasks) -> Result<Vec<&'a Instance>, Error> {
        #[derive(Deserialize)]
        struct Listed {
            ids: Vec<String>,
        }
        let (catalog, rights) = (self.catalog, self.cx.rights);
        let of_app = |id| {
            catalog
                .app(id, rights)
                .map(|(service, _)| service.instances().map(|it| &**it))
        };
        Ok(match tasks {
            Tasks::OfApp(id, host) => {
                let host = host.as_deref().filter(|host| *host != "*");
                of_app(id)?
                    .filter(|it| host.is_none_or(|host| it.hostname() == host))
                    .collect()
            }
            Tasks::One(id, task) => {
                let found = of_app(id)?.find(|it| it.id().as_str() == task);
                vec![found.ok_or_else(|| Error::unknown("Task", task))?]
            }
            Tasks::Listed(body) => {
                let ids = typed::<Listed>(body)?.ids;
                let found = ids
                    .iter()
                    .filter_map(|id| catalog.instances.get(id.as_str()));
                found
                    .map(|it| &**it)
                    .filter(|it| catalog.app(it.app(), rights).is_ok())
                    .collect()
            }
        })
    }
}
