//! The last stage of a Marathon request, in which the master checks the request's changes as a whole (paths, locks,
//! size limits) and turns them into document writes.
//!
//! The `Draft` holds the apps and groups that the request changes, where `None` is a deletion, and the new deployment
//! that carries out those changes. Its `other_writes` make no new version.
//!
//! A running deployment locks its apps, and a request can affect it in two ways:
//!
//! - An *abandoned* deployment is given up, and ends as failed.
//! - A *predecessor* keeps running, but the new deployment takes over some of its apps. Once it has no apps left it is
//!   *handed over*, and only waits for the deployments that took them.

use std::collections::BTreeMap;

use regency_state::DocumentWrite;
use regency_workload::store::has_free_slot;

use super::{Draft, Plan, dependencies};
use crate::document::DocumentKey;
use crate::{Definition, Deployment, DeploymentEnd, Error, Group};

impl Draft<'_> {
    /// Completes and checks the draft, and returns the writes that store it.
    pub(super) fn seal(mut self) -> Result<Plan, Error> {
        self.check_paths()?;
        self.roll_back_or_halt_dependents()?;
        self.make_dependents_wait()?;
        self.regrant_names();
        // Sort the changes into steps, so that each app starts in a later step than its dependencies.
        self.deployment.changes = dependencies::changes(&self)?;
        self.take_locks()?;
        // Each check of the caller's rights either sets `is_authorized` or ends the request with an error. So if the
        // flag is unset here, the request touched no app or group, and nothing was checked.
        let is_empty_request = !self.is_authorized.get();
        if is_empty_request {
            // It succeeds without writes. Otherwise a caller without any rights could cause a write.
            return Ok(Plan {
                deployment: self.deployment,
                writes: Vec::new(),
            });
        }
        self.check_deployment_slot()?;
        // Upstreams are the apps that an app calls. Each is bound to a fixed port, and the table of ports is stored
        // too.
        let port_writes = self.bind_upstreams()?;
        let mut writes = self.writes();
        writes.extend(port_writes);
        writes.extend(self.claim_external_volumes()?);
        writes.extend(self.other_writes.clone());
        self.check_size(&writes)?;
        Ok(Plan {
            deployment: self.deployment,
            writes,
        })
    }

    /// Whether the request only stops, scales down, promotes a canary or removes. Such a request needs no free
    /// deployment slot, and has a higher limit in the document store.
    pub(super) fn is_reduction(&self) -> bool {
        let is_scaled_down = |after: &Definition| {
            let before = self.catalog.definition(&after.app.id);
            before.is_some_and(|before| {
                before.config == after.config && after.app.instances < before.app.instances
            })
        };
        let changes_nothing = self.apps.is_empty()
            && self.groups.is_empty()
            && self.abandoned_deployments.is_empty()
            && self.other_writes.is_empty()
            && self.deployment.kills.is_empty();
        if changes_nothing {
            return false;
        }
        // Only definitions and groups can add anything. Every other change, such as a kill or the promotion of a
        // canary, counts as a reduction: both lists are then empty, and `all` is true of an empty list.
        let mut new_definitions = self.apps.values().flatten();
        let only_removes_groups = || self.groups.values().all(Option::is_none);
        new_definitions.all(is_scaled_down) && only_removes_groups()
    }

    /// Enforces `--max-running-deployments`. A deployment that has handed its apps over to later ones takes no slot.
    fn check_deployment_slot(&self) -> Result<(), Error> {
        let mut by_author = BTreeMap::new();
        for deployment in self
            .catalog
            .running_deployments()
            .filter(|it| !it.is_handed_over())
        {
            *by_author.entry(deployment.author.as_deref()).or_default() += 1;
        }
        let max = self.context.deployments_max;
        let frees_a_slot = !self.abandoned_deployments.is_empty()
            || self.predecessors.iter().any(Deployment::is_handed_over);
        let overrides_running_deployment = self.context.force && !self.predecessors.is_empty();
        if frees_a_slot
            || overrides_running_deployment
            || self.is_reduction()
            || has_free_slot(&by_author, &self.context.rights.principal(), max)
        {
            return Ok(());
        }
        let n_running: usize = by_author.values().sum();
        Err(Error::Forbidden(format!(
            "{n_running} deployments are running, and --max-running-deployments is {max}; wait for one, or cancel it"
        )))
    }

    /// The writes of the last written version (`Head`), the new deployment, the apps, the groups and the other
    /// deployments that change.
    fn writes(&self) -> Vec<DocumentWrite> {
        let state = &self.catalog.state;
        let version = self.deployment.version;
        let author = self.context.rights.principal();
        let mut writes = vec![
            DocumentKey::Head.put(state, &version, author),
            DocumentKey::Deployment(self.deployment.id.clone()).put(
                state,
                &self.deployment,
                author,
            ),
        ];
        for (id, definition) in &self.apps {
            let key = DocumentKey::App(id.clone(), version);
            writes.push(match definition {
                Some(definition) => key.put(state, definition, author),
                // A deletion lists the volumes that it destroys.
                None => key.put(state, &self.deletion(id), author),
            });
        }
        for (id, group) in &self.groups {
            let key = DocumentKey::Group(id.clone());
            // A group keeps its first author, whose rights decide who may add apps to it.
            let stored = self.catalog.groups.get(id);
            let author = stored.and_then(|it| it.author.as_deref()).or(author);
            writes.push(match group.clone() {
                Some(group) => key.put(state, &Group { version, ..group }, author),
                None => key.remove(state),
            });
        }
        self.add_writes_of_other_deployments(&mut writes);
        writes
    }

    /// Ends the abandoned deployments as failed, and stores the changed predecessors.
    fn add_writes_of_other_deployments(&self, writes: &mut Vec<DocumentWrite>) {
        let state = &self.catalog.state;
        for (deployment, reason) in self.abandoned_deployments.values() {
            let end = Some(DeploymentEnd {
                at: self.context.now,
                failure: Some(reason.clone()),
            });
            let ended = Deployment {
                end,
                ..Deployment::clone(deployment)
            };
            let key = DocumentKey::Deployment(ended.id.clone());
            writes.push(key.put(state, &ended, ended.author.as_deref()));
        }
        for predecessor in &self.predecessors {
            let key = DocumentKey::Deployment(predecessor.id.clone());
            writes.push(key.put(state, predecessor, predecessor.author.as_deref()));
        }
    }
}
