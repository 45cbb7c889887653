//! The fault injector: injects the fault of each step, confirms that it took effect, and undoes it.
//!
//! Each fault is undone before the next one starts. Its random choices come from the step's `random_bits` and from the
//! current leader. The submodules implement the faults.
//!
//! A *nemesis* is a kind of fault, and a *member* is a master or an agent of the cluster.

mod agent_gone;
mod agent_partition;
mod bit_flip;
mod clients;
mod clock;
mod disks;
mod failpoints;
mod members;
mod network;
mod overload;
mod packets;
mod processes;
mod restore;
mod slow_framework;
mod snapshots;
mod upgrade;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use regency_api::status::Status;
use regency_client::Http;
use tokio::time::{Instant, sleep};

use crate::driver::{Driver, Kind, Member, ProcessState};
use crate::finding::ensure_or_finding;
use crate::recorder::Recorder;
use crate::report::InjectedFault;
use crate::scenario::Nemesis;
use crate::schedule::Step;
use crate::status::{leader, poll_masters};

/// Maximum time that a fault waits for a leader.
const LEADER_WITHIN: Duration = Duration::from_secs(20);
/// Timeout for a process to reach an expected state.
const STATE_CHANGE_TIMEOUT: Duration = Duration::from_secs(15);
/// Interval at which faults poll for a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Injects faults into the cluster under test.
#[derive(Debug)]
pub struct FaultInjector<'a, D> {
    /// Starts and stops processes.
    pub driver: &'a mut D,
    /// The recorded history.
    pub record: Arc<Recorder>,
    /// For calls to masters.
    pub http: Http,
    /// This program, for its other commands.
    pub program: PathBuf,
    /// A directory for files of faults.
    pub scratch: PathBuf,
}

/// The observed effect of a fault, from which an [`InjectedFault`] is made.
#[derive(Debug, Default)]
struct FaultEffect {
    /// The affected members or links.
    targets: Vec<String>,
    /// The number of observed effects, such as killed processes; 0 if the fault had none.
    n_observed_effects: u64,
    /// What was observed, as text for the report.
    evidence: String,
}

impl FaultEffect {
    /// The fault had no effect.
    fn none(why: impl Into<String>) -> Self {
        Self {
            evidence: why.into(),
            ..Self::default()
        }
    }
}

impl<D: Driver> FaultInjector<'_, D> {
    /// Injects the fault of one step, and undoes it.
    ///
    /// # Errors
    /// On a harness error, or a [`Finding`](crate::finding::Finding) about the cluster. The fault may then be only
    /// partly undone.
    pub async fn inject(&mut self, number: usize, step: &Step) -> anyhow::Result<InjectedFault> {
        let from_us = self.record.now_us();
        let effect = self.dispatch(step).await;
        let effect = effect.with_context(|| format!("step {number}, {}", step.nemesis.name()))?;
        Ok(InjectedFault {
            step: number,
            nemesis: step.nemesis,
            from_us,
            to_us: self.record.now_us(),
            targets: effect.targets,
            confirmed: effect.n_observed_effects,
            evidence: effect.evidence,
        })
    }

    async fn dispatch(&mut self, step: &Step) -> anyhow::Result<FaultEffect> {
        let duration = Duration::from_millis(step.lasts_ms);
        match step.nemesis {
            Nemesis::LeaderKill => match self.wait_for_leader().await {
                Some(status) => {
                    let effect = self
                        .kill_and_restart(&[Member::master(status.node_id)], duration)
                        .await?;
                    Ok(with_leader_term(effect, &status))
                }
                None => Ok(FaultEffect::none("no leader")),
            },
            Nemesis::LeaderFreeze => match self.wait_for_leader().await {
                Some(status) => {
                    let effect = self
                        .freeze_and_thaw(Member::master(status.node_id), duration)
                        .await?;
                    Ok(with_leader_term(effect, &status))
                }
                None => Ok(FaultEffect::none("no leader")),
            },
            Nemesis::AnyKill => {
                let victim = self.choose_members(Kind::Master, step.random_bits, 1);
                self.kill_and_restart(&victim, duration).await
            }
            Nemesis::MajorityKill => {
                let n = self.members_of_kind(Kind::Master).len() / 2 + 1;
                let victims = self.choose_members(Kind::Master, step.random_bits, n);
                self.kill_and_restart(&victims, duration).await
            }
            Nemesis::WholeClusterKill => {
                let victims = self.members_of_kind(Kind::Master);
                self.kill_and_restart(&victims, duration).await
            }
            Nemesis::AgentKill => {
                let victim = self.choose_members(Kind::Agent, step.random_bits, 1);
                if victim.is_empty() {
                    return Ok(FaultEffect::none("no agent"));
                }
                self.kill_and_restart(&victim, duration).await
            }
            Nemesis::RestartLoop => {
                let victim = self.choose_members(Kind::Master, step.random_bits, 1);
                self.restart_loop(&victim, duration).await
            }
            Nemesis::LeaderTransfer => self.transfer_leadership().await,
            Nemesis::PartitionAsymmetric
            | Nemesis::PartitionLeader
            | Nemesis::PartitionBridge
            | Nemesis::ConnectionDrop
            | Nemesis::Delay
            | Nemesis::HalfOpen => self.inject_link_fault(step, duration).await,
            Nemesis::DiskFull | Nemesis::DiskStall | Nemesis::DiskError => {
                self.inject_disk_fault(step, duration).await
            }
            Nemesis::DieBeforeOffer
            | Nemesis::DieBeforeLaunch
            | Nemesis::DieBeforeKill
            | Nemesis::DieBeforeUpdate
            | Nemesis::DieBeforeAcknowledgement
            | Nemesis::DieBeforeReportsCommitted => {
                self.die_before_send(step.nemesis, duration).await
            }
            Nemesis::AgentGone => {
                self.mark_agent_gone_and_restart(step.random_bits, duration)
                    .await
            }
            Nemesis::PartitionAgents => self.partition_agents(step.random_bits, duration).await,
            Nemesis::SnapshotRestore => self.restore(step).await,
            Nemesis::CablePull | Nemesis::PacketLoss => self.lose_packets(step, duration).await,
            Nemesis::ClockJump => self.jump_clock(step.random_bits, duration).await,
            Nemesis::CpuStarvation => self.starve_cpus(duration).await,
            Nemesis::Overload => self.overload(duration).await,
            Nemesis::SlowReader => self.slow_readers(duration).await,
            Nemesis::ReconnectStorm => self.reconnect_storm(duration).await,
            Nemesis::SnapshotSave => self.save_snapshots(step).await,
            Nemesis::MembershipChurn => self.churn_membership(step.random_bits).await,
            Nemesis::DeletedDataDir => self.delete_data_dir(step.random_bits, duration).await,
            Nemesis::BitFlip => self.corrupt_follower(step.random_bits, duration).await,
            Nemesis::Upgrade => self.upgrade(step.random_bits).await,
        }
    }

    /// The members of a kind.
    fn members_of_kind(&self, kind: Kind) -> Vec<Member> {
        let members = self
            .driver
            .members()
            .into_iter()
            .map(|endpoint| endpoint.member);
        members.filter(|member| member.kind == kind).collect()
    }

    /// Up to `n` members of a kind, chosen by `random_bits`. Each choice uses the remainder of a
    /// division, and leaves the quotient to the next: of three members, 5 chooses the third (5 % 3 = 2), and
    /// then the second of the other two (1 % 2 = 1).
    fn choose_members(&self, kind: Kind, mut random_bits: u64, n: usize) -> Vec<Member> {
        let mut candidates = self.members_of_kind(kind);
        let mut chosen = Vec::new();
        while chosen.len() < n && !candidates.is_empty() {
            let n_candidates = candidates.len() as u64;
            chosen.push(
                candidates.remove(usize::try_from(random_bits % n_candidates).unwrap_or_default()),
            );
            random_bits /= n_candidates;
        }
        chosen
    }

    async fn statuses(&self) -> Vec<Status> {
        poll_masters(&self.http, self.record.addresses()).await
    }

    /// Waits for a leader.
    async fn wait_for_leader(&self) -> Option<Status> {
        let deadline = Instant::now() + LEADER_WITHIN;
        while Instant::now() < deadline {
            if let Some(status) = leader(&self.statuses().await) {
                return Some(status.clone());
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }

    /// Waits until a process is in the `wanted` state; `false` on a timeout.
    async fn wait_for_state(
        &mut self,
        member: Member,
        wanted: ProcessState,
    ) -> anyhow::Result<bool> {
        let deadline = Instant::now() + STATE_CHANGE_TIMEOUT;
        loop {
            if self.driver.observe(member).await? == wanted {
                return Ok(true);
            }
            if Instant::now() >= deadline {
                return Ok(false);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Restarts a member, and waits until it runs.
    async fn start_and_wait(&mut self, member: Member) -> anyhow::Result<()> {
        if member.kind == Kind::Master {
            self.record.count_restart(member.id);
        }
        self.driver.start(member).await?;
        let runs = self.wait_for_state(member, ProcessState::Runs).await?;
        ensure_or_finding(runs, || format!("{member} was started, but does not run"))
    }
}

/// Adds the term of the affected leader.
fn with_leader_term(mut effect: FaultEffect, status: &Status) -> FaultEffect {
    effect.evidence = format!("led term {}; {}", status.term, effect.evidence);
    effect
}
