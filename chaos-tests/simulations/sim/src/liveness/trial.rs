//! The run of one case: a healthy cluster, the faults until there is a verdict, and their repair.
//!
//! The invariants of the Raft simulation are checked all along. After the repair, all masters must reach one state that
//! has every answered write.

use std::rc::Rc;
use std::time::Duration;

use regency_raft_store::members::decide::QuorumHealth;
use regency_raft_store::simulation;
use regency_testkit::Rng;

use super::case::{Case, LastingFault, OLD_LEADER};
use super::class::Class;
use super::network::FaultyNetwork;
use super::recovery::Recovery;
use crate::coverage::Event;
use crate::libc_overrides;
use crate::master::{MasterRequest, Setup, host};
use crate::run::Outcome;
use crate::world::{BEGIN_MS, Options, World};

/// The factor of the clients' pauses at level 0: about 16 writes per second, and 4 reads at each master.
const PAUSE_FACTOR: u64 = 6;
/// The least age of the cluster when the faults begin. Followers probe each other every 2 s, and have done so by then.
const WARM_UP_MS: u64 = 2_100;
/// The interval at which the timing is kept stretched and the leader reports health.
const POLL_MS: u64 = 100;
/// The delay of a hung disk, which outlasts every run.
const HUNG: Duration = Duration::from_secs(3_600);

/// Runs a case on this thread, which must be a simulator.
pub(super) fn run(case: &Case, options: Options) -> anyhow::Result<Outcome> {
    let setup = Setup {
        n_masters: case.n_masters,
        short_log: case.short_log,
        reads: case.reads,
        large_writes: case
            .faults
            .iter()
            .any(|fault| matches!(fault, LastingFault::LargePackets(..))),
        pause_factor: PAUSE_FACTOR << case.level,
    };
    let mut trial = Trial {
        case,
        world: World::new(case.seed, options, setup, libc_overrides::set_now)?,
        rng: Rng::new(case.seed),
    };
    let recovery = trial.run();
    let mut record = trial.world.shared.record.borrow_mut();
    if case.class().is_promised()
        && let Some((rule, what)) = recovery.as_ref().and_then(|it| it.violation(case.reads))
    {
        record.violated(rule, what);
    }
    Ok(Outcome {
        recovery,
        ..Outcome::from_record(&record)
    })
}

/// A case and its masters. The methods return `None` as soon as an invariant is violated.
struct Trial<'a> {
    case: &'a Case,
    world: World,
    rng: Rng,
}

impl Trial<'_> {
    fn run(&mut self) -> Option<Recovery> {
        self.warm_up()?;
        self.choose_moment()?;
        let case = self.case;
        self.log_line(format!("---- faults begin: {case}"));
        let mut network = FaultyNetwork::begin(case, &self.world.sim);
        let hung = || {
            case.masters()
                .filter(|who| case.has(LastingFault::HungDisk(*who)))
        };
        hung().for_each(|who| self.world.delay_disk(who, HUNG));
        let recovery = self.observe(&mut network)?;
        network.end(&self.world.sim);
        // As its watchdog would. Healing starts it again.
        for who in hung() {
            self.world.end(who);
        }
        self.world.heal();
        self.world.settle();
        Some(recovery)
    }

    fn log_line(&self, what: String) {
        self.world.shared.record.borrow_mut().log_line(what);
    }

    fn step(&mut self) -> Option<()> {
        if self.world.now_ms().is_multiple_of(POLL_MS) {
            for master in self.world.shared.masters.borrow().iter().flatten() {
                simulation::note_late_wake_up(&master.consensus, self.case.level);
            }
            if let Some(leader) = self.world.leader() {
                self.world.order(leader, MasterRequest::Health);
            }
        }
        self.world.step().then_some(())
    }

    fn step_for(&mut self, ms: u64) -> Option<()> {
        (0..ms).try_for_each(|_| self.step())
    }

    fn step_until(&mut self, what: &str, holds: impl Fn(&World) -> bool) -> Option<()> {
        self.world.step_until(what, BEGIN_MS, holds).then_some(())
    }

    fn levels(&self) -> Vec<u32> {
        let masters = self.world.shared.masters.borrow();
        let running = masters.iter().flatten();
        running
            .map(|master| simulation::stretch_level(&master.consensus))
            .collect()
    }

    /// Runs until the first master leads a healthy cluster at the level of the case.
    fn warm_up(&mut self) -> Option<()> {
        self.step_until("the first write", |world| world.n_answered() > 0)?;
        if let Some(other) = self.world.leader().filter(|leader| *leader != OLD_LEADER) {
            self.world.order(other, MasterRequest::Transfer(OLD_LEADER));
        }
        let jitter_ms = self.rng.below(500);
        self.step_for(WARM_UP_MS + jitter_ms)?;
        let health = self.world.shared.health.take();
        let is_healthy = health.as_ref().is_some_and(|(leader, health)| {
            *leader == OLD_LEADER && health.tolerates == self.case.n_masters - self.case.quorum()
        });
        let levels = self.levels();
        if is_healthy && levels.iter().all(|level| *level == self.case.level) {
            return Some(());
        }
        let what = format!("before the faults, the levels are {levels:?} and health is {health:?}");
        self.world
            .shared
            .record
            .borrow_mut()
            .violated("harness", what);
        None
    }

    /// Runs until the faults are to begin. A majority must cope with an entry that only some have; the other classes
    /// assume equal logs.
    fn choose_moment(&mut self) -> Option<()> {
        if self.case.class() != Class::Majority {
            return self.step_until("equal logs before the faults", World::logs_are_equal);
        }
        self.world.order(OLD_LEADER, MasterRequest::Write);
        let in_flight_ms = self.rng.below(5);
        self.step_for(in_flight_ms)
    }

    fn observe(&mut self, network: &mut FaultyNetwork<'_>) -> Option<Recovery> {
        let shared = Rc::clone(&self.world.shared);
        let begin_ms = self.world.now_ms();
        let first_epoch = shared.record.borrow_mut().next_epoch();
        // The old leader gets ahead of those that it no longer feeds.
        self.world.order(OLD_LEADER, MasterRequest::Write);
        let counts = || {
            let record = shared.record.borrow();
            (
                record.n_leaders(),
                record.answered.len(),
                record.coverage.count(Event::Read),
            )
        };
        let mut recovery = Recovery::new(self.case.level);
        let mut now_ms = 0;
        while recovery.advance_to(now_ms) {
            let (n_leaders, n_answered, n_reads) = counts();
            network.forward(&self.world.sim, now_ms);
            self.step()?;
            now_ms = self.world.now_ms() - begin_ms;
            let record = shared.record.borrow();
            if record.n_leaders() > n_leaders {
                recovery.note_leader_change();
            }
            if record.answered[n_answered..]
                .iter()
                .any(|epoch| *epoch > first_epoch)
            {
                recovery.note_write(now_ms);
            }
            if record.coverage.count(Event::Read) > n_reads {
                recovery.note_read(now_ms);
            }
            if let Some((leader, health)) = shared.health.take()
                && let Some(what) = wrong_health(self.case, leader, &health)
            {
                recovery.note_wrong_health(now_ms, what);
            }
            if now_ms.is_multiple_of(POLL_MS) {
                let levels = self.levels().into_iter();
                recovery.level_reached = levels.fold(recovery.level_reached, u32::max);
            }
        }
        self.log_line(match recovery.resumed_ms {
            Some(resumed_ms) => format!("writes have gone on since {}", begin_ms + resumed_ms),
            None => "writes have not resumed".to_owned(),
        });
        Some(recovery)
    }
}

/// The error in a leader's report of health, if it counts a member that stores nothing or overlooks one that does.
fn wrong_health(case: &Case, leader: usize, health: &QuorumHealth) -> Option<String> {
    let n_storing = case
        .masters()
        .filter(|who| case.feeds(leader, *who))
        .count();
    let tolerance = n_storing.saturating_sub(case.quorum());
    if health.tolerates != tolerance {
        let reported = health.tolerates;
        return Some(format!(
            "{} tolerates {reported} more failures, not {tolerance}",
            host(leader)
        ));
    }
    let healthy = health
        .members
        .iter()
        .filter(|member| member.reason.is_none());
    let stuck = healthy
        .map(|member| member.node.0 as usize - 1)
        .find(|who| !case.feeds(leader, *who))?;
    Some(format!(
        "{} stores nothing, and is healthy for {}",
        host(stuck),
        host(leader)
    ))
}
