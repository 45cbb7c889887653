//! The service engine in the model test. Between the steps of a history, clients change apps and the leader's engine
//! runs its rounds. Their proposals are lost, reordered and inherited like all others.

use regency_agent_core::Exit;
use regency_scripted::service_engine::{commands_for, context};
use regency_scripted::service_rules::{self, DesiredApp, Rules};
use regency_services::engine::{Engine, RoundInputs};
use regency_services::request::{Context, Request, UpdateMode};
use regency_services::{AcceptedRoles, AppChange, Catalog, PathId, Unrestricted};
use regency_state::{Command, TeardownFramework, WriteDocuments};
use regency_state_testkit::agent::ProcessPhase;
use regency_testkit::Rng;
use regency_types::{AgentId, TaskKey, TaskState, Term, WallTime};
use regency_workload::framework;

use super::{N_STEPS_MAX, World, history};
use crate::invariants::{CheckResult, Violation};

/// Seconds without faults after which all apps must have converged.
const HEAL_SECONDS_MAX: usize = 200;

/// Counts of the situations that a history covered.
#[derive(Debug, Clone, Copy)]
pub struct ServiceCoverage {
    /// Leaders that took over a running deployment.
    pub n_takeovers: u64,
    /// Instances of broken releases that failed.
    pub n_failures: u64,
    /// See [`Rules::n_at_minimum`].
    pub n_at_minimum: u64,
}

struct Run {
    world: World,
    rng: Rng,
    catalog: Catalog,
    engine: Engine,
    /// The term of the engine.
    term: Term,
    /// Numbers of the proposals that the engine or a request waits for.
    awaited: Vec<u64>,
    /// The deployment of the last request, and what that asked for.
    asked: Option<(String, &'static str, Option<DesiredApp>)>,
    rules: Rules,
    n_takeovers: u64,
    n_failures: u64,
}

/// Runs the history of a seed with apps.
///
/// # Errors
/// The first rule found broken.
pub fn run_seed(seed: u64) -> CheckResult<ServiceCoverage> {
    let mut run = Run {
        world: World::new(seed, false),
        rng: Rng::new(!seed),
        catalog: Catalog::default(),
        engine: Engine::default(),
        term: Term(0),
        awaited: Vec::new(),
        asked: None,
        rules: Rules::default(),
        n_takeovers: 0,
        n_failures: 0,
    };
    for (n, op) in history(seed, N_STEPS_MAX).into_iter().enumerate() {
        run.world.step(n, op)?;
        // A deployment takes many more commits than a history has calm moments.
        while run.rng.chance(50) {
            run.act()?;
            run.fail_broken_releases()?;
            run.world.calm_step(n, op)?;
        }
        run.act()?;
    }
    run.heal()?;
    Ok(ServiceCoverage {
        n_takeovers: run.n_takeovers,
        n_failures: run.n_failures,
        n_at_minimum: run.rules.n_at_minimum,
    })
}

impl Run {
    /// The leader subscribes, takes a request or makes a round, unless it still waits for the last.
    fn act(&mut self) -> CheckResult {
        let is_waiting = self.world.is_any_in_flight(&self.awaited);
        let Some(leader) = self.world.leader.as_mut().filter(|_| !is_waiting) else {
            return Ok(());
        };
        let state = leader.state.clone();
        let now = leader.cluster_time(self.world.now_ms);
        self.catalog.advance(&state);
        if let Some((deployment, name, wanted)) = self.asked.take()
            && self.catalog.deployment(&deployment, &Unrestricted).is_ok()
        {
            self.rules.apps.insert(name, wanted);
        }
        if self.term != leader.term {
            (self.term, self.engine) = (leader.term, Engine::new(self.rng.wide_number()));
            self.n_takeovers += u64::from(!self.catalog.deployments(&Unrestricted).is_empty());
        }
        if let Some(command) = leader.prepare(framework::SERVICES) {
            return self.propose([command]);
        }
        // Versions are taken from clocks that differ.
        let wall = WallTime(self.world.now_ms + self.term.0 % 3 * 100_000);
        match self.rng.below(200) {
            0 if !self.world.healing => {
                self.propose([Command::TeardownFramework(TeardownFramework {
                    framework: framework::SERVICES.id(&state),
                })])
            }
            1..25 if !self.world.healing => self.request(context(now, wall)),
            _ => {
                leader.planner.assign_offers_to_owners(&state);
                let is_attached = &|agent: &AgentId| leader.attached.contains_key(agent);
                let catalog = &self.catalog;
                let round = self.engine.round(RoundInputs {
                    catalog,
                    is_attached,
                    authorize: &|_| Ok(()),
                    assignments: leader.planner.assignments(),
                    region: None,
                    default_roles: AcceptedRoles::Any,
                    versions_max: 3,
                    now,
                    wall: WallTime(self.world.now_ms),
                });
                leader.demands.waiting_apps = self.engine.waiting().cloned();
                self.rules.round(&state, is_attached, &round)?;
                self.propose(commands_for(&state, round))
            }
        }
    }

    /// Ends the processes of broken releases once the masters know that they run.
    fn fail_broken_releases(&mut self) -> CheckResult {
        let state = self.world.state().clone();
        let is_due = |key: &TaskKey| {
            state
                .task(key)
                .is_some_and(|it| it.state == TaskState::Running && service_rules::is_broken(it))
        };
        for index in 0..self.world.agents.len() {
            let agent = &self.world.agents[index];
            if agent.stopped.is_some() {
                continue;
            }
            for id in agent.machine.processes_in(ProcessPhase::Running) {
                if framework::SERVICES.has_id(id.key.framework.as_str()) && is_due(&id.key) {
                    // Through the world, which must notice if the agent crashes while it records the exit.
                    self.world
                        .with_machine(index, |machine| machine.end(id, Exit::Exited(127)))?;
                    self.n_failures += 1;
                }
            }
        }
        Ok(())
    }

    fn request(&mut self, cx: Context<'_>) -> CheckResult {
        let name = ["web", "api"][self.rng.index(2)];
        let id = PathId::new(name).expect("both are ids");
        let before = self.rules.apps.get(name).copied().flatten();
        let wanted = (before.is_none() || self.rng.chance(90))
            .then(|| DesiredApp::drawn(&mut self.rng, before.as_ref()));
        let request = match wanted {
            Some(wanted) => Request::UpdateApp(id, wanted.json(), UpdateMode::Replace),
            None => Request::DeleteApp(id),
        };
        let refused = |error| Violation::new("no app forgotten", format!("{request:?}: {error}"));
        // Without force if possible, so that deployments are also taken over.
        let unforced = request.plan(&self.catalog, Context { force: false, ..cx });
        let plan = unforced
            .or_else(|_| request.plan(&self.catalog, cx))
            .map_err(refused)?;
        self.asked = Some((plan.deployment.id, name, wanted));
        let writes = plan.writes;
        self.propose(
            (!writes.is_empty()).then_some(Command::WriteDocuments(WriteDocuments { writes })),
        )
    }

    fn propose(&mut self, commands: impl IntoIterator<Item = Command>) -> CheckResult {
        self.awaited = self.world.propose_all(commands)?;
        Ok(())
    }

    /// Faults end and the other frameworks make room. Then all apps must become what was asked for.
    fn heal(&mut self) -> CheckResult {
        self.world.end_faults()?;
        for _ in 0..HEAL_SECONDS_MAX {
            self.world.healing_step(false)?;
            self.act()?;
            if self.awaited.is_empty() && self.converged().is_ok() {
                break;
            }
        }
        self.converged()
    }

    fn converged(&self) -> CheckResult {
        let state = self.world.state();
        self.rules.converged(state)?;
        let waits = |it: &AppChange| {
            self.rules
                .waits_for_agent(state, it.app.as_str().trim_start_matches('/'))
        };
        let running = self.catalog.deployments(&Unrestricted);
        if let Some(deployment) = running.iter().find(|it| !it.changes.iter().any(waits)) {
            return Err(Violation::new(
                "no app forgotten",
                format!("never ends: {deployment:?}"),
            ));
        }
        let agents = self.world.agents.iter().filter(|it| it.stopped.is_none());
        let processes = agents.flat_map(|it| it.machine.processes_in(ProcessPhase::Running));
        let is_known = |key: &TaskKey| {
            state
                .task(key)
                .is_some_and(|it| it.state == TaskState::Running)
        };
        let mut own = processes.filter(|it| framework::SERVICES.has_id(it.key.framework.as_str()));
        match own.find(|it| !is_known(&it.key)) {
            Some(process) => Err(Violation::new(
                "no instance twice",
                format!("{process} runs and is no instance"),
            )),
            None => Ok(()),
        }
    }
}
