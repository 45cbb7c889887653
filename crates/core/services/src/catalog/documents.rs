//! The update of the catalog when a document in the replicated state is written or removed.
//!
//! A *document* is a stored value, such as one version of an app, a group or a deployment. The *catalog* keeps these
//! documents in parsed form, with one `Service` for each app id. It also has indexes that follow from them and are
//! updated here: the service ports in use, the *names* of each app (its host names, routes and virtual IPs), and the
//! deployment that locks each app.

use std::sync::Arc;

use regency_state::model::Document;
use regency_workload::document;
use serde::de::DeserializeOwned;

use super::{Catalog, Group};
use crate::document::DocumentKey;
use crate::restore::RestoreReview;
use crate::revision::Revision;
use crate::{Deployment, PathId, Version};

impl Catalog {
    /// Applies the new content of `key`; `document` is `None` if it was removed.
    pub(super) fn document_changed(&mut self, key: &str, document: Option<&Document>) {
        self.unreadable.remove(key);
        let author = document.and_then(|it| it.principal.clone());
        match DocumentKey::parse(key) {
            None => {}
            // The head holds the version that the last request wrote.
            Some(DocumentKey::Head) => {
                self.last_written_version = self
                    .decode_or_note_error(document)
                    .unwrap_or(self.last_written_version)
            }
            Some(DocumentKey::App(id, version)) => {
                let revision = document.map(|it| {
                    Revision::decode(it).unwrap_or_else(|error| {
                        self.unreadable.insert(key.to_owned(), error.to_string());
                        Revision::Unreadable
                    })
                });
                self.version_changed(&id, version, revision);
            }
            // The ledger lists the app's persistent volumes.
            Some(DocumentKey::Volumes(id)) => {
                let ledger = self.decode_or_note_error(document).unwrap_or_default();
                self.edit_service(&id, |service| service.ledger = ledger);
            }
            Some(DocumentKey::VolumeOwner(name)) => {
                let owner = self.decode_or_note_error(document);
                self.volume_owners = self.volume_owners.alter(|_| document.map(|_| owner), name);
            }
            Some(DocumentKey::Review(id)) => {
                // After a restore from a backup, a review records whether the app matches what the agents run. If the
                // review is unreadable, no instance of the app is launched or killed until a user decides.
                let review = self
                    .decode_or_note_error(document)
                    .or_else(|| document.map(|_| RestoreReview::unreadable()));
                self.edit_service(&id, |service| service.review = review.map(Arc::new));
            }
            // The number of instances that the autoscaler has chosen.
            Some(DocumentKey::Count(id)) => {
                let count = self.decode_or_note_error(document);
                self.edit_service(&id, |service| {
                    service.scaled_count = count;
                    service.refresh_scaled_definition();
                });
            }
            // The masters report the unreadable documents of this store. Nothing is decided by them.
            Some(DocumentKey::Failures(id)) => {
                let history = document.and_then(|it| document::decode(it).ok());
                self.edit_service(&id, |service| service.failure_history = history);
            }
            Some(DocumentKey::Group(id)) => {
                let group = self
                    .decode_or_note_error(document)
                    .map(|read| Group { author, ..read });
                self.groups = self.groups.alter(|_| group, id);
            }
            Some(DocumentKey::Deployment(id)) => {
                let deployment = self
                    .decode_or_note_error(document)
                    .map(|read| Deployment { author, ..read });
                self.deployment_changed(id, deployment);
            }
        }
    }

    /// Decodes a document. If that fails, it is recorded as unreadable.
    fn decode_or_note_error<T: DeserializeOwned>(
        &mut self,
        document: Option<&Document>,
    ) -> Option<T> {
        let document = document?;
        match document::decode(document) {
            Ok(value) => Some(value),
            Err(error) => {
                self.unreadable
                    .insert(document.key.clone(), error.to_string());
                None
            }
        }
    }

    /// Stores or removes one version of an app, and updates the indexes that depend on its newest version.
    fn version_changed(&mut self, id: &PathId, version: Version, revision: Option<Revision>) {
        for port in self.service_ports_of(id) {
            self.service_ports.remove(port);
        }
        self.edit_service(id, |service| {
            service.history = service.history.alter(|_| revision, version);
            service.refresh_scaled_definition();
        });
        self.service_ports.reserve(&self.service_ports_of(id));
        self.recompute_target_agents(id);
        if self.service(id).is_some_and(|it| it.rollout.is_blocked()) {
            self.blocked_apps.insert(id.clone());
        } else {
            self.blocked_apps.remove(id);
        }
        self.update_names(id, version);
        // The new definition may change how long the app's unreachable instances stay listed.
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
        let service = self.services.get(id);
        match service.and_then(|it| it.published_old_version()) {
            Some(old) => old.claim_names(&mut self.names_of_old_versions),
            None => self.names_of_old_versions.remove(id.as_str()),
        }
        self.names_in_force = Arc::default();
    }

    /// Unlocks those apps of a deployment that are still locked under its `id`.
    fn unlock_apps(&mut self, id: &str, deployment: &Deployment) {
        for change in &deployment.changes {
            // The app may already be locked by a later deployment, whose document was read first.
            self.edit_service(&change.app, |service| {
                if service.deployment.as_deref() == Some(id) {
                    service.deployment = None;
                    service.change = None;
                    service.refresh_rollout();
                }
            });
        }
    }

    /// Stores or removes a deployment, and updates the locks that it holds on its apps while it runs.
    fn deployment_changed(&mut self, id: String, deployment: Option<Deployment>) {
        let replaced = self.deployments.remove(&id);
        if let Some(replaced) = replaced
            && replaced.end.is_none()
        {
            self.unlock_apps(&id, &replaced);
        }
        let Some(deployment) = deployment else { return };
        if deployment.end.is_none() {
            // `own_changes` omits the apps that a later deployment has taken over or that this one has released.
            for change in deployment.own_changes() {
                self.edit_service(&change.app, |service| {
                    service.deployment = Some(id.clone());
                    service.change = Some(change.clone());
                    service.refresh_rollout();
                });
            }
        }
        self.deployments.insert(id, Arc::new(deployment));
    }
}
