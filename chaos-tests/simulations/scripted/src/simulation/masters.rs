//! The masters of a simulated cluster: the replicated state, its catalogs, and the memory of the leader.

use std::collections::{BTreeMap, BTreeSet};

use regency_api::problems::{Problem, ProblemArea, Severity};
use regency_api::scaling::GroupList;
use regency_jobs::view::{Reader, View};
use regency_leader_core::held_offers::HeldOffers;
use regency_leader_core::session::Session;
use regency_planner::{LeaderKnowledge, Planner};
use regency_scaling::Scaler;
use regency_services::autoscaler::Autoscaler;
use regency_services::{AcceptedRoles, problems};
use regency_state::{Command, State};
use regency_types::{AgentEpoch, AgentId, ClusterTime, FrameworkId, WallTime};
use regency_workload::{Unrestricted, restore};

/// A duty that waits for its proposals before its next round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Proposer {
    Allocator,
    Services,
    Jobs,
    Scaler,
    Peers,
    /// Nobody: the author has stopped waiting, and goes on.
    Abandoned,
}

/// All that a failover loses.
#[derive(Default)]
pub(super) struct Leader {
    /// The time from which the silence of agents counts.
    pub(super) began: ClusterTime,
    pub(super) sessions: BTreeMap<AgentEpoch, Session>,
    pub(super) attached: BTreeSet<AgentId>,
    pub(super) last_contact: BTreeMap<AgentId, ClusterTime>,
    pub(super) connected: BTreeSet<FrameworkId>,
    pub(super) held_offers: HeldOffers,
    pub(super) planner: Planner,
    pub(super) services: regency_services::engine::Engine,
    pub(super) jobs: regency_jobs::engine::Engine,
    pub(super) dispatcher: regency_jobs::federation::Dispatcher,
    pub(super) autoscaler: Autoscaler,
    pub(super) scaler: Scaler,
    pub(super) groups: GroupList,
    /// Proposals that are committed late.
    pub(super) in_flight: BTreeMap<Proposer, Vec<Command>>,
}

#[derive(Default)]
pub(super) struct Masters {
    pub(super) state: State,
    pub(super) apps: regency_services::Catalog,
    pub(super) jobs: regency_jobs::Catalog,
    pub(super) are_catalogs_current: bool,
    pub(super) now: ClusterTime,
    pub(super) leader: Leader,
    /// Whether no agent has their address.
    pub(super) is_isolated: bool,
}

impl Masters {
    pub(super) fn from_state(state: State) -> Self {
        Self {
            now: state.now(),
            state,
            ..Self::default()
        }
    }

    pub(super) fn advance_catalogs(&mut self) {
        if !std::mem::replace(&mut self.are_catalogs_current, true) {
            self.apps.advance(&self.state);
            self.jobs.advance(&self.state);
        }
    }

    /// Reads with what the leader knows of agents and loans.
    pub(super) fn with_leader_knowledge<T>(
        &self,
        read: impl FnOnce(LeaderKnowledge<'_>) -> T,
    ) -> T {
        read(LeaderKnowledge {
            is_attached: &|agent| self.leader.attached.contains(agent),
            is_idle: &|pool| !self.leader.planner.paused_lenders().contains(pool),
        })
    }

    /// The jobs, for what does not depend on the leader's knowledge.
    pub(super) fn job_view(&self, wall: WallTime) -> View<'_> {
        self.job_view_under(LeaderKnowledge::ASSUMED, wall)
    }

    /// Reads the jobs as the leader shows them.
    pub(super) fn read_jobs<T>(&self, wall: WallTime, read: impl FnOnce(&View<'_>) -> T) -> T {
        self.with_leader_knowledge(|knowledge| read(&self.job_view_under(knowledge, wall)))
    }

    fn job_view_under<'a>(&'a self, knowledge: LeaderKnowledge<'a>, wall: WallTime) -> View<'a> {
        View::new(&self.jobs, self.job_reader(knowledge, wall))
    }

    pub(super) fn job_reader<'a>(
        &self,
        knowledge: LeaderKnowledge<'a>,
        wall: WallTime,
    ) -> Reader<'a> {
        Reader {
            rights: &Unrestricted,
            may_read_sandbox: &|_| true,
            authorize: &crate::planning::check_launch,
            conditions: knowledge,
            region: None,
            default_roles: AcceptedRoles::Any,
            now: self.now,
            wall,
        }
    }

    /// The product's problems of workloads, as an administrator sees them.
    pub(super) fn problems(&self, wall: WallTime) -> Vec<Problem> {
        let mut all = problems::list(&self.apps, &Unrestricted, self.now);
        all.extend(problems::unfinished_drains(
            &self.apps,
            &self.state,
            &Unrestricted,
        ));
        let autoscaled = self.leader.autoscaler.apps();
        all.extend(
            autoscaled.filter_map(|(id, it)| problems::for_scaling_hold(id, it.hold.as_ref()?)),
        );
        all.extend(regency_scaling::problems::list(
            &self.leader.groups,
            &Unrestricted,
        ));
        let mut add = |area, runbook: &str, subject, message| {
            all.push(Problem {
                area,
                message,
                runbook: runbook.to_owned(),
                severity: Severity::Warning,
                subject,
            });
        };
        for it in self.job_view(wall).problems() {
            add(
                ProblemArea::Jobs,
                it.runbook,
                it.job.to_string(),
                it.message,
            );
        }
        for it in restore::problems(&self.state) {
            add(ProblemArea::Agents, "restore-waits", it.subject, it.message);
        }
        all
    }
}
