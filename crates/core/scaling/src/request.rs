//! Operators' changes of agent groups. Each becomes one write of a document.
//!
//! An *agent group* is a set of machines that the scaler creates from one *template* of resources and
//! attributes. A group or machine is *unreadable* if its stored document cannot be decoded. An *orphan* is a
//! machine that exists but belongs to no group.

use std::collections::BTreeMap;

use regency_api::scaling::{GroupList, GroupSettings};
use regency_resources::{parse, role};
use regency_state::{DocumentWrite, State};
use regency_workload::constraint::{GROUP_ATTRIBUTE, Host};
use regency_workload::{Error, Violations};

use crate::document::{Group, Machine, MachinePhase, Records, ScalingDocument as _};
use crate::name::{GroupName, MachineName};
pub use crate::name::{NameError, check_name};
use crate::template::{MACHINE_ATTRIBUTE, Template};

const GROUPS_MAX: usize = 100;
const TEMPLATE_BYTES_MAX: usize = 2048;
const IDLE_SECONDS_DEFAULT: u32 = 600;

/// Creates or changes a group, and forgets its failures. `machines_max` bounds the sum of the maxima of all groups.
/// A group that cannot be read is replaced as if it were new, and keeps its machines.
///
/// # Errors
/// Why it is refused.
pub fn set(
    state: &State,
    name: &str,
    settings: &GroupSettings,
    machines_max: u32,
) -> Result<DocumentWrite, Error> {
    check_name(name).map_err(|why| Error::invalid("/name", why.to_string()))?;
    let name = GroupName::from(name);
    let machines = Machine::read_all(state).readable;
    let mut other_groups = Group::read_all(state);
    other_groups.unreadable.remove(&name);
    let before = match other_groups.readable.remove(&name) {
        Some(group) => group,
        None => {
            check_new_group(settings, &other_groups)?;
            empty_group(&name, &machines)
        }
    };
    let group = with_settings(&before, settings);
    let mut violations = validate(&group);
    let n_available = machines_max.saturating_sub(sum_of_maxima(&other_groups, &machines));
    // A group may always keep or lower the maximum that it has.
    if group.max > n_available.max(before.max) {
        violations.add("/max", format!("got {}, but the masters' --machines-max of {machines_max} leaves {n_available} for this group", group.max));
    }
    violations.into_result()?;
    Ok(group.put(state, &name))
}

fn check_new_group(settings: &GroupSettings, other_groups: &Records<Group>) -> Result<(), Error> {
    if other_groups.readable.len() + other_groups.unreadable.len() >= GROUPS_MAX {
        return Err(Error::Conflict(format!(
            "there are {GROUPS_MAX} agent groups; remove one"
        )));
    }
    if settings.resources.is_none() {
        return Err(Error::invalid("/resources", "is required for a new group"));
    }
    if settings.max.is_none() {
        return Err(Error::invalid("/max", "is required for a new group"));
    }
    Ok(())
}

/// A new group before its first settings are applied.
fn empty_group(name: &GroupName, machines: &BTreeMap<MachineName, Machine>) -> Group {
    let mut group = Group {
        idle_seconds: IDLE_SECONDS_DEFAULT,
        ..Group::default()
    };
    // If this replaces an unreadable group, that group's machines still exist. Each records the revision of its
    // template, so the new template must get a higher one, or they would look up to date. `with_settings` adds 1.
    let members = machines.values().filter(|machine| machine.group == *name);
    group.template.revision = members
        .filter_map(|machine| machine.revision)
        .max()
        .unwrap_or(0);
    group
}

/// The most machines that these groups can have. An unreadable group cannot grow, so its current size counts.
fn sum_of_maxima(groups: &Records<Group>, machines: &BTreeMap<MachineName, Machine>) -> u32 {
    let in_unreadable_groups = machines
        .values()
        .filter(|machine| groups.unreadable.contains(&machine.group));
    let mut sum = in_unreadable_groups.count() as u32;
    for group in groups.readable.values() {
        sum = sum.saturating_add(group.max);
    }
    sum
}

/// A group after the change. Absent settings keep their values, and a changed template gets the next revision.
fn with_settings(before: &Group, settings: &GroupSettings) -> Group {
    let old = &before.template;
    let resources = settings
        .resources
        .as_ref()
        .unwrap_or(&old.resources)
        .trim()
        .to_owned();
    let attributes = settings
        .attributes
        .as_ref()
        .unwrap_or(&old.attributes)
        .trim()
        .to_owned();
    let is_template_changed = resources != old.resources || attributes != old.attributes;
    let revision = old.revision + u64::from(is_template_changed);
    Group {
        template: Template {
            resources,
            attributes,
            revision,
            // What the scaler has learned about this template from a real agent is forgotten, like the boot failure
            // below.
            observed: None,
        },
        min: settings.min.unwrap_or(before.min),
        max: settings.max.unwrap_or(before.max),
        spare: settings.spare.unwrap_or(before.spare),
        idle_seconds: settings.idle_seconds.unwrap_or(before.idle_seconds),
        boot_failure: None,
    }
}

fn validate(group: &Group) -> Violations {
    let mut violations = Violations::default();
    let Template {
        resources,
        attributes,
        ..
    } = &group.template;
    for (path, text) in [("/resources", resources), ("/attributes", attributes)] {
        if text.len() > TEMPLATE_BYTES_MAX || text.contains(char::is_control) {
            violations.add(
                path,
                format!(
                    "has {} bytes, expected one line of up to {TEMPLATE_BYTES_MAX}",
                    text.len()
                ),
            );
            return violations;
        }
    }
    validate_resources(resources, &mut violations);
    validate_attributes(attributes, &mut violations);
    for (path, n) in [("/min", group.min), ("/spare", group.spare)] {
        if n > group.max {
            violations.add(
                path,
                format!("is {n}, expected at most max, which is {}", group.max),
            );
        }
    }
    violations
}

fn validate_resources(resources: &str, violations: &mut Violations) {
    match parse::resources(resources, role::DEFAULT) {
        Ok(parsed) if parsed.scalar("cpus").is_zero() || parsed.scalar("mem").is_zero() => {
            violations.add(
                "/resources",
                format!("got '{resources}', expected cpus and mem, such as 'cpus:8;mem:16384'"),
            );
        }
        Ok(_) => {}
        Err(error) => violations.add("/resources", error),
    }
}

fn validate_attributes(attributes: &str, violations: &mut Violations) {
    match parse::attributes(attributes) {
        Ok(parsed) => {
            for attribute in parsed.iter().filter(|attribute| {
                let name: &str = &attribute.name;
                [GROUP_ATTRIBUTE, MACHINE_ATTRIBUTE].contains(&name)
            }) {
                violations.add(
                    "/attributes",
                    format!("'{}' is set by the masters", attribute.name),
                );
            }
        }
        Err(error) => violations.add("/attributes", error),
    }
}

/// Removes a group that has no machines.
///
/// # Errors
/// Why it is refused.
pub fn remove(state: &State, name: &str) -> Result<DocumentWrite, Error> {
    let write = Group::remove(state, &name.into());
    // A write expects the version of the stored document, if there is one.
    let exists = write.expected_version.is_some();
    if !exists {
        return Err(Error::unknown("Agent group", name));
    }
    match count_machines(state, name) {
        0 => Ok(write),
        n => Err(Error::Conflict(format!(
            "agent group '{name}' has {n} machine(s); they leave with --min 0 --max 0 --spare 0, and 'regency agents group list' says why one stays"
        ))),
    }
}

/// The number of machines in a group. One with an unreadable record counts if its agent names the group.
fn count_machines(state: &State, group: &str) -> usize {
    let machines = Machine::read_all(state);
    let n_readable = machines
        .readable
        .values()
        .filter(|it| it.group.as_str() == group)
        .count();
    if machines.unreadable.is_empty() {
        return n_readable;
    }
    let hosts = state.agents().map(|it| Host::from_agent(it));
    let unreadable = hosts.filter(|host| {
        let machine = host.value(MACHINE_ATTRIBUTE);
        host.group() == Some(group) && machine.is_some_and(|it| machines.unreadable.contains(it))
    });
    n_readable + unreadable.count()
}

/// Orders that an orphan machine of the scaler's last `status` be destroyed, with all its data.
///
/// # Errors
/// Why it is refused.
pub fn destroy_orphan(
    state: &State,
    status: &GroupList,
    name: &str,
) -> Result<DocumentWrite, Error> {
    // The order is a new record of the machine, with an empty group name.
    let order = Machine {
        has_destroy_order: true,
        ..Machine::new("".into(), MachinePhase::Destroying, state.now())
    };
    let write = order.put(state, &name.into());
    // As in `remove`, the write expects a version only if the document is already stored.
    let has_record = write.expected_version.is_some();
    // `strays` is the API's name for the orphans.
    let listed_orphans = &status.strays;
    let is_orphan = !has_record && listed_orphans.iter().any(|orphan| orphan == name);
    if !is_orphan {
        return Err(Error::NotFound(format!(
            "'{name:.80}' is not an orphan machine; 'regency agents group list' shows those that are"
        )));
    }
    if regency_workload::restore::awaits_agents(state) {
        return Err(Error::Conflict(format!(
            "{name} is not destroyed while the restored cluster waits for its agents; see 'regency status'"
        )));
    }
    match state
        .agents()
        .find(|it| Host::from_agent(it).value(MACHINE_ATTRIBUTE) == Some(name))
    {
        Some(agent) => Err(Error::Conflict(format!(
            "{name} has the agent {0}; first run 'regency agents drain --mark-gone {0}'",
            agent.id
        ))),
        None => Ok(write),
    }
}
