//! The list of an app's versions, each with the fields that it changed and the numbers of its serving and crashed
//! instances.

use regency_api::plan::{AppVersion, FieldChange, VersionList};
use regency_workload::framework::SERVICES;
use regency_workload::preview::field_changes;
use serde_json::json;

use crate::{Catalog, Definition, Instance, Rights, Service};

/// The versions of an app that the reader may see.
#[must_use]
pub fn versions(catalog: &Catalog, service: &Service, rights: &dyn Rights) -> VersionList {
    let ended = SERVICES
        .current(&catalog.state)
        .into_iter()
        .flat_map(|it| &it.completed_tasks);
    let crashed: Vec<_> = ended
        .filter_map(|task| {
            let unknown_host = Default::default();
            Instance::new(task, unknown_host)
        })
        .filter(|it| *it.app() == service.id && it.has_crashed())
        .collect();
    let newest_first: Vec<_> = service
        .versions()
        .filter(|it| rights.may_view(Some(&it.app.run_as())))
        .collect();
    // Instances count for the newest of the versions that share their configuration.
    let version_index_of = |instance: &Instance| {
        newest_first
            .iter()
            .position(|it| it.config == instance.labels.config)
    };
    let versions = newest_first
        .iter()
        .enumerate()
        .map(|(n, definition)| AppVersion {
            version: definition.version.to_string(),
            number: service
                .version_number(definition.version)
                .unwrap_or_default(),
            outcome: service.outcome(definition.version, catalog.state.wall()),
            author: definition.author.clone(),
            rollback_reason: definition.rollback_reason.clone(),
            serving: service
                .instances()
                .filter(|instance| instance.is_serving() && version_index_of(instance) == Some(n))
                .count(),
            crashed: crashed
                .iter()
                .filter(|instance| version_index_of(instance) == Some(n))
                .count(),
            fields: newest_first
                .get(n + 1)
                .map(|before| differences(before, definition)),
        });
    VersionList {
        versions: versions.collect(),
    }
}

fn differences(before: &Definition, after: &Definition) -> Vec<FieldChange> {
    field_changes(&json!(before.app), &json!(after.app))
}
