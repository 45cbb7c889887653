//! Workflows: the graph of dependencies between jobs, and its validation.
//!
//! A job's *parents* are the jobs that it depends on, and its *children* depend on it. A *workflow*
//! is all jobs that are joined in either direction.

use std::collections::{BTreeMap, BTreeSet};

use regency_workload::Error;

use crate::spec::JobSpec;
use crate::{Catalog, JobId, RunId};

/// Most jobs of one workflow, whose runs one log entry creates.
const JOBS_MAX: usize = 90;

/// The stored jobs (the catalog), with some definitions replaced or added.
pub(crate) struct JobGraph<'a> {
    catalog: &'a Catalog,
    changed: BTreeMap<&'a JobId, &'a JobSpec>,
    /// The edges of `changed`, from parent to child.
    changed_children: BTreeMap<&'a JobId, Vec<&'a JobId>>,
}

impl<'a> JobGraph<'a> {
    pub(crate) fn from_catalog(catalog: &'a Catalog) -> Self {
        Self::with_changes(catalog, &[])
    }

    pub(crate) fn with_changes(catalog: &'a Catalog, changed: &'a [JobSpec]) -> Self {
        let mut changed_children: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for job in changed {
            for parent in &job.dependencies {
                changed_children
                    .entry(&parent.id)
                    .or_default()
                    .push(&job.id);
            }
        }
        let changed = changed.iter().map(|job| (&job.id, job)).collect();
        Self {
            catalog,
            changed,
            changed_children,
        }
    }

    pub(crate) fn job(&self, id: &JobId) -> Option<&'a JobSpec> {
        self.changed
            .get(id)
            .copied()
            .or_else(|| Some(&self.catalog.definition(id)?.job))
    }

    fn parents(&self, id: &JobId) -> Vec<&'a JobId> {
        self.job(id)
            .into_iter()
            .flat_map(|job| &job.dependencies)
            .map(|it| &it.id)
            .collect()
    }

    fn children(&self, id: &'a JobId) -> Vec<&'a JobId> {
        let stored = self
            .catalog
            .children_of(id)
            .filter(|it| !self.changed.contains_key(it));
        stored
            .chain(self.changed_children.get(id).into_iter().flatten().copied())
            .collect()
    }

    /// The jobs in `start`, and all that `next` leads to from them.
    fn reach(
        start: impl IntoIterator<Item = &'a JobId>,
        next: impl Fn(&'a JobId) -> Vec<&'a JobId>,
    ) -> BTreeSet<&'a JobId> {
        let mut visited = BTreeSet::new();
        let mut to_visit = Vec::from_iter(start);
        while let Some(id) = to_visit.pop() {
            if visited.insert(id) {
                to_visit.extend(next(id));
            }
        }
        visited
    }

    /// All jobs that are joined with this one by dependencies.
    pub(crate) fn workflow(&self, id: &'a JobId) -> BTreeSet<&'a JobId> {
        Self::reach([id], |id| [self.parents(id), self.children(id)].concat())
    }

    /// The whole workflow around the runs that were started together, and so share this id. It includes the jobs that
    /// were not started with them.
    pub(crate) fn workflow_of_runs(&self, id: &'a RunId) -> BTreeSet<&'a JobId> {
        let started = self.catalog.workflow_runs(id).map(|step| &step.key.job);
        Self::reach(started, |id| [self.parents(id), self.children(id)].concat())
    }

    /// The jobs that a submission of `id` starts: that job, all that depend on it, and what else
    /// those depend on, except for what `id` itself depends on.
    ///
    /// For example, if B depends on A, and D on B and C, a submission of B starts B, C and D.
    pub(crate) fn submitted_with(&self, id: &'a JobId) -> BTreeSet<&'a JobId> {
        let upstream = Self::reach(self.parents(id), |id| self.parents(id));
        let downstream = Self::reach([id], |id| self.children(id));
        Self::reach(downstream, |id| {
            self.parents(id)
                .into_iter()
                .filter(|parent| !upstream.contains(parent))
                .collect()
        })
    }

    /// Checks the workflow of a changed job, whose dependencies exist. An error names a field of that job.
    pub(crate) fn validate(
        &self,
        job: &'a JobSpec,
        workflow: &BTreeSet<&'a JobId>,
    ) -> Result<(), Error> {
        if workflow.len() > JOBS_MAX {
            let message = format!(
                "joins {} jobs into one workflow; the limit is {JOBS_MAX}",
                workflow.len()
            );
            return Err(Error::invalid("/dependencies", message));
        }
        if let Some(cycle) = self.cycle_through(&job.id) {
            let ids: Vec<&str> = cycle.iter().map(|id| id.as_str()).collect();
            return Err(Error::invalid(
                "/dependencies",
                format!("form a cycle: {}", ids.join(" -> ")),
            ));
        }
        let mut scheduled = workflow
            .iter()
            .filter(|id| self.job(id).is_some_and(|it| !it.schedules.is_empty()));
        if let (Some(first), Some(second)) = (scheduled.next(), scheduled.next()) {
            // A job without schedules causes the conflict by joining two jobs that have them.
            let field = if job.schedules.is_empty() {
                "/dependencies"
            } else {
                "/schedules"
            };
            let message = format!(
                "'{first}' and '{second}' are joined by dependencies, and both have schedules; \
                 keep them on one job, since they start the whole workflow"
            );
            return Err(Error::invalid(field, message));
        }
        Ok(())
    }

    /// A shortest path of dependencies from a job back to it. Each round extends all paths by one job.
    fn cycle_through(&self, id: &'a JobId) -> Option<Vec<&'a JobId>> {
        let mut visited = BTreeSet::new();
        let mut paths = vec![vec![id]];
        while !paths.is_empty() {
            for path in std::mem::take(&mut paths) {
                for parent in self.parents(path[path.len() - 1]) {
                    let longer = [&path[..], &[parent]].concat();
                    if parent == id {
                        return Some(longer);
                    }
                    if visited.insert(parent) {
                        paths.push(longer);
                    }
                }
            }
        }
        None
    }
}

/// Sorts items so that each comes after those that it depends on.
pub(crate) fn in_dependency_order<T>(
    mut unsorted: Vec<T>,
    depends_on: impl Fn(&T, &T) -> bool,
) -> Vec<T> {
    let mut sorted = Vec::new();
    while !unsorted.is_empty() {
        let ready = unsorted
            .iter()
            .position(|item| !unsorted.iter().any(|other| depends_on(item, other)));
        // Only in a cycle is no item ready. The first is then taken, so that the loop ends.
        sorted.push(unsorted.remove(ready.unwrap_or(0)));
    }
    sorted
}
