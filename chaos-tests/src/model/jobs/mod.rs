//! The job engine in the model test. Between the steps of a history, clients submit and stop runs, commands end, and
//! the leader's engine runs its rounds. Their proposals are lost, reordered and inherited like all others.

mod ledger;
mod replica;
mod workload;

use std::collections::BTreeMap;

use regency_agent_core::{Exit, Input};
use regency_api::jobs::{self as api, Submission};
use regency_jobs::engine::{Engine, Inputs};
use regency_jobs::request::{Context, Request};
use regency_scripted::job_engine::{Principal, commands_for, context, inputs, job_id, view};
use regency_state::model::AgentPhase;
use regency_state::{Command, MarkAgentGone, TeardownFramework, WriteDocuments};
use regency_state_testkit::agent::ProcessPhase;
use regency_testkit::Rng;
use regency_types::{AgentId, ClusterTime, Term, WallTime};
use regency_workload::framework::JOBS;

use self::ledger::Ledger;
use self::replica::Replica;
use self::workload::{SCHEDULED, SUBMITTED, Workload};
use super::run::failure_of;
use super::{Coverage, N_STEPS_MAX, Outcome, World, history};
use crate::invariants::{CheckResult, Violation};

/// Seconds without faults after which all runs must have ended.
const HEAL_SECONDS_MAX: usize = 400;
/// Most submissions of one history, without their repetitions.
const SUBMISSIONS_MAX: usize = 8;
/// The largest difference between clocks that count as agreed.
const SKEW_MS_MAX: u64 = 2_000;
const MINUTE_MS: u64 = 60_000;

/// How often each situation occurred.
pub type JobCoverage = BTreeMap<&'static str, u64>;

struct History {
    world: World,
    rng: Rng,
    workload: Workload,
    replica: Replica,
    ledger: Ledger,
    engine: Engine,
    /// The term of the engine.
    term: Term,
    /// Numbers of the proposals that the engine waits for.
    awaited: Vec<u64>,
    /// The leader's wall clock when the jobs were last sent; their schedule begins no later.
    defined: WallTime,
    /// Until this time the leader's wall clock is a day ahead.
    wrong_clock_until_ms: u64,
    /// The job that each client submits. Its number is its principal and its idempotency key.
    submissions: Vec<&'static str>,
}

/// Runs the history of a seed with jobs.
///
/// # Errors
/// The first rule found broken.
pub fn run_seed(seed: u64) -> CheckResult<JobCoverage> {
    let mut rng = Rng::new(!seed);
    let mut it = History {
        world: World::new(seed, false),
        workload: Workload::drawn(&mut rng),
        rng,
        replica: Replica::default(),
        ledger: Ledger::default(),
        engine: Engine::default(),
        term: Term(0),
        awaited: Vec::new(),
        defined: WallTime(0),
        wrong_clock_until_ms: 0,
        submissions: Vec::new(),
    };
    for (n, op) in history(seed, N_STEPS_MAX).into_iter().enumerate() {
        it.world.step(n, op)?;
        it.act()?;
        // A run takes many more commits than a history has calm moments.
        while it.rng.chance(40) {
            it.end_commands()?;
            it.world.calm_step(n, op)?;
            it.act()?;
        }
    }
    it.heal()?;
    Ok(it.ledger.coverage)
}

/// The same, for a campaign.
pub(super) fn outcome(seed: u64) -> Outcome {
    Outcome {
        failure: failure_of(|| run_seed(seed).map(drop)),
        coverage: Coverage::default(),
        n_entries: 0,
    }
}

fn client_name(client: usize) -> String {
    format!("client-{client}")
}

impl History {
    /// Follows the log and the agents. Then clients send requests, and the leader subscribes or makes a round.
    fn act(&mut self) -> CheckResult {
        self.observe()?;
        let has_faults = !self.world.healing;
        // Sometimes the engine gives up waiting, and its last round commits late.
        let is_waiting = self.world.is_any_in_flight(&self.awaited) && self.rng.chance(85);
        let Some(leader) = &mut self.world.leader else {
            return Ok(());
        };
        if self.term != leader.term {
            (self.term, self.engine) = (leader.term, Engine::default());
        }
        if let Some(command) = leader.prepare(JOBS) {
            if !is_waiting {
                self.awaited = self.world.propose_all([command])?;
            }
            return Ok(());
        }
        let now = leader.cluster_time(self.world.now_ms);
        if !self.replica.catalog.has_job_documents() {
            self.defined = self.wall();
            return self.request(&Request::Apply(self.workload.json()), "author", now);
        }
        match self.rng.below(300) {
            _ if !has_faults => {}
            0 => {
                let framework = JOBS.id(self.world.state());
                self.world
                    .propose_all([Command::TeardownFramework(TeardownFramework { framework })])?;
            }
            1..4 => self.wrong_clock_until_ms = self.world.now_ms + self.rng.below(MINUTE_MS),
            4..7 => {
                let job = job_id(SUBMITTED[self.rng.index(SUBMITTED.len())]);
                self.request(&Request::StopAll(job), "operator", now)?;
            }
            7..40 if self.submissions.len() < SUBMISSIONS_MAX => {
                self.submissions
                    .push(SUBMITTED[self.rng.index(SUBMITTED.len())]);
                self.submit(self.submissions.len() - 1, now)?;
            }
            40..100 if !self.submissions.is_empty() => {
                self.submit(self.submissions.len() - 1, now)?
            }
            _ => {}
        }
        if is_waiting { Ok(()) } else { self.round(now) }
    }

    fn is_wall_agreed(&self) -> bool {
        self.world.now_ms >= self.wrong_clock_until_ms
    }

    /// The leader's wall clock.
    fn wall(&self) -> WallTime {
        let jump = if self.is_wall_agreed() {
            0
        } else {
            24 * 60 * MINUTE_MS
        };
        WallTime(self.world.now_ms + self.term.0 % 3 * SKEW_MS_MAX / 2 + jump)
    }

    fn round(&mut self, now: ClusterTime) -> CheckResult {
        let is_wall_agreed = self.is_wall_agreed();
        let wall = self.wall();
        let Some(leader) = &mut self.world.leader else {
            return Ok(());
        };
        leader.planner.assign_offers_to_owners(&self.replica.state);
        let round = self.engine.round(Inputs {
            is_attached: &|agent: &AgentId| leader.attached.contains_key(agent),
            is_wall_agreed,
            assignments: leader.planner.assignments(),
            ..inputs(&self.replica.catalog, now, wall)
        });
        leader.demands.waiting_runs = self.engine.waiting().clone();
        self.awaited = self
            .world
            .propose_all(commands_for(&self.replica.state, round))?;
        Ok(())
    }

    fn submit(&mut self, client: usize, now: ClusterTime) -> CheckResult {
        let request = match self.submissions[client] {
            // The first of the workload's jobs.
            "array" if client.is_multiple_of(2) => {
                Request::ApplyAndStart(self.workload.json()[0].take())
            }
            job => Request::Submit(job_id(job), Submission::default()),
        };
        self.request(&request, &client_name(client), now)
    }

    fn request(&mut self, request: &Request, client: &str, now: ClusterTime) -> CheckResult {
        let cx = Context {
            rights: &Principal(client),
            idempotency_key: Some(client),
            is_wall_agreed: self.is_wall_agreed(),
            ..context(&self.replica.state, now, self.wall())
        };
        let refused =
            |error| Violation::new("requests are accepted", format!("{request:?}: {error}"));
        let writes = request
            .plan(&self.replica.catalog, cx)
            .map_err(refused)?
            .writes;
        if writes.is_empty() && matches!(request, Request::Submit(..) | Request::ApplyAndStart(_)) {
            self.ledger.count("repeated submissions");
        }
        let command =
            (!writes.is_empty()).then_some(Command::WriteDocuments(WriteDocuments { writes }));
        self.world.propose_all(command).map(drop)
    }

    fn observe(&mut self) -> CheckResult {
        while let Some((proposal, applied)) = self.world.entries().get(self.replica.n_entries) {
            let before = self.replica.apply(proposal)?;
            self.ledger.follow_masters(&before, &self.replica.state);
            if matches!(proposal.command, Command::Transaction(_)) && applied.verdict.is_err() {
                self.engine.transaction_refused(None);
                self.ledger.count("refused transactions");
            }
        }
        for at in 0..self.world.agents.len() {
            let machine = &self.world.agents[at].machine;
            for id in self.ledger.follow_agent(machine, self.world.now_ms) {
                self.ledger
                    .check_start(&id, &self.workload, &self.replica)?;
                // An agent learns at once that a command has started.
                self.world.agent_input(at, Input::Running(id))?;
            }
        }
        Ok(())
    }

    /// Some commands end, also while there is no leader.
    fn end_commands(&mut self) -> CheckResult {
        for at in 0..self.world.agents.len() {
            for id in self.world.agents[at]
                .machine
                .processes_in(ProcessPhase::Running)
            {
                if JOBS.has_id(id.key.framework.as_str()) && self.rng.chance(25) {
                    let exit = Exit::Exited(self.rng.chance(30).into());
                    self.world
                        .with_machine(at, |machine| machine.end(id, exit))?;
                }
            }
        }
        self.observe()
    }

    /// Faults end, clients repeat their submissions, and agents that stay away are marked gone. Then all runs must end.
    fn heal(&mut self) -> CheckResult {
        self.world.end_faults()?;
        self.wrong_clock_until_ms = 0;
        let mut unfinished = Ok(());
        for second in 0..HEAL_SECONDS_MAX {
            self.world.healing_step(true)?;
            self.act()?;
            let agents = self.world.state().agents();
            let away = agents
                .filter(|it| second > 5 && matches!(it.phase, AgentPhase::Unreachable { .. }));
            let gone: Vec<_> = away
                .map(|it| {
                    Command::MarkAgentGone(MarkAgentGone {
                        agent: it.id.clone(),
                    })
                })
                .collect();
            self.world.propose_all(gone)?;
            if second % 5 == 4 {
                let runs = self.replica.runs();
                if let Some(client) = self
                    .unanswered(&runs)?
                    .filter(|_| self.replica.catalog.has_job_documents())
                {
                    self.submit(client, self.replica.state.now())?;
                }
                unfinished = self.check_finished(&runs);
                if unfinished.is_ok() {
                    self.replica.check_catalog()?;
                    return runs
                        .iter()
                        .try_for_each(|it| self.ledger.check_end(it, &self.workload));
                }
            }
        }
        unfinished
    }

    /// A client whose submission has no run.
    fn unanswered(&self, runs: &[api::Run]) -> CheckResult<Option<usize>> {
        let mut first = None;
        for (client, job) in self.submissions.iter().enumerate() {
            let name = Some(client_name(client));
            match runs
                .iter()
                .filter(|it| it.job == *job && it.submitter == name)
                .count()
            {
                0 => first = first.or(Some(client)),
                1 => {}
                n => {
                    return Err(Violation::new(
                        "one run per submission",
                        format!("client {client} has {n} runs"),
                    ));
                }
            }
        }
        Ok(first)
    }

    fn check_finished(&self, runs: &[api::Run]) -> CheckResult {
        let never = |what| Err(Violation::new("all runs end", what));
        if let Some(run) = runs.iter().find(|it| !it.state.has_ended()) {
            return never(format!("{run:?}"));
        }
        if let Some(client) = self.unanswered(runs)? {
            return never(format!("client {client} has no run"));
        }
        let state = &self.replica.state;
        if let Some(task) = state
            .tasks()
            .find(|it| JOBS.has_id(it.key.framework.as_str()))
        {
            return never(format!(
                "{} is {} and never completes",
                task.key.task,
                task.state.name()
            ));
        }
        if !self.replica.catalog.has_job_documents() {
            return never("the jobs were never stored".to_owned());
        }
        let started = |due| {
            runs.iter()
                .any(|it| it.job == SCHEDULED && it.due_ms == Some(due))
        };
        let minutes = self.defined.0 / MINUTE_MS + 1..=self.world.now_ms / MINUTE_MS;
        match minutes.map(|it| it * MINUTE_MS).find(|due| !started(*due)) {
            Some(due) => Err(Violation::new(
                "no due time missed",
                format!("{due} has no run"),
            )),
            None => Ok(()),
        }
    }
}
