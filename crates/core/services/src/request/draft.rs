//! The draft in which the changes of one Marathon request are collected, before they are checked as a whole and
//! written.
//!
//! This file only defines the draft. The other modules of `request` fill it in, and finally `Draft::seal`, in the
//! module `seal`, checks it and returns the writes that store it.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use regency_routing::NameRegistry;
use regency_state::DocumentWrite;
use regency_workload::pattern::PatternBudget;

use super::Context;
use crate::app::ServicePorts;
use crate::id::derived_uuid;
use crate::{Catalog, Definition, Deployment, Group, PathId};

/// The changes that a request has made so far, and the facts about them that the final checks need.
pub(super) struct Draft<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) context: Context<'a>,

    // The changes to store.
    /// The deployment that records the request. `seal` adds its changes, in the order of their dependencies.
    pub(super) deployment: Deployment,
    /// The apps that change, each with its new definition, or `None` if it is deleted.
    pub(super) apps: BTreeMap<PathId, Option<Definition>>,
    /// The groups that change, likewise.
    pub(super) groups: BTreeMap<PathId, Option<Group>>,
    /// Deployments that are given up, and why.
    pub(super) abandoned_deployments: BTreeMap<&'a str, (&'a Deployment, String)>,
    /// Deployments from which the request takes apps over, as they will be stored.
    pub(super) predecessors: Vec<Deployment>,
    /// Changes that make no new version: the promotion of a canary, the halt of an app that waits for a dependency, or
    /// the release of an external volume.
    pub(super) other_writes: Vec<DocumentWrite>,

    // The kind of request.
    /// Whether the request undoes a running deployment.
    pub(super) is_rollback: bool,
    /// Set if the request is an automatic rollback.
    pub(super) auto_rollback_reason: Option<&'a str>,
    /// Whether the request names the apps that it deletes, so that their volumes go too.
    pub(super) destroys_volumes: bool,

    // What the request states explicitly. Stating a field can have an effect even if its value stays the same.
    /// The `enforceRole` settings of the request, known before its groups are complete.
    pub(super) enforce_role_by_group: BTreeMap<PathId, bool>,
    /// After the cluster is restored from a backup, agents may run an app that the backup lacks, or has in an older
    /// version. A user settles that by sending the app's whole definition. These are the apps that this request settles.
    pub(super) apps_confirmed_after_restore: BTreeSet<PathId>,
    /// Apps whose `labels` the request gives. Labels declare the routes to an app, so the caller's rights then decide
    /// which routes may be published. For other apps, the rights of the principal who wrote the routes still apply.
    pub(super) apps_with_given_labels: BTreeSet<PathId>,
    /// Apps whose `beforeDeploy` command the request gives, which retries it if it has failed.
    pub(super) apps_with_given_before_deploy: BTreeSet<PathId>,
    /// Apps whose `dependencies` the request gives, or that it replaces whole. That resumes a halted wait for them.
    pub(super) apps_with_given_dependencies: BTreeSet<PathId>,

    // The results of authorization checks.
    /// Groups of other principals to which the caller was found to be allowed to add apps.
    pub(super) shared_groups: BTreeSet<PathId>,
    /// Whether at least one authorization check has passed. Otherwise nothing is written, so that a caller without
    /// rights cannot cause a write with an empty request.
    pub(super) is_authorized: Cell<bool>,

    // Running totals, by which conflicts and exceeded limits are detected.
    /// The host names and routes that apps have claimed, with those of this request.
    pub(super) names: NameRegistry,
    /// The names that old versions and orphans still serve.
    pub(super) reserved_names: NameRegistry,
    /// The apps whose names this request has claimed anew.
    pub(super) apps_with_new_claims: BTreeSet<PathId>,
    /// The service ports in use, with those of this request.
    pub(super) service_ports: ServicePorts,
    /// The memory that the regular expressions of its constraints have taken.
    pub(super) patterns: PatternBudget,
    /// The size of `apps` as JSON.
    pub(super) app_bytes: usize,
}

impl<'a> Draft<'a> {
    /// An empty draft, with a version later than all known ones. `digest` is that of the request.
    pub(super) fn new(catalog: &'a Catalog, context: Context<'a>, digest: u128) -> Self {
        // After a restore from a backup, instances may run a version that is newer than every stored one.
        let version = catalog
            .last_written_version
            .max(catalog.newest_launched)
            .next(context.wall);
        let deployment = Deployment {
            id: derived_uuid(digest, version.0.0),
            version,
            began: context.now,
            author: context.rights.principal().map(str::to_owned),
            // Clients see every request as a deployment, except one that only kills tasks or cancels a deployment.
            is_exposed_to_clients: true,
            request_digest: format!("{digest:032x}"),
            request_id: context.request_id.map(str::to_owned),
            term: catalog.term,
            ..Deployment::default()
        };
        Self {
            catalog,
            context,
            deployment,
            apps: BTreeMap::new(),
            groups: BTreeMap::new(),
            enforce_role_by_group: BTreeMap::new(),
            abandoned_deployments: BTreeMap::new(),
            predecessors: Vec::new(),
            is_rollback: false,
            destroys_volumes: false,
            apps_confirmed_after_restore: BTreeSet::new(),
            apps_with_given_labels: BTreeSet::new(),
            apps_with_given_before_deploy: BTreeSet::new(),
            apps_with_given_dependencies: BTreeSet::new(),
            other_writes: Vec::new(),
            names: catalog.names.clone(),
            // Only a restored cluster has orphans with names.
            reserved_names: match catalog.state.ancestors().next() {
                Some(_) => catalog.names_in_force().clone(),
                None => catalog.names_of_old_versions.clone(),
            },
            apps_with_new_claims: BTreeSet::new(),
            shared_groups: BTreeSet::new(),
            auto_rollback_reason: None,
            is_authorized: Cell::new(false),
            patterns: PatternBudget::default(),
            app_bytes: 0,
            service_ports: catalog.service_ports.clone(),
        }
    }
}
