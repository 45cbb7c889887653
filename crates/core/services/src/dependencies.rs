//! The graph of the dependencies between apps, with those that they inherit from their groups.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Catalog, Definition, Error, Group, PathId};

/// The dependencies that apps and groups declare: those of the catalog, overlaid by changes.
pub(crate) struct DependencyGraph<'a> {
    pub(crate) catalog: &'a Catalog,
    /// The apps and groups that a request changes; `None` for one that it deletes.
    pub(crate) apps: &'a BTreeMap<PathId, Option<Definition>>,
    pub(crate) groups: &'a BTreeMap<PathId, Option<Group>>,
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

/// The state of a vertex that the depth-first search has reached.
enum Visit<T> {
    /// Meeting it again closes a cycle.
    OnPath,
    /// Its value includes all its successors.
    Finished(T),
}

/// A vertex on the current path of the depth-first search.
struct SearchFrame<'a, T> {
    vertex: Vertex<'a>,
    /// The successors that `value` does not include yet.
    pending: Vec<Vertex<'a>>,
    /// The greatest value so far.
    value: T,
}

impl<'a> DependencyGraph<'a> {
    pub(crate) fn from_catalog(catalog: &'a Catalog) -> Self {
        static NO_APPS: BTreeMap<PathId, Option<Definition>> = BTreeMap::new();
        static NO_GROUPS: BTreeMap<PathId, Option<Group>> = BTreeMap::new();
        Self {
            catalog,
            apps: &NO_APPS,
            groups: &NO_GROUPS,
        }
    }

    fn app(&self, id: &PathId) -> Option<&'a Definition> {
        let stored = || self.catalog.definition(id).map(|it| &**it);
        self.apps.get(id).map_or_else(stored, Option::as_ref)
    }

    fn group(&self, id: &PathId) -> Option<&'a Group> {
        let stored = || self.catalog.groups.get(id);
        self.groups.get(id).map_or_else(stored, Option::as_ref)
    }

    /// The apps at and below a path. A dependency on what does not exist has none, and holds nothing up.
    pub(crate) fn apps_within(&self, path: &'a PathId) -> BTreeSet<&'a PathId> {
        // The ids that begin with `/shop` are adjacent, but include `/shop-old`, which is not below it.
        let changed = self.apps.range::<PathId, _>(path..).map(|(id, _)| id);
        let changed = changed
            .take_while(|id| id.as_str().starts_with(path.as_str()))
            .filter(|id| id.is_within(path));
        let stored = self
            .catalog
            .services_within(path)
            .map(|service| &service.id);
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
            Vertex::Target(path) => self
                .apps_within(path)
                .into_iter()
                .map(Vertex::App)
                .collect(),
        }
    }

    /// The length of the longest chain of dependencies from each of `roots`.
    pub(crate) fn depths(
        &self,
        roots: impl Iterator<Item = &'a PathId>,
    ) -> Result<BTreeMap<&'a PathId, usize>, Error> {
        self.max_over_dependencies(roots, |_, depth| depth + 1)
    }

    /// For each of `roots`, one direct or indirect dependency that `is_wanted` selects. Within a chain of dependencies
    /// the one farthest from the root is chosen, and among several chains the one with the greatest id.
    pub(crate) fn find_dependencies(
        &self,
        roots: impl Iterator<Item = &'a PathId>,
        is_wanted: impl Fn(&PathId) -> bool,
    ) -> Result<BTreeMap<&'a PathId, Option<&'a PathId>>, Error> {
        self.max_over_dependencies(roots, |app, below: Option<&PathId>| {
            below.or_else(|| is_wanted(app).then_some(app))
        })
    }

    /// Computes a value for each app that `roots` reach, or fails at a cycle. The value of an app is the greatest
    /// `through(dependency, value of that dependency)`, or the default if it has no dependencies.
    ///
    /// Example: if `/web` depends on `/api`, that on `/db`, and `through` adds 1, their values are 2, 1 and 0.
    ///
    /// The search keeps its own stack instead of recursing, because clients choose how long chains are.
    pub(crate) fn max_over_dependencies<T: Copy + Ord + Default>(
        &self,
        roots: impl Iterator<Item = &'a PathId>,
        through: impl Fn(&'a PathId, T) -> T,
    ) -> Result<BTreeMap<&'a PathId, T>, Error> {
        let new_frame = |vertex: Vertex<'a>| SearchFrame {
            pending: self.successors(&vertex),
            vertex,
            value: T::default(),
        };
        let mut visits: BTreeMap<Vertex<'a>, Visit<T>> = BTreeMap::new();
        for root in roots.map(Vertex::App) {
            if visits.contains_key(&root) {
                continue;
            }
            visits.insert(root.clone(), Visit::OnPath);
            let mut path = vec![new_frame(root)];
            while let Some(frame) = path.last_mut() {
                let Some(next) = frame.pending.last().cloned() else {
                    visits.insert(frame.vertex.clone(), Visit::Finished(frame.value));
                    path.pop();
                    continue;
                };
                match visits.get(&next) {
                    Some(Visit::Finished(below)) => {
                        // Groups and paths pass their value on unchanged.
                        let candidate = next.app().map_or(*below, |app| through(app, *below));
                        frame.value = candidate.max(frame.value);
                        frame.pending.pop();
                    }
                    Some(Visit::OnPath) => {
                        let vertices = path.iter().map(|frame| &frame.vertex);
                        let cycle = vertices.skip_while(|vertex| **vertex != next);
                        return Err(cycle_error(cycle.filter_map(Vertex::app)));
                    }
                    None => {
                        // `next` stays pending, and is merged into this frame once it is finished.
                        visits.insert(next.clone(), Visit::OnPath);
                        path.push(new_frame(next));
                    }
                }
            }
        }
        Ok(visits
            .into_iter()
            .filter_map(|(vertex, visit)| match visit {
                Visit::Finished(value) => Some((vertex.app()?, value)),
                Visit::OnPath => None,
            })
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
