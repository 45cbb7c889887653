//! Samples of the real hosts of each agent group.
//!
//! A constraint may exclude a group's agents by host name, zone or an attribute that its template
//! does not mention. The samples reveal that, so the scaler stops adding machines that the waiting
//! work cannot use.

use std::collections::BTreeMap;
use std::sync::Arc;

use regency_planner::{PendingTasks, Shape};
use regency_workload::constraint::{ConstraintCounts, Host};

use crate::name::GroupName;
use crate::snapshot::GroupSnapshot;

/// The number of hosts that constraints must exclude before their whole group counts as excluded.
/// One is too few: a constraint may name just that host.
const HOSTS_MIN: usize = 2;

#[derive(Debug)]
struct HostSample {
    /// The revision of the template that these hosts were created from.
    revision: u64,
    /// The hosts of the current agents, filled up to [`HOSTS_MIN`] with earlier ones.
    hosts: Vec<Arc<Host>>,
}

/// The sample of each group. It is not replicated, so a new leader may have to create machines to
/// learn it again.
#[derive(Debug, Default)]
pub(crate) struct HostSamples(BTreeMap<GroupName, HostSample>);

impl HostSamples {
    /// Updates the samples from the current agents. Hosts from an earlier revision of a template are dropped.
    pub(crate) fn update(&mut self, snapshot: &GroupSnapshot<'_>) {
        let mut previous_samples = std::mem::take(&mut self.0);
        for (name, group) in &snapshot.groups {
            let revision = group.template.revision;
            let members = snapshot
                .members_in(name)
                .filter(|member| member.record.revision == Some(revision));
            let mut hosts: Vec<_> = members
                .filter_map(|member| snapshot.hosts.get(&member.agent?.id).cloned())
                .collect();
            let previous_sample = previous_samples
                .remove(name)
                .filter(|sample| sample.revision == revision);
            for host in previous_sample.into_iter().flat_map(|sample| sample.hosts) {
                if hosts.len() < HOSTS_MIN && hosts.iter().all(|known| known.name != host.name) {
                    hosts.push(host);
                }
            }
            self.0.insert(name.clone(), HostSample { revision, hosts });
        }
    }

    /// The groups whose sampled hosts are all excluded by the constraints of these tasks.
    pub(crate) fn excluded_groups(&self, tasks: &PendingTasks<'_>) -> Vec<&str> {
        // The tasks have one shape, with its constraints, for each role that they may run in.
        let is_excluded = |host: &Arc<Host>| tasks.shapes.iter().all(|shape| excludes(shape, host));
        let samples = self.0.iter().filter(|(_, sample)| {
            sample.hosts.len() >= HOSTS_MIN && sample.hosts.iter().all(is_excluded)
        });
        samples.map(|(name, _)| name.as_str()).collect()
    }
}

/// Whether the constraints of `shape` rule out `host` even while no other task is placed.
fn excludes(shape: &Shape<'_>, host: &Host) -> bool {
    let demand = &shape.needs.demand;
    let no_placed_tasks = std::iter::empty();
    let counts = ConstraintCounts::new(demand.constraints, no_placed_tasks);
    counts.first_violated_index(host, demand.count).is_some()
}
