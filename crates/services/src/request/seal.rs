//! Checks the changes of a request as a whole, and turns them into documents.

use std::collections::BTreeSet;

use regency_state::{DocumentWrite, bounds};
use regency_types::PORTION_BYTES_MAX;

use super::{Draft, Plan, order};
use crate::document::{self, Key};
use crate::{Deployment, End, Error, Group, PathId};

/// Apps, groups and superseded deployments of one request; the head and its record are written too.
const CHANGES_MAX: usize = bounds::DOCUMENT_WRITES_MAX - 2;
/// Room in a document for the end of a deployment.
const END_BYTES: usize = 1024;

impl Draft<'_> {
    pub(super) fn seal(mut self) -> Result<Plan, Error> {
        self.check_paths()?;
        self.record.changes = order::changes(&self)?;
        self.take_locks()?;
        if !self.is_authorized.get() {
            // It concerns nothing. Who may do nothing must not make the cluster write.
            return Ok(Plan {
                deployment: self.record,
                writes: Vec::new(),
            });
        }
        let (n_running, max) = (
            self.catalog.running().count() - self.ended.len(),
            self.cx.deployments_max,
        );
        if n_running >= max && self.ended.is_empty() {
            return Err(Error::Forbidden(format!(
                "{n_running} deployments are running, and --max-running-deployments is {max}; wait for one, or cancel it"
            )));
        }
        let writes = self.writes();
        self.check_size(&writes)?;
        Ok(Plan {
            deployment: self.record,
            writes,
        })
    }

    pub(super) fn check_count(&self) -> Result<(), Error> {
        // Room for one at least: the request that rolls this one back has to end it, too.
        let n_ended = self.ended.len().max(1);
        match self.apps.len() + self.groups.len() + n_ended {
            ..=CHANGES_MAX => Ok(()),
            _ => Err(Error::invalid(
                "/",
                format!(
                    "changes more than {} apps and groups, less one for each further deployment that it supersedes; \
                     split the request",
                    CHANGES_MAX - 1
                ),
            )),
        }
    }

    /// No path is an app and a group at once.
    fn check_paths(&self) -> Result<(), Error> {
        let catalog = self.catalog;
        let is_app = |id: &PathId| {
            self.apps
                .get(id)
                .map_or(catalog.definition(id).is_some(), Option::is_some)
        };
        let is_group = |id: &PathId| {
            self.groups
                .get(id)
                .map_or(catalog.groups.contains_key(id), Option::is_some)
        };
        let conflict = |id: &PathId| {
            Err(Error::Conflict(format!(
                "'{id}' cannot be both an app and a group"
            )))
        };
        for id in self
            .apps
            .keys()
            .chain(self.groups.keys())
            .filter(|id| is_app(id) || is_group(id))
        {
            if let Some(app) = id.ancestors().find(is_app) {
                return conflict(&app);
            }
            let has_apps = catalog.within(id).any(|it| it.id != *id && is_app(&it.id));
            let has_groups = catalog
                .groups
                .keys()
                .any(|it| it.is_within(id) && is_group(it));
            if is_app(id) && (is_group(id) || has_apps || has_groups) {
                return conflict(id);
            }
        }
        Ok(())
    }

    fn take_locks(&mut self) -> Result<(), Error> {
        let catalog = self.catalog;
        let locks = self
            .apps
            .keys()
            .filter_map(|id| catalog.services.get(id)?.deployment.as_ref());
        let locks: BTreeSet<&String> = locks
            .filter(|id| !self.ended.contains_key(id.as_str()))
            .collect();
        if !locks.is_empty() && !self.cx.force {
            return Err(Error::Locked(locks.into_iter().cloned().collect()));
        }
        for deployment in locks
            .into_iter()
            .filter_map(|id| catalog.deployments.get(id))
        {
            self.end(
                deployment,
                format!("superseded by deployment {}", self.record.id),
            )?;
        }
        Ok(())
    }

    fn writes(&self) -> Vec<DocumentWrite> {
        let (state, version, author) = (
            &self.catalog.state,
            self.record.version,
            self.cx.rights.principal(),
        );
        let mut writes = vec![
            Key::Head.put(state, &version, author),
            Key::Deployment(self.record.id.clone()).put(state, &self.record, author),
        ];
        for (id, definition) in &self.apps {
            writes.push(Key::App(id.clone(), version).put(state, definition, author));
        }
        for (id, dependencies) in &self.groups {
            let key = Key::Group(id.clone());
            writes.push(match dependencies.clone() {
                Some(dependencies) => key.put(
                    state,
                    &Group {
                        dependencies,
                        version,
                        author: None,
                    },
                    author,
                ),
                None => key.remove(state),
            });
        }
        for (deployment, why) in self.ended.values() {
            let end = Some(End {
                at: self.cx.now,
                failure: Some(why.clone()),
            });
            let ended = Deployment {
                end,
                ..Deployment::clone(deployment)
            };
            writes.push(Key::Deployment(ended.id.clone()).put(
                state,
                &ended,
                ended.author.as_deref(),
            ));
        }
        writes
    }

    fn check_size(&self, writes: &[DocumentWrite]) -> Result<(), Error> {
        let too_large = |what: &str, bytes: usize, max: usize| {
            Err(Error::invalid(
                "/",
                format!("{what} takes {bytes} bytes; the limit is {max}"),
            ))
        };
        let document_max = bounds::DOCUMENT_BYTES_MAX - END_BYTES;
        if let Some(write) = writes
            .iter()
            .find(|it| it.expected.is_none() && document::size(it) > document_max)
        {
            return too_large(&write.key, document::size(write), document_max);
        }
        let bytes: usize = writes.iter().map(document::size).sum();
        if bytes > PORTION_BYTES_MAX {
            return too_large("the change", bytes, PORTION_BYTES_MAX);
        }
        // The last part of the store is for deletions and ends, which are writes too, so a full one can be emptied.
        let only_deletes = !self.apps.is_empty() && self.apps.values().all(Option::is_none);
        let share = |max: usize| max / 32 * if only_deletes { 31 } else { 30 };
        let (bytes_max, n_max) = (
            share(bounds::DOCUMENTS_BYTES_MAX),
            share(bounds::DOCUMENTS_MAX),
        );
        let (used, n) = (
            self.catalog.state.documents_bytes(),
            self.catalog.state.n_documents(),
        );
        if used + bytes > bytes_max || n + writes.len() > n_max {
            return Err(Error::Forbidden(format!(
                "the document store is full: {} apps and {} recent deployments take {used} of {bytes_max} bytes and \
                 {n} of {n_max} documents; delete apps",
                self.catalog.services.len(),
                self.catalog.deployments.len(),
            )));
        }
        Ok(())
    }
}
