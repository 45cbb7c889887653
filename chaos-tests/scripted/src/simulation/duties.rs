//! The duties of the simulated leader. Each calls the pure decision that the loop of a real master calls.

use std::time::Duration;

use regency_allocator::{Cycle, Options, allocate};
use regency_leader_core::{allocation, expiry, liveness, maintenance};
use regency_scaling::Scaler;
use regency_services::autoscaler::Measurements;
use regency_services::engine::{Engine, Inputs};
use regency_services::restore::review_writes;
use regency_services::{AcceptedRoles, Catalog, auto_rollback};
use regency_state::model::RestoreKind;
use regency_state::{BeginTerm, Command, ExpireFilters, FEATURE_LEVEL, RaiseFeatureLevel};
use regency_types::{AgentId, ClusterId, DurationMs, StreamId, Term};
use regency_workload::framework::{BuiltinFramework, JOBS, SERVICES};
use regency_workload::restore;

use super::checkers::Event;
use super::definitions::LOAD_QUERY;
use super::masters::{Leader, Masters, Proposer};
use super::world::World;
use crate::cluster::master_info;
use crate::{builtin, job_engine, service_engine};

const AGENT_TIMEOUT: Duration = Duration::from_secs(30);
const OFFER_TIMEOUT: DurationMs = DurationMs::from_secs(15);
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
        if restore::is_idle(state) {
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
                left: left.is_some(),
                ..liveness::silence(contact.map(|it| it.0), leader.began.0, now.0, |_| 0)
            }
        };
        let mut commands = liveness::judge(state, *now, AGENT_TIMEOUT, presence);
        if restore::is_idle(state) {
            commands.extend(liveness::clear_suspicions(state, |_| true));
        }
        commands.extend(expiry::due(
            state,
            &leader.held_offers.overdue(state, *now),
            *now,
        ));
        commands.extend(maintenance::drained_commands(state));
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

    pub(super) fn run_allocator(&mut self) {
        let Masters {
            state, now, leader, ..
        } = &mut self.masters;
        let has_demand = state.frameworks().any(|it| {
            it.spec
                .roles
                .iter()
                .any(|role| !it.suppressed.contains(role))
        });
        if !has_demand || leader.in_flight.contains_key(&Proposer::Allocator) {
            return;
        }
        let mut view = allocation::view(state, &leader.attached, &leader.connected, |_| false);
        let reduced = leader.preemptible.reduced_guarantees(state, *now);
        for role in &mut view.roles {
            role.guarantees = reduced.get(&role.role).unwrap_or(&role.guarantees).clone();
        }
        leader.held_offers.exclude(&mut view, *now);
        let cycle = Cycle {
            now: *now,
            seed: self.rng.number(),
        };
        let plans = allocation::plans(state, allocate(&view, &Options::default(), &cycle));
        let entries = allocation::entries(plans, Some(OFFER_TIMEOUT));
        self.propose(
            Proposer::Allocator,
            entries.into_iter().map(Command::IssueOffers).collect(),
        );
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

    pub(super) fn run_services(&mut self) {
        if !self.begin_round(Proposer::Services) || !self.masters.apps.is_used() {
            return;
        }
        self.subscribe(SERVICES);
        let Masters {
            apps, now, leader, ..
        } = &mut self.masters;
        let round = leader.services.round(Inputs {
            catalog: apps,
            is_attached: &|it| leader.attached.contains(it),
            authorize: &|_| Ok(()),
            region: None,
            default_roles: AcceptedRoles::Any,
            versions_max: 5,
            now: *now,
            wall: self.wall,
        });
        self.emit(Event::Decided(&round.calls));
        self.propose(
            Proposer::Services,
            service_engine::commands_for(&self.masters.state, round),
        );
    }

    pub(super) fn run_jobs(&mut self) {
        let has_framework = JOBS.current(&self.masters.state).is_some();
        if !(self.begin_round(Proposer::Jobs) && (has_framework || self.masters.jobs.is_used())) {
            return;
        }
        self.subscribe(JOBS);
        let mut engine = std::mem::take(&mut self.masters.leader.jobs);
        let masters = &self.masters;
        let round = engine.round(regency_jobs::engine::Inputs {
            is_attached: &|it| masters.leader.attached.contains(it),
            app_demands: masters,
            ..job_engine::inputs(&masters.jobs, masters.now, self.wall)
        });
        self.masters.leader.jobs = engine;
        if round.n_preempted > 0 {
            self.count("a run is preempted");
        }
        self.emit(Event::Decided(&round.atomic_calls));
        self.emit(Event::Decided(&round.calls));
        self.propose(
            Proposer::Jobs,
            job_engine::commands_for(&self.masters.state, round),
        );
    }

    pub(super) fn run_autoscaler(&mut self) {
        if !self.begin_round(Proposer::Services) {
            return;
        }
        let load = self
            .load
            .map(|total| f64::from(total).into())
            .ok_or_else(|| "Prometheus is down".to_owned());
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
