//! The main loop of the Raft simulation: the masters and their network, fault injection, and the final recovery.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use regency_mutants::Mutant;
use regency_raft_store::simulation::{self, DiskBehavior, IgnoredSyncs};
use regency_testkit::Rng;
use regency_types::NodeId;
use turmoil::{Builder, Sim};

use crate::coverage::Event;
use crate::fault::{FAULTY_MS, Fault, MASTERS, Step};
use crate::master::{self, MasterRequest, MasterSpec, Setup, Shared, host};

/// One step of the simulation.
const TICK: Duration = Duration::from_millis(1);
/// Latency of messages when nothing is wrong.
const LATENCY: (Duration, Duration) = (Duration::from_micros(200), Duration::from_millis(4));
/// Time limit of the first election, in milliseconds.
pub(crate) const BEGIN_MS: u64 = 20_000;
/// Time limit of the recovery, in milliseconds.
const HEAL_MS: u64 = 20_000;
/// Further time for the recovery if a snapshot is still being sent at that limit, in milliseconds.
///
/// turmoil never retransmits what a cut link has dropped (`Link::enqueue` in its `src/top.rs`), so such a connection
/// stays open and silent. A leader abandons a transfer on it after 30 s without progress (ADR 0026), and its last
/// request for progress may take 6 s more.
const STALLED_TRANSFER_MS: u64 = 20_000;
/// Writes that must be acknowledged after the recovery.
const WRITES_AFTER: usize = 10;
/// Delay of a disk whose master is to be killed while it writes.
const WRITING: Duration = Duration::from_millis(15);
/// Longest wait for such a master to write.
const WRITING_WAIT_MS: u64 = 100;

/// The masters and clients under the faults of a seed.
pub(crate) const SEED_SETUP: Setup = Setup {
    n_masters: MASTERS,
    short_log: true,
    reads: true,
    large_writes: false,
    pause_factor: 1,
};

/// The system to simulate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum WorldKind {
    /// Raft replication alone, with its invariants checked after every step.
    #[default]
    Raft,
    /// Whole masters, with clients at their ports.
    Cluster,
    /// Raft replication under faults that last: writes must resume.
    Liveness,
}

impl WorldKind {
    /// Its value of `--world`.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Cluster => "cluster",
            Self::Liveness => "liveness",
        }
    }
}

/// The parameters of a run besides its seed.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Options {
    /// The syncs that disks ignore.
    pub(crate) ignored_syncs: IgnoredSyncs,
    /// The system to simulate.
    pub(crate) kind: WorldKind,
    /// A defect that is switched on.
    pub(crate) mutant: Option<Mutant>,
}

/// The end of a fault.
#[derive(Debug, Clone, Copy)]
enum Undo {
    Start(usize),
    Link(usize, usize),
    Speed(usize, usize),
    Disk(usize),
}

/// A pending kill of a master, due as soon as its log writer waits for the disk.
#[derive(Debug, Clone, Copy)]
struct PendingKill {
    who: usize,
    waits: u64,
    until_ms: u64,
    down_ms: u64,
}

/// The simulation.
pub(crate) struct World {
    pub(crate) sim: Sim<'static>,
    pub(crate) shared: Rc<Shared>,
    dirs: Vec<PathBuf>,
    rng: Rng,
    options: Options,
    set_now: fn(Duration),
    undo: Vec<(u64, Undo)>,
    armed: Vec<PendingKill>,
    _root: tempfile::TempDir,
}

impl World {
    /// A world with masters that were never started before.
    pub(crate) fn new(
        seed: u64,
        options: Options,
        setup: Setup,
        set_now: fn(Duration),
    ) -> anyhow::Result<Self> {
        let root = crate::run::disks()?;
        let mut sim = Builder::new()
            .rng_seed(seed)
            .tick_duration(TICK)
            .min_message_latency(LATENCY.0)
            .max_message_latency(LATENCY.1)
            .simulation_duration(Duration::from_secs(3_600))
            .tcp_capacity(4_096)
            .enable_random_order()
            .build();
        let shared = Rc::new(Shared::default());
        let mut dirs = Vec::new();
        for who in 0..setup.n_masters {
            let dir = root.path().join(host(who));
            std::fs::create_dir(&dir)?;
            simulation::add_disk(&dir)?;
            simulation::set_disk_behavior(&dir, pace(options, Duration::ZERO));
            let place = MasterSpec {
                who,
                dir: dir.clone(),
                seed: seed.wrapping_mul(31).wrapping_add(who as u64),
                setup,
            };
            dirs.push(dir);
            let shared = Rc::clone(&shared);
            sim.host(host(who), move || {
                let place = place.clone();
                let shared = Rc::clone(&shared);
                async move {
                    master::run(place, shared).await;
                    std::future::pending().await
                }
            });
        }
        Ok(Self {
            sim,
            shared,
            dirs,
            rng: Rng::new(seed ^ 0xd15c),
            options,
            set_now,
            undo: Vec::new(),
            armed: Vec::new(),
            _root: root,
        })
    }

    fn n_masters(&self) -> usize {
        self.dirs.len()
    }

    pub(crate) fn now_ms(&self) -> u64 {
        u64::try_from(self.sim.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Runs one step and checks all invariants. Returns `false` when one is violated.
    pub(crate) fn step(&mut self) -> bool {
        (self.set_now)(self.sim.elapsed() + TICK);
        let stepped = self.sim.step();
        let now_ms = self.now_ms();
        let mut record = self.shared.record.borrow_mut();
        record.now_ms = now_ms;
        if let Err(error) = stepped {
            record.violated("no panic", error.to_string());
        }
        for (who, running) in self.shared.masters.borrow().iter().enumerate() {
            if let Some(running) = running {
                record.observe_core(who, running.consensus.core_state());
            }
        }
        for ballot in simulation::take_ballots() {
            record.voted(ballot);
        }
        record.violation.is_none()
    }

    /// Steps until something holds. `false` when a rule is broken or it takes too long.
    pub(crate) fn step_until(
        &mut self,
        what: &str,
        for_ms: u64,
        holds: impl Fn(&Self) -> bool,
    ) -> bool {
        let until_ms = self.now_ms() + for_ms;
        while !holds(self) {
            if self.now_ms() >= until_ms {
                let what = format!("not within {for_ms} ms: {what}");
                self.shared.record.borrow_mut().violated("I16", what);
            }
            if !self.step() {
                return false;
            }
        }
        true
    }

    /// The whole run: a beginning, faults, and healing.
    pub(crate) fn run(&mut self, steps: &[Step]) {
        let answers = |n: usize| move |world: &Self| world.n_answered() >= n;
        let began = self.step_until("the first writes", BEGIN_MS, answers(1));
        if !(began && self.run_faults(steps) && self.heal()) {
            return;
        }
        let enough = self.n_answered() + WRITES_AFTER;
        if self.step_until("writes after all faults ended", HEAL_MS, answers(enough)) {
            self.settle();
        }
    }

    pub(crate) fn n_answered(&self) -> usize {
        self.shared.record.borrow().answered.len()
    }

    fn run_faults(&mut self, steps: &[Step]) -> bool {
        let from_ms = self.now_ms();
        let mut steps = steps.iter().peekable();
        while self.now_ms() < from_ms + FAULTY_MS {
            let now_ms = self.now_ms();
            while let Some(step) = steps.next_if(|step| from_ms + step.at_ms <= now_ms) {
                self.inject(step.fault);
            }
            self.fire_pending_kills();
            let (due, later): (Vec<_>, Vec<_>) =
                self.undo.drain(..).partition(|(at_ms, _)| *at_ms <= now_ms);
            self.undo = later;
            due.into_iter().for_each(|(_, undo)| self.undo(undo));
            if !self.step() {
                return false;
            }
        }
        true
    }

    fn undo_later(&mut self, in_ms: u64, undo: Undo) {
        self.undo.push((self.now_ms() + in_ms, undo));
    }

    fn count_event(&self, event: Event) {
        self.shared.record.borrow_mut().coverage.hit(event);
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        self.shared.record.borrow().leader()
    }

    fn inject(&mut self, fault: Fault) {
        self.shared
            .record
            .borrow_mut()
            .log_line(format!("{fault:?}"));
        match fault {
            Fault::Kill { who, down_ms } => {
                if self.end(who) {
                    self.count_event(Event::Killed);
                    self.undo_later(down_ms, Undo::Start(who));
                }
            }
            Fault::KillWhileWriting { who, down_ms } => {
                self.delay_disk(who, WRITING);
                self.armed.push(PendingKill {
                    who,
                    waits: simulation::disk_counts(&self.dirs[who]).waits,
                    until_ms: self.now_ms() + WRITING_WAIT_MS,
                    down_ms,
                });
            }
            Fault::PowerCut { who, down_ms } => {
                if self.end(who) {
                    self.count_event(Event::PowerCut);
                    self.cut_power(who);
                    self.undo_later(down_ms, Undo::Start(who));
                }
            }
            Fault::Blackout { down_ms } => {
                self.count_event(Event::Blackout);
                for who in 0..self.n_masters() {
                    // One that is down already comes back when it was going to.
                    if self.end(who) {
                        let in_ms = down_ms + self.rng.below(200);
                        self.undo_later(in_ms, Undo::Start(who));
                    }
                    self.cut_power(who);
                }
            }
            Fault::Cut { a, b, for_ms } => {
                self.count_event(Event::Cut);
                self.sim.partition(host(a), host(b));
                self.undo_later(for_ms, Undo::Link(a, b));
            }
            Fault::Isolate { who, for_ms } => self.isolate(who, for_ms),
            Fault::IsolateLeader { for_ms } => {
                if let Some(leader) = self.leader() {
                    self.count_event(Event::LeaderIsolated);
                    self.isolate(leader, for_ms);
                }
            }
            Fault::CutOneWay { from, to, for_ms } => {
                self.count_event(Event::CutOneWay);
                self.sim.partition_oneway(host(from), host(to));
                self.undo_later(for_ms, Undo::Link(from, to));
            }
            Fault::Hold { a, b, for_ms } => {
                self.count_event(Event::Held);
                self.sim.hold(host(a), host(b));
                self.undo_later(for_ms, Undo::Link(a, b));
            }
            Fault::Slow { a, b, ms, for_ms } => {
                self.count_event(Event::Slow);
                let latency = Duration::from_millis(ms);
                self.sim
                    .set_link_max_message_latency(host(a), host(b), latency);
                self.undo_later(for_ms, Undo::Speed(a, b));
            }
            Fault::SlowDisk { who, ms, for_ms } => {
                self.delay_disk(who, Duration::from_millis(ms));
                self.undo_later(for_ms, Undo::Disk(who));
            }
            Fault::InlineDisk { who, for_ms } => {
                let pace = DiskBehavior {
                    inline: true,
                    ..pace(self.options, Duration::ZERO)
                };
                simulation::set_disk_behavior(&self.dirs[who], pace);
                self.undo_later(for_ms, Undo::Disk(who));
            }
            Fault::Elect { who } => {
                if self.order(who, MasterRequest::Elect)
                    && self.leader().is_some_and(|leader| leader != who)
                {
                    self.count_event(Event::Elected);
                }
            }
            Fault::Transfer { to } => {
                if let Some(leader) = self.leader() {
                    self.order(leader, MasterRequest::Transfer(to));
                }
            }
            Fault::Snapshot { who } => {
                self.order(who, MasterRequest::Snapshot);
            }
        }
    }

    /// Lets each write of a master's log that begins from now on take this long.
    pub(crate) fn delay_disk(&self, who: usize, delay: Duration) {
        simulation::set_disk_behavior(&self.dirs[who], pace(self.options, delay));
    }

    fn isolate(&mut self, who: usize, for_ms: u64) {
        self.count_event(Event::Isolated);
        for other in (0..self.n_masters()).filter(|other| *other != who) {
            self.sim.partition(host(who), host(other));
            self.undo_later(for_ms, Undo::Link(who, other));
        }
    }

    /// Kills a master. `false` when it does not run.
    pub(crate) fn end(&mut self, who: usize) -> bool {
        if !self.sim.is_host_running(host(who)) {
            return false;
        }
        if self.leader() == Some(who) {
            self.count_event(Event::LeaderDied);
        }
        let handle = self.shared.masters.borrow_mut()[who].take();
        self.sim.crash(host(who));
        drop(handle);
        self.shared.record.borrow_mut().ended(who);
        true
    }

    fn cut_power(&mut self, who: usize) {
        let rng = &mut self.rng;
        if let Err(error) = simulation::cut_power(&self.dirs[who], &mut || rng.number()) {
            let what = format!("the disk of {} cannot be put back: {error}", host(who));
            self.shared.record.borrow_mut().violated("harness", what);
        }
    }

    fn fire_pending_kills(&mut self) {
        for armed in std::mem::take(&mut self.armed) {
            let writes = simulation::disk_counts(&self.dirs[armed.who]).waits > armed.waits;
            if !writes && self.now_ms() < armed.until_ms {
                self.armed.push(armed);
                continue;
            }
            if self.end(armed.who) {
                self.count_event(Event::Killed);
                if writes {
                    self.count_event(Event::QueueLost);
                }
                self.undo_later(armed.down_ms, Undo::Start(armed.who));
            }
            self.undo(Undo::Disk(armed.who));
        }
    }

    /// `false` when that master does not run.
    pub(crate) fn order(&self, who: usize, order: MasterRequest) -> bool {
        let running = self.shared.running(who);
        running.is_some_and(|running| running.orders.send(order).is_ok())
    }

    fn undo(&mut self, undo: Undo) {
        match undo {
            Undo::Start(who) => {
                if !self.sim.is_host_running(host(who)) {
                    self.sim.bounce(host(who));
                }
            }
            Undo::Link(a, b) => {
                self.sim.release(host(a), host(b));
                self.sim.repair(host(a), host(b));
            }
            Undo::Speed(a, b) => {
                self.sim
                    .set_link_max_message_latency(host(a), host(b), LATENCY.1);
            }
            Undo::Disk(who) => self.delay_disk(who, Duration::ZERO),
        }
    }

    /// Ends all faults.
    pub(crate) fn heal(&mut self) -> bool {
        self.shared.record.borrow_mut().log_line("---- faults end");
        self.armed.clear();
        for (_, undo) in std::mem::take(&mut self.undo) {
            self.undo(undo);
        }
        for who in 0..self.n_masters() {
            self.undo(Undo::Disk(who));
            self.undo(Undo::Start(who));
        }
        true
    }

    /// Whether all masters run, and have applied their whole logs up to the same entry.
    pub(crate) fn logs_are_equal(&self) -> bool {
        let masters = self.shared.masters.borrow();
        let mut applied = masters[..self.n_masters()].iter().map(|running| {
            let core = running.as_ref()?.consensus.core_state();
            (core.applied?.1 == core.last_log?).then_some(core.applied)
        });
        let first = applied.next().flatten();
        first.is_some() && applied.all(|at| at == first)
    }

    fn leader_sends_snapshot(&self) -> bool {
        let leader = self.leader().and_then(|who| self.shared.running(who));
        leader.is_some_and(|leader| {
            (1..=self.n_masters() as u64)
                .any(|node| leader.consensus.snapshot_sending(NodeId(node)).is_some())
        })
    }

    /// Steps until all masters have the same log. `false` when a rule is broken or it takes too long.
    fn await_equal_logs(&mut self) -> bool {
        let limit_ms = self.now_ms() + HEAL_MS;
        let is_transfer_stalled =
            |world: &Self| world.now_ms() >= limit_ms && world.leader_sends_snapshot();
        self.step_until("all masters have the same log", HEAL_MS, |world| {
            world.logs_are_equal() || is_transfer_stalled(world)
        }) && self.step_until(
            "all masters have the same log after a stalled snapshot transfer",
            STALLED_TRANSFER_MS,
            Self::logs_are_equal,
        )
    }

    /// Stops the writes and checks that all masters converge to the same state, which holds every acknowledged write.
    pub(crate) fn settle(&mut self) {
        *self.shared.quiet.borrow_mut() = true;
        if !self.await_equal_logs() {
            return;
        }
        let n = self.n_answered();
        for who in 0..self.n_masters() {
            let Some(running) = self.shared.running(who) else {
                continue;
            };
            let state = running.consensus.state().get();
            let digest = regency_stored::state_digest(&state.state);
            let mut record = self.shared.record.borrow_mut();
            record.state_after(who, state.index, digest);
            record.must_have("what was answered stays", who, &state.state, n);
            record.must_not_have(who, &state.state);
        }
        let counts: Vec<_> = self
            .dirs
            .iter()
            .map(|dir| simulation::disk_counts(dir))
            .collect();
        let mut record = self.shared.record.borrow_mut();
        for counts in counts {
            record.coverage.add(Event::DiskWaited, counts.waits);
            record.coverage.add(Event::SyncedInline, counts.inline);
            record
                .coverage
                .add(Event::UnsyncedLost, counts.reverted + counts.names);
        }
        record.log_line(format!("healed: {n} writes were answered"));
    }
}

fn pace(options: Options, delay: Duration) -> DiskBehavior {
    DiskBehavior {
        delay,
        inline: false,
        ignored_syncs: options.ignored_syncs,
    }
}
