//! The events of `/v2/events`, derived from the catalogs before and after an entry, so every master sends the same
//! events in the same order.
//!
//! A *catalog* is the parsed view of all apps, instances and deployments in one state, and an *entry* is one command in
//! the replicated log. The *identity* of an app is what ACLs check of it, such as its user and role.

mod bodies;
mod deployments;
mod instances;
mod state_change;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use regency_state::{Difference, differences};
use regency_types::{TaskState, WallTime};
use serde::Serialize;
use serde_json::json;

use self::state_change::{StateChange, StateEvent};
use crate::{Catalog, PathId, Rights, RunAs, Unrestricted};

/// The identities of the apps that a client must be allowed to see to receive an event. `None` stands for an app whose
/// identity is unknown, which only administrators may see.
type Identities = Arc<[Option<RunAs>]>;

/// One event of the stream.
#[derive(Debug, Clone)]
pub struct StreamEvent {
    /// Its `eventType`.
    pub kind: &'static str,
    body: EventBody,
    identities: Identities,
}

#[derive(Debug, Clone)]
enum EventBody {
    Json(String),
    /// With its JSON, once a client has read it.
    State(StateEvent, Arc<StateChange>, OnceLock<Box<str>>),
}

impl StreamEvent {
    fn new(kind: &'static str, at: WallTime, fields: impl Serialize) -> Self {
        Self {
            kind,
            body: EventBody::Json(bodies::encode(kind, at, fields)),
            identities: Identities::default(),
        }
    }

    /// Its JSON, on one line.
    #[must_use]
    pub fn data(&self) -> &str {
        match &self.body {
            EventBody::Json(json) => json,
            EventBody::State(event, change, json) => {
                json.get_or_init(|| change.encode(*event).into())
            }
        }
    }

    /// About the length of [`Self::data`], whether or not that was read.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match &self.body {
            EventBody::Json(json) => json.len(),
            EventBody::State(_, change, _) => change.bytes(),
        }
    }

    /// The first event of a stream.
    #[must_use]
    pub fn attached(at: WallTime) -> Self {
        Self::new("event_stream_attached", at, json!({"remoteAddress": ""}))
    }

    /// Whether the caller may see all apps that it is about.
    #[must_use]
    pub fn is_visible(&self, rights: &dyn Rights) -> bool {
        self.identities
            .iter()
            .all(|app| rights.may_view(app.as_ref()))
    }
}

/// Returns the events for the changes of one entry: first those of instances, then those of deployments, oldest first.
#[must_use]
pub fn between(before: &Catalog, after: &Catalog) -> Vec<StreamEvent> {
    let mut events = EventCollector::new(after);
    // A deployment can advance although the entry did not write its record. The loop over the changed instances
    // therefore both adds their events and collects the deployments to examine afterwards.
    let mut affected_deployments = BTreeSet::new();
    for Difference {
        before: old,
        after: new,
    } in differences(&before.instances, &after.instances)
    {
        match (old, new) {
            (old, Some(new)) => events.add_instance_change(old.map(|it| &**it), new),
            (Some(old), None) => events.add_instance_removal(old),
            (None, None) => {}
        }
        let service = new.or(old).and_then(|it| after.services.get(it.app()));
        // A changed instance may have advanced the deployment of its app.
        affected_deployments.extend(service.and_then(|it| it.deployment.as_ref()));
    }

    // The deployments whose records the entry created or changed are affected too.
    let written_deployments: BTreeSet<_> = differences(&before.deployments, &after.deployments)
        .filter_map(|it| Some(&it.after?.id))
        .collect();
    if !written_deployments.is_empty() {
        // A deployment whose apps were taken over by a later one, its successor, may advance with that one.
        let predecessors = after
            .running_deployments()
            .filter(|it| it.successors().any(|id| written_deployments.contains(id)));
        affected_deployments.extend(predecessors.map(|it| &it.id));
    }
    affected_deployments.extend(written_deployments);

    let mut deployments: Vec<_> = affected_deployments
        .into_iter()
        .filter_map(|id| after.deployments.get(id))
        .collect();
    deployments.sort_by_key(|it| it.version);
    for deployment in deployments
        .into_iter()
        .filter(|it| it.is_exposed_to_clients)
    {
        events.add_deployment_progress(before, deployment);
    }
    events.all
}

/// Returns the newest event of each app. They make a client that has missed events read the apps again.
#[must_use]
pub fn newest_of_each_app(catalog: &Catalog) -> Vec<StreamEvent> {
    let mut events = EventCollector::new(catalog);
    for service in catalog.services.values() {
        match (
            service.instances().max_by_key(|it| it.reported_at),
            service.definition(),
        ) {
            (Some(instance), _) => events.add_status_update(instance, instance.listed_state()),
            (None, Some(definition)) => events.add_api_post(definition),
            (None, None) => events.add_app_terminated(&service.id),
        }
    }
    events.all
}

/// Returns events for the instances that are being killed, for a client that does not resume an earlier stream. It may
/// be a load balancer that just lost its master, and must learn of these instances before they terminate.
#[must_use]
pub fn being_killed(catalog: &Catalog) -> Vec<StreamEvent> {
    let mut events = EventCollector::new(catalog);
    let instances = catalog
        .apps(&Unrestricted)
        .flat_map(|(service, _)| service.instances());
    for instance in instances.filter(|it| it.state() == TaskState::Killing) {
        events.add_status_update(instance, TaskState::Killing);
    }
    events.all
}

/// Returns the identities that these apps run as.
fn run_as_of_apps<'a>(
    catalog: &Catalog,
    apps: impl IntoIterator<Item = &'a PathId>,
) -> Vec<Option<RunAs>> {
    let mut identities: Vec<_> = apps
        .into_iter()
        .map(|id| catalog.services.get(id)?.run_as())
        .collect();
    identities.sort();
    identities.dedup();
    identities
}

/// The events collected so far. Most methods add the Marathon events for one kind of change.
struct EventCollector<'a> {
    catalog: &'a Catalog,
    all: Vec<StreamEvent>,
    /// The app of the last instance. The instances of one app follow each other.
    last_app: Option<(PathId, Identities)>,
}

impl<'a> EventCollector<'a> {
    fn new(catalog: &'a Catalog) -> Self {
        Self {
            catalog,
            all: Vec::new(),
            last_app: None,
        }
    }

    fn identities_of_app(&mut self, app: &PathId) -> Identities {
        self.last_app.take_if(|(last, _)| last != app);
        let (_, identities) = self
            .last_app
            .get_or_insert_with(|| (app.clone(), run_as_of_apps(self.catalog, [app]).into()));
        Arc::clone(identities)
    }

    fn add<'i>(
        &mut self,
        kind: &'static str,
        apps: impl IntoIterator<Item = &'i PathId>,
        fields: impl Serialize,
    ) {
        self.add_for_identities(kind, run_as_of_apps(self.catalog, apps), fields);
    }

    fn add_for_identities(
        &mut self,
        kind: &'static str,
        identities: Vec<Option<RunAs>>,
        fields: impl Serialize,
    ) {
        self.all.push(StreamEvent {
            identities: identities.into(),
            ..StreamEvent::new(kind, self.catalog.state.wall(), fields)
        });
    }
}
