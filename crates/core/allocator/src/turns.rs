//! An allocation run that serves one framework at a time, so that built-in and external frameworks share one order.
//!
//! The caller asks for the next [`Turn`] again and again. An external framework is offered one agent in its turn. For a
//! built-in, or *planned*, framework the caller chooses the resources, and reports them with [`Turns::charge`]. Either
//! raises the framework's share, which decides who is next. Unmet guarantees are served before fair shares.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use regency_resources::Resources;
use regency_types::{AgentId, FrameworkId};

use crate::allocate::{AllocationRun, Stage};
use crate::shuffle::Shuffler;
use crate::view::{ClusterView, Cycle, OfferPlan, Options};

/// The result of asking for the next turn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Turn<'a> {
    /// The planned frameworks of this role are next.
    Planned(&'a str),
    /// Another framework was next, and gets this. [`Turns::finish_with_remaining_offers`] returns it again.
    Offered {
        /// The role of the offer.
        role: &'a str,
        /// Its agent.
        agent: &'a AgentId,
        /// Its resources.
        resources: Resources,
    },
}

/// The client that is next. A client is a framework in one of its roles; clients and roles are known by their indexes.
#[derive(Clone, Copy)]
struct NextClient {
    client: usize,
    role: usize,
    stage: Stage,
}

/// An allocation run that proceeds turn by turn.
pub struct Turns<'a> {
    run: AllocationRun<'a>,
    seed: u64,
    /// The indexes in the view of the agents that may be offered, in the order in which each client tries them.
    agents: Vec<usize>,
    /// For each of `agents`, whether too little is left of it for any offer.
    is_exhausted: Vec<bool>,
    /// The number of `agents` that each client has tried in each stage.
    n_tried: BTreeMap<(usize, Stage), usize>,
    /// The same indexes as in `agents`, by agent id.
    agent_indexes: BTreeMap<&'a AgentId, usize>,
    /// The client of each planned framework and role.
    planned_clients: BTreeMap<(&'a FrameworkId, &'a str), usize>,
}

impl<'a> Turns<'a> {
    /// Begins a run. A planned framework takes part in the roles in which it is active.
    #[must_use]
    pub fn new(view: &'a ClusterView, options: &'a Options, cycle: &Cycle) -> Self {
        let run = AllocationRun::new(view, options, cycle);
        let mut agents = run.candidates();
        Shuffler::new(cycle.seed).shuffle(&mut agents);
        let subscriptions = run.context.subscriptions.iter().enumerate();
        let planned_clients = subscriptions.filter_map(|(client, subscription)| {
            let framework = &view.frameworks[subscription.framework];
            let key = (&framework.id, subscription.role.role.as_str());
            framework.is_planned.then_some((key, client))
        });
        Self {
            seed: cycle.seed,
            is_exhausted: vec![false; agents.len()],
            n_tried: BTreeMap::new(),
            agent_indexes: agents
                .iter()
                .map(|index| (&view.agents[*index].id, *index))
                .collect(),
            planned_clients: planned_clients.collect(),
            agents,
            run,
        }
    }

    /// The next turn, or `None` if nobody is left. `stage_of` gives the stage in which the planned frameworks of a role
    /// are served, or `None` if they want nothing more.
    pub fn next_turn(&mut self, stage_of: impl Fn(&str) -> Option<Stage>) -> Option<Turn<'a>> {
        loop {
            let next = self.next_client(&stage_of)?;
            let role = self.run.tree.roles()[next.role];
            if self.is_planned(next.client) {
                return Some(Turn::Planned(role));
            }
            if let Some((agent, resources)) = self.offer_one_agent(next) {
                return Some(Turn::Offered {
                    role,
                    agent: &self.run.context.view.agents[agent].id,
                    resources,
                });
            }
        }
    }

    fn is_planned(&self, client: usize) -> bool {
        let context = &self.run.context;
        context.view.frameworks[context.subscriptions[client].framework].is_planned
    }

    /// The first client in the order of shares that still wants a turn, in the earliest stage that has one.
    fn next_client(&self, stage_of: &impl Fn(&str) -> Option<Stage>) -> Option<NextClient> {
        self.first_client_in(Stage::Guarantees, stage_of)
            .or_else(|| self.first_client_in(Stage::FairShare, stage_of))
    }

    fn first_client_in(
        &self,
        stage: Stage,
        stage_of: &impl Fn(&str) -> Option<Stage>,
    ) -> Option<NextClient> {
        let tree = &self.run.tree;
        let mut next = None;
        let _ = tree.visit_roles(|role| {
            next = tree
                .clients(role)
                .map(|client| NextClient {
                    client,
                    role,
                    stage,
                })
                .find(|candidate| self.wants_turn(*candidate, stage_of));
            match next {
                Some(_) => ControlFlow::Break(()),
                None => ControlFlow::Continue(()),
            }
        });
        next
    }

    fn wants_turn(&self, candidate: NextClient, stage_of: &impl Fn(&str) -> Option<Stage>) -> bool {
        let NextClient {
            client,
            role,
            stage,
        } = candidate;
        if self.is_planned(client) {
            return stage_of(self.run.tree.roles()[role]) == Some(stage);
        }
        let n_tried = self.n_tried.get(&(client, stage)).copied().unwrap_or(0);
        let has_agents_left = n_tried < self.agents.len();
        has_agents_left && (stage == Stage::FairShare || self.run.quotas.has_unmet_guarantee(role))
    }

    /// Tries the agents that the client has not tried yet, until one yields an offer. Returns that agent and the
    /// offer.
    fn offer_one_agent(&mut self, next: NextClient) -> Option<(usize, Resources)> {
        let n_tried = self.n_tried.entry((next.client, next.stage)).or_default();
        while let Some(agent) = self.agents.get(*n_tried).copied() {
            let is_exhausted = &mut self.is_exhausted[*n_tried];
            *n_tried += 1;
            if *is_exhausted {
                continue;
            }
            let offer = self.run.visit(agent, next.stage, |visit| {
                if visit.can_serve_any_client() {
                    visit.offer_to_client(next.client, next.role);
                } else {
                    *is_exhausted = true;
                }
            });
            if let Some(resources) = offer {
                return Some((agent, resources));
            }
        }
        None
    }

    /// Counts resources that the caller has given to a planned framework, and offers them to no other.
    pub fn charge(
        &mut self,
        framework: &FrameworkId,
        role: &str,
        agent: &AgentId,
        resources: &Resources,
    ) {
        self.withhold_from_offers(role, agent, resources);
        if let Some(client) = self.planned_clients.get(&(framework, role)) {
            let amounts = self.run.context.names.amounts_from_resources(resources);
            self.run.tree.record_allocation(*client, &amounts);
        }
    }

    /// Keeps resources for a role: they are offered to nobody in this run, and count against its quota.
    pub fn withhold_from_offers(&mut self, role: &str, agent: &AgentId, resources: &Resources) {
        let run = &mut self.run;
        // Only the part that was still free reduces what is left for the guarantees of other roles. The run tracks
        // what is free only on the agents that it may offer, and assumes for the others that all of `resources` were.
        let available = match self.agent_indexes.get(agent) {
            Some(index) => run.withhold(*index, resources),
            None => resources.clone(),
        };
        if let Ok(role) = run.tree.roles().binary_search(&role) {
            run.quotas
                .charge_partly_available(role, resources, &available, &run.context.names);
        }
    }

    /// Offers the rest as [`allocate`](crate::allocate) does, and returns all offers to frameworks that are not planned.
    #[must_use]
    pub fn finish_with_remaining_offers(self) -> Vec<OfferPlan> {
        self.run.finish(self.seed)
    }

    /// Returns only the offers that were made in turns.
    #[must_use]
    pub fn finish_without_further_offers(self) -> Vec<OfferPlan> {
        self.run.into_plans()
    }
}

#[cfg(test)]
mod tests {
    use regency_resources::parse;

    use super::*;
    use crate::view::{AgentView, FrameworkView, RoleView};

    fn cpus(n: u32) -> Resources {
        parse::resources(&format!("cpus:{n}"), "*").unwrap()
    }

    /// Four agents of two cpus, a planned framework in `apps` and another in `spark`.
    fn cluster() -> ClusterView {
        let agent = |n| AgentView::new(AgentId::new(format!("a{n}")).unwrap(), cpus(2));
        let framework = |role| FrameworkView::new(FrameworkId::new(role).unwrap(), [role]);
        let planned = FrameworkView {
            is_planned: true,
            ..framework("apps")
        };
        ClusterView {
            agents: (0..4).map(agent).collect(),
            frameworks: vec![planned, framework("spark")],
            roles: Vec::new(),
        }
    }

    /// The roles of the turns while `apps` wants this many tasks of one cpu, and the cpus that `spark` gets in all.
    fn serve(view: &ClusterView, mut n_wanted: usize) -> (Vec<String>, f64) {
        let options = Options::default();
        let cycle = Cycle {
            now: Default::default(),
            seed: 1,
        };
        let mut turns = Turns::new(view, &options, &cycle);
        let mut free: Vec<&AgentId> = view.agents.iter().flat_map(|it| [&it.id; 2]).collect();
        let mut roles = Vec::new();
        while n_wanted > 0 {
            match turns.next_turn(|_| Some(Stage::FairShare)).unwrap() {
                Turn::Offered { role, agent, .. } => {
                    free.retain(|it| *it != agent);
                    roles.push(role.to_owned());
                }
                Turn::Planned(role) => {
                    turns.charge(&view.frameworks[0].id, role, free.remove(0), &cpus(1));
                    n_wanted -= 1;
                    roles.push(role.to_owned());
                }
            }
        }
        let offers = turns.finish_with_remaining_offers();
        assert!(offers.iter().all(|it| it.role == "spark"));
        let offered = offers.iter().map(|it| it.resources.scalar("cpus").to_f64());
        (roles, offered.sum())
    }

    #[test]
    fn both_kinds_of_framework_compete_by_share_and_the_rest_is_offered() {
        let (roles, offered) = serve(&cluster(), 2);
        assert_eq!(roles, ["apps", "spark", "apps"]);
        assert_eq!(offered, 6.0);
    }

    #[test]
    fn a_higher_priority_has_all_turns() {
        let mut view = cluster();
        view.roles.push(RoleView {
            priority: 90,
            ..RoleView::new("apps")
        });
        let (roles, offered) = serve(&view, 7);
        assert_eq!(roles, ["apps"; 7]);
        assert_eq!(offered, 1.0);
    }
}
