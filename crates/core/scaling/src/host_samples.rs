//! The hosts of the real agents of each group. Constraints may exclude their names, zones or further attributes, of
//! which a template says nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use regency_planner::{PendingTasks, Shape};
use regency_workload::constraint::{ConstraintCounts, Host};

use crate::name::GroupName;
use crate::snapshot::GroupSnapshot;

/// One excluded host says nothing of the next: a constraint may name just that one.
const HOSTS_MIN: usize = 2;

#[derive(Debug)]
struct Sample {
    /// That of the template.
    revision: u64,
    /// Those of the present agents, and former ones up to [`HOSTS_MIN`].
    hosts: Vec<Arc<Host>>,
}

/// Leader memory. A new leader buys machines to learn it again.
#[derive(Debug, Default)]
pub(crate) struct HostSamples(BTreeMap<GroupName, Sample>);

impl HostSamples {
    pub(crate) fn follow(&mut self, snapshot: &GroupSnapshot<'_>) {
        let mut earlier = std::mem::take(&mut self.0);
        for (name, group) in &snapshot.groups {
            let revision = group.template.revision;
            let members = snapshot
                .members_in(name)
                .filter(|it| it.record.revision == Some(revision));
            let mut hosts: Vec<_> = members
                .filter_map(|it| snapshot.hosts.get(&it.agent?.id).cloned())
                .collect();
            let former = earlier.remove(name).filter(|it| it.revision == revision);
            for host in former.into_iter().flat_map(|it| it.hosts) {
                if hosts.len() < HOSTS_MIN && !hosts.contains(&host) {
                    hosts.push(host);
                }
            }
            self.0.insert(name.clone(), Sample { revision, hosts });
        }
    }

    /// The groups all of whose hosts the constraints of these tasks exclude, wherever other tasks run.
    pub(crate) fn excluded_groups(&self, tasks: &PendingTasks<'_>) -> Vec<&str> {
        let excludes = |shape: &Shape<'_>, host: &Host| {
            let demand = &shape.needs.demand;
            let counts = ConstraintCounts::new(demand.constraints, std::iter::empty());
            counts.violated(host, demand.count).is_some()
        };
        let is_excluded = |host: &Arc<Host>| tasks.shapes.iter().all(|it| excludes(it, host));
        let samples = self
            .0
            .iter()
            .filter(|(_, it)| it.hosts.len() >= HOSTS_MIN && it.hosts.iter().all(is_excluded));
        samples.map(|(name, _)| name.as_str()).collect()
    }
}
