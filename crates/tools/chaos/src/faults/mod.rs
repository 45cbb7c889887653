//! The fault injector: injects the fault of each step, confirms that it took effect, and undoes it.
//!
//! A fault that overlaps another one is injected and undone while that one is held. The random choices of a fault come
//! from the step's `random_bits` and from the current leader. The submodules implement the faults.
//!
//! A *nemesis* is a kind of fault, and a *member* is a master or an agent of the cluster.

mod agent_gone;
mod agent_partition;
mod bit_flip;
mod clients;
mod clock;
mod descriptors;
mod disks;
mod failpoints;
mod hold;
mod members;
mod network;
mod overload;
mod packets;
mod plan;
mod processes;
mod restore;
mod sick_agent;
mod slow_framework;
mod snapshots;
mod switchable;
mod upgrade;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use regency_api::status::Status;
use regency_client::Http;
use tokio::time::{Instant, sleep};

use crate::driver::{Driver, Kind, Member, MemberAction, ProcessState};
use crate::finding::ensure_or_finding;
use crate::majority::Impairment;
use crate::phases::FaultStack;
use crate::recorder::Recorder;
use crate::report::InjectedFault;
use crate::scenario::Nemesis;
use crate::schedule::Step;
use crate::status::{leader, poll_masters};

/// Maximum time that a fault waits for a leader.
const LEADER_WITHIN: Duration = Duration::from_secs(20);
/// Maximum time that a fault waits for its preconditions while others are in force, which may well prevent them.
const PATIENCE_WHILE_OVERLAPPING: Duration = Duration::from_secs(2);
/// Time that a master which halts takes to exit.
const HALTS_WITHIN: Duration = Duration::from_secs(1);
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
    /// The steps that are still to come, with their indexes in the schedule.
    pub(crate) steps: VecDeque<(usize, Step)>,
    /// Faults that ended while another one was held, until the caller takes them.
    pub(crate) overlapped: Vec<InjectedFault>,
    faults: FaultStack,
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

    /// The fault had one effect, or none.
    fn observed(had_effect: bool, evidence: String) -> Self {
        Self {
            targets: Vec::new(),
            n_observed_effects: u64::from(had_effect),
            evidence,
        }
    }
}

impl<'a, D: Driver> FaultInjector<'a, D> {
    /// An injector without steps to come.
    pub fn new(
        driver: &'a mut D,
        record: Arc<Recorder>,
        program: PathBuf,
        scratch: PathBuf,
    ) -> Self {
        Self {
            driver,
            http: record.http(),
            record,
            program,
            scratch,
            steps: VecDeque::new(),
            overlapped: Vec::new(),
            faults: FaultStack::default(),
        }
    }

    /// Injects the fault of one step, and undoes it.
    ///
    /// # Errors
    /// On a harness error, or a [`Finding`](crate::finding::Finding) about the cluster. The fault may then be only
    /// partly undone.
    pub async fn inject(&mut self, number: usize, step: &Step) -> anyhow::Result<InjectedFault> {
        let from_us = self.record.now_us();
        self.faults.push(number, step.nemesis);
        let effect = self.dispatch(step).await;
        let phase = self.faults.pop(self.record.now_us(), &self.record.voters());
        self.record.history().phases.extend(phase);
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
        // The other faults begin once they have chosen their victims.
        match step.nemesis {
            Nemesis::Overload | Nemesis::ReconnectStorm | Nemesis::SnapshotRestore => {
                self.begin("all masters are affected", vec![Impairment::Overload]);
            }
            Nemesis::LeaderTransfer
            | Nemesis::AgentGone
            | Nemesis::PartitionAgents
            | Nemesis::SlowReader
            | Nemesis::SnapshotSave
            | Nemesis::MembershipChurn => self.begin("all masters stay sound", Vec::new()),
            _ => {}
        }
        match step.nemesis {
            Nemesis::LeaderKill | Nemesis::LeaderFreeze => {
                let Some(status) = self.wait_for_leader().await else {
                    return Ok(FaultEffect::none("no leader"));
                };
                if self.faults.has_other_fault(status.node_id) {
                    return Ok(FaultEffect::none("the leader has another fault"));
                }
                let leader = Member::master(status.node_id);
                let effect = if step.nemesis == Nemesis::LeaderKill {
                    self.kill_and_restart(&[leader], duration).await?
                } else {
                    self.freeze_and_thaw(leader, duration).await?
                };
                Ok(with_leader_term(effect, &status))
            }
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
            | Nemesis::PartitionPartial
            | Nemesis::PartitionRing
            | Nemesis::PartitionStar
            | Nemesis::ConnectionDrop
            | Nemesis::Delay
            | Nemesis::HalfOpen
            | Nemesis::CablePull
            | Nemesis::PacketLoss
            | Nemesis::LargePacketLoss
            | Nemesis::SilentNameServers
            | Nemesis::DescriptorExhaustion
            | Nemesis::DiskFull
            | Nemesis::DiskStall
            | Nemesis::DiskError
            | Nemesis::ClockJump
            | Nemesis::CpuStarvation => self.inject_switchable(step, duration).await,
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
            Nemesis::AgentDiskError | Nemesis::AgentDiskStall | Nemesis::AgentPidExhaustion => {
                self.sicken_agent(step.nemesis, duration).await
            }
            Nemesis::PartitionAgents => self.partition_agents(step.random_bits, duration).await,
            Nemesis::SnapshotRestore => self.restore(step).await,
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

    /// Up to `n` members of a kind that have no other fault, chosen by `random_bits`. Each choice uses the remainder of a
    /// division, and leaves the quotient to the next: of three members, 5 chooses the third (5 % 3 = 2), and
    /// then the second of the other two (1 % 2 = 1).
    fn choose_members(&self, kind: Kind, mut random_bits: u64, n: usize) -> Vec<Member> {
        let mut candidates = self.members_of_kind(kind);
        candidates.retain(|it| kind == Kind::Agent || !self.faults.has_other_fault(it.id));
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

    /// Begins a fault that takes these members away.
    fn begin_absence(&mut self, members: &[Member], what: &str) {
        let names: Vec<String> = members.iter().map(Member::to_string).collect();
        let masters = members.iter().filter(|member| member.kind == Kind::Master);
        let impairments = masters.map(|master| Impairment::Absent(master.id));
        self.begin(
            &format!("{what} of {}", names.join(", ")),
            impairments.collect(),
        );
    }

    /// The time that the current fault waits for a precondition, which is `alone` unless it overlaps others.
    fn patience(&self, alone: Duration) -> Duration {
        if self.faults.is_overlapping() {
            PATIENCE_WHILE_OVERLAPPING
        } else {
            alone
        }
    }

    /// Waits for a leader.
    async fn wait_for_leader(&self) -> Option<Status> {
        let deadline = Instant::now() + self.patience(LEADER_WITHIN);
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

    /// As [`Self::wait_for_state`], after an action. If that was a user's command, a timeout is its failure.
    async fn wait_for_effect(
        &mut self,
        member: Member,
        action: MemberAction,
        wanted: ProcessState,
    ) -> anyhow::Result<bool> {
        let is_reached = self.wait_for_state(member, wanted).await?;
        if !is_reached && let Some(command) = self.driver.command(member, action) {
            let state = if wanted == ProcessState::Runs {
                "does not run"
            } else {
                "is not frozen"
            };
            let observed = format!("{member} {state} after {STATE_CHANGE_TIMEOUT:?}");
            return Err(command.without_effect(&observed).into());
        }
        Ok(is_reached)
    }

    /// Restarts a member, and waits until it runs.
    async fn start_and_wait(&mut self, member: Member) -> anyhow::Result<()> {
        if member.kind == Kind::Master {
            self.record.count_restart(member.id);
            self.faults.note_start(member.id);
        }
        self.driver.start(member).await?;
        let runs = self
            .wait_for_effect(member, MemberAction::Start, ProcessState::Runs)
            .await?;
        ensure_or_finding(runs, || format!("{member} was started, but does not run"))
    }
}

/// Adds the term of the affected leader.
fn with_leader_term(mut effect: FaultEffect, status: &Status) -> FaultEffect {
    effect.evidence = format!("led term {}; {}", status.term, effect.evidence);
    effect
}
