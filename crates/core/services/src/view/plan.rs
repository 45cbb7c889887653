//! The preview of a request: for each app, the fields that would change, the instances that would start and stop, and
//! the obstacle that would keep new instances from starting.

mod planned_rollout;
mod version_list;

use std::collections::BTreeSet;

use regency_api::plan::ChangePlan;
use regency_planner::{ActiveRun, Cluster, LeaderKnowledge, Owner, Preemptor, Rival, Trial};
use regency_workload::Denial;
use regency_workload::pattern::PatternBudget;
use regency_workload::preview::{FieldBudget, author_change};

use self::planned_rollout::PlannedRollout;
pub use self::version_list::versions;
use crate::volume::WipedInstances;
use crate::{AcceptedRoles, Catalog, Deployment, Rights, RunAs, Service};

/// The field path for the error message of `PatternBudget::charge`. A preview discards that message.
const UNUSED_FIELD_PATH: &str = "";

/// What placement depends on beside the apps.
#[derive(Clone, Copy)]
pub struct PlacementContext<'a> {
    /// What the leader knows of agents and loans.
    pub conditions: LeaderKnowledge<'a>,
    /// The runs that have tasks.
    pub runs: &'a [ActiveRun<'a>],
    /// The default for apps that set no `acceptedResourceRoles`.
    pub default_roles: AcceptedRoles,
    /// The region of the masters.
    pub region: Option<&'a str>,
}

/// Returns a plan for each app of a deployment that leads from the catalog `before` to the catalog `after`. The
/// rollouts of the apps are simulated in the order of the deployment's steps.
///
/// `rights` decides which details the caller may see. `check_launch` checks whether the caller may launch tasks with an
/// app's user, role and secrets; a denial is reported as the app's obstacle.
#[must_use]
pub fn changes(
    [before, after]: [&Catalog; 2],
    deployment: &Deployment,
    rights: &dyn Rights,
    context: PlacementContext<'_>,
    check_launch: &dyn Fn(&RunAs) -> Result<(), Denial>,
) -> Vec<ChangePlan> {
    // Placements are simulated here, so that each app finds the room that the earlier ones have left.
    let mut trial = Trial::new(cluster_without_own_claims(after, deployment, context));
    let may_see = |rival: Rival<'_>| super::queue::may_see(after, rights, rival);
    let mut plans = Vec::new();
    // These two bound the work for the whole request: comparing fields, and evaluating regular expressions.
    let mut field_budget = FieldBudget::default();
    let mut pattern_budget = PatternBudget::default();
    let wiped = after.wiped_instances();
    for service in deployment
        .changes
        .iter()
        .filter_map(|it| after.services.get(&it.app))
    {
        let rollout = PlannedRollout::new(after, service, context);
        let mut plan = ChangePlan {
            starts: rollout.n_starts(),
            stops: rollout.stopped.len(),
            refusal: after.refusal(before, deployment, &service.id, rights),
            volumes: super::volume::changes(service, &wiped, rights),
            ..definition_change([before, after], service, rights, &mut field_budget)
        };
        plan.obstacle = if try_charge_patterns(&mut pattern_budget, service) {
            let n_adopted_sets = plan.volumes.adopted.len();
            let (obstacle, n_preempted) = trial.preempting(Preemptor::App, |trial| {
                rollout.obstacle(trial, n_adopted_sets, &may_see, check_launch)
            });
            plan.preempts = n_preempted;
            obstacle
        } else {
            (plan.starts > 0).then(|| "not tried, because the request is too large".to_owned())
        };
        plans.push(plan);
    }
    if deployment.wipes_volumes {
        plans.extend(wipe_plans(after, deployment, &wiped, rights));
    }
    plans
}

/// A claim is the planner's record that keeps resources for a waiting app or run. The claims of the deployment's apps
/// are left out, so that their new instances may use those resources.
fn cluster_without_own_claims<'a>(
    after: &'a Catalog,
    deployment: &Deployment,
    context: PlacementContext<'a>,
) -> Cluster<'a> {
    let mut cluster =
        Cluster::for_status_queries(&after.state, &after.hosts, context.conditions, context.runs);
    let changed: BTreeSet<Owner> = deployment
        .changes
        .iter()
        .map(|it| Owner::app(it.app.as_str()))
        .collect();
    cluster.add_claims(|claim| !changed.contains(claim.owner.as_str()));
    cluster
}

/// The part of an app's plan that follows from its old and new definitions.
fn definition_change(
    [before, after]: [&Catalog; 2],
    service: &Service,
    rights: &dyn Rights,
    field_budget: &mut FieldBudget,
) -> ChangePlan {
    let old = before.definition(&service.id);
    let new = service.definition();
    let action = match (old, new) {
        (_, None) => "remove",
        (None, Some(_)) => "create",
        (Some(_), Some(_)) => "update",
    };
    let fields = match (old, new) {
        (Some(old), Some(new)) if rights.may_view(Some(&old.app.run_as())) => {
            let mut fields = field_budget.compare(&old.app, &new.app);
            fields.extend(author_change(old.author.as_deref(), new.author.as_deref()));
            fields
        }
        _ => Vec::new(),
    };
    ChangePlan {
        id: service.id.to_string(),
        action: action.to_owned(),
        version: Some(before.version_number(&service.id)),
        fields,
        gates: service.gates_ahead(),
        warnings: match new {
            Some(new) => after.warnings_since(before, new, rights),
            None => Vec::from_iter(
                after
                    .losses(before, &service.id, rights)
                    .into_iter()
                    .map(|it| it.text),
            ),
        },
        ..ChangePlan::default()
    }
}

/// Charges the regular expressions in an app's constraints to the budget, and returns whether they fit. Those in the
/// request's body were checked when it was read, but scaling or rolling back a group also brings in stored apps.
fn try_charge_patterns(budget: &mut PatternBudget, service: &Service) -> bool {
    service.definition().is_none_or(|it| {
        budget
            .charge(&it.app.constraints, UNUSED_FIELD_PATH)
            .is_ok()
    })
}

/// The effect of a request that kills instances and wipes (destroys) their volumes. It changes no definition, so each
/// killed instance is replaced.
fn wipe_plans(
    catalog: &Catalog,
    deployment: &Deployment,
    wiped: &WipedInstances<'_>,
    rights: &dyn Rights,
) -> Vec<ChangePlan> {
    let plans = deployment.kills.iter().filter_map(|(id, tasks)| {
        let service = catalog.services.get(id)?;
        let n_running = tasks
            .iter()
            .filter(|it| service.instances.contains_key(*it))
            .count();
        Some(ChangePlan {
            id: id.to_string(),
            action: "update".to_owned(),
            starts: n_running,
            stops: n_running,
            volumes: super::volume::changes(service, wiped, rights),
            ..ChangePlan::default()
        })
    });
    plans.collect()
}
