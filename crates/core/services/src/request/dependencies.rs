//! The dependency order of a deployment's steps. An app starts after its dependencies, and stops before them.

use std::collections::{BTreeMap, BTreeSet};

use super::Draft;
use crate::{Action, Change, Error, PathId};

/// The dependencies that apps and groups declare.
struct Graph<'a> {
    apps: BTreeMap<&'a PathId, &'a [PathId]>,
    groups: BTreeMap<&'a PathId, &'a [PathId]>,
}

impl<'a> Graph<'a> {
    /// The apps at and below a path. A dependency on what does not exist has none, and holds nothing up.
    fn within(&self, path: &'a PathId) -> impl Iterator<Item = &'a PathId> {
        let from = self.apps.range::<&PathId, _>(path..).map(|(id, _)| *id);
        from.take_while(|id| id.as_str().starts_with(path.as_str()))
            .filter(|id| id.is_within(path))
    }

    /// The apps that one depends on, itself or through the groups around it.
    fn needs(&self, app: &PathId) -> BTreeSet<&'a PathId> {
        let inherited = app
            .ancestors()
            .filter_map(|group| self.groups.get(&group).copied());
        let declared = inherited.chain(self.apps.get(app).copied()).flatten();
        declared.flat_map(|path| self.within(path)).collect()
    }

    /// The length of the longest chain of dependencies from each of `roots`. Without recursion: clients
    /// choose how long chains are.
    fn depths(
        &self,
        roots: impl Iterator<Item = &'a PathId>,
    ) -> Result<BTreeMap<&'a PathId, usize>, Error> {
        let mut depths = BTreeMap::new();
        for root in roots {
            let mut path = vec![(root, self.needs(root), 0)];
            while let Some((app, open, depth)) = path.last_mut() {
                let Some(next) = open.first().copied() else {
                    depths.insert(*app, *depth);
                    path.pop();
                    continue;
                };
                if let Some(below) = depths.get(next) {
                    *depth = (below + 1).max(*depth);
                    open.pop_first();
                } else if let Some(start) = path.iter().position(|(app, ..)| *app == next) {
                    let cycle: Vec<&str> =
                        path[start..].iter().map(|(app, ..)| app.as_str()).collect();
                    let cycle = cycle.join(" -> ");
                    return Err(Error::invalid(
                        "/dependencies",
                        format!("Dependency graph has cyclic dependencies: {cycle} -> {next}"),
                    ));
                } else {
                    path.push((next, self.needs(next), 0));
                }
            }
        }
        Ok(depths)
    }
}

/// The changes of a request, in steps. Deleted apps come first, which frees their resources.
pub(super) fn changes(draft: &Draft<'_>) -> Result<Vec<Change>, Error> {
    let catalog = draft.catalog;
    let apps = catalog
        .services
        .iter()
        .filter_map(|(id, it)| Some((id, &it.definition()?.app.dependencies[..])));
    let mut graph = Graph {
        apps: apps.collect(),
        groups: catalog
            .groups
            .iter()
            .map(|(id, it)| (id, &it.dependencies[..]))
            .collect(),
    };
    let deleted = draft.apps.iter().filter(|(_, it)| it.is_none());
    let depths_before = graph.depths(deleted.map(|(id, _)| id))?;
    for (id, definition) in &draft.apps {
        match definition {
            Some(definition) => graph.apps.insert(id, &definition.app.dependencies),
            None => graph.apps.remove(id),
        };
    }
    for (id, group) in &draft.groups {
        let dependencies = group.as_ref().map(|it| &it.dependencies[..]);
        graph.groups.insert(id, dependencies.unwrap_or_default());
    }
    // A new cycle passes through something that changed.
    let changed = draft.apps.keys().chain(draft.groups.keys());
    let depths = graph.depths(changed.flat_map(|path| graph.within(path)))?;

    let mut steps: BTreeMap<isize, Vec<Change>> = BTreeMap::new();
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
        steps.entry(rank).or_default().push(Change {
            app: id.clone(),
            action,
            before: before.map(|it| it.version),
            step: 0,
            successor: None,
            is_takeover: false,
        });
    }
    let numbered = steps.into_values().enumerate();
    Ok(numbered
        .flat_map(|(step, changes)| changes.into_iter().map(move |it| Change { step, ..it }))
        .collect())
}
