//! The duties of the simulated leader. Each calls the pure decision that the loop of a real master calls.

use std::collections::BTreeSet;
use std::time::Duration;

use regency_allocator::Cycle;
use regency_leader_core::{allocation, expiry, liveness, maintenance};
use regency_scaling::Scaler;
use regency_services::autoscaler::{Measurements, QueryError};
use regency_services::engine::{Engine, RoundInputs};
use regency_services::restore::review_writes;
use regency_services::{AcceptedRoles, Catalog, auto_rollback};
use regency_state::model::RestoreKind;
use regency_state::{BeginTerm, Command, ExpireFilters, FEATURE_LEVEL, RaiseFeatureLevel};
use regency_types::{AgentId, ClusterId, DurationMs, StreamId, Term};
use regency_workload::framework::{BuiltinFramework, JOBS, SERVICES};
use regency_workload::{Call, restore};

use super::checkers::Event;
use super::definitions::LOAD_QUERY;
use super::masters::{Leader, Masters, Proposer};
use super::world::World;
use crate::cluster::master_info;
use crate::planning::{Workloads, has_news};
use crate::{builtin, job_engine, service_engine};

const AGENT_TIMEOUT: Duration = Duration::from_secs(30);
const OFFER_TIMEOUT: DurationMs = DurationMs::from_secs(15);
/// A master makes the next round of the planner after such a pause; here no time passes.
const URGENT_PAUSE: DurationMs = DurationMs(10);
const MAINTENANCE_LEAD: DurationMs = DurationMs::from_secs(600);

impl World {
    /// A new leader begins. The agents find it within some seconds.
    pub(super) fn elect(&mut self) {
        let seed = self.new_id();
        self.masters.leader = Leader {
            began: self.masters.now,
            services: Engine::new(seed),
            scaler: Scaler::new(seed),
            ..Leader::default()
        };
        let state = &self.masters.state;
        let begin = BeginTerm {
            cluster: state.cluster().unwrap_or(ClusterId(seed)),
            term: Term(state.term().map_or(1, |it| it.term.0 + 1)),
            master: master_info(),
        };
        self.commit(Command::BeginTerm(begin)).unwrap();
        self.commit(Command::RaiseFeatureLevel(RaiseFeatureLevel {
            level: FEATURE_LEVEL,
        }))
        .unwrap();
        let state = &self.masters.state;
        if restore::needs_preparation(state) {
            let reviews = review_writes(&Catalog::from_state(state));
            for command in restore::preparation(
                state,
                RestoreKind::Restore,
                reviews,
                job_engine::LIMITS.entry_bytes,
            ) {
                self.commit(command).unwrap();
            }
        }
        for machine in &mut self.machines {
            machine.attaches_at.0 = machine
                .attaches_at
                .0
                .max(self.wall.0 + 4_000 * self.rng.below(3));
        }
    }

    /// Liveness, deadlines, drains, maintenance and the phases of a restore.
    pub(super) fn run_timers(&mut self) {
        let Masters {
            state, now, leader, ..
        } = &mut self.masters;
        if restore::awaits_first_agent(state) {
            leader.began = *now;
        }
        let presence = |agent: &AgentId| {
            let left = leader.last_contact.get(agent).copied();
            let contact = if leader.attached.contains(agent) {
                Some(*now)
            } else {
                left
            };
            liveness::Presence {
                left: left.is_some() && !leader.attached.contains(agent),
                ..liveness::silence(contact.map(|it| it.0), leader.began.0, now.0, |_| 0)
            }
        };
        let mut commands = liveness::judge(state, *now, AGENT_TIMEOUT, presence);
        if restore::awaits_first_agent(state) {
            commands.extend(liveness::clear_suspicions(state.agents()));
        }
        commands.extend(expiry::due(
            state,
            &leader
                .held_offers
                .overdue(state, *now, leader.planner.awaited_agents()),
            *now,
        ));
        commands.extend(maintenance::drained_commands(state, *now));
        commands.extend(maintenance::evacuation_commands(
            state,
            self.wall,
            Some(MAINTENANCE_LEAD),
        ));
        commands.extend(restore::next_step(state, *now));
        // Also the leader's probe, which carries the time.
        commands.push(Command::ExpireFilters(ExpireFilters));
        self.commit_all(commands);
    }

    /// Returns whether the next round is due immediately.
    pub(super) fn run_allocator(&mut self) -> bool {
        if !self.begin_round(Proposer::Allocator) {
            return false;
        }
        let Masters {
            state,
            now,
            leader,
            apps,
            jobs,
            ..
        } = &mut self.masters;
        let has_demand = state.frameworks().any(|it| {
            it.spec
                .roles
                .iter()
                .any(|role| !it.suppressed.contains(role))
        });
        let mut view = match has_demand {
            true => allocation::view(state, &leader.attached, &leader.connected, |_| false),
            false => allocation::view(state, &BTreeSet::new(), &leader.connected, |_| false),
        };
        leader.held_offers.exclude(&mut view, *now);
        let cycle = Cycle {
            now: *now,
            seed: self.rng.number(),
        };
        let workloads = Workloads {
            state,
            apps,
            waiting_apps: leader.services.waiting().map(AsRef::as_ref),
            jobs,
            waiting_runs: leader.jobs.waiting(),
            is_attached: &|it| leader.attached.contains(it),
        };
        let plan = workloads.plan(&mut leader.planner, view, cycle);
        let is_urgent = plan.pause.is_some_and(|it| it <= URGENT_PAUSE);
        let victims = plan.preemptions.iter().flat_map(|it| &it.tasks);
        let kills: Vec<Call> = victims.cloned().map(Call::Kill).collect();
        let commands = workloads.commands(plan, self.wall, Some(OFFER_TIMEOUT));
        if !kills.is_empty() {
            self.count("a run is preempted");
        }
        self.emit(Event::Decided(&kills));
        self.propose(Proposer::Allocator, commands);
        is_urgent
    }

    /// Lets the engines know the offers of the planner, once it has the verdicts of its last round.
    fn assign_offers(&mut self) {
        let Masters { state, leader, .. } = &mut self.masters;
        if !leader.in_flight.contains_key(&Proposer::Allocator) {
            leader.planner.assign_offers_to_owners(state);
        }
    }

    fn subscribe(&mut self, framework: BuiltinFramework) {
        if self
            .masters
            .leader
            .connected
            .insert(framework.id(&self.masters.state))
        {
            let stream = StreamId(self.new_id());
            self.commit(builtin::subscribe(framework, &self.masters.state, stream))
                .unwrap();
            self.masters.advance_catalogs();
        }
    }

    /// Whether a duty has the verdicts of its last round. If so, the catalogs contain them.
    pub(super) fn begin_round(&mut self, proposer: Proposer) -> bool {
        self.masters.advance_catalogs();
        !self.masters.leader.in_flight.contains_key(&proposer)
    }

    /// Returns whether the demands of apps have changed.
    pub(super) fn run_services(&mut self) -> bool {
        if !self.begin_round(Proposer::Services) || !self.masters.apps.is_used() {
            return false;
        }
        self.subscribe(SERVICES);
        self.assign_offers();
        let Masters {
            apps, now, leader, ..
        } = &mut self.masters;
        let before = leader.services.waiting().cloned();
        let round = leader.services.round(RoundInputs {
            catalog: apps,
            is_attached: &|it| leader.attached.contains(it),
            authorize: &|_| Ok(()),
            assignments: leader.planner.assignments(),
            region: None,
            default_roles: AcceptedRoles::Any,
            versions_max: 5,
            now: *now,
            wall: self.wall,
        });
        let has_news = has_news(before.as_deref(), &leader.services);
        let stops = round.stops.iter().map(|it| Call::Kill(it.task.clone()));
        let withdrawals = round.withdrawals.iter().flat_map(|it| &it.withdrawals);
        let withdrawals = withdrawals.map(|it| Call::Kill(it.task.task.clone()));
        // The signal of a withdrawn instance is no new decision.
        let is_signal = |call: &Call| matches!(call, Call::Kill(task) if apps.instance(task).is_some_and(|it| it.task.signal_at().is_some()));
        let decisions = round.calls.iter().filter(|call| !is_signal(call));
        let calls: Vec<Call> = decisions.cloned().chain(stops).chain(withdrawals).collect();
        self.emit(Event::Decided(&calls));
        self.propose(
            Proposer::Services,
            service_engine::commands_for(&self.masters.state, round),
        );
        has_news
    }

    /// Returns whether the demands of runs have changed.
    pub(super) fn run_jobs(&mut self) -> bool {
        let has_framework = JOBS.current(&self.masters.state).is_some();
        if !(self.begin_round(Proposer::Jobs)
            && (has_framework || self.masters.jobs.has_job_documents()))
        {
            return false;
        }
        self.subscribe(JOBS);
        self.assign_offers();
        let mut engine = std::mem::take(&mut self.masters.leader.jobs);
        let before = engine.waiting().clone();
        let masters = &self.masters;
        let round = engine.round(regency_jobs::engine::Inputs {
            is_attached: &|it| masters.leader.attached.contains(it),
            assignments: masters.leader.planner.assignments(),
            is_wall_agreed: self.is_clock_agreed(),
            ..job_engine::inputs(&masters.jobs, masters.now, self.leader_wall())
        });
        let has_news = !engine.waiting().is_copy_of(&before);
        self.masters.leader.jobs = engine;
        self.emit(Event::Decided(&round.atomic_calls));
        self.emit(Event::Decided(&round.calls));
        self.propose(
            Proposer::Jobs,
            job_engine::commands_for(&self.masters.state, round),
        );
        has_news
    }

    pub(super) fn run_autoscaler(&mut self) {
        if !self.begin_round(Proposer::Services) {
            return;
        }
        let load = self
            .load
            .map(|total| f64::from(total).into())
            .ok_or_else(|| QueryError::Request("Prometheus is down".to_owned()));
        let measured = Measurements {
            queries: [(LOAD_QUERY.to_owned(), load)].into(),
            ..Measurements::default()
        };
        let Masters {
            apps, now, leader, ..
        } = &mut self.masters;
        let writes = leader.autoscaler.round(apps, &measured, *now, self.wall);
        if !writes.is_empty() {
            self.log_situation("the autoscaler changes a count");
            self.write(writes);
        }
    }

    pub(super) fn run_stable_ports(&mut self) {
        self.masters.advance_catalogs();
        let writes = regency_endpoints::port_writes(
            &self.masters.apps,
            &self.masters.jobs,
            service_engine::stable_ports(),
        );
        if !writes.is_empty() {
            self.write(writes);
        }
    }

    pub(super) fn run_rollbacks(&mut self) {
        if !self.begin_round(Proposer::Services) {
            return;
        }
        let Masters { apps, now, .. } = &self.masters;
        let context = service_engine::context(*now, self.wall);
        // As in a master, one that is refused stays a running deployment.
        let plan =
            auto_rollback::due(apps, *now, self.wall).find_map(|it| it.plan(apps, context).ok());
        if let Some(plan) = plan {
            self.log_situation("an upgrade is rolled back automatically");
            self.write(plan.writes);
        }
    }
}
