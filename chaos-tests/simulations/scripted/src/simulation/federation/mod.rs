//! Three worlds as peer clusters: their steps, and the phases of a history. `network` has their messages, and `rules` the checker.

mod network;
mod rules;

use std::collections::BTreeMap;

use regency_api::jobs::{Run, RunState};
use regency_jobs::federation::{ClusterNames, is_guest_job};
use regency_jobs::request::{Context, Request};
use regency_testkit::Rng;
use regency_workload::restore::DrainRelease;
use serde_json::{Value, json};

use self::network::Link;
use self::rules::StartLedger;
use super::checkers::{Event, intentions};
use super::definitions::{JobKind, JobSpec, POOLS, PoolSpec};
use super::machine::Workload;
use super::profile::Profile;
use super::step::{ClusterStep, LinkState, MachineStep, PeerStep, Step};
use super::watch;
use super::world::{Outcome, World};
use crate::job_engine::{self, Principal, job_id};
use crate::jobs::submission;

pub(super) const NAMES: [&str; 3] = ["east", "west", "north"];
const TICK_SECONDS: u64 = 6;
/// The ticks after the repairs: enough for all runs of a history, one after another.
const RECOVERY_TICKS_MAX: usize = 400;
const RECOVERY_TICK_SECONDS: u64 = 20;

pub(super) struct Federation {
    worlds: Vec<World>,
    /// By home and peer.
    links: BTreeMap<(usize, usize), Link>,
    rng: Rng,
    seconds: u64,
    ledger: StartLedger,
    /// The mutant: a home treats a request without a response as if the peer had refused its runs.
    pub(super) takes_timeout_for_refusal: bool,
    outcome: Outcome,
}

impl Federation {
    pub(super) fn new(seed: u64, is_traced: bool) -> Self {
        let numbers = 0..NAMES.len();
        let worlds = numbers.clone().map(|number| {
            let mut world = World::new(Profile::Clusters, seed * 3 + number as u64, is_traced);
            for step in [
                ClusterStep::AddAgent,
                ClusterStep::SetPool(PoolSpec::new(POOLS[0])),
            ] {
                world.change_cluster(step);
            }
            world.wait(4);
            world.change_cluster(ClusterStep::Backup);
            world
        });
        let pairs = numbers
            .clone()
            .flat_map(|home| numbers.clone().map(move |peer| (home, peer)));
        Self {
            worlds: worlds.collect(),
            links: pairs
                .filter(|(home, peer)| home != peer)
                .map(|pair| (pair, Link::default()))
                .collect(),
            rng: Rng::new(seed),
            seconds: 0,
            ledger: StartLedger::default(),
            takes_timeout_for_refusal: false,
            outcome: Outcome {
                trace: is_traced.then(Vec::new),
                ..Outcome::default()
            },
        }
    }

    pub(super) fn run(mut self, steps: &[Step]) -> Outcome {
        for step in steps {
            match step {
                Step::Wait(seconds) => {
                    for start in (0..*seconds).step_by(TICK_SECONDS as usize) {
                        self.tick(TICK_SECONDS.min(seconds - start));
                    }
                }
                Step::Peer(cluster, step) => drop(self.perform(*cluster, step)),
                other => unreachable!("{other:?} names no cluster"),
            }
            self.collect();
        }
        self.watch();
        self.recover();
        self.collect();
        self.outcome
    }

    fn watch(&mut self) {
        for _ in 0..watch::N_TICKS {
            self.worlds.iter().for_each(|it| it.emit(Event::Watched));
            if self
                .worlds
                .iter()
                .all(|it| intentions::missed_intentions(it).is_empty())
            {
                break;
            }
            self.tick(watch::TICK_SECONDS);
        }
    }

    fn tick(&mut self, seconds: u64) {
        self.seconds += seconds;
        for cluster in 0..NAMES.len() {
            self.worlds[cluster].tick(seconds);
            self.collect();
        }
        // An exchange takes far less than a tick, but a fault may come between any two.
        for _ in 0..=self.rng.below(2) {
            for (home, peer) in self.links.keys().copied().collect::<Vec<_>>() {
                self.exchange(home, peer);
            }
        }
        self.check_reported_states();
    }

    /// Checks the starts in the worlds, and takes their traces and findings.
    fn collect(&mut self) {
        for (cluster, name) in NAMES.iter().enumerate() {
            for process in std::mem::take(&mut self.worlds[cluster].new_processes) {
                self.check_start(cluster, &process);
            }
            let outcome = self.worlds[cluster].outcome.get_mut();
            self.outcome
                .coverage
                .record_all(&std::mem::take(&mut outcome.coverage));
            for violation in outcome.violations.drain(..) {
                if self
                    .outcome
                    .violations
                    .iter()
                    .all(|it| it.invariant != violation.invariant)
                {
                    self.outcome.violations.push(violation);
                }
            }
            if let Some((all, lines)) = self.outcome.trace.as_mut().zip(outcome.trace.as_mut()) {
                all.extend(lines.drain(..).map(|line| format!("{name:<5} {line}")));
            }
        }
    }

    /// `None` if the step has no object, or is refused.
    fn perform(&mut self, cluster: usize, step: &PeerStep) -> Option<()> {
        self.worlds[cluster].masters.advance_catalogs();
        let pick = |number: usize, is_eligible: fn(&Run) -> bool| {
            let mut runs = self.worlds[cluster].runs();
            runs.retain(is_eligible);
            Some(runs.swap_remove(number.checked_rem(runs.len())?))
        };
        match step {
            PeerStep::Local(step) => self.worlds[cluster].perform(step)?,
            PeerStep::Apply(spec, clusters, n_runs) => {
                self.apply(cluster, *spec, clusters, *n_runs)?
            }
            PeerStep::Stop(number) => {
                let run = pick(*number, |it| !it.state.has_ended())?;
                let situation = if run.cluster.is_some() {
                    "a placed run is stopped"
                } else {
                    "a run is stopped"
                };
                self.request(
                    cluster,
                    &Request::Stop(job_id(&run.job), run.id.as_str().into()),
                    situation,
                )?;
            }
            PeerStep::Retry(number) => {
                let run = pick(*number, |it| {
                    matches!(it.state, RunState::Failed | RunState::Stopped)
                })?;
                self.request(
                    cluster,
                    &Request::Retry(job_id(&run.job), run.id.as_str().into()),
                    "a run is retried",
                )?;
                for step in self.own_runs(cluster).iter().filter(|it| it.id == run.id) {
                    self.ledger.permit(cluster, step);
                }
            }
            PeerStep::GiveUp(number) => {
                self.give_up(cluster, &pick(*number, |it| it.state == RunState::Unknown)?)?
            }
            PeerStep::RemoveJob(number) => {
                let job = job_id(&pick(*number, |_| true)?.job);
                self.request(
                    cluster,
                    &Request::Remove {
                        job,
                        stop_runs: true,
                    },
                    "a job is removed",
                )?;
            }
            PeerStep::Release => self.release(cluster),
            PeerStep::Link(peer, state) => self.set_link(cluster, *peer, *state),
        }
        Some(())
    }

    fn apply(&mut self, home: usize, spec: JobSpec, clusters: &[usize], n_runs: u64) -> Option<()> {
        for world in &mut self.worlds {
            world
                .releases
                .insert(spec.release.to_string(), Workload::Job(spec));
        }
        let mut jobs = match spec.json() {
            Value::Array(jobs) => jobs,
            job => vec![job],
        };
        for job in &mut jobs {
            job["run"]["clusters"] = clusters.iter().map(|it| NAMES[*it]).collect();
        }
        self.ledger.define(spec.release, home, clusters);
        self.request(home, &Request::Apply(json!(jobs)), "a job is applied")?;
        (0..n_runs)
            .try_for_each(|_| self.request(home, &submission(&spec.id()), "a run is submitted"))
    }

    fn request(
        &mut self,
        cluster: usize,
        request: &Request,
        situation: &'static str,
    ) -> Option<()> {
        let world = &mut self.worlds[cluster];
        world.log(format_args!("ann requests {request:?}"));
        let result = with_context(world, cluster, |cx| {
            request.plan(
                &world.masters.jobs,
                Context {
                    rights: &Principal("ann"),
                    ..cx
                },
            )
        });
        let plan = world.accepted(result, situation)?;
        world.write(plan.writes);
        Some(())
    }

    fn give_up(&mut self, home: usize, run: &Run) -> Option<()> {
        self.request(
            home,
            &Request::GiveUp(job_id(&run.job), Some(run.id.as_str().into())),
            "a run is given up",
        )?;
        self.ledger.permit(home, run);
        Some(())
    }

    /// The operator accepts that the held runs may have run since the backup.
    fn release(&mut self, cluster: usize) {
        for run in self.worlds[cluster]
            .runs()
            .iter()
            .filter(|it| it.state == RunState::Held)
        {
            self.ledger.permit(cluster, run);
        }
        self.worlds[cluster].release(DrainRelease::Discard);
        self.worlds[cluster].release(DrainRelease::Resume);
    }

    /// The runs whose home is this cluster.
    fn own_runs(&self, cluster: usize) -> Vec<Run> {
        let mut runs = self.worlds[cluster].runs();
        runs.retain(|run| !is_guest_job(&run.job));
        runs
    }

    /// After the repairs, all runs must end. One that stays unknown is checked, and given up.
    fn recover(&mut self) {
        for (home, peer) in self.links.keys().copied().collect::<Vec<_>>() {
            self.set_link(home, peer, LinkState::Healthy);
        }
        for cluster in 0..NAMES.len() {
            for step in [
                ClusterStep::Heal,
                ClusterStep::SlowLog(0),
                ClusterStep::AddAgent,
                ClusterStep::AddAgent,
                ClusterStep::SetPool(PoolSpec::new(POOLS[0])),
            ] {
                self.worlds[cluster].change_cluster(step);
            }
            self.worlds[cluster].change_machine(0, MachineStep::Reactivate);
            self.worlds[cluster].masters.advance_catalogs();
            self.request(
                cluster,
                &Request::Pause(job_id(JobKind::Scheduled.id())),
                "a job is paused",
            );
        }
        (0..3).for_each(|_| self.tick(TICK_SECONDS));
        for cluster in 0..NAMES.len() {
            self.release(cluster);
        }
        for _ in 0..RECOVERY_TICKS_MAX {
            self.tick(RECOVERY_TICK_SECONDS);
            for home in 0..NAMES.len() {
                for run in self
                    .own_runs(home)
                    .iter()
                    .filter(|it| it.state == RunState::Unknown)
                {
                    self.check_lasting_doubt(home, run);
                    self.give_up(home, run);
                }
            }
            if self.have_all_runs_ended() {
                self.tick(TICK_SECONDS);
                // A late request may have started a run in that tick, which needs time to end.
                if self.have_all_runs_ended() {
                    break;
                }
            }
        }
        self.check_ends();
    }

    fn have_all_runs_ended(&self) -> bool {
        self.worlds
            .iter()
            .all(|world| world.masters.jobs.counts().unfinished == [0; 4])
    }
}

fn with_context<T>(world: &World, cluster: usize, plan: impl FnOnce(Context<'_>) -> T) -> T {
    plan(Context {
        clusters: ClusterNames {
            home: Some(NAMES[cluster]),
            known: &NAMES.map(str::to_owned),
        },
        ..job_engine::context(&world.masters.state, world.masters.now, world.wall)
    })
}
