//! The simulation of a whole cluster: masters with their ports, agents on simulated machines, a framework, and
//! operators who write, read and watch.
//!
//! Faults, clients, histories and verdicts are those of `regency chaos`; only the driver differs. The seed decides the
//! faults and their times, like everything else. [`hosts`] starts the members, [`driver`] applies faults to them,
//! [`background_faults`] adds further faults, and [`outcome`] evaluates the run.

mod background_faults;
mod driver;
mod hosts;
mod outcome;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use regency_chaos::driver::{Kind, Member, ProcessState};
use regency_chaos::links::{LinkRule, Links};
use regency_chaos::report::Report;
use regency_chaos::run::{RunPlan, SIMULATED};
use regency_chaos::scenario::Scenario;
use regency_chaos::schedule::{Step, random_schedule};
use regency_raft_store::simulation::{self, IgnoredSyncs};
use regency_testkit::Rng;
use tokio::sync::mpsc;
use turmoil::{Builder, Sim};

use crate::run::Outcome;
use background_faults::BackgroundFaults;
use driver::{Crashes, MemberAction, MemberRequest, SimDriver};
use outcome::FaultCounts;

/// One step of the simulation.
const TICK: Duration = Duration::from_millis(1);
/// Latency of messages when nothing is wrong.
const LATENCY: (Duration, Duration) = (Duration::from_micros(200), Duration::from_millis(4));
/// Duration of the phase with faults.
const FAULTY: Duration = Duration::from_secs(15);
/// Longest simulated time of a run; then it hangs.
const END: Duration = Duration::from_secs(300);
/// The address of the clients and of the fault injector.
const CLIENTS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 168, 3, 1));
/// One in this many kills of a machine is a power cut.
const POWER_ONE_OF: u64 = 2;

fn scenario() -> anyhow::Result<Scenario> {
    Scenario::parse(include_str!("scenario.toml")).context("the scenario of the simulator")
}

/// The faults of a seed.
pub(crate) fn schedule(seed: u64) -> anyhow::Result<Vec<Step>> {
    Ok(random_schedule(&scenario()?, seed, FAULTY))
}

/// Runs a seed on this thread, without the faults numbered in `without`.
pub(crate) fn run(
    seed: u64,
    without: &[usize],
    ignored_syncs: IgnoredSyncs,
    set_now: fn(Duration),
) -> anyhow::Result<Outcome> {
    let mut cluster = Cluster::new(seed, without, ignored_syncs, set_now)?;
    let report = cluster.run()?;
    cluster.count();
    Ok(outcome::from_report(
        &report,
        &cluster.counts,
        cluster.now_ms(),
    ))
}

/// The simulation.
struct Cluster {
    sim: Sim<'static>,
    set_now: fn(Duration),
    dirs: BTreeMap<Member, PathBuf>,
    orders: mpsc::UnboundedReceiver<MemberRequest>,
    links: Arc<Links>,
    /// The rules that are in force.
    rules: BTreeMap<(u64, u64), LinkRule>,
    report: Rc<RefCell<Option<Report>>>,
    rng: Rng,
    weather: BackgroundFaults,
    counts: FaultCounts,
    _root: tempfile::TempDir,
}

impl Cluster {
    fn new(
        seed: u64,
        without: &[usize],
        ignored_syncs: IgnoredSyncs,
        set_now: fn(Duration),
    ) -> anyhow::Result<Self> {
        let root = crate::run::disks()?;
        let mut sim = Builder::new()
            .rng_seed(seed)
            .tick_duration(TICK)
            .min_message_latency(LATENCY.0)
            .max_message_latency(LATENCY.1)
            .simulation_duration(END * 2)
            .tcp_capacity(4_096)
            .enable_random_order()
            .build();
        let scenario = scenario()?;
        let crashes = Crashes::default();
        // Tasks are given the ledger's path, which becomes part of the state and so must be the same in each run.
        std::env::set_current_dir(root.path())?;
        let ledger_dir = PathBuf::from(".");
        let ledger = ledger_dir.join("ledger");
        let mut dirs = BTreeMap::new();
        let mut members = Vec::new();
        for place in hosts::places(&scenario) {
            let dir = root.path().join(hosts::name(place.member));
            std::fs::create_dir(&dir)?;
            if place.member.kind == Kind::Master {
                simulation::add_disk(&dir)?;
            }
            hosts::add(&mut sim, &scenario, place.member, &dir, &ledger, &crashes)?;
            dirs.insert(place.member, dir);
            members.push(place);
        }
        let steps = random_schedule(&scenario, seed, FAULTY)
            .into_iter()
            .enumerate();
        let plan = RunPlan {
            scenario,
            seed,
            run_for: FAULTY,
            schedule: steps
                .filter(|(nth, _)| !without.contains(nth))
                .map(|(_, step)| step)
                .collect(),
            kills: None,
            master_flags: Vec::new(),
            old: None,
            program: PathBuf::new(),
            scratch: root.path().join("scratch"),
            driver: SIMULATED,
        };
        let (orders, asked) = mpsc::unbounded_channel();
        let links = Arc::new(Links::default());
        let mut remote = SimDriver {
            orders,
            members,
            links: Arc::clone(&links),
            ledger_dir,
            crashes,
        };
        let report = Rc::new(RefCell::new(None));
        let place = Rc::clone(&report);
        sim.client(CLIENTS, async move {
            let report = regency_chaos::run::run(&plan, &mut remote).await;
            place.replace(Some(report));
            Ok(())
        });
        Ok(Self {
            sim,
            set_now,
            dirs,
            orders: asked,
            links,
            rules: BTreeMap::new(),
            report,
            rng: Rng::new(seed ^ 0xc105_7e12),
            weather: BackgroundFaults::new(seed, ignored_syncs),
            counts: FaultCounts::default(),
            _root: root,
        })
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.sim.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Steps until there is a report.
    fn run(&mut self) -> anyhow::Result<Report> {
        loop {
            (self.set_now)(self.sim.elapsed() + TICK);
            if let Err(error) = self.sim.step() {
                anyhow::bail!("the simulation failed: {error}");
            }
            while let Ok(order) = self.orders.try_recv() {
                let process = self.execute(order.what, order.member);
                // The requester may have ended.
                let _ = order.done.send(process);
            }
            self.apply_rules();
            let now_ms = self.now_ms();
            let dirs = &self.dirs;
            let end_ms = u64::try_from(FAULTY.as_millis())?;
            self.weather
                .advance(&self.sim, now_ms, end_ms, CLIENTS, dirs);
            if let Some(report) = self.report.take() {
                return Ok(report);
            }
            anyhow::ensure!(
                self.sim.elapsed() < END,
                "the run did not end within {END:?} of simulated time"
            );
        }
    }

    fn count(&mut self) {
        let masters = self.dirs.iter();
        let masters = masters.filter(|(member, _)| member.kind == Kind::Master);
        for counts in masters.map(|(_, dir)| simulation::disk_counts(dir)) {
            self.counts.disk_waits += counts.waits;
            self.counts.inline_syncs += counts.inline;
        }
        self.counts.agents_silenced = self.weather.agents_silenced;
        self.counts.clients_silenced = self.weather.clients_silenced;
    }

    fn execute(&mut self, what: MemberAction, member: Member) -> ProcessState {
        let host = hosts::address(member);
        let runs = self.sim.is_host_running(host);
        match what {
            MemberAction::Start if !runs => self.sim.bounce(host),
            MemberAction::Kill if runs => {
                self.sim.crash(host);
                self.counts.killed += 1;
                if self.rng.below(POWER_ONE_OF) == 0 {
                    self.cut_power(member);
                }
            }
            MemberAction::Start | MemberAction::Kill | MemberAction::Observe => {}
        }
        match self.sim.is_host_running(host) {
            true => ProcessState::Runs,
            false => ProcessState::Gone,
        }
    }

    /// Cuts a member's power: unsynced data is lost.
    fn cut_power(&mut self, member: Member) {
        // An agent's disk is not simulated: what it writes is synced each time.
        if member.kind == Kind::Agent {
            return;
        }
        let Some(dir) = self.dirs.get(&member) else {
            return;
        };
        let before = simulation::disk_counts(dir);
        let rng = &mut self.rng;
        if let Err(error) = simulation::cut_power(dir, &mut || rng.number()) {
            let what = format!("the disk of {member} cannot be put back: {error}");
            self.counts.trouble.get_or_insert(what);
        }
        let after = simulation::disk_counts(dir);
        self.counts.power_cuts += 1;
        self.counts.unsynced_lost += after.reverted + after.names - before.reverted - before.names;
    }

    /// Makes the network do what the rules of the moment say.
    fn apply_rules(&mut self) {
        let rules = self.links.rules();
        if rules == self.rules {
            return;
        }
        for (from, to) in self.rules.keys() {
            let (from, to) = ends(*from, *to);
            self.sim.repair(from, to);
            self.sim.set_link_max_message_latency(from, to, LATENCY.1);
        }
        for ((from, to), rule) in rules.iter().filter(|((from, to), _)| from != to) {
            let (from, to) = ends(*from, *to);
            let both = self.sim.is_host_running(from) && self.sim.is_host_running(to);
            match rule {
                // Masters speak several times a second, so something is lost.
                LinkRule::Lose => {
                    self.sim.partition_oneway(from, to);
                    self.links.counters.count_blocked(both);
                }
                LinkRule::Delay(by) => {
                    self.sim.set_link_max_message_latency(from, to, *by);
                    self.links.counters.count_delayed(both);
                }
                LinkRule::Pass | LinkRule::Reset => {}
            }
        }
        self.rules = rules;
    }
}

fn ends(from: u64, to: u64) -> (IpAddr, IpAddr) {
    (
        hosts::address(Member::master(from)),
        hosts::address(Member::master(to)),
    )
}
