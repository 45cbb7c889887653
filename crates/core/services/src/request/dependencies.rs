//! The dependency order of a deployment's steps. An app starts after its dependencies, and stops before them.
//!
//! The *depth* of an app is the length of its longest chain of dependencies. If `/web` depends on `/db`, their depths
//! are 1 and 0. Steps are ordered by *rank*: the depth, or `-1 - depth` for a deleted app. So `/db` (0) starts before
//! `/web` (1), and `/web` (-2) stops before `/db` (-1).

use std::collections::BTreeMap;

use super::Draft;
use crate::dependencies::DependencyGraph;
use crate::{Action, AppChange, Error};

/// The changes of a request, in steps. Deleted apps come first, which frees their resources.
pub(super) fn changes(draft: &Draft<'_>) -> Result<Vec<AppChange>, Error> {
    let catalog = draft.catalog;
    let graph_before = DependencyGraph::from_catalog(catalog);
    let deleted = draft.apps.iter().filter(|(_, it)| it.is_none());
    let depths_before = graph_before.depths(deleted.map(|(id, _)| id))?;
    let graph = DependencyGraph {
        catalog,
        apps: &draft.apps,
        groups: &draft.groups,
    };
    // This also refuses cycles. It is enough to start at what changed, since a new cycle passes through that.
    let changed = draft.apps.keys().chain(draft.groups.keys());
    let depths = graph.depths(changed.flat_map(|path| graph.apps_within(path)))?;

    let mut steps: BTreeMap<isize, Vec<AppChange>> = BTreeMap::new();
    for (id, after) in &draft.apps {
        let before = catalog.definition(id);
        let action = match (before, after) {
            (_, None) => Action::Stop,
            (None, Some(_)) => Action::Start,
            (Some(before), Some(after)) if before.config == after.config => Action::Scale,
            (Some(_), Some(_)) => Action::Restart,
        };
        let rank = match action {
            Action::Stop => -1 - depths_before[id].cast_signed(),
            _ => depths[id].cast_signed(),
        };
        steps.entry(rank).or_default().push(AppChange {
            app: id.clone(),
            action,
            // A rollback returns to the version that serves. That is not the newest while it waits, such as at its
            // canary.
            before: catalog
                .service(id)
                .and_then(|it| it.version_in_force())
                .map(|it| it.version),
            step: 0,
            successor: None,
            is_takeover: false,
        });
    }
    let numbered = steps.into_values().enumerate();
    Ok(numbered
        .flat_map(|(step, changes)| changes.into_iter().map(move |it| AppChange { step, ..it }))
        .collect())
}
