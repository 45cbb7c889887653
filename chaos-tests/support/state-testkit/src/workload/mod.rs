//! A random workload for the replicated state: simulated agents, schedulers and a leader that propose realistic
//! commands in random order, including late, repeated and stale ones.
//!
//! The agents follow the rules of the real ones (numbered streams, one head per task, tombstones), so their starts are
//! known, and a test can compare the reported outcomes with the true ones.

mod access;
mod agents;
mod garbled;
mod leader;
mod maintenance;
mod operations;
mod roles;
mod schedulers;
mod transactions;

use std::collections::BTreeMap;

use regency_state::{ApplyResult, Command, FEATURE_LEVEL, Proposal, RaiseFeatureLevel, State};
use regency_types::{ClusterTime, DurationMs, Generation, StreamId, TaskKey, UpdateUuid, WallTime};

use agents::WorkloadAgent;
use regency_testkit::Rng;
use schedulers::WorkloadScheduler;

/// Longest pause between two entries.
const PAUSE_MAX: DurationMs = DurationMs(2_000);
/// The number of entries that are kept to be proposed again.
const PAST_MAX: usize = 32;
/// One in this many histories begins at the first feature level, and climbs. The others run at the newest.
const CLIMBING_EVERY: u64 = 10;

/// The simulated cluster of one seed.
#[derive(Debug)]
pub struct Workload {
    rng: Rng,
    now: ClusterTime,
    term: u64,
    first_level: u32,
    n_minted: u128,
    agents: Vec<WorkloadAgent>,
    schedulers: Vec<WorkloadScheduler>,
    started: BTreeMap<(TaskKey, Generation), u32>,
    past: Vec<Command>,
    old_view: State,
}

impl Workload {
    /// The cluster of this seed, in which nothing happened yet.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let n_agents = 1 + rng.below(4);
        let n_schedulers = 1 + rng.below(3);
        let mut workload = Self {
            rng,
            now: ClusterTime(0),
            term: 0,
            first_level: if seed % CLIMBING_EVERY == CLIMBING_EVERY - 1 {
                1
            } else {
                FEATURE_LEVEL
            },
            n_minted: 0,
            agents: Vec::new(),
            schedulers: Vec::new(),
            started: BTreeMap::new(),
            past: Vec::new(),
            old_view: State::default(),
        };
        for n in 0..n_agents {
            let epoch = workload.mint();
            workload.agents.push(WorkloadAgent::new(n, epoch));
        }
        for n in 0..n_schedulers {
            let scheduler = WorkloadScheduler::new(n, &mut workload.rng);
            workload.schedulers.push(scheduler);
        }
        workload
    }

    /// Returns the next proposal, given the newest state.
    pub fn next(&mut self, state: &State) -> Proposal {
        let command = if state.feature_level() < self.first_level {
            Command::RaiseFeatureLevel(RaiseFeatureLevel {
                level: self.first_level,
            })
        } else if state.term().is_none() {
            self.begin_term(state)
        } else {
            loop {
                if let Some(command) = self.try_next(state) {
                    break command;
                }
            }
        };
        self.remember(&command, state);
        self.propose(command)
    }

    fn propose(&mut self, command: Command) -> Proposal {
        self.now += DurationMs(self.rng.below(PAUSE_MAX.0));
        // A leader whose clock is behind, as one that led for a shorter time.
        let behind = if self.rng.chance(5) {
            self.rng.below(PAUSE_MAX.0 * 4)
        } else {
            0
        };
        Proposal {
            proposed_at: ClusterTime(self.now.0.saturating_sub(behind)),
            wall: WallTime(1_000_000 + self.rng.below(1_000_000)),
            command,
        }
    }

    /// Runs one random action; `None` when it needs no log entry.
    fn try_next(&mut self, state: &State) -> Option<Command> {
        match self.rng.below(100) {
            0 if self.rng.chance(20) => self.change_cluster(state),
            0..=1 => Some(self.begin_term(state)),
            2..=29 => self.agent_acts(state),
            47 if self.rng.chance(50) => self.change_claim(state),
            30..=47 => self.leader_offers(state),
            48 => self.operator_acts(state),
            49 if self.rng.chance(50) => self.operator_acts(state),
            49..=51 => self.operator_maintenance(state),
            52..=59 => self.leader_housekeeping(state),
            60..=93 => self
                .scheduler_acts(state)
                .map(|call| self.maybe_in_transaction(call)),
            94 if self.rng.chance(70) => Some(self.raise_feature_level(state)),
            95 => self.principal_acts(state),
            94..=96 => self.repeat(state),
            97 if self.rng.chance(30) => Some(self.report_state_hash()),
            97 if self.rng.chance(10) => self.record_leader_change(state),
            97 => Some(self.operator_sets_quota_or_weight(state)),
            _ => {
                // Time passes, so that deadlines come.
                self.now += DurationMs(self.rng.below(20_000));
                None
            }
        }
    }

    fn repeat(&mut self, state: &State) -> Option<Command> {
        let command = self.rng.pick(&self.past)?.clone();
        match &command {
            // A log holds no registration of an agent after that of the one that took its place.
            Command::RegisterAgent(c) if self.agents.iter().all(|a| a.epoch != c.epoch) => None,
            // Nor that of one that has its id, after it was marked gone.
            Command::RegisterAgent(c) if state.agent_of_epoch(c.epoch).is_none() => None,
            // An agent does not report what it ran before an earlier move.
            Command::AdoptAgent(_) | Command::PrepareInventory(_) => None,
            Command::TakeInventory(c)
                if state.agent(&c.agent).is_some_and(|a| a.awaits_inventory) =>
            {
                None
            }
            _ => Some(command),
        }
    }

    fn remember(&mut self, command: &Command, state: &State) {
        if matches!(command, Command::ChangeCluster(_)) {
            return;
        }
        if self.past.len() < PAST_MAX {
            self.past.push(command.clone());
        } else {
            let at = self.rng.index(PAST_MAX);
            self.past[at] = command.clone();
        }
        if self.rng.chance(20) {
            self.old_view = state.clone();
        }
    }

    /// Lets those who asked know what became of it.
    pub fn applied(&mut self, proposal: &Proposal, applied: &ApplyResult) {
        self.agents_learn(&proposal.command, applied);
        self.schedulers_learn(&proposal.command, applied);
    }

    /// Returns how often each launch was started on an agent.
    #[must_use]
    pub fn started(&self) -> &BTreeMap<(TaskKey, Generation), u32> {
        &self.started
    }

    /// Whether the agent that holds this launch still runs it.
    #[must_use]
    pub fn is_running(&self, key: &TaskKey, generation: Generation) -> bool {
        self.agents.iter().any(|a| a.is_running(key, generation))
    }

    fn mint(&mut self) -> u128 {
        self.n_minted += 1;
        self.n_minted
    }

    fn mint_stream(&mut self) -> StreamId {
        StreamId(self.mint())
    }

    fn mint_uuid(&mut self) -> UpdateUuid {
        UpdateUuid(self.mint())
    }
}

/// Healing: nothing fails any more and everyone does what is waiting.
impl Workload {
    /// Returns the next proposal needed to deliver everything that is pending; `None` when nothing is. Each round first
    /// lets the agents execute their commands.
    pub fn heal(&mut self, state: &State) -> Option<Proposal> {
        let command = self
            .heal_maintenance(state)
            .or_else(|| self.heal_agents(state))
            .or_else(|| self.acknowledge_any(state))?;
        Some(self.propose(command))
    }
}
