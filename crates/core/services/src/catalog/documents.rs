//! The update of the catalog for a changed document: a stored version of an app, a group, a deployment or the like.
//!
//! A `Service` is all that the catalog knows of one app id.

use std::sync::Arc;

use regency_state::model::Document;
use regency_workload::document;
use serde::de::DeserializeOwned;

use super::{Catalog, Group};
use crate::document::Key;
use crate::restore::RestoreReview;
use crate::revision::Revision;
use crate::{Deployment, PathId, Version};

impl Catalog {
    pub(super) fn document_changed(&mut self, key: &str, document: Option<&Document>) {
        self.unreadable.remove(key);
        let author = document.and_then(|it| it.principal.clone());
        match Key::parse(key) {
            None => {}
            // The head is the version that the last request wrote.
            Some(Key::Head) => self.head = self.read(document).unwrap_or(self.head),
            Some(Key::App(id, version)) => {
                let revision = document.map(|it| {
                    Revision::decode(it).unwrap_or_else(|error| {
                        self.unreadable.insert(key.to_owned(), error.to_string());
                        Revision::Unreadable
                    })
                });
                self.version_changed(&id, version, revision);
            }
            Some(Key::Volumes(id)) => {
                let ledger = self.read(document).unwrap_or_default();
                self.edit(&id, |service| service.ledger = ledger);
            }
            Some(Key::Review(id)) => {
                let review = self
                    .read(document)
                    .or_else(|| document.map(|_| RestoreReview::unreadable()));
                self.edit(&id, |service| service.review = review.map(Arc::new));
            }
            Some(Key::Count(id)) => {
                let count = self.read(document);
                self.edit(&id, |service| {
                    service.scaled_count = count;
                    service.apply_scaled_count();
                });
            }
            Some(Key::Group(id)) => {
                let group = self.read(document).map(|read| Group { author, ..read });
                self.groups = self.groups.alter(|_| group, id);
            }
            Some(Key::Deployment(id)) => {
                let deployment = self
                    .read(document)
                    .map(|read| Deployment { author, ..read });
                self.deployment_changed(id, deployment);
            }
        }
    }

    /// Decodes a document. If that fails, it is recorded as unreadable.
    fn read<T: DeserializeOwned>(&mut self, document: Option<&Document>) -> Option<T> {
        let document = document?;
        let record_error = |error: document::DecodeError| {
            self.unreadable
                .insert(document.key.clone(), error.to_string())
        };
        document::decode(document).map_err(record_error).ok()
    }

    /// Stores or removes one version of an app, and updates the indexes that follow its newest.
    fn version_changed(&mut self, id: &PathId, version: Version, revision: Option<Revision>) {
        for port in self.service_ports_of(id) {
            self.service_ports.remove(port);
        }
        self.edit(id, |service| {
            service.history = service.history.alter(|_| revision, version);
            service.apply_scaled_count();
        });
        self.service_ports.reserve(&self.service_ports_of(id));
        self.select_agents(id);
        match self.definition(id).is_some_and(|it| it.is_blocked()) {
            true => self.blocked_apps.insert(id.clone()),
            false => self.blocked_apps.remove(id),
        };
        self.update_names(id, version);
        self.refresh_absent_instances(id);
    }

    /// Updates the names that an app claims, after its `changed` version was stored or removed.
    fn update_names(&mut self, id: &PathId, changed: Version) {
        match self.definition(id).cloned() {
            // Only an older version has changed, so the names stay.
            Some(newest) if newest.version > changed => {}
            Some(newest) => newest.claim_names(&mut self.names),
            None => self.names.remove(id.as_str()),
        }
        // While a rollout is held at a gate, such as a dependency, an older version serves and keeps its names.
        let service = self.services.get(id);
        match service.and_then(|it| it.version(it.version_behind_gate()?)) {
            Some(old) => old.claim_names(&mut self.names_behind_gates),
            None => self.names_behind_gates.remove(id.as_str()),
        }
    }

    /// Stores or removes a deployment, and updates the locks that it holds on its apps while it runs.
    fn deployment_changed(&mut self, id: String, deployment: Option<Deployment>) {
        if let Some(before) = self.deployments.remove(&id).filter(|it| it.end.is_none()) {
            for change in &before.changes {
                // The deployment that superseded it may have been read first.
                self.edit(&change.app, |service| {
                    if service.deployment.take_if(|lock| *lock == id).is_some() {
                        service.rollback_target = None;
                    }
                });
            }
        }
        let Some(deployment) = deployment else { return };
        if deployment.end.is_none() {
            for change in deployment.own_changes() {
                self.edit(&change.app, |service| {
                    service.deployment = Some(id.clone());
                    service.rollback_target = change.before;
                });
            }
        }
        self.deployments.insert(id, Arc::new(deployment));
    }
}
