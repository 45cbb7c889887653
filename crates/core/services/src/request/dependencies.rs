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

/// Groups and paths are vertices too, so that a dependency between two groups is not an edge for each pair of apps.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Vertex<'a> {
    App(&'a PathId),
    /// The dependencies that a group passes on to its apps.
    Group(PathId),
    /// The apps at and below the path that a dependency names.
    Target(&'a PathId),
}

impl<'a> Vertex<'a> {
    fn app(&self) -> Option<&'a PathId> {
        match self {
            Self::App(id) => Some(id),
            Self::Group(_) | Self::Target(_) => None,
        }
    }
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

    fn successors(&self, vertex: &Vertex<'a>) -> Vec<Vertex<'a>> {
        match vertex {
            Vertex::App(id) => {
                let own = self.app(id).into_iter().flat_map(|it| &it.app.dependencies);
                let groups = id.ancestors().filter(|it| self.group(it).is_some());
                own.map(Vertex::Target)
                    .chain(groups.map(Vertex::Group))
                    .collect()
            }
            Vertex::Group(id) => self
                .group(id)
                .into_iter()
                .flat_map(|it| &it.dependencies)
                .map(Vertex::Target)
                .collect(),
            Vertex::Target(path) => self.within(path).into_iter().map(Vertex::App).collect(),
        }
    }

    /// The length of the longest chain of dependencies from each of `roots`. Without recursion: clients
    /// choose how long chains are.
    fn depths(
        &self,
        roots: impl Iterator<Item = &'a PathId>,
    ) -> Result<BTreeMap<&'a PathId, usize>, Error> {
        // `None` while a vertex is on the path.
        let mut depths: BTreeMap<Vertex<'a>, Option<usize>> = BTreeMap::new();
        for root in roots.map(Vertex::App) {
            if depths.contains_key(&root) {
                continue;
            }
            depths.insert(root.clone(), None);
            let mut path = vec![(root.clone(), self.successors(&root), 0)];
            while let Some((vertex, open, depth)) = path.last_mut() {
                let Some(next) = open.last().cloned() else {
                    depths.insert(vertex.clone(), Some(*depth));
                    path.pop();
                    continue;
                };
                match depths.get(&next) {
                    Some(Some(below)) => {
                        *depth = (below + usize::from(next.app().is_some())).max(*depth);
                        open.pop();
                    }
                    Some(None) => {
                        let cycle = path.iter().map(|(it, ..)| it).skip_while(|it| **it != next);
                        return Err(cycle_error(cycle.filter_map(Vertex::app)));
                    }
                    None => {
                        depths.insert(next.clone(), None);
                        path.push((next.clone(), self.successors(&next), 0));
                    }
                }
            }
        }
        Ok(depths
            .into_iter()
            .filter_map(|(vertex, depth)| vertex.app().zip(depth))
            .collect())
    }
}

fn cycle_error<'a>(apps: impl Iterator<Item = &'a PathId>) -> Error {
    let mut ids: Vec<&str> = apps.map(PathId::as_str).collect();
    ids.extend(ids.first().copied());
    Error::invalid(
        "/dependencies",
        format!(
            "Dependency graph has cyclic dependencies: {}",
            ids.join(" -> ")
        ),
    )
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
