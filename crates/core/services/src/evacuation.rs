//! The instances on an agent that is to be emptied: whether they can move, and what a gentle drain still waits for.
//!
//! A *gentle drain* moves the instances of apps to other agents, and waits for other tasks to end. An app with
//! `everyAgent` has one instance on each agent, which does not move and is stopped last.

use std::collections::BTreeMap;

use regency_planner::PendingTasks;
use regency_state::State;
use regency_state::model::{Agent, Evacuation};
use regency_workload::framework::{JOBS, SERVICES};
use regency_workload::{MoveObstacle, every_agent};

use crate::{AcceptedRoles, Catalog, Definition, Instance, PathId, Rights, Service, shape};

/// The apps with instances on an agent, and their number. Those on every agent move nowhere, and are left out.
pub(crate) fn apps_on<'a>(catalog: &'a Catalog, agent: &Agent) -> BTreeMap<&'a PathId, usize> {
    let mut apps = BTreeMap::new();
    for key in &agent.tasks {
        let Some(instance) = catalog.instances.get(&key.task) else {
            continue;
        };
        // A task of another framework may have the same id.
        if instance.task.key != *key {
            continue;
        }
        // The task's id shows whether it was launched as an `everyAgent` instance. `stops_last` checks the app's
        // present state, since the app may have been deleted or put on hold after that launch.
        let stays = every_agent::is_instance(key) && stops_last(catalog, instance.app());
        if !stays {
            *apps.entry(instance.app()).or_default() += 1;
        }
    }
    apps
}

/// Whether an app has `everyAgent` and is not on hold (as after a restore), so that its instance is stopped once the
/// agent is otherwise empty.
fn stops_last(catalog: &Catalog, app: &PathId) -> bool {
    catalog
        .service(app)
        .is_some_and(|it| it.is_on_every_agent() && it.hold_reason().is_none())
}

/// The instances that need room elsewhere if an agent leaves.
///
/// # Errors
/// The reason why one of them cannot move now without harm.
pub fn replacements<'a>(
    catalog: &'a Catalog,
    agent: &Agent,
    default_roles: AcceptedRoles,
    region: Option<&'a str>,
) -> Result<Vec<PendingTasks<'a>>, MoveObstacle> {
    let mut pending = Vec::new();
    for (id, count) in apps_on(catalog, agent) {
        let Some(definition) = catalog
            .definition(id)
            .filter(|_| catalog.services[id].has_converged())
        else {
            return Err(MoveObstacle::Unsteady {
                app: id.to_string(),
            });
        };
        if !definition.app.allows_extra_instances() {
            return Err(MoveObstacle::NoOverlap {
                app: id.to_string(),
            });
        }
        check_spread(&catalog.services[id], definition, agent)?;
        let is_elsewhere = |instance: &Instance| instance.task.agent != agent.id;
        let shape =
            shape::beside_instances(catalog, definition, default_roles, region, is_elsewhere);
        pending.push(shape::pending_tasks(id, shape, count));
    }
    Ok(pending)
}

/// Refuses to move an app's last instance out of a rack (or other attribute value) by which it is grouped.
/// `GROUP_BY rack` without a number of racks is satisfied by fewer racks too, so placement would not notice the loss.
fn check_spread(
    service: &Service,
    definition: &Definition,
    agent: &Agent,
) -> Result<(), MoveObstacle> {
    let (on_agent, others): (Vec<_>, Vec<_>) = service
        .instances()
        .partition(|it| it.task.agent == agent.id);
    let constraints = definition.constraints().unwrap_or_default();
    for rule in constraints
        .iter()
        .filter(|it| it.is_group_by_without_count())
    {
        let value = on_agent.first().and_then(|it| it.host.value(&rule.field));
        let is_last_with_value = others.iter().all(|it| it.host.value(&rule.field) != value);
        if !others.is_empty() && is_last_with_value {
            return Err(MoveObstacle::ReducedSpread {
                app: service.id.to_string(),
                constraint: rule.text.clone(),
            });
        }
    }
    Ok(())
}

/// The work that is left on an evacuated agent, as phrases that follow "the drain waits for". Only apps that the
/// reader may see are named.
#[must_use]
pub fn remaining_work(
    catalog: &Catalog,
    state: &State,
    agent: &Agent,
    rights: &dyn Rights,
) -> Vec<String> {
    let mut phrases = Vec::new();
    if !agent.is_registered() && !agent.tasks.is_empty() {
        phrases.push("the agent, which is unreachable".to_owned());
    }

    // One phrase for each app that still has instances on the agent.
    let remedy = match agent.evacuation {
        Some(Evacuation::Maintenance) => "START_MAINTENANCE stops it",
        _ => "drain without --gently to stop it",
    };
    for (id, n) in apps_on(catalog, agent) {
        let has_visible_orphan = || {
            let mut orphans = catalog.services[id].orphans();
            orphans.any(|it| rights.may_view(Some(&it.run_as())))
        };
        phrases.push(match catalog.app(id, rights).map(|(_, it)| &it.app) {
            // An orphan is an instance that still runs although its app has no definition.
            Err(_) if has_visible_orphan() => {
                format!("{n} of {id}, which is an orphan; apply its file, or remove it")
            }
            // The app was deleted, or the reader may not see it.
            Err(_) => format!("{n} of an app to end"),
            Ok(app) if app.has_persistent_volumes() => {
                format!("{n} of {id}, which cannot leave its persistent volumes; {remedy}")
            }
            Ok(app) if app.allows_extra_instances() => {
                format!("{n} of {id} to be replaced; see 'regency service status {id}'")
            }
            Ok(_) => format!("{n} of {id} to be stopped, once another agent has room for it; see 'regency explain service {id}'"),
        });
    }

    // The tasks of jobs and of other frameworks are only counted.
    let others = agent
        .tasks
        .iter()
        .map(|it| it.framework.as_str())
        .filter(|it| !SERVICES.has_id(it));
    let (attempts, tasks): (Vec<_>, Vec<_>) = others.partition(|it| JOBS.has_id(it));
    for (n, owners) in [(attempts.len(), "jobs"), (tasks.len(), "other frameworks")] {
        if n > 0 {
            phrases.push(format!("{n} task(s) of {owners} to end"));
        }
    }

    // The last stages of a drain are mentioned only when nothing else remains.
    if phrases.is_empty() && !agent.tasks.is_empty() && !every_agent::has_ordinary_tasks(agent) {
        phrases.push("the instances of apps on every agent to end".to_owned());
    }
    // The inventory is the list of its tasks that an agent has to send after a restore.
    if phrases.is_empty() && !state.is_empty_of_work(agent) {
        phrases.push("acknowledgements of frameworks, or the agent's inventory".to_owned());
    }
    phrases
}
