//! A round of the planner and the allocator, without a master.

use std::sync::LazyLock;

use regency_allocator::{ClusterView, Cycle, OfferPlan, Options};
use regency_jobs::Definition;
use regency_jobs::engine::WaitingRuns;
use regency_leader_core::allocation;
use regency_planner::{Assignments, Inputs, Plan, Planner};
use regency_services::AcceptedRoles;
use regency_services::engine::{Engine, WaitingApps};
use regency_state::{Command, State};
use regency_types::{AgentId, DurationMs, WallTime};
use regency_workload::Denial;

/// For an engine that is to answer no offer.
pub static NO_ASSIGNMENTS: LazyLock<Assignments> = LazyLock::new(Assignments::default);

/// The only secret that does not exist.
pub(crate) const MISSING_SECRET: &str = "missing";

/// The check of a master before each launch.
pub(crate) fn check_launch(definition: &Definition) -> Result<(), Denial> {
    let secrets = definition.run_as().secrets;
    match secrets.iter().any(|it| it == MISSING_SECRET) {
        true => Err(Denial(format!("secret '{MISSING_SECRET}' does not exist"))),
        false => Ok(()),
    }
}

/// The catalogs of one state, and the last reports of both engines.
#[derive(Clone, Copy)]
pub struct Workloads<'a> {
    /// The state.
    pub state: &'a State,
    /// Its apps.
    pub apps: &'a regency_services::Catalog,
    /// `None` before the first round of the service engine.
    pub waiting_apps: Option<&'a WaitingApps>,
    /// Its jobs.
    pub jobs: &'a regency_jobs::Catalog,
    /// The queue of the job engine.
    pub waiting_runs: &'a WaitingRuns,
    /// Whether an agent is attached.
    pub is_attached: &'a dyn Fn(&AgentId) -> bool,
}

impl Workloads<'_> {
    /// Plans one round.
    pub fn plan(self, planner: &mut Planner, view: ClusterView, cycle: Cycle) -> Plan {
        let jobs = regency_jobs::planning::Inputs {
            catalog: self.jobs,
            authorize: &check_launch,
            region: None,
            default_roles: AcceptedRoles::Any,
            now: cycle.now,
        };
        let inputs = Inputs {
            state: self.state,
            is_attached: self.is_attached,
            apps: regency_services::engine::demands(self.apps, self.waiting_apps, None, cycle.now),
            runs: regency_jobs::planning::demands(jobs, Some(self.waiting_runs)),
        };
        planner.plan(inputs, view, &Options::default(), cycle)
    }

    /// The commands of a plan: its transaction, then its offers.
    #[must_use]
    pub fn commands(self, plan: Plan, wall: WallTime, timeout: Option<DurationMs>) -> Vec<Command> {
        let transaction = regency_jobs::planning::transaction(self.jobs, &plan, wall);
        let offers = issue(self.state, plan.offers, timeout);
        transaction
            .map(Command::Transaction)
            .into_iter()
            .chain(offers)
            .collect()
    }
}

/// The commands that issue offers.
pub fn issue(
    state: &State,
    plans: Vec<OfferPlan>,
    timeout: Option<DurationMs>,
) -> impl Iterator<Item = Command> + use<> {
    let entries = allocation::entries(allocation::plans(state, plans), timeout);
    entries.into_iter().map(Command::IssueOffers)
}

/// Whether the last round of the service engine has changed what waited `before` it.
#[must_use]
pub fn has_news(before: Option<&WaitingApps>, engine: &Engine) -> bool {
    let after = engine.waiting();
    after.is_some_and(|after| before.is_none_or(|it| after.differs_from(it)))
}
