//! The records of tasks, after `taskContextRecord` in `records/generator.go` of Mesos-DNS.
//!
//! A task has three kinds of names, here for a task `web` of the framework `marathon` in the domain `mesos`:
//!
//! - `web.marathon.mesos` has the addresses of all serving tasks of that name.
//! - `web-TAG.marathon.mesos` has those of one *instance*, a single task. Its *tag* is made from its id and its agent's.
//! - `_web._tcp.marathon.mesos` has SRV records that point to the instances. `_http._web._tcp.marathon.mesos` has only
//!   those of the port named `http`.
//!
//! An app whose definition is in the table owns its DNS names: no other task may use them.

use std::borrow::Cow;
use std::sync::Arc;

use regency_api::endpoints::{ClusterHost, HostKind};

use super::records::{Records, TaskName};
use super::{TaskDomain, Zone};
use crate::labels::{instance_name, instance_tag_in, strip_domain};
use crate::table::{App, Task, TaskEndpoint};

/// The domain of the built-in framework that runs apps.
const APPS_FRAMEWORK: &str = "marathon";

/// The frameworks that share one domain.
pub(super) type Frameworks = [Arc<ClusterHost>];

impl<'a> Zone<'a> {
    /// Adds the records of `labels`, the part of a name before `domain`, which is read as `TASK.FRAMEWORK`.
    /// Both tasks and frameworks may have dots in their names, so each dot is tried.
    pub(super) fn add_task_records(
        &self,
        labels: &'a str,
        domain: TaskDomain,
        records: &mut Records<'a>,
    ) {
        for (dot, _) in labels.match_indices('.') {
            let name = TaskName {
                name: &labels[..dot],
                framework: &labels[dot + 1..],
                domain,
            };
            let frameworks = self.table.hosts.frameworks_by_domain.get(name.framework);
            if frameworks.is_empty() {
                continue;
            }
            if let Some((service, protocol)) = split_srv_name(name.name) {
                // As in Mesos-DNS, a missing service is never NXDOMAIN.
                records.exists = true;
                let service = TaskName {
                    name: service,
                    ..name
                };
                self.add_srv_records(service, protocol, frameworks, records);
                continue;
            }
            let is_instance = self.add_instance_addresses(name, frameworks, records);
            if !is_instance {
                self.add_serving_addresses(name, frameworks, records);
            }
        }
    }

    /// A task's names, such as `web`: the names of its app, or else those of its own that no app owns.
    pub(super) fn effective_dns_names(&self, task: &Task, framework: &str) -> Cow<'a, [String]> {
        if let Some(app) = self.table.app_definition(task) {
            return Cow::Borrowed(&app.dns_names);
        }
        let mut names = task.own_dns_names();
        names.retain(|name| self.app_owning_name(name, framework).is_none());
        Cow::Owned(names)
    }

    /// The app for which a name is reserved, even while it has no instances.
    fn app_owning_name(&self, name: &str, framework: &str) -> Option<&'a Arc<App>> {
        if framework != APPS_FRAMEWORK {
            return None;
        }
        self.table.apps.by_dns_name.get(name).first()
    }

    /// The tasks of a name, serving or not; `None` if no app or task has the name.
    pub(super) fn named_tasks(
        &self,
        name: TaskName<'_>,
        frameworks: &Frameworks,
    ) -> Option<Vec<&'a Arc<Task>>> {
        if let Some(app) = self.app_owning_name(name.name, name.framework) {
            return Some(Vec::from_iter(self.table.tasks.by_app.get(&app.id)));
        }
        let tasks = self.table.tasks.by_dns_name.get(name.name).iter();
        let tasks = tasks.filter(|task| {
            belongs_to(task, frameworks) && self.table.app_definition(task).is_none()
        });
        let tasks = Vec::from_iter(tasks);
        if tasks.is_empty() { None } else { Some(tasks) }
    }

    fn add_serving_addresses(
        &self,
        name: TaskName<'_>,
        frameworks: &Frameworks,
        records: &mut Records<'a>,
    ) {
        let Some(tasks) = self.named_tasks(name, frameworks) else {
            // A name without records still exists (is not NXDOMAIN) if there are names below it.
            records.exists |= self.table.apps.by_dns_name.has_names_below(name.name)
                || self.table.tasks.by_dns_name.has_names_below(name.name);
            return;
        };
        records.exists = true;
        for task in tasks.iter().filter(|task| task.is_serving()) {
            self.add_task_addresses(task, name.domain, records);
        }
    }

    /// Adds the addresses of the instance with this name, and returns whether there is one. If so, a task that merely has
    /// the same name must not add its addresses.
    fn add_instance_addresses(
        &self,
        name: TaskName<'_>,
        frameworks: &Frameworks,
        records: &mut Records<'a>,
    ) -> bool {
        let Some(tag) = instance_tag_in(name.name) else {
            return false;
        };
        let mut is_instance = false;
        for task in self.table.tasks.by_instance_tag.get(tag) {
            // An app may itself be called `web-TAG`. A task that belongs to no app then loses that name.
            let is_name_taken_by_app = self.table.app_definition(task).is_none()
                && self.app_owning_name(name.name, name.framework).is_some();
            if is_name_taken_by_app || !belongs_to(task, frameworks) {
                continue;
            }
            for own_name in self.effective_dns_names(task, name.framework).iter() {
                let instance = instance_name(own_name, tag);
                // If the instance is `api.web-TAG`, its parent `web-TAG` must not be NXDOMAIN.
                let is_instance_within_name = strip_domain(&instance, name.name).is_some();
                records.exists |= is_instance_within_name;
                if instance == name.name {
                    is_instance = true;
                    self.add_task_addresses(task, name.domain, records);
                }
            }
        }
        is_instance
    }

    /// Adds the addresses of the task's container or of its agent, as `domain` selects. `Mesos` and `AutoIp` select the
    /// container's, unless one of the task's ports is reached only through the agent.
    pub(super) fn add_task_addresses(
        &self,
        task: &Task,
        domain: TaskDomain,
        records: &mut Records<'a>,
    ) {
        let container = &task.container_addresses;
        let agent = || self.table.hosts.get(HostKind::Agent, &task.agent);
        match domain {
            TaskDomain::Mesos | TaskDomain::AutoIp => {
                let Some(endpoint) = first_agent_only_endpoint(task) else {
                    records.addresses.extend(container);
                    return;
                };
                match endpoint.address {
                    Some(address) => records.addresses.push(address),
                    None => self.add_host_addresses(agent(), records),
                }
            }
            TaskDomain::ContainerIp if !container.is_empty() => records.addresses.extend(container),
            TaskDomain::ContainerIp | TaskDomain::Slave | TaskDomain::AgentIp => {
                self.add_host_addresses(agent(), records)
            }
        }
    }
}

/// Splits `_web._tcp` into the service `_web` and the protocol `tcp`. `None` if the name ends in no protocol.
fn split_srv_name(name: &str) -> Option<(&str, &str)> {
    let (service, last_label) = name.rsplit_once('.').unwrap_or(("", name));
    Some((service, last_label.strip_prefix('_')?))
}

fn belongs_to(task: &Task, frameworks: &Frameworks) -> bool {
    frameworks
        .iter()
        .any(|framework| framework.id == task.spec.framework)
}

pub(super) fn is_at_container(task: &Task, endpoint: &TaskEndpoint) -> bool {
    endpoint
        .address
        .is_some_and(|address| task.container_addresses.contains(&address))
}

/// An endpoint that is reached only through the agent's address.
pub(super) fn first_agent_only_endpoint(task: &Task) -> Option<&TaskEndpoint> {
    task.endpoints
        .iter()
        .find(|endpoint| !is_at_container(task, endpoint))
}
