//! The world of one history: masters, machines, the clock, and the log with its faults.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;

use regency_services::Version;
use regency_state::model::{Agent, Task};
use regency_state::{
    ClaimChange, Command, DocumentWrite, Proposal, State, Verdict, WriteDocuments,
};
use regency_testkit::Rng;
use regency_types::{DurationMs, TaskState, WallTime};
use regency_workload::Call;

use super::checkers::{self, Checker, Event, Finding};
use super::coverage::Coverage;
use super::definitions::{AppName, AppSpec, WorkflowJob};
use super::machine::{Machine, Process, Workload};
use super::masters::{Masters, Proposer};
use super::outside::OutsideFramework;
use super::profile::Profile;
use super::watch::FlakyApp;
use crate::Violation;

const START: WallTime = WallTime(1_800_000_000_000);
const DAY_MS: u64 = 86_400_000;
const TICK_SECONDS: u64 = 4;
/// After so many ticks of one wait, ticks grow even while something happens, such as a crash loop.
const SHORT_TICKS_MAX: u32 = 10;
/// The rounds at one instant.
const ROUNDS_MAX: usize = 100;

pub(super) struct World {
    pub(super) profile: Profile,
    pub(super) rng: Rng,
    pub(super) wall: WallTime,
    pub(super) masters: Masters,
    pub(super) machines: Vec<Machine>,
    pub(super) backups: Vec<State>,
    pub(super) last_restore: WallTime,
    /// The version that created the first database of the history.
    pub(super) first_database: Option<Version>,
    /// The program of each command.
    pub(super) releases: BTreeMap<String, Workload>,
    /// By id.
    pub(super) workflow_jobs: BTreeMap<String, WorkflowJob>,
    pub(super) outside: Option<OutsideFramework>,
    pub(super) load: Option<u32>,
    pub(super) flaky_app: Option<FlakyApp>,
    pub(super) has_machine_program: bool,
    pub(super) provider_fails_until: WallTime,
    pub(super) log_is_slow_until: WallTime,
    pub(super) clock_is_wrong_until: WallTime,
    pub(super) is_leader_dying: bool,
    pub(super) handover_percent: Option<u64>,
    pub(super) n_processes: u64,
    /// The processes that the federation has not seen yet.
    pub(super) new_processes: Vec<Process>,
    n_ids: u64,
    n_entries: u64,
    is_planner_urgent: bool,
    has_activity: Cell<bool>,
    checkers: RefCell<Vec<Box<dyn Checker>>>,
    pub(super) outcome: RefCell<Outcome>,
}

/// The result of a history.
#[derive(Default)]
pub(super) struct Outcome {
    /// The first of each rule.
    pub(super) violations: Vec<Violation>,
    pub(super) coverage: Coverage,
    /// `None` unless it is wanted.
    pub(super) trace: Option<Vec<String>>,
}

impl World {
    pub(super) fn new(profile: Profile, seed: u64, is_traced: bool) -> Self {
        let mut world = Self {
            profile,
            rng: Rng::new(seed),
            wall: START,
            masters: Masters::default(),
            machines: Vec::new(),
            backups: Vec::new(),
            last_restore: WallTime(0),
            first_database: None,
            releases: BTreeMap::new(),
            workflow_jobs: BTreeMap::new(),
            outside: None,
            load: Some(2),
            flaky_app: None,
            has_machine_program: false,
            provider_fails_until: START,
            log_is_slow_until: START,
            clock_is_wrong_until: START,
            is_leader_dying: false,
            handover_percent: None,
            n_processes: 0,
            new_processes: Vec::new(),
            // Peers need different ids.
            n_ids: if profile == Profile::Clusters {
                seed << 20
            } else {
                0
            },
            n_entries: 0,
            is_planner_urgent: false,
            has_activity: Cell::new(false),
            checkers: RefCell::new(checkers::all(profile)),
            outcome: RefCell::new(Outcome {
                trace: is_traced.then(Vec::new),
                ..Outcome::default()
            }),
        };
        world.elect();
        world
    }

    pub(super) fn new_id(&mut self) -> u128 {
        self.n_ids += 1;
        Rng::new(self.n_ids).wide_number()
    }

    /// Time passes, in ticks that grow while nothing happens.
    pub(super) fn wait(&mut self, mut seconds: u64) {
        let mut tick = TICK_SECONDS;
        let mut n_ticks = 0;
        while seconds > 0 {
            self.tick(tick.min(seconds));
            seconds = seconds.saturating_sub(tick);
            n_ticks += 1;
            tick = match self.has_activity.take() && n_ticks < SHORT_TICKS_MAX {
                true => TICK_SECONDS,
                false => tick * 2,
            };
        }
    }

    /// The clocks advance, and everything that is due happens.
    pub(super) fn tick(&mut self, seconds: u64) {
        self.wall.0 += seconds * 1000;
        self.masters.now += DurationMs::from_secs(seconds);
        for at in 0..self.machines.len() {
            for n in 0..self.machines[at].processes.len() {
                if let Some(event) = self.machines[at].processes[n].advance(self.wall) {
                    let process = &self.machines[at].processes[n];
                    self.log_effect(format_args!("{process} {event}"));
                    if process.state == TaskState::Finished {
                        self.emit(Event::Succeeded(process));
                    }
                }
            }
            self.exchange(at);
        }
        self.run_timers();
        for proposer in Vec::from_iter(self.masters.leader.in_flight.keys().rev().copied()) {
            let stays =
                proposer == Proposer::Abandoned && self.is_log_faulty() && self.rng.chance(60);
            if !stays {
                self.flush(proposer);
            }
        }
        self.run_autoscaler();
        self.run_rollbacks();
        if (0..ROUNDS_MAX).all(|_| self.round()) {
            self.report(Violation::new(
                "endless rounds",
                "the masters keep writing while no time passes",
            ));
        }
        self.run_scaler();
        if self.uses_discovery() {
            self.run_stable_ports();
        }
        self.masters.advance_catalogs();
        self.emit(Event::Tick);
    }

    /// Returns whether another round is due.
    fn round(&mut self) -> bool {
        let before = self.n_entries;
        let is_urgent = self.run_allocator();
        self.run_outside();
        if matches!(self.profile, Profile::Applications | Profile::Together) {
            self.run_before_deploy();
        }
        let has_news = self.run_services() | self.run_jobs();
        // What is urgent without an entry may last until time passes, so it gets one more round.
        let was_urgent = std::mem::replace(
            &mut self.is_planner_urgent,
            is_urgent && self.n_entries == before,
        );
        if self.n_entries == before {
            return has_news || (is_urgent && !was_urgent);
        }
        if self.handover_percent.is_some_and(|it| self.rng.chance(it)) {
            self.hand_over();
        }
        (0..self.machines.len()).for_each(|at| self.exchange(at));
        true
    }

    pub(super) fn is_log_faulty(&self) -> bool {
        self.is_leader_dying || self.wall < self.log_is_slow_until
    }

    pub(super) fn is_clock_agreed(&self) -> bool {
        self.wall >= self.clock_is_wrong_until
    }

    /// The time that the leader's job engine sees.
    pub(super) fn leader_wall(&self) -> WallTime {
        WallTime(self.wall.0 + if self.is_clock_agreed() { 0 } else { DAY_MS })
    }

    /// Commits the proposals of a round, unless the log delays them.
    pub(super) fn propose(&mut self, mut proposer: Proposer, commands: Vec<Command>) {
        if self.is_log_faulty() && !commands.is_empty() && self.rng.chance(40) {
            if self.profile == Profile::Runs && proposer == Proposer::Jobs && self.rng.chance(30) {
                proposer = Proposer::Abandoned;
            }
            let in_flight = &mut self.masters.leader.in_flight;
            in_flight.entry(proposer).or_default().extend(commands);
        } else {
            self.commit_all(commands);
        }
    }

    /// Commits most of the delayed proposals of a duty, in any order.
    pub(super) fn flush(&mut self, proposer: Proposer) {
        let mut commands = self
            .masters
            .leader
            .in_flight
            .remove(&proposer)
            .unwrap_or_default();
        while !commands.is_empty() {
            let command = commands.swap_remove(self.rng.index(commands.len()));
            self.has_activity.set(true);
            if self.rng.chance(70) {
                self.count("a proposal is committed late");
                self.commit_all(vec![command]);
            } else {
                self.count("a proposal is lost");
                if matches!(command, Command::Transaction(_)) {
                    self.masters.leader.jobs.transaction_refused(None);
                }
            }
        }
        self.masters.advance_catalogs();
    }

    /// Commits proposals whose authors learn of a refusal from the next state.
    pub(super) fn commit_all(&mut self, commands: Vec<Command>) {
        for command in commands {
            let is_transaction = matches!(command, Command::Transaction(_));
            let name = command.name();
            if let Err(refusal) = self.commit(command) {
                self.count("a proposal is refused");
                self.log_effect(format_args!("{name} is refused: {refusal}"));
                if is_transaction {
                    self.masters.leader.jobs.transaction_refused(None);
                }
            }
        }
    }

    pub(super) fn commit(&mut self, command: Command) -> Verdict {
        let host = |id| {
            self.masters
                .state
                .agent(id)
                .map_or("an agent", |it| &it.spec.hostname)
        };
        match &command {
            Command::MarkAgentUnreachable(it) => {
                self.log_effect(format_args!("{} is marked unreachable", host(&it.agent)))
            }
            Command::SetEvacuation(it) => self.log_effect(format_args!(
                "the evacuation of {} is {:?}",
                host(&it.agent),
                it.evacuation
            )),
            Command::Transaction(it) if self.outcome.borrow().trace.is_some() => {
                it.claims.iter().for_each(|it| self.log_claim(it));
            }
            Command::ExpireOffers(_) => self.count("a held offer expires"),
            _ => {}
        }
        self.emit(Event::Committing(&command));
        self.n_entries += 1;
        self.masters.are_catalogs_current = false;
        let proposal = Proposal {
            proposed_at: self.masters.now,
            wall: self.wall,
            command,
        };
        let verdict = self.masters.state.apply(&proposal).verdict;
        if matches!(
            verdict,
            Err(_) | Ok(regency_state::Outcome::Accepted { n_refused: 1.., .. })
        ) {
            self.emit(Event::EntryRefused(proposal.command.name()));
        }
        verdict
    }

    fn log_claim(&self, change: &ClaimChange) {
        let claim = match change {
            ClaimChange::Put(claim) => claim,
            ClaimChange::Offer(owner) => {
                return self.log(format_args!("      {owner} is offered its claim"));
            }
            ClaimChange::Release(owner) => {
                return self.log(format_args!("      {owner} releases its claim"));
            }
        };
        let verb = if claim.is_assured {
            "is assured"
        } else {
            "waits for"
        };
        for (agent, resources) in &claim.resources {
            let agent = self.masters.state.agent(agent);
            let host = agent.map_or("an agent", |it| &it.spec.hostname);
            let cpus = resources.scalar("cpus");
            self.log(format_args!(
                "      {} {verb} {cpus} cpus on {host}",
                claim.owner
            ));
        }
    }

    /// Commits writes that were planned on the newest state.
    pub(super) fn write(&mut self, writes: Vec<DocumentWrite>) {
        if !writes.is_empty() {
            self.commit(Command::WriteDocuments(WriteDocuments { writes }))
                .unwrap();
            self.masters.advance_catalogs();
        }
    }

    pub(super) fn emit(&self, event: Event<'_>) {
        if matches!(event, Event::Decided([])) {
            return;
        }
        for checker in self.checkers.borrow_mut().iter_mut() {
            if let Err(violation) = checker.observe(self, event) {
                self.report(violation);
            }
        }
    }

    pub(super) fn findings(&self) -> Vec<Finding> {
        let checkers = self.checkers.borrow();
        checkers.iter().flat_map(|it| it.findings(self)).collect()
    }

    pub(super) fn report(&self, violation: Violation) {
        if self
            .outcome
            .borrow()
            .violations
            .iter()
            .all(|it| it.invariant != violation.invariant)
        {
            self.log(format_args!("!!! {violation}"));
            self.outcome.borrow_mut().violations.push(violation);
        }
    }

    pub(super) fn count(&self, situation: &'static str) {
        self.outcome.borrow_mut().coverage.record(situation);
    }

    /// Records that a checker has left something unjudged, for a reason of `docs/contributing/testing-workloads.md`.
    pub(super) fn exempt(&self, exemption: &'static str) {
        self.outcome
            .borrow_mut()
            .coverage
            .record_exemption(exemption);
    }

    /// Returns `applies`, and records the exemption if it does.
    pub(super) fn exempt_if(&self, applies: bool, exemption: &'static str) -> bool {
        if applies {
            self.exempt(exemption);
        }
        applies
    }

    pub(super) fn log(&self, line: fmt::Arguments<'_>) {
        if let Some(trace) = &mut self.outcome.borrow_mut().trace {
            trace.push(format!("{:>6} s  {line}", (self.wall.0 - START.0) / 1000));
        }
    }

    pub(super) fn log_effect(&self, line: fmt::Arguments<'_>) {
        self.has_activity.set(true);
        self.log(format_args!("    {line}"));
    }

    pub(super) fn log_situation(&self, situation: &'static str) {
        self.count(situation);
        self.log(format_args!("{situation}"));
    }

    /// Whether its apps have routes and stable ports.
    pub(super) fn uses_discovery(&self) -> bool {
        let mut releases = self.releases.values();
        releases.any(|it| matches!(it, Workload::App(app) if app.uses_discovery))
    }

    /// The living processes of all machines.
    pub(super) fn processes(&self) -> impl Iterator<Item = (&Machine, &Process)> {
        self.machines
            .iter()
            .flat_map(|machine| machine.alive().map(move |it| (machine, it)))
    }

    pub(super) fn instances(&self, app: AppName) -> impl Iterator<Item = (&Machine, &Process)> {
        self.processes().filter(move |(_, it)| it.belongs_to(app))
    }

    /// The living processes that these calls kill.
    pub(super) fn victims(&self, calls: &[Call]) -> Vec<(&Machine, &Process)> {
        let is_killed = |it: &Process| {
            calls
                .iter()
                .any(|call| matches!(call, Call::Kill(id) if *id == it.spec.task))
        };
        self.processes()
            .filter(|(_, it)| it.signalled.is_none() && is_killed(it))
            .collect()
    }

    /// The stored version and count of an app.
    pub(super) fn wanted(&self, name: AppName) -> Option<AppSpec> {
        let definition = self.service(name)?.definition()?;
        match self.releases[definition.app.cmd.as_ref()?] {
            Workload::App(spec) => Some(AppSpec {
                instances: definition.app.instances as usize,
                ..spec
            }),
            _ => None,
        }
    }

    pub(super) fn agent(&self, machine: &Machine) -> Option<&Agent> {
        self.masters
            .state
            .agent_of_epoch(machine.checkpoint.epoch)
            .map(AsRef::as_ref)
    }

    pub(super) fn task(&self, process: &Process) -> Option<&Task> {
        self.masters
            .state
            .task(&process.launch.task)
            .map(AsRef::as_ref)
    }

    pub(super) fn has_committed_kill(&self, process: &Process) -> bool {
        self.task(process).is_some_and(|it| it.kill.is_some())
    }

    pub(super) fn is_attached(&self, machine: &Machine) -> bool {
        machine
            .checkpoint
            .agent
            .as_ref()
            .is_some_and(|it| self.masters.leader.attached.contains(it))
    }

    /// Whether its agent has attached since the last restore.
    pub(super) fn has_reported(&self, machine: &Machine) -> bool {
        machine.checkpoint.cluster == self.masters.state.cluster()
    }
}
