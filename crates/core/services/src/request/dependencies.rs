//! The dependency order of a deployment's steps. An app starts after its dependencies, and stops before them.

use std::collections::{BTreeMap, BTreeSet};

use super::Draft;
use crate::{Action, Catalog, Change, Definition, Error, Group, PathId};

/// The dependencies that apps and groups declare: those of the catalog, overlaid by changes.
struct Graph<'a> {
    catalog: &'a Catalog,
    /// `None` deletes, as in the draft.
    apps: &'a BTreeMap<PathId, Option<Definition>>,
    groups: &'a BTreeMap<PathId, Option<Group>>,
}

impl<'a> Graph<'a> {
    fn app(&self, id: &PathId) -> Option<&'a Definition> {
        let stored = || self.catalog.definition(id).map(|it| &**it);
        self.apps.get(id).map_or_else(stored, Option::as_ref)
    }

    fn group(&self, id: &PathId) -> Option<&'a Group> {
        let stored = || self.catalog.groups.get(id);
        self.groups.get(id).map_or_else(stored, Option::as_ref)
    }

    /// The apps at and below a path. A dependency on what does not exist has none, and holds nothing up.
    fn within(&self, path: &'a PathId) -> BTreeSet<&'a PathId> {
        let changed = self.apps.range::<PathId, _>(path..).map(|(id, _)| id);
        let changed = changed
            .take_while(|id| id.as_str().starts_with(path.as_str()))
            .filter(|id| id.is_within(path));
        let stored = self.catalog.within(path).map(|service| &service.id);
        stored
            .chain(changed)
            .filter(|id| self.app(id).is_some())
            .collect()
    }

    /// The apps that one depends on, itself or through the groups around it.
    fn needs(&self, app: &PathId) -> BTreeSet<&'a PathId> {
        let inherited = app
            .ancestors()
            .filter_map(|id| Some(&self.group(&id)?.dependencies));
        let own = self.app(app).map(|it| &it.app.dependencies);
        let declared = inherited.chain(own).flatten();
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
    let graph_before = Graph {
        catalog,
        apps: &BTreeMap::new(),
        groups: &BTreeMap::new(),
    };
    let deleted = draft.apps.iter().filter(|(_, it)| it.is_none());
    let depths_before = graph_before.depths(deleted.map(|(id, _)| id))?;
    let graph = Graph {
        catalog,
        apps: &draft.apps,
        groups: &draft.groups,
    };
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
