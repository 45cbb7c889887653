//! The `Driver` through which `regency chaos` starts, kills and observes the members of a simulated cluster.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use regency_chaos::driver::{Driver, Kind, Member, MemberAddress, ProcessExit, ProcessState};
use regency_chaos::links::Links;
use regency_chaos::scenario::Nemesis;
use tokio::sync::{mpsc, oneshot};

/// An action to perform between two steps of the simulation, since one host cannot end another.
#[derive(Debug, Clone, Copy)]
pub(super) enum MemberAction {
    Start,
    Kill,
    Observe,
}

/// An action on a member, and the channel for its result.
#[derive(Debug)]
pub(super) struct MemberRequest {
    pub(super) what: MemberAction,
    pub(super) member: Member,
    pub(super) done: oneshot::Sender<ProcessState>,
}

/// Programs that exited unexpectedly.
#[derive(Debug, Clone, Default)]
pub(super) struct Crashes(Arc<Mutex<Vec<ProcessExit>>>);

impl Crashes {
    pub(super) fn add(&self, member: Member, ended: &anyhow::Result<()>) {
        let mut crashes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        crashes.push(ProcessExit {
            member,
            // As the command would have it.
            code: Some(i32::from(ended.is_err())),
            description: match ended {
                Ok(()) => "done".to_owned(),
                Err(error) => format!("{error:#}"),
            },
        });
    }

    fn take(&self) -> Vec<ProcessExit> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// A driver that forwards each action to the simulation loop outside the hosts.
#[derive(Debug)]
pub(super) struct SimDriver {
    pub(super) orders: mpsc::UnboundedSender<MemberRequest>,
    pub(super) members: Vec<MemberAddress>,
    pub(super) links: Arc<Links>,
    /// The directory in which tasks record their starts.
    pub(super) ledger_dir: PathBuf,
    pub(super) crashes: Crashes,
}

impl SimDriver {
    async fn request(&self, what: MemberAction, member: Member) -> anyhow::Result<ProcessState> {
        let (done, answer) = oneshot::channel();
        let order = MemberRequest { what, member, done };
        self.orders
            .send(order)
            .ok()
            .context("the simulation is over")?;
        answer.await.context("the simulation is over")
    }
}

impl Driver for SimDriver {
    fn members(&self) -> Vec<MemberAddress> {
        self.members.clone()
    }

    fn unavailable(&self, nemesis: Nemesis) -> Option<String> {
        let there = match nemesis {
            Nemesis::LeaderKill
            | Nemesis::AnyKill
            | Nemesis::MajorityKill
            | Nemesis::WholeClusterKill
            | Nemesis::RestartLoop
            | Nemesis::LeaderTransfer
            | Nemesis::PartitionAsymmetric
            | Nemesis::PartitionLeader
            | Nemesis::PartitionBridge
            | Nemesis::HalfOpen
            | Nemesis::Delay => true,
            Nemesis::AgentKill => self.members.iter().any(|at| at.member.kind == Kind::Agent),
            _ => false,
        };
        (!there).then(|| "not in the simulator".to_owned())
    }

    async fn start(&mut self, member: Member) -> anyhow::Result<()> {
        self.request(MemberAction::Start, member).await.map(drop)
    }

    async fn kill(&mut self, member: Member) -> anyhow::Result<bool> {
        let ran = self.observe(member).await? == ProcessState::Runs;
        self.request(MemberAction::Kill, member).await?;
        Ok(ran)
    }

    async fn freeze(&mut self, member: Member) -> anyhow::Result<()> {
        anyhow::bail!("{member} cannot be frozen in the simulator")
    }

    async fn thaw(&mut self, member: Member) -> anyhow::Result<()> {
        anyhow::bail!("{member} cannot be frozen in the simulator")
    }

    async fn observe(&mut self, member: Member) -> anyhow::Result<ProcessState> {
        self.request(MemberAction::Observe, member).await
    }

    fn crashes(&mut self) -> anyhow::Result<Vec<ProcessExit>> {
        Ok(self.crashes.take())
    }

    fn ledger_dir(&self) -> Option<PathBuf> {
        Some(self.ledger_dir.clone())
    }

    fn links(&self) -> Option<&Arc<Links>> {
        Some(&self.links)
    }
}
