//! Explanation of why a framework gets no offers in one of its roles.
//!
//! No rule of the allocator is duplicated here: an [`Explainer`] runs [`allocate`] on views from which one blocker at a
//! time is removed (`blocker`). The blocker whose removal leads to an offer is the answer.
//!
//! A *run* is one call of the allocator, and a *view* is the description of the cluster that it reads. A *blocker* is a
//! possible cause that can be edited out of a view, such as a quota limit.
//!
//! Blockers are internal to the search. The answer names each cause as a [`Rule`], which also covers causes that need
//! no search, such as a suppressed role. An [`Obstacle`] is a rule together with the agents that it affects.

mod blocker;
mod nearest;

use std::collections::BTreeSet;

use regency_resources::{Milli, Resources};
use regency_types::{AgentId, ClusterTime, FrameworkId};

use self::blocker::{Blocker, ExplainedRole};
use crate::allocate;
use crate::view::{ClusterView, Cycle, OfferPlan, Options};

/// The input of the next allocation run, and the outstanding offers.
#[derive(Debug, Clone, Copy)]
pub struct AllocationSnapshot<'a> {
    /// The cluster. `may_be_offered` is set for every agent that any run could offer.
    pub view: &'a ClusterView,
    /// The options of the run.
    pub options: &'a Options,
    /// The run.
    pub cycle: Cycle,
    /// The outstanding offers.
    pub offers: &'a [OfferPlan],
}

/// The result of an explanation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The next run offers this.
    Offered(Vec<OfferPlan>),
    /// The next run offers nothing.
    Stopped(Obstacles),
}

/// The obstacles between a framework and an offer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacles {
    /// The first rule.
    pub by: Obstacle,
    /// Further rules that would have to be lifted together with it.
    pub and: Vec<Obstacle>,
    /// Rules of which any one could be lifted instead of it.
    pub or: Vec<Obstacle>,
}

/// A rule that stops a framework, and where it does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    /// The rule.
    pub rule: Rule,
    /// The agent that misses by least. Absent when the rule is not about agents.
    pub nearest: Option<NearestAgent>,
    /// The number of agents that would be offered without the rule.
    pub n_agents: usize,
}

/// An agent that would be offered if it were not for a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NearestAgent {
    /// Its id.
    pub agent: AgentId,
    /// The scalars that the agent has too little of; empty if the rule is not about amounts.
    pub short_of: Vec<Shortfall>,
}

/// Too little of a scalar.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortfall {
    /// Its name.
    pub name: String,
    /// The amount that the framework could get.
    pub has: Milli,
    /// The amount that an offer must contain.
    pub needs: Milli,
}

/// The allocator rule because of which nothing is offered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rule {
    /// The framework as a whole may not get offers.
    Inactive,
    /// It wants no offers in this role.
    Suppressed,
    /// It has not answered offers that it was made in this role.
    HoldsOffers,
    /// No agent is registered, or none has anything.
    NoAgents,
    /// No agent has as much as its offers have to contain.
    TooLarge,
    /// The agents are excluded by its offer constraints, or because its offers of them have just
    /// expired.
    Excluded,
    /// The agents have GPUs, for which it lacks GPU_RESOURCES.
    Gpus,
    /// The agents are in another region, for which it lacks REGION_AWARE.
    OtherRegion,
    /// The resources require a capability that the framework or the agents lack.
    Capabilities,
    /// The resources are reserved for other roles.
    Reserved,
    /// The agents are detached, deactivated or drained.
    OutOfUse,
    /// It declined the agents.
    Declined {
        /// The time at which the first of these agents may be offered again.
        until: ClusterTime,
    },
    /// The quota limit of its top-level role is reached.
    Limit,
    /// The resources are held back for the guarantees of other roles.
    Guarantees,
    /// The resources are kept for a waiting job or app.
    Claimed,
    /// The resources are offered to other frameworks.
    HeldByOthers,
    /// The resources are in use.
    InUse,
    /// The next run offers to others first.
    OthersFirst {
        /// To whom, and in which role.
        taker: Option<(FrameworkId, String)>,
    },
}

/// Explains why frameworks get no offers, or lists the offers that they get.
#[derive(Debug)]
pub struct Explainer<'a> {
    snapshot: AllocationSnapshot<'a>,
    /// The offers of the next run.
    plans: Vec<OfferPlan>,
}

impl<'a> Explainer<'a> {
    /// Computes the next run once, for any number of explanations.
    #[must_use]
    pub fn new(snapshot: AllocationSnapshot<'a>) -> Self {
        let AllocationSnapshot {
            view,
            options,
            cycle,
            ..
        } = snapshot;
        Self {
            snapshot,
            plans: allocate(view, options, &cycle),
        }
    }

    /// Explains why the framework gets no offer in the role, or lists the offers that it gets. Returns `None` if the
    /// view has no such framework, or the framework does not have that role.
    ///
    /// Takes a few dozen runs at most, each for this framework alone.
    #[must_use]
    pub fn explain(&self, framework: &FrameworkId, role: &str) -> Option<Verdict> {
        let AllocationSnapshot { view, offers, .. } = self.snapshot;
        let explained = ExplainedRole::find(view, framework, role)?;
        let is_own = |plan: &&OfferPlan| explained.is_recipient(view, plan);
        let own: Vec<OfferPlan> = self.plans.iter().filter(is_own).cloned().collect();
        if !own.is_empty() {
            return Some(Verdict::Offered(own));
        }
        let obstacles = if !explained.framework(view).active {
            Obstacles::without_agents(Rule::Inactive)
        } else if !explained.role(view).active {
            Obstacles::without_agents(Rule::Suppressed)
        } else if offers
            .iter()
            .any(|offer| explained.is_recipient(view, offer))
        {
            Obstacles::without_agents(Rule::HoldsOffers)
        } else {
            let search = ObstacleSearch {
                snapshot: &self.snapshot,
                explained,
                uncontested_view: explained.without_competitors(view),
            };
            search.find_obstacles(&self.plans)
        };
        Some(Verdict::Stopped(obstacles))
    }
}

impl Obstacles {
    /// A rule that is not about agents.
    fn without_agents(rule: Rule) -> Self {
        Self {
            by: Obstacle {
                rule,
                nearest: None,
                n_agents: 0,
            },
            and: Vec::new(),
            or: Vec::new(),
        }
    }
}

/// The search for the obstacles of one active framework that gets no offer.
struct ObstacleSearch<'a> {
    snapshot: &'a AllocationSnapshot<'a>,
    explained: ExplainedRole,
    /// The view in which no other framework wants offers.
    uncontested_view: ClusterView,
}

impl ObstacleSearch<'_> {
    /// Finds the obstacles. `others` are the offers of the next run to other frameworks.
    fn find_obstacles(&self, others: &[OfferPlan]) -> Obstacles {
        let uncontested = self.offered_without(&[]);
        if !uncontested.is_empty() {
            return self.others_first(others, &uncontested);
        }
        let sufficient = self.sufficient_blockers();
        if let Some((first, or)) = sufficient.split_first() {
            let sole_obstacle = |blocker: &Blocker| self.obstacle(*blocker, &[*blocker]);
            return Obstacles {
                by: sole_obstacle(first),
                and: Vec::new(),
                or: or.iter().map(sole_obstacle).collect(),
            };
        }
        // No single removal is enough, so look for a combination.
        let blocker_set = self.minimal_blocker_set();
        let mut all = blocker_set
            .iter()
            .map(|blocker| self.obstacle(*blocker, &blocker_set));
        match all.next() {
            Some(by) => Obstacles {
                by,
                and: all.collect(),
                or: Vec::new(),
            },
            None => Obstacles::without_agents(Rule::NoAgents),
        }
    }

    /// The blockers whose removal alone leads to an offer.
    fn sufficient_blockers(&self) -> Vec<Blocker> {
        let mut sufficient: Vec<Blocker> = Vec::new();
        for blocker in Blocker::ALL {
            // Some blockers withhold resources on agents that the framework could otherwise use. `Blocker::ALL` begins
            // with those, and only the first sufficient one is reported. For example, if the framework has declined an
            // agent, it does not help to learn that tasks also use a part of that agent.
            let is_redundant = blocker.is_about_suitable_agents() && !sufficient.is_empty();
            // A blocker whose removal leaves the view unchanged needs no run.
            if !is_redundant
                && self.view_without(&[blocker]) != self.uncontested_view
                && !self.offered_without(&[blocker]).is_empty()
            {
                sufficient.push(blocker);
            }
        }
        sufficient
    }

    /// The answer for a framework that would get the `uncontested` offers if it had no competitors.
    fn others_first(&self, others: &[OfferPlan], uncontested: &[OfferPlan]) -> Obstacles {
        let agents: BTreeSet<&AgentId> = uncontested.iter().map(|plan| &plan.agent).collect();
        // Prefer a competitor that gets one of these agents. If there is none, an offer on another agent has used up a
        // quota limit or the resources that guarantees leave, so the first competitor is named.
        let competing_offer = others.iter().find(|plan| agents.contains(&plan.agent));
        let competing_offer = competing_offer.or(others.first());
        let taker = competing_offer.map(|plan| (plan.framework.clone(), plan.role.clone()));
        let mut obstacles = Obstacles::without_agents(Rule::OthersFirst { taker });
        obstacles.by.nearest = nearest::with_lowest_id(uncontested);
        obstacles.by.n_agents = agents.len();
        obstacles
    }

    /// Returns the offers that the framework would get, without competition, if these blockers were lifted.
    fn offered_without(&self, blockers: &[Blocker]) -> Vec<OfferPlan> {
        self.run(&self.view_without(blockers), self.snapshot.cycle.now)
    }

    fn view_without(&self, blockers: &[Blocker]) -> ClusterView {
        let mut view = self.uncontested_view.clone();
        // The order of `Blocker::ALL` matters, because some removals build on earlier ones.
        for blocker in Blocker::ALL
            .iter()
            .filter(|blocker| blockers.contains(blocker))
        {
            blocker.remove_from(&mut view, self.explained, self.snapshot.offers);
        }
        view
    }

    fn run(&self, view: &ClusterView, now: ClusterTime) -> Vec<OfferPlan> {
        let cycle = Cycle {
            now,
            ..self.snapshot.cycle
        };
        allocate(view, self.snapshot.options, &cycle)
    }

    /// Finds blockers that have to be lifted together, the most permanent first. It lifts more and more of them
    /// until an offer results, and then puts back each one that was not needed. The result is empty if nothing
    /// helps.
    fn minimal_blocker_set(&self) -> Vec<Blocker> {
        let enough = |n: &usize| !self.offered_without(&Blocker::ALL[..*n]).is_empty();
        let Some(n) = (1..=Blocker::ALL.len()).find(enough) else {
            return Vec::new();
        };
        let mut needed = Blocker::ALL[..n].to_vec();
        for blocker in &Blocker::ALL[..n] {
            let rest: Vec<Blocker> = needed.iter().copied().filter(|it| it != blocker).collect();
            if !self.offered_without(&rest).is_empty() {
                needed = rest;
            }
        }
        // Blockers sort from the most permanent to the most transient, which differs from the order of `Blocker::ALL`.
        needed.sort_unstable();
        needed
    }

    /// Describes one member of a set of blockers that have to be lifted together.
    fn obstacle(&self, blocker: Blocker, blocker_set: &[Blocker]) -> Obstacle {
        let plans = self.offered_without(blocker_set);
        let other_blockers: Vec<Blocker> = blocker_set
            .iter()
            .copied()
            .filter(|it| *it != blocker)
            .collect();
        let mut nearest_agent = nearest::with_lowest_id(&plans);
        let rule = match blocker {
            Blocker::Declined => {
                let (until, offers_at_expiry) = self.first_expiry(&other_blockers);
                nearest_agent = nearest::with_lowest_id(&offers_at_expiry).or(nearest_agent);
                Rule::Declined { until }
            }
            Blocker::Limit => Rule::Limit,
            Blocker::Guarantees => Rule::Guarantees,
            Blocker::Claimed => Rule::Claimed,
            Blocker::HeldByOthers => Rule::HeldByOthers,
            Blocker::InUse => {
                nearest_agent = self.nearest_by_amount(&plans, |plan| self.available_now(plan));
                Rule::InUse
            }
            Blocker::TooLarge => {
                nearest_agent = self.nearest_by_amount(&plans, |plan| plan.resources.clone());
                Rule::TooLarge
            }
            Blocker::Excluded => Rule::Excluded,
            Blocker::Gpus => Rule::Gpus,
            Blocker::OtherRegion => Rule::OtherRegion,
            Blocker::Capabilities => Rule::Capabilities,
            Blocker::OutOfUse => Rule::OutOfUse,
            Blocker::Reserved => Rule::Reserved,
        };
        Obstacle {
            rule,
            nearest: nearest_agent,
            n_agents: plans.len(),
        }
    }

    /// The resources that the agent of `plan` has free for its role while no blocker is lifted.
    fn available_now(&self, plan: &OfferPlan) -> Resources {
        let mut agents = self.uncontested_view.agents.iter();
        agents
            .find(|agent| agent.id == plan.agent)
            .map(|agent| agent.available.allocatable_to(&plan.role))
            .unwrap_or_default()
    }

    /// The agent of `plans` that comes closest to the minimum size of an offer. `resources_of` gives the
    /// resources to compare.
    fn nearest_by_amount(
        &self,
        plans: &[OfferPlan],
        resources_of: impl Fn(&OfferPlan) -> Resources,
    ) -> Option<NearestAgent> {
        let own = self
            .explained
            .role(&self.uncontested_view)
            .min_allocatable
            .as_ref();
        let minimum = own.unwrap_or(&self.snapshot.options.min_allocatable);
        nearest::by_amount(plans, minimum, resources_of)
    }

    /// Each decline leaves a filter that withholds the agent for a while. Returns the first time at which enough filters
    /// have expired for an offer, and the offers at that time.
    fn first_expiry(&self, lifted_blockers: &[Blocker]) -> (ClusterTime, Vec<OfferPlan>) {
        let view = self.view_without(lifted_blockers);
        let filters = self.explained.framework(&view).filters.iter();
        let expiries: BTreeSet<ClusterTime> = filters.map(|filter| filter.expires_at).collect();
        let expiries: Vec<ClusterTime> = expiries.into_iter().collect();
        let n_too_early = expiries.partition_point(|at| self.run(&view, *at).is_empty());
        let until = expiries.get(n_too_early).or(expiries.last()).copied();
        let until = until.unwrap_or(self.snapshot.cycle.now);
        (until, self.run(&view, until))
    }
}
